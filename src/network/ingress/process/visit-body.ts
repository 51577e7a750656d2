/** Looks through the body that a visit gets, without keeping it. */
import { brotliDecompressSync, inflateRawSync, unzipSync, type ZlibOptions, zstdDecompressSync } from 'node:zlib';
import type { VisitResponse } from '#src/network/ingress/visits/browse.ts';
import { ERROR_PAGE_BYTES_MAX, isErrorPage } from '#src/network/ingress/visits/error-pages.ts';

const BODY_BYTES_MAX = 1024 * 1024;
const DECODED_BYTES_MAX = 8 * BODY_BYTES_MAX;
const PASSWORD_FIELD = /\stype=["']?password\b/i;
/** A visit asks for no compression, but a server that has only compressed files sends them anyway. */
const DECODERS = new Map(
  Object.entries({ gzip: unzipSync, deflate: inflateEither, br: brotliDecompressSync, zstd: zstdDecompressSync }),
);

/** Some servers leave out zlib's header, and browsers accept that. */
function inflateEither(bytes: Buffer, options: Pick<ZlibOptions, 'maxOutputLength'>): Buffer {
  const hasHeader = bytes.length >= 2 && (bytes[0]! & 0x0f) === 8 && bytes.readUInt16BE() % 31 === 0;
  return (hasHeader ? unzipSync : inflateRawSync)(bytes, options);
}

export class VisitBody {
  readonly #wanted: string;
  readonly #encoding: string;
  readonly #encoded: Buffer[] = [];
  readonly #seen = { hasText: false, hasPasswordField: false, isEmpty: true };
  #bytes = 0;
  /** The end of the body so far, in which a text may have begun. */
  #tail = '';
  #head = '';

  constructor({ text = '', encoding = '' }: { text: string | undefined; encoding: string | undefined }) {
    this.#wanted = Buffer.from(text).toString('latin1');
    this.#encoding = encoding.toLowerCase();
  }

  /** Returns false once it has had enough. */
  add(slice: Buffer): boolean {
    if (DECODERS.has(this.#encoding)) this.#encoded.push(Buffer.from(slice));
    else this.#scan(slice);
    this.#bytes += slice.length;
    return this.#bytes <= BODY_BYTES_MAX;
  }

  end(): Pick<VisitResponse, 'hasText' | 'hasPasswordField' | 'isEmpty' | 'isErrorPage' | 'isCut'> {
    const decode = DECODERS.get(this.#encoding);
    try {
      if (decode && this.#bytes > 0)
        this.#scan(decode(Buffer.concat(this.#encoded), { maxOutputLength: DECODED_BYTES_MAX }));
    } catch (error) {
      const isTooLong = this.#bytes > BODY_BYTES_MAX || error instanceof RangeError;
      return isTooLong ? { isEmpty: false } : { isCut: true };
    }
    return { ...this.#seen, isErrorPage: this.#head.length <= ERROR_PAGE_BYTES_MAX && isErrorPage(this.#head) };
  }

  #scan(slice: Buffer): void {
    const both = this.#tail + slice.toString('latin1');
    this.#seen.hasText ||= both.includes(this.#wanted);
    this.#seen.hasPasswordField ||= PASSWORD_FIELD.test(both);
    this.#seen.isEmpty &&= both.trim() === '';
    this.#tail = both.slice(-Math.max(this.#wanted.length, PASSWORD_FIELD.source.length));
    this.#head += slice.toString('latin1', 0, ERROR_PAGE_BYTES_MAX + 1 - this.#head.length);
  }
}
