/**
 * Reads a TrueType font far enough to embed it in a PDF: its metrics, its map from characters to glyphs, and a copy with
 * only some glyphs. The layout of the tables is in the OpenType specification 1.9. Pure.
 */
import { KontikiError } from '#src/base/errors.ts';

/** The tables that a PDF reader needs (ISO 32000-1 §9.9). The first three hold hinting programs, and are optional. */
const HINTING_TABLES = ['cvt ', 'fpgm', 'prep'];
const GLYPH_TABLES = ['glyf', 'head', 'hhea', 'hmtx', 'loca', 'maxp'];
/** The bits of `fsType` that forbid embedding, or embedding a subset. */
const RESTRICTED = 0x0002 | 0x0100;
/** The flags of a component of a composite glyph. */
const COMPONENT = { wordArguments: 0x01, scale: 0x08, more: 0x20, twoScales: 0x40, matrix: 0x80 } as const;

const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
const padded = (length: number): number => Math.ceil(length / 4) * 4;

export class TrueTypeFont {
  /** The PostScript name. */
  readonly name: string;
  /** The bounding box of all glyphs, the ascent and the descent, in thousandths of the font's size. */
  readonly metrics: { box: number[]; ascent: number; descent: number };
  readonly #tables = new Map<string, Uint8Array>();
  readonly #characterMap: DataView;
  readonly #scale: number;

