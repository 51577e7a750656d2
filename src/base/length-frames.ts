/** Frames messages on a byte stream. Each is preceded by its length in four bytes, big-endian. */
import { KontikiError } from './errors.ts';

const LENGTH_BYTES = 4;

export function encodeLengthPrefixedFrame(message: Uint8Array): Uint8Array {
  const frame = new Uint8Array(LENGTH_BYTES + message.length);
  new DataView(frame.buffer).setUint32(0, message.length);
  frame.set(message, LENGTH_BYTES);
  return frame;
}

/** Reassembles complete messages from chunks of the stream. */
export class LengthPrefixedFrameReader {
  readonly #messageBytesMax: number;
  /** The chunks of an incomplete message. They are joined only once, so that a long message takes linear time. */
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  #neededBytes = LENGTH_BYTES;

  constructor(messageBytesMax: number) {
    this.#messageBytesMax = messageBytesMax;
  }

  /**
   * Adds a chunk, and returns the messages that it completes.
   * @throws FRAME_TOO_LARGE, after which the stream cannot be read further.
   */
  push(chunk: Uint8Array): Uint8Array[] {
    if (this.#waitingBytes + chunk.length < this.#neededBytes) {
      this.#waiting.push(new Uint8Array(chunk));
      this.#waitingBytes += chunk.length;
      return [];
    }
    const bytes = new Uint8Array(this.#waitingBytes + chunk.length);
    let filled = 0;
    for (const part of [...this.#waiting, chunk]) {
      bytes.set(part, filled);
      filled += part.length;
    }
    const view = new DataView(bytes.buffer);
    const messages: Uint8Array[] = [];
    let at = 0;
    while (bytes.length - at >= LENGTH_BYTES) {
      const length = view.getUint32(at);
      if (length > this.#messageBytesMax) {
        throw new KontikiError(
          'FRAME_TOO_LARGE',
          `a message announces ${length} bytes; at most ${this.#messageBytesMax} are taken`,
          'never',
        );
      }
      if (bytes.length - at - LENGTH_BYTES < length) break;
      messages.push(bytes.subarray(at + LENGTH_BYTES, at + LENGTH_BYTES + length));
      at += LENGTH_BYTES + length;
    }
    this.#waiting = [bytes.slice(at)];
    this.#waitingBytes = bytes.length - at;
    this.#neededBytes = LENGTH_BYTES + (this.#waitingBytes < LENGTH_BYTES ? 0 : view.getUint32(at));
    return messages;
  }
}
