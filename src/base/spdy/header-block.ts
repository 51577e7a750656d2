/**
 * SPDY/3 header blocks (§2.6.10) and their compression, which uses one zlib stream per direction of a connection.
 * Outgoing blocks are not compressed: a reply has only a few short headers, so compression is not worth the memory.
 */
import {
  Z_BUF_ERROR,
  Z_NEED_DICT,
  Z_OK,
  Z_SYNC_FLUSH,
  zlibInflate,
  zlibInflateInit,
  zlibInflateSetDictionary,
  ZStream,
} from 'pako';
import { assert, KontikiError } from '#src/base/errors.ts';

export type SpdyHeaders = ReadonlyMap<string, string>;

/** Limits on one header block: its decompressed size and its number of name-value pairs. */
export const SPDY_HEADER_BYTES_MAX = 64 * 1024;
export const SPDY_HEADER_PAIRS_MAX = 128;
const STORED_BYTES_MAX = 0xffff;
/** The zlib header: deflate, a window of 32 KiB, and a dictionary, which is named by its Adler-32. */
const ZLIB_HEADER = [0x78, 0xbb];
/** An empty stored deflate block. Go's zlib reader returns its buffered data only when it reaches such a block. */
const SYNC_FLUSH = [0, 0, 0, 0xff, 0xff];
const ADLER_MODULUS = 65_521;

// The first part of the SPDY compression dictionary. The dictionary consists of these words, each prefixed by its
// length, followed by `TEXT`.
const WORDS = (
  'options head post put delete trace accept accept-charset accept-encoding accept-language accept-ranges age allow ' +
  'authorization cache-control connection content-base content-encoding content-language content-length ' +
  'content-location content-md5 content-range content-type date etag expect expires from host if-match ' +
  'if-modified-since if-none-match if-range if-unmodified-since last-modified location max-forwards pragma ' +
  'proxy-authenticate proxy-authorization range referer retry-after server te trailer transfer-encoding upgrade ' +
  'user-agent vary via warning www-authenticate method get status'
).split(' ');
const MORE_WORDS = ['200 OK', 'version', 'HTTP/1.1', 'url', 'public', 'set-cookie', 'keep-alive', 'origin'];
const TEXT =
  '100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505' +
  '203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request401 Unauthorized' +
  '403 Forbidden404 Not Found500 Internal Server Error501 Not Implemented503 Service Unavailable' +
  'Jan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMT' +
  'chunked,text/html,image/png,image/jpg,image/gif,application/xml,application/xhtml+xml,text/plain,text/javascript,' +
  'publicprivatemax-age=gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0.';

export const SPDY_DICTIONARY = dictionary();
/** The Adler-32 of the dictionary, by which a compressor names it. */
export const SPDY_DICTIONARY_ID = adler32(SPDY_DICTIONARY);

function dictionary(): Uint8Array {
  const encoder = new TextEncoder();
  const parts = [...WORDS, ...MORE_WORDS].flatMap((word) => [0, 0, 0, word.length, ...encoder.encode(word)]);
  return new Uint8Array([...parts, ...encoder.encode(TEXT)]);
}

function adler32(bytes: Uint8Array): number {
  let a = 1;
  let b = 0;
  for (const byte of bytes) {
    a = (a + byte) % ADLER_MODULUS;
    b = (b + a) % ADLER_MODULUS;
  }
  return b * 65_536 + a;
}

/**
 * Encodes the header blocks of one connection. The peer must read them in the order written, because they form one
 * compression stream.
 */
export class SpdyHeaderWriter {
  #begun = false;

  write(headers: SpdyHeaders): Uint8Array {
    const encoder = new TextEncoder();
    const block: number[] = [];
    const text = (value: string): void => {
      const bytes = encoder.encode(value);
      block.push(...encodeUint32BigEndian(bytes.length), ...bytes);
    };
    block.push(...encodeUint32BigEndian(headers.size));
    for (const [name, value] of headers) {
      text(name.toLowerCase());
      text(value);
    }
    assert(block.length <= STORED_BYTES_MAX, `${block.length} bytes of headers`);
    const begin = this.#begun ? [] : [...ZLIB_HEADER, ...encodeUint32BigEndian(SPDY_DICTIONARY_ID)];
    this.#begun = true;
    const size = block.length;
    const head = [0, size & 0xff, size >> 8, ~size & 0xff, (~size >> 8) & 0xff];
    return new Uint8Array([...begin, ...head, ...block, ...SYNC_FLUSH]);
  }
}

