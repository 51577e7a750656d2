/** Tells when a client last accepted bytes that were waiting for it. */
import type { Socket } from 'node:net';
import { coarseClock } from './pod-link.ts';

/** Node's internal handle of a socket. That of a TLS socket has the TCP handle as its parent. */
interface SocketHandle {
  writeQueueSize?: number;
  _parent?: SocketHandle;
}

export class SendProgress {
  /** The time of the last progress, on the coarse clock. */
  atMs = coarseClock.nowMs;
  /** The bytes of the write in progress that the kernel had not taken at the last `check`. */
  unsentBytes = 0;
  readonly #socket: Socket;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  /** Records progress, such as a completed write. */
  note(): void {
    this.atMs = coarseClock.nowMs;
  }

  /**
   * Looks for progress within a write. HTTP/2 sends the data of all its streams in one write, which can take minutes on
   * a slow link. Node has no public figure for this; without the internal one, only completed writes count.
   */
  check(): void {
    const { _handle: handle } = this.#socket as { _handle?: SocketHandle | null };
    const unsentBytes = (handle?._parent ?? handle)?.writeQueueSize ?? 0;
    if (unsentBytes < this.unsentBytes) this.note();
    this.unsentBytes = unsentBytes;
  }
}
