/** Gathers the messages of one turn of the event loop into frames. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { TransportLink } from '#src/base/ports/transport.ts';
import { encodeWireFrame, type PeerMessage, WIRE_FRAME_MESSAGES_MAX } from './frames.ts';

/** Estimates the encoded size of a value, so that messages can be split into frames without encoding them twice. */
export function estimateEncodedBytes(value: unknown, depth = 0): number {
  if (value instanceof Uint8Array) return value.length + 4;
  if (typeof value === 'string') return value.length + 4;
  if (typeof value !== 'object' || value === null || depth > 6) return 8;
  let size = 8;
  if (Array.isArray(value)) for (const inner of value) size += estimateEncodedBytes(inner, depth + 1);
  else for (const key in value) size += estimateEncodedBytes((value as Record<string, unknown>)[key], depth + 1);
  return size;
}

/**
 * Requests and responses are never dropped. If this many bytes are waiting to be sent, the peer is not reading and the
 * link is closed.
 */
const UNREAD_BYTES_MAX = 64 * 1024 * 1024;
/** A new frame is started above this size, so that a heartbeat does not wait behind a large frame. */
const FRAME_BYTES_TARGET = 64 * 1024;
/** A frame up to this size arrives as quickly as a ping alone, even on a slow link. */
const SMALL_FRAME_BYTES = 1024;

export class FrameOutbox {
  readonly #link: TransportLink;
  readonly #clock: Clock;
  readonly #onUnread: (reason: string) => void;
  readonly #onSmallFrame: () => void;
  #messages: PeerMessage[] = [];
  #bytes = 0;
  #isDue = false;
  #isClosed = false;
  readonly #flushNow = (): void => this.#flush();

  constructor(options: {
    link: TransportLink;
    clock: Clock;
    /** Called when the peer has stopped reading. */
    onUnread: (reason: string) => void;
    /** Called just before a small frame is sent. Messages that the callback posts are included in that frame. */
    onSmallFrame: () => void;
  }) {
    this.#link = options.link;
    this.#clock = options.clock;
    this.#onUnread = options.onUnread;
    this.#onSmallFrame = options.onSmallFrame;
  }

  /** Sends the message at the end of this event-loop turn. `bytes` is its estimated size. */
  post(message: PeerMessage, bytes: number): void {
    if (this.#isClosed) return;
    const isFull = this.#messages.length >= WIRE_FRAME_MESSAGES_MAX;
    if (isFull || (this.#messages.length > 0 && this.#bytes + bytes > FRAME_BYTES_TARGET)) this.#flush();
    this.#messages.push(message);
    this.#bytes += bytes;
    if (this.#isDue) return;
    this.#isDue = true;
    this.#clock.endOfTurn(this.#flushNow);
  }

  close(): void {
    this.#isClosed = true;
  }

  #flush(): void {
    if (this.#messages.length > 0 && this.#bytes <= SMALL_FRAME_BYTES) this.#onSmallFrame();
    this.#isDue = false;
    if (this.#isClosed || this.#messages.length === 0) return;
    const messages = this.#messages;
    this.#messages = [];
    this.#bytes = 0;
    this.#link.send(encodeWireFrame(messages));
    const unread = this.#link.bufferedBytes();
    if (unread > UNREAD_BYTES_MAX)
      this.#onUnread(`${this.#link.peer.commonName} does not read: ${unread} bytes wait for it`);
  }
}