  /** @throws LAB_FONT, with `path` in its message. */
  constructor(bytes: Uint8Array, path: string) {
    const refuse = (why: string): KontikiError =>
      new KontikiError('LAB_FONT', `${path} ${why}; name another .ttf file with --font`, 'never');
    try {
      const view = viewOf(bytes);
      for (let at = 12; at < 12 + 16 * view.getUint16(4); at += 16) {
        const offset = view.getUint32(at + 8);
        const length = view.getUint32(at + 12);
        if (offset + length > bytes.length) throw new RangeError('a table ends after the file');
        this.#tables.set(String.fromCharCode(...bytes.subarray(at, at + 4)), bytes.subarray(offset, offset + length));
      }
      const head = this.#view('head');
      const hhea = this.#view('hhea');
      for (const tag of GLYPH_TABLES) this.#view(tag);
      this.#scale = 1000 / head.getUint16(18);
      const scaled = (table: DataView, at: number): number => Math.round(table.getInt16(at) * this.#scale);
      const box = [36, 38, 40, 42].map((at) => scaled(head, at));
      this.metrics = { box, ascent: scaled(hhea, 4), descent: scaled(hhea, 6) };
      this.#characterMap = this.#findCharacterMap();
      this.name = this.#findName();
    } catch (error) {
      if (error instanceof RangeError) throw refuse('is no TrueType font with Unicode characters');
      throw error;
    }
    if (this.#tables.has('OS/2') && (this.#view('OS/2').getUint16(8) & RESTRICTED) !== 0)
      throw refuse('has a licence that forbids embedding it');
  }

  /** Returns the glyph of a character; 0 is the glyph for a missing one. */
  glyphOf(character: string): number {
    const map = this.#characterMap;
    const code = character.codePointAt(0) ?? 0;
    // Format 4 has four arrays of this length: the last and first code of each segment, its delta and its offset.
    const arrayBytes = map.getUint16(6);
    for (let at = 0; at < arrayBytes; at += 2) {
      if (map.getUint16(14 + at) < code) continue;
      const first = map.getUint16(16 + arrayBytes + at);
      if (first > code) break;
      const offsetAt = 16 + 3 * arrayBytes + at;
      const offset = map.getUint16(offsetAt);
      const glyph = offset === 0 ? code : map.getUint16(offsetAt + offset + 2 * (code - first));
      return offset !== 0 && glyph === 0 ? 0 : (glyph + map.getUint16(16 + 2 * arrayBytes + at)) & 0xffff;
    }
    return 0;
  }

  /** Returns the advance of a glyph, in thousandths of the font's size. */
  widthOf(glyph: number): number {
    const last = this.#view('hhea').getUint16(34) - 1;
    return Math.round(this.#view('hmtx').getUint16(4 * Math.min(glyph, last)) * this.#scale);
  }

  /** Returns a font file in which all other glyphs are empty, so that each glyph keeps its number. */
  subset(glyphs: Iterable<number>): Uint8Array {
    const kept = new Set([0, ...glyphs]);
    for (const glyph of kept) for (const part of this.#componentsOf(glyph)) kept.add(part);
    const outlines = Array.from({ length: this.#view('maxp').getUint16(4) }, (_, glyph) =>
      kept.has(glyph) ? this.#outlineOf(glyph) : new Uint8Array(),
    );
    const glyf = new Uint8Array(outlines.reduce((sum, { length }) => sum + padded(length), 0));
    const loca = new Uint8Array(4 * (outlines.length + 1));
    let end = 0;
    for (const [glyph, outline] of outlines.entries()) {
      glyf.set(outline, end);
      viewOf(loca).setUint32(4 * (glyph + 1), (end += padded(outline.length)));
    }
    // The new `loca` has offsets of four bytes, and the checksum of the old file no longer holds.
    const head = Uint8Array.from(this.#tables.get('head')!);
    viewOf(head).setUint32(8, 0);
    viewOf(head).setUint16(50, 1);
    const tables = new Map([...this.#tables, ...Object.entries({ glyf, loca, head })]);
    const tags = [...HINTING_TABLES, ...GLYPH_TABLES].filter((tag) => tables.has(tag)).toSorted();
    return fontFileOf(tags.map((tag) => [tag, tables.get(tag)!]));
  }

  #view(tag: string): DataView {
    const table = this.#tables.get(tag);
    if (table === undefined) throw new RangeError(`no table ${tag}`);
    return viewOf(table);
  }

  #findCharacterMap(): DataView {
    const cmap = this.#view('cmap');
    for (let at = 4; at < 4 + 8 * cmap.getUint16(2); at += 8) {
      const offset = cmap.getUint32(at + 4);
      const isUnicode = cmap.getUint16(at) === 0 || cmap.getUint32(at) === 0x0003_0001;
      if (isUnicode && cmap.getUint16(offset) === 4) return viewOf(this.#tables.get('cmap')!.subarray(offset));
    }
    throw new RangeError('no map of Unicode characters');
  }

  #findName(): string {
    const names = this.#view('name');
    for (let at = 6; at < 6 + 12 * names.getUint16(2); at += 12) {
      if (names.getUint16(at + 6) !== 6) continue;
      const from = names.getUint16(4) + names.getUint16(at + 10);
      // A PostScript name is ASCII, so dropping the other bytes also decodes UTF-16.
      const bytes = this.#tables.get('name')!.subarray(from, from + names.getUint16(at + 8));
      return String.fromCharCode(...bytes).replaceAll(/[^\w-]/g, '');
    }
    return 'Font';
  }

  #outlineOf(glyph: number): Uint8Array {
    const loca = this.#view('loca');
    const isLong = this.#view('head').getUint16(50) === 1;
    const offsetOf = (one: number): number => (isLong ? loca.getUint32(4 * one) : 2 * loca.getUint16(2 * one));
    return this.#tables.get('glyf')!.subarray(offsetOf(glyph), offsetOf(glyph + 1));
  }

  /** Returns the glyphs of which a composite glyph is made, such as a letter and its accent. */
  #componentsOf(glyph: number): number[] {
    const outline = viewOf(this.#outlineOf(glyph));
    const parts: number[] = [];
    let hasMore = outline.byteLength > 0 && outline.getInt16(0) < 0;
    for (let at = 10; hasMore;) {
      const flags = outline.getUint16(at);
      const has = (flag: number): boolean => (flags & flag) !== 0;
      parts.push(outline.getUint16(at + 2));
      at += has(COMPONENT.wordArguments) ? 8 : 6;
      at += has(COMPONENT.scale) ? 2 : has(COMPONENT.twoScales) ? 4 : has(COMPONENT.matrix) ? 8 : 0;
      hasMore = has(COMPONENT.more);
    }
    return parts;
  }
}

function fontFileOf(tables: readonly (readonly [tag: string, bytes: Uint8Array])[]): Uint8Array {
  let offset = 12 + 16 * tables.length;
  const file = new Uint8Array(tables.reduce((sum, [, { length }]) => sum + padded(length), offset));
  const view = viewOf(file);
  const power = Math.floor(Math.log2(tables.length));
  view.setUint32(0, 0x0001_0000);
  for (const [i, value] of [tables.length, 16 * 2 ** power, power, 16 * (tables.length - 2 ** power)].entries())
    view.setUint16(4 + 2 * i, value);
  for (const [i, [tag, bytes]] of tables.entries()) {
    file.set(bytes, offset);
    let checksum = 0;
    for (let at = 0; at < bytes.length; at += 4) checksum = (checksum + view.getUint32(offset + at)) >>> 0;
    file.set(new TextEncoder().encode(tag), 12 + 16 * i);
    for (const [field, value] of [checksum, offset, bytes.length].entries())
      view.setUint32(16 + 16 * i + 4 * field, value);
    offset += padded(bytes.length);
  }
  return file;
}
