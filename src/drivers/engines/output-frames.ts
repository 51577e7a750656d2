/** Two outputs in one stream: frames of a head (which output, how long) and that many bytes, cut anywhere on their way. */

export type OutputHandler = (chunk: Uint8Array, stream: 'stdout' | 'stderr') => void | Promise<void>;

/** `isFirst`: a frame begins with this part. */
type FrameHandler = (...part: [...Parameters<OutputHandler>, isFirst: boolean]) => void | Promise<void>;

export interface FrameFormat {
  headBytes: number;
  /** The first byte of a frame of standard error; all others are of standard output. */
  stderr: number;
  /** The offset of the length in the head: four bytes, big endian. */
  lengthAt: number;
}

/** Feed it chunk after chunk; nothing more is taken while the handler is busy. */
export function createFrameParser(format: FrameFormat): (chunk: Buffer, handle: FrameHandler) => Promise<void> {
  let head = Buffer.alloc(0);
  let left = 0;
  let isFirst = true;
  let stream: 'stdout' | 'stderr' = 'stdout';
  return async (chunk, handle) => {
    let at = 0;
    while (at < chunk.length) {
      if (left > 0) {
        const payload = chunk.subarray(at, at + left);
        at += payload.length;
        left -= payload.length;
        const wasFirst = isFirst;
        isFirst = false;
        await handle(payload, stream, wasFirst);
        continue;
      }
      const missing = chunk.subarray(at, at + format.headBytes - head.length);
      head = Buffer.concat([head, missing]);
      at += missing.length;
      if (head.length < format.headBytes) return;
      stream = head[0] === format.stderr ? 'stderr' : 'stdout';
      left = head.readUInt32BE(format.lengthAt);
      head = Buffer.alloc(0);
      isFirst = true;
    }
  };
}
