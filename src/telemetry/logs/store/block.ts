/**
 * A block holds consecutive lines of one container run, compressed. Lines of one program are similar, so a line takes
 * about a tenth of its length. The layout is:
 *
 * line count · for each line: microseconds since the previous line, and the stream · the texts, joined by line feeds
 *
 * Numbers are variable-length (LEB128), as in protobuf.
 */
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib';
import type { ContainerLogLine, EpochMicros } from '../line.ts';

/** The level of zstd: a higher one would cost much time for little space. */
const LEVEL = 3;

export interface LogBlock {
  atUs: EpochMicros[];
  isError: boolean[];
  /** The texts, joined by line feeds; the lines themselves have none. */
  texts: string;
}

export function packLogBlock(lines: readonly ContainerLogLine[]): { data: Uint8Array; texts: Buffer } {
  const head: number[] = [];
  pushNumber(head, lines.length);
  let beforeUs = 0;
  for (const { atUs, stream } of lines) {
    const stepUs = atUs - beforeUs;
    // The difference may be negative, since clocks may go back.
    const unsigned = stepUs < 0 ? -2 * stepUs - 1 : 2 * stepUs;
    pushNumber(head, 2 * unsigned + (stream === 'stderr' ? 1 : 0));
    beforeUs = atUs;
  }
  const texts = Buffer.from(lines.map(({ text }) => text).join('\n'));
  const data = zstdCompressSync(Buffer.concat([Uint8Array.from(head), texts]), {
    params: { [constants.ZSTD_c_compressionLevel]: LEVEL },
  });
  return { data, texts };
}

export function unpackLogBlock(data: Uint8Array): LogBlock {
  const bytes = zstdDecompressSync(data);
  let at = 0;
  const number = (): number => {
    let value = 0;
    for (let factor = 1; ; factor *= 128) {
      const byte = bytes[at] ?? 0;
      at += 1;
      value += (byte % 128) * factor;
      if (byte < 128) return value;
    }
  };
  const count = number();
  const atUs: EpochMicros[] = [];
  const isError: boolean[] = [];
  let beforeUs = 0;
  for (let line = 0; line < count; line += 1) {
    const packed = number();
    const unsigned = Math.floor(packed / 2);
    beforeUs += unsigned % 2 === 0 ? unsigned / 2 : -(unsigned + 1) / 2;
    atUs.push(beforeUs);
    isError.push(packed % 2 === 1);
  }
  return { atUs, isError, texts: bytes.toString('utf8', at) };
}

export function logBlockLines({ atUs, isError, texts }: LogBlock): ContainerLogLine[] {
  return texts
    .split('\n')
    .map((text, line) => ({ atUs: atUs[line] ?? 0, stream: isError[line] === true ? 'stderr' : 'stdout', text }));
}

function pushNumber(bytes: number[], value: number): void {
  let rest = value;
  while (rest >= 128) {
    bytes.push((rest % 128) + 128);
    rest = Math.floor(rest / 128);
  }
  bytes.push(rest);
}
