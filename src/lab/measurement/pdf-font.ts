/** Sets text in an embedded TrueType font, as a composite font of PDF (ISO 32000-1 §9.7). Pure. */
import { fnvText } from '#src/base/fnv1a.ts';
import type { TrueTypeFont } from './truetype.ts';

export interface PdfFont {
  /** Returns a text as a PDF string in this font's encoding. */
  encode(text: string): string;
  /** Returns the width of a text, in thousandths of the font's size. */
  widthOf(text: string): number;
  /** Returns the font's PDF objects for all texts that were encoded. The first is the font, and has this number. */
  objects(first: number): string[];
}

/** The most entries in one block of a character map. */
const CMAP_BLOCK = 100;

export const pdfStream = (content: string, fields = ''): string =>
  `<< /Length ${content.length}${fields} >>\nstream\n${content}\nendstream`;

const hexOf = (code: number): string => code.toString(16).padStart(4, '0');

export function embedTrueTypeFont(font: TrueTypeFont): PdfFont {
  const used = new Map<number, string>();
  const glyphOf = (character: string): number => {
    const glyph = font.glyphOf(character);
    if (glyph !== 0) used.set(glyph, character);
    return glyph;
  };
  return {
    encode: (text) => `<${[...text].map((one) => hexOf(glyphOf(one))).join('')}>`,
    widthOf: (text) => [...text].reduce((sum, one) => sum + font.widthOf(font.glyphOf(one)), 0),
    objects(first) {
      const glyphs = [0, ...used.keys()].toSorted((a, b) => a - b);
      const file = Array.from(font.subset(glyphs), (byte) => String.fromCharCode(byte)).join('');
      const name = `/${subsetTag(glyphs)}+${font.name}`;
      const widths = glyphs.map((glyph) => `${glyph} [${font.widthOf(glyph)}]`).join(' ');
      const { box, ascent, descent } = font.metrics;
      return [
        `<< /Type /Font /Subtype /Type0 /BaseFont ${name} /Encoding /Identity-H /DescendantFonts [${first + 1} 0 R] /ToUnicode ${first + 4} 0 R >>`,
        `<< /Type /Font /Subtype /CIDFontType2 /BaseFont ${name} /CIDSystemInfo << /Registry (Adobe) /Ordering (Identity) /Supplement 0 >> /FontDescriptor ${first + 2} 0 R /CIDToGIDMap /Identity /W [${widths}] >>`,
        `<< /Type /FontDescriptor /FontName ${name} /Flags 4 /FontBBox [${box.join(' ')}] /ItalicAngle 0 /Ascent ${ascent} /Descent ${descent} /CapHeight ${ascent} /StemV 80 /FontFile2 ${first + 3} 0 R >>`,
        pdfStream(file, ` /Length1 ${file.length}`),
        pdfStream(unicodeMapOf([...used])),
      ];
    },
  };
}

/** Returns six letters that differ between subsets, so that a paper with several figures does not mix them up. */
function subsetTag(glyphs: readonly number[]): string {
  const hash = fnvText(glyphs.join()) >>> 0;
  return Array.from({ length: 6 }, (_, i) => String.fromCharCode(65 + (Math.floor(hash / 26 ** i) % 26))).join('');
}

/** Returns the map from glyphs to characters, with which a reader can search and copy the text (§9.10.3). */
function unicodeMapOf(used: readonly (readonly [glyph: number, character: string])[]): string {
  const blocks = Array.from({ length: Math.ceil(used.length / CMAP_BLOCK) }, (_, i) => {
    const block = used.slice(i * CMAP_BLOCK, (i + 1) * CMAP_BLOCK);
    const pairs = block.map(([glyph, character]) => `<${hexOf(glyph)}> <${hexOf(character.charCodeAt(0))}>`);
    return `${block.length} beginbfchar\n${pairs.join('\n')}\nendbfchar`;
  });
  return [
    '/CIDInit /ProcSet findresource begin 12 dict begin begincmap',
    '/CIDSystemInfo << /Registry (Adobe) /Ordering (UCS) /Supplement 0 >> def /CMapName /Adobe-Identity-UCS def /CMapType 2 def',
    '1 begincodespacerange <0000> <ffff> endcodespacerange',
    ...blocks,
    'endcmap CMapName currentdict /CMap defineresource pop end end',
  ].join('\n');
}