export class SpdyHeaderReader {
  readonly #inflater = new Inflater(SPDY_DICTIONARY);

  /**
   * Decodes one header block. @throws KontikiError SPDY_COMPRESSION or SPDY_PROTOCOL, after which the connection cannot be
   * read.
   */
  read(compressed: Uint8Array): SpdyHeaders {
    const bytes = this.#inflater.inflate(compressed, SPDY_HEADER_BYTES_MAX);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const decoder = new TextDecoder();
    let at = 0;
    const number = (): number => {
      if (at + 4 > bytes.length) throw spdyProtocolError('a header block ends early');
      at += 4;
      return view.getUint32(at - 4);
    };
    const text = (): string => {
      const length = number();
      if (length > bytes.length - at) throw spdyProtocolError('a header is longer than its block');
      at += length;
      return decoder.decode(bytes.subarray(at - length, at));
    };
    const count = number();
    if (count > SPDY_HEADER_PAIRS_MAX) throw spdyProtocolError(`${count} headers; at most ${SPDY_HEADER_PAIRS_MAX}`);
    const headers = new Map<string, string>();
    for (let i = 0; i < count; i += 1) {
      const name = text().toLowerCase();
      const value = text();
      if (name === '') throw spdyProtocolError('a header without a name');
      if (headers.has(name)) throw spdyProtocolError(`the header ${JSON.stringify(name.slice(0, 100))} comes twice`);
      headers.set(name, value);
    }
    if (at !== bytes.length) throw spdyProtocolError('bytes follow a header block');
    return headers;
  }
}

export function spdyProtocolError(why: string): KontikiError {
  return new KontikiError('SPDY_PROTOCOL', `malformed SPDY: ${why}`, 'never');
}

export function encodeUint32BigEndian(value: number): [number, number, number, number] {
  return [(value >>> 24) & 0xff, (value >>> 16) & 0xff, (value >>> 8) & 0xff, value & 0xff];
}

const broken = (why: string): KontikiError =>
  new KontikiError('SPDY_COMPRESSION', `compressed headers are broken: ${why}`, 'never');

/**
 * Decompresses (RFC 1950) the headers of a SPDY connection, which are one stream. The window and the dictionary live as long as
 * the connection, and each frame brings whole blocks that end with a sync flush. node:zlib cannot continue one stream
 * synchronously; pako can.
 */
class Inflater {
  readonly #dictionary: Uint8Array;
  readonly #stream = new ZStream();

  constructor(dictionary: Uint8Array) {
    this.#dictionary = dictionary;
    zlibInflateInit(this.#stream);
  }

  /** Decompresses the blocks of one frame. @throws KontikiError SPDY_COMPRESSION, after which nothing can be read. */
  inflate(input: Uint8Array, bytesMax: number): Uint8Array {
    const stream = this.#stream;
    stream.input = input;
    stream.next_in = 0;
    stream.avail_in = input.length;
    stream.output = new Uint8Array(bytesMax + 1);
    stream.next_out = 0;
    stream.avail_out = bytesMax + 1;
    let status = zlibInflate(stream, Z_SYNC_FLUSH);
    if (status === Z_NEED_DICT) {
      // The stream identifies its dictionary by checksum; any dictionary other than SPDY's is rejected here.
      if (zlibInflateSetDictionary(stream, this.#dictionary) !== Z_OK) throw broken('another dictionary is needed');
      status = zlibInflate(stream, Z_SYNC_FLUSH);
    }
    if (stream.next_out > bytesMax) throw broken(`they unfold to more than ${bytesMax} bytes`);
    if (status !== Z_OK && status !== Z_BUF_ERROR) throw broken(stream.msg || 'the stream has ended');
    return stream.output.slice(0, stream.next_out);
  }
}
