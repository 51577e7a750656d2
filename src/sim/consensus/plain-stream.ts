/** A byte stream between simulated processes. */
import { KontikiError } from '#src/base/errors.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';

/** The limit for data that the other side has not yet read, as in ports/transport.ts. */
const windowBytes = 256 * 1024;

/** Runs `act` on the other side, or calls `lost` when the link is cut. */
type Carry = (act: () => void, lost: () => void, bytes: number) => void;

interface StreamPair {
  readonly near: ByteStream;
  readonly far: ByteStream;
  /** Breaks the connection. Each side notices after a delay. */
  readonly breakOff: () => void;
  /** Registers a callback that is called once, when the stream ends. */
  readonly onOver: (forget: () => void) => void;
}

/** A byte stream between simulated processes. Its chunks arrive complete and in order, or the stream breaks for both sides. */
export function createStreamPair(ways: {
  toFar: Carry;
  toNear: Carry;
  notice: (side: 'near' | 'far', act: () => void) => void;
}): StreamPair {
  const over: (() => void)[] = [];
  let broken = false;
  const breakOff = (): void => {
    if (broken) return;
    broken = true;
    for (const forget of over.splice(0)) forget();
    ways.notice('near', () => near.die('WIRE_LOST', 'the connection broke'));
    ways.notice('far', () => far.die('WIRE_LOST', 'the connection broke'));
  };
  const carried =
    (carry: Carry): Pass =>
    (act, bytes = 0) =>
      broken ? undefined : carry(() => (broken ? undefined : act()), breakOff, bytes);
  const near = new PlainStream(carried(ways.toFar));
  const far = new PlainStream(carried(ways.toNear));
  near.other = far;
  far.other = near;
  const ended = (): void => {
    if (near.isOver && far.isOver) for (const forget of over.splice(0)) forget();
  };
  near.onClose(ended);
  far.onClose(ended);
  return { near, far, breakOff, onOver: (forget) => void over.push(forget) };
}

type Pass = (act: () => void, bytes?: number) => void;

class PlainStream implements ByteStream {
  other!: PlainStream;
  readonly #pass: Pass;
  readonly #chunks: Uint8Array[] = [];
  #endedHere = false;
  #endedThere = false;
  #dead: KontikiError | undefined;
  #wake: (() => void) | undefined;
  #unread = 0;
  #blocked: { resolve: () => void; reject: (fault: KontikiError) => void }[] = [];
  readonly #onClose: (() => void)[] = [];

  constructor(pass: Pass) {
    this.#pass = pass;
  }

  get isOver(): boolean {
    return this.#dead !== undefined || (this.#endedHere && this.#endedThere);
  }

  write(chunk: Uint8Array): Promise<void> {
    if (this.#dead !== undefined) return Promise.reject(this.#dead);
    const copy = chunk.slice();
    this.#unread += copy.length;
    this.#pass(() => this.other.#take(copy), copy.length);
    if (this.#unread <= windowBytes) return Promise.resolve();
    return new Promise((resolve, reject) => this.#blocked.push({ resolve, reject }));
  }

  end(): void {
    this.#endedHere = true;
    this.#pass(() => {
      this.other.#endedThere = true;
      this.other.#changed();
    });
    this.#changed();
  }

  cancel(reason: string): void {
    this.#pass(() => this.other.die('WIRE_CANCELLED', reason));
    this.die('WIRE_CANCELLED', reason);
  }

  async read(): Promise<Uint8Array | undefined> {
    for (;;) {
      const chunk = this.#chunks.shift();
      if (chunk !== undefined) {
        this.#pass(() => this.other.#taken(chunk.length));
        return chunk;
      }
      if (this.#dead !== undefined) throw this.#dead;
      if (this.#endedThere) return undefined;
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  onClose(handle: () => void): void {
    this.#onClose.push(handle);
    if (this.isOver) handle();
  }

  die(code: string, reason: string): void {
    if (this.#dead !== undefined) return;
    this.#dead = new KontikiError(code, `the stream is over: ${reason}`, 'later');
    for (const { reject } of this.#blocked.splice(0)) reject(this.#dead);
    this.#changed();
  }

  #take(chunk: Uint8Array): void {
    if (this.#dead !== undefined) return;
    this.#chunks.push(chunk);
    this.#changed();
  }

  #taken(bytes: number): void {
    this.#unread -= bytes;
    if (this.#unread > windowBytes) return;
    for (const { resolve } of this.#blocked.splice(0)) resolve();
  }

  #changed(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
    if (this.isOver) for (const handle of this.#onClose.splice(0)) handle();
  }
}
