/** One end of a flow-controlled stream inside a bulk link. */
import { assert, KontikiError } from '#src/base/errors.ts';
import type { ByteStream } from '#src/base/ports/peers.ts';
import type { BulkMessage } from './frames.ts';

/** The flow-control window: the bytes that one side may send before the other has read them. */
export const STREAM_WINDOW_BYTES = 256 * 1024;
const CHUNK_BYTES_MAX = 64 * 1024;
/** Flow-control credit is returned in steps of this size rather than per chunk. */
const CREDIT_STEP_BYTES = 64 * 1024;

export interface BulkStreamEndpoint extends ByteStream {
  /** Handles a message for this stream from the peer. */
  receive(message: BulkMessage): void;
  /** Fails the stream because the link has closed or the peer cancelled it. */
  fail(fault: KontikiError): void;
}

/** A buffer of received bytes that have not been read yet. */
class Incoming {
  readonly #chunks: Uint8Array[] = [];
  readonly #credit: (bytes: number) => void;
  #bytes = 0;
  #owedCredit = 0;
  #reader: PromiseWithResolvers<Uint8Array | undefined> | undefined;
  /** True once the peer has finished sending. */
  isEnded = false;

  /** `credit` is called to allow the peer to send that many more bytes. */
  constructor(credit: (bytes: number) => void) {
    this.#credit = credit;
  }

  /** Returns false if the other side has sent more than it may. */
  add(chunk: Uint8Array): boolean {
    this.#bytes += chunk.length;
    if (this.#bytes > STREAM_WINDOW_BYTES) return false;
    // Copy the chunk, because it is a view that would keep the whole frame in memory.
    this.#chunks.push(chunk.slice());
    if (this.#reader) this.#settle().resolve(this.take());
    return true;
  }

  end(): void {
    this.isEnded = true;
    if (this.#chunks.length === 0 && this.#reader) this.#settle().resolve(undefined);
  }

  fail(fault: KontikiError): void {
    if (this.#reader) this.#settle().reject(fault);
  }

  take(): Uint8Array | undefined {
    const chunk = this.#chunks.shift();
    if (!chunk) return undefined;
    this.#bytes -= chunk.length;
    this.#owedCredit += chunk.length;
    if (this.#owedCredit >= CREDIT_STEP_BYTES && !this.isEnded) {
      this.#credit(this.#owedCredit);
      this.#owedCredit = 0;
    }
    return chunk;
  }

  next(): Promise<Uint8Array | undefined> {
    this.#reader = Promise.withResolvers();
    return this.#reader.promise;
  }

  get hasReader(): boolean {
    return this.#reader !== undefined;
  }

  #settle(): PromiseWithResolvers<Uint8Array | undefined> {
    const reader = this.#reader;
    assert(reader, 'a stream settles only a reader that waits');
    this.#reader = undefined;
    return reader;
  }
}

/** The bytes that this side may send now, and the writers that wait for more. */
class SendWindow {
  bytes = STREAM_WINDOW_BYTES;
  #writers: PromiseWithResolvers<void>[] = [];

  grow(bytes: number): void {
    // Never grow the window beyond its initial size, whatever the peer grants, because bytes that it does not read wait
    // in our memory.
    this.bytes = Math.min(STREAM_WINDOW_BYTES, this.bytes + bytes);
    for (const writer of this.#writers.splice(0)) writer.resolve();
  }

  grown(): Promise<void> {
    const writer = Promise.withResolvers<void>();
    this.#writers.push(writer);
    return writer.promise;
  }

  fail(fault: KontikiError): void {
    for (const writer of this.#writers.splice(0)) writer.reject(fault);
  }
}

export function createBulkStreamEndpoint(
  id: number,
  send: (message: BulkMessage) => void,
  forget: () => void,
): BulkStreamEndpoint {
  const incoming = new Incoming((bytes) => send(['w', id, bytes]));
  const sendWindow = new SendWindow();
  let ended = false;
  let failure: KontikiError | undefined;
  let closed = false;
  const closers: (() => void)[] = [];

  function maybeClose(): void {
    if (closed || (!failure && !(ended && incoming.isEnded))) return;
    closed = true;
    forget();
    for (const handle of closers.splice(0)) handle();
  }

  function fail(fault: KontikiError): void {
    if (failure || closed) return;
    failure = fault;
    incoming.fail(fault);
    sendWindow.fail(fault);
    maybeClose();
  }

  function receive(message: BulkMessage): void {
    // Ignore empty chunks: the window limits bytes, so nothing would limit their number.
    if (message[0] === 'd' && message[2].length > 0 && !incoming.add(message[2])) {
      send(['c', id, 'WIRE_CANCELLED', 'the sender ignored the window', 'never']);
      fail(new KontikiError('WIRE_LOST', 'the other side sent more than the window allows', 'never'));
    }
    if (message[0] === 'w') sendWindow.grow(message[2]);
    if (message[0] === 'e') {
      incoming.end();
      maybeClose();
    }
    if (message[0] === 'c') fail(new KontikiError(message[2], message[3], message[4] === 'later' ? 'later' : 'never'));
  }

  return {
    receive,
    fail,
    async write(chunk) {
      assert(!ended, `stream ${id} was written to after its end`);
      for (let at = 0; at < chunk.length;) {
        if (failure) throw failure;
        if (sendWindow.bytes === 0) {
          await sendWindow.grown();
          continue;
        }
        const size = Math.min(sendWindow.bytes, CHUNK_BYTES_MAX, chunk.length - at);
        sendWindow.bytes -= size;
        send(['d', id, chunk.subarray(at, at + size)]);
        at += size;
      }
      if (failure) throw failure;
    },
    end() {
      if (ended || failure) return;
      ended = true;
      send(['e', id]);
      maybeClose();
    },
    cancel(reason) {
      if (closed || failure) return;
      send(['c', id, 'WIRE_CANCELLED', reason, 'never']);
      fail(new KontikiError('WIRE_CANCELLED', reason, 'never'));
    },
    read() {
      assert(!incoming.hasReader, `stream ${id} has two readers`);
      const chunk = incoming.take();
      if (chunk) return Promise.resolve(chunk);
      if (failure) return Promise.reject(failure);
      return incoming.isEnded ? Promise.resolve(undefined) : incoming.next();
    },
    onClose(handle) {
      if (closed) handle();
      else closers.push(handle);
    },
  };
}
