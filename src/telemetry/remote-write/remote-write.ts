/**
 * Sends stored samples to other stores as well, by Prometheus' remote write 1.0. A store that was unreachable gets the samples later, as
 * far as the queue reaches.
 * Source: prometheus.io/docs/specs/prw/remote_write_spec.
 */
import { createHash } from 'node:crypto';
import { readdirSync, rmSync, mkdirSync, readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import snappy from 'snappyjs';
import type { Clock, Timer, Log } from '#src/base/ports/clock.ts';
import { messageOf } from '#src/base/fault.ts';
import { ProtobufWriter } from '#src/base/protobuf.ts';
import { compileRegexp } from '#src/base/re2.ts';
import { receiverName, type ReceiverState } from '#src/telemetry/receiver-state.ts';
import { headersOf, type RemoteWrite } from '#src/telemetry/settings-object.ts';
import { post } from '../notify/notify.ts';
import { STALE, STALE_NAN_BITS, type Labels, type Sample } from '../series/series.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const STORE_DOWN: ExpiringProblemKind = {
  part: 'remote-write',
  effect: 'Samples wait on this node, and are dropped when its queue is full.',
  afterMs: 30_000,
  expiresMs: 120_000,
};

const SAMPLES_DROPPED: ExpiringProblemKind = {
  part: 'remote-write',
  effect: 'Some samples never reach that store.',
  afterMs: 0,
  expiresMs: 600_000,
};

const SAMPLES_A_REQUEST = 5000;
const GATHER_MS = 5000;
/** The size of each store's queue: enough for some hours of a node with 100 Pods. */
const QUEUE_BYTES_MAX = 128 * 1024 * 1024;
const TIMEOUT_MS = 30_000;
const RETRY_MS = 1000;
const RETRY_MS_MAX = 60_000;

export interface RemoteWriter {
  use(stores: readonly RemoteWrite[], externalLabels: Labels): void;
  /** Takes samples that are being stored here. They are read before it returns. */
  take(timeMs: number, samples: Iterable<Sample>): void;
  states(): ReceiverState[];
  /** Stops sending. Waiting requests stay in their files. */
  stop(): void;
}

export function createRemoteWriter(options: { directory: string; clock: Clock; log: Log }): RemoteWriter {
  const { directory } = options;
  let sinks = new Map<string, Sink>();
  return {
    use(stores, externalLabels) {
      const wanted = new Map(stores.map((store) => [JSON.stringify([store, externalLabels]), store]));
      // A sink writes its last samples into the queue that its successor opens.
      for (const [key, sink] of sinks) if (!wanted.has(key)) sink.stop();
      const next = new Map<string, Sink>();
      for (const [key, store] of wanted) next.set(key, sinks.get(key) ?? new Sink(options, store, externalLabels));
      sinks = next;
      removeOthers(directory, new Set(stores.map(({ url }) => folderOf(url))));
    },
    take(timeMs, samples) {
      if (sinks.size === 0) return;
      for (const { labels, value } of samples) for (const sink of sinks.values()) sink.take(timeMs, labels, value);
    },
    states: () => [...sinks.values()].map((sink) => sink.state()),
    stop() {
      for (const sink of sinks.values()) sink.stop();
      sinks = new Map();
    },
  };
}

const folderOf = (url: string): string => createHash('sha256').update(url).digest('hex').slice(0, 16);

/** Removes the queues of stores that the settings no longer name. */
function removeOthers(directory: string, wanted: ReadonlySet<string>): void {
  for (const name of readdirSync(directory))
    if (!wanted.has(name)) rmSync(join(directory, name), { recursive: true, force: true });
}

class Sink {
  readonly #clock: Clock;
  readonly #log: Log;
  readonly #store: RemoteWrite;
  readonly #external: Labels;
  readonly #queue: Queue;
  readonly #keeps: (name: string) => boolean;
  readonly #known = new Map<string, boolean>();
  #waiting: Written[] = [];
  #gather: Timer | undefined;
  #retry: Timer | undefined;
  #retryMs = RETRY_MS;
  #isSending = false;
  #isOver = false;
  #isFailing = false;
  #sent = 0;
  #dropped = 0;

  constructor(
    { directory, clock, log }: { directory: string; clock: Clock; log: Log },
    store: RemoteWrite,
    external: Labels,
  ) {
    this.#clock = clock;
    this.#log = log;
    this.#store = store;
    this.#external = external;
    const wanted = store.keep === undefined ? undefined : compileRegexp(`^(?s:${store.keep})$`);
    this.#keeps = (name) => wanted?.test(name) ?? true;
    this.#queue = openQueue(join(directory, folderOf(store.url)), { bytesMax: QUEUE_BYTES_MAX });
    void this.#send();
  }

  take(timeMs: number, labels: Labels, value: number): void {
    const name = labels['__name__'] ?? '';
    let isKept = this.#known.get(name);
    if (isKept === undefined) {
      isKept = this.#keeps(name);
      this.#known.set(name, isKept);
    }
    if (!isKept) return;
    this.#waiting.push({ labels: { ...this.#external, ...labels }, samples: [{ timeMs, value }] });
    if (this.#waiting.length >= SAMPLES_A_REQUEST) this.#pack();
    else this.#gather ??= this.#clock.after(GATHER_MS, () => this.#pack());
  }

  state(): ReceiverState {
    const waiting = this.#waiting.length + this.#queue.samples;
    const receiver = receiverName(this.#store.url);
    return {
      ...{ what: 'samples', receiver, waiting, sent: this.#sent, dropped: this.#dropped, isFailing: this.#isFailing },
    };
  }

  stop(): void {
    this.#isOver = true;
    this.#pack();
    this.#retry?.cancel();
  }

  #pack(): void {
    this.#gather?.cancel();
    this.#gather = undefined;
    if (this.#waiting.length === 0) return;
    const request = snappy.compress(writeRequest(this.#waiting));
    const count = this.#waiting.length;
    this.#waiting = [];
    const before = this.#queue.samples;
    try {
      const dropped = this.#queue.add(request, count);
      this.#dropped += before + count - this.#queue.samples;
      if (dropped > 0)
        this.#log.warn(
          'samples were dropped: a store was away too long',
          { store: this.#store.url, dropped },
          SAMPLES_DROPPED,
        );
    } catch (error) {
      this.#dropped += before + count - this.#queue.samples;
      this.#log.warn(
        'samples for another store are lost',
        { store: this.#store.url, error: messageOf(error) },
        SAMPLES_DROPPED,
      );
    }
    void this.#send();
  }

  async #send(): Promise<void> {
    if (this.#isSending || this.#retry !== undefined) return;
    this.#isSending = true;
    let waitMs: number | undefined;
    try {
      for (let next = this.#queue.first(); next !== undefined && !this.#isOver; next = this.#queue.first()) {
        waitMs = await this.#sendOne(next);
        if (this.#isOver || waitMs !== undefined) break;
        this.#queue.remove(next.name);
        this.#retryMs = RETRY_MS;
      }
    } catch (error) {
      this.#log.warn('waiting samples cannot be read', { store: this.#store.url, error: messageOf(error) }, STORE_DOWN);
      waitMs = this.#retryMs;
    }
    // No other work runs between the last look at the queue and this line, so a request that is added later is sent at once.
    this.#isSending = false;
    if (waitMs !== undefined && !this.#isOver) this.#sendAfter(waitMs);
  }

  #sendAfter(waitMs: number): void {
    this.#retryMs = Math.min(this.#retryMs * 2, RETRY_MS_MAX);
    this.#retry = this.#clock.after(waitMs, () => {
      this.#retry = undefined;
      void this.#send();
    });
  }

  /** Sends one request. Returns undefined when it was taken or refused for good, otherwise the time until the next attempt. */
  async #sendOne({ bytes: body, samples }: { bytes: Uint8Array; samples: number }): Promise<number | undefined> {
    const { url, headers } = this.#store;
    const all = {
      ...{ 'content-type': 'application/x-protobuf', 'content-encoding': 'snappy' },
      'x-prometheus-remote-write-version': '0.1.0',
      ...headersOf(headers),
    };
    try {
      const { status, said, retryAfterMs } = await post(url, {
        headers: all,
        body,
        timeoutMs: TIMEOUT_MS,
        trust: this.#store,
      });
      this.#isFailing = status < 200 || status > 299;
      if (!this.#isFailing) {
        this.#sent += samples;
        return undefined;
      }
      if (status !== 429 && status < 500) {
        this.#dropped += samples;
        this.#log.warn('a store refused samples', { store: url, status, said }, SAMPLES_DROPPED);
        return undefined;
      }
      this.#log.debug('a store takes no samples at present', { store: url, status, said }, STORE_DOWN);
      return Math.min(retryAfterMs ?? this.#retryMs, RETRY_MS_MAX);
    } catch (error) {
      this.#isFailing = true;
      this.#log.debug('a store does not answer', { store: url, error: messageOf(error) }, STORE_DOWN);
      return this.#retryMs;
    }
  }
}

interface Queue {
  /**
   * Adds a request with so many samples, and returns the number of requests that were dropped to make room. @throws Error when the disk has no
   * room.
   */
  add(bytes: Uint8Array, samples?: number): number;
  /** The oldest request. @throws Error when it cannot be read now. */
  first(): { name: string; bytes: Uint8Array; samples: number } | undefined;
  remove(name: string): void;
  readonly length: number;
  /** The samples of all requests. Those of requests from earlier releases are not known, and count as 0. */
  readonly samples: number;
}

/** The number of the request, and that of its samples. */
const FILE = /^(\d{12})(?:-(\d+))?\.snappy$/;
const samplesIn = (name: string): number => Number(FILE.exec(name)?.[2] ?? 0);

/**
 * A queue of requests that wait to be sent, each in a file, so that a restart loses none. When there are too many, the oldest are dropped.
 */
export function openQueue(directory: string, { bytesMax }: { bytesMax: number }): Queue {
  mkdirSync(directory, { recursive: true });
  const files = new Map<string, number>();
  for (const name of readdirSync(directory).toSorted()) {
    // Other files were being written when the process died.
    if (FILE.test(name)) files.set(name, statSync(join(directory, name)).size);
    else rmSync(join(directory, name), { recursive: true, force: true });
  }
  let last = Number(FILE.exec([...files.keys()].at(-1) ?? '')?.[1] ?? 0);
  let bytes = [...files.values()].reduce((sum, size) => sum + size, 0);

  function remove(name: string): void {
    rmSync(join(directory, name), { force: true });
    bytes -= files.get(name) ?? 0;
    files.delete(name);
  }

  return {
    add(request, samples = 0) {
      let dropped = 0;
      for (const [name] of files) {
        if (bytes + request.length <= bytesMax) break;
        remove(name);
        dropped += 1;
      }
      last += 1;
      const name = `${String(last).padStart(12, '0')}-${samples}.snappy`;
      writeFileSync(join(directory, `${name}.new`), request);
      renameSync(join(directory, `${name}.new`), join(directory, name));
      files.set(name, request.length);
      bytes += request.length;
      return dropped;
    },
    first() {
      for (const [name] of files) {
        try {
          return { name, bytes: readFileSync(join(directory, name)), samples: samplesIn(name) };
        } catch (error) {
          if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
          // The file was removed from outside.
          remove(name);
        }
      }
      return undefined;
    },
    remove,
    get length() {
      return files.size;
    },
    get samples() {
      return [...files.keys()].reduce((sum, name) => sum + samplesIn(name), 0);
    },
  };
}

/**
 * Writes a WriteRequest of remote write 1.0 as protobuf.
 * Source: Prometheus 3, prompb/remote.proto and types.proto.
 */

export interface Written {
  labels: Labels;
  samples: readonly { timeMs: number; value: number }[];
}

/** Writes a request. Labels are in the order of their names, without empty ones. */
export function writeRequest(series: readonly Written[]): Uint8Array {
  const writer = new ProtobufWriter(16_384);
  for (const { labels, samples } of series)
    writer.message(1, () => {
      for (const name of Object.keys(labels).toSorted()) {
        const value = labels[name] ?? '';
        if (value !== '') writer.message(1, () => writer.text(1, name).text(2, value));
      }
      for (const { timeMs, value } of samples)
        writer.message(2, () => {
          if (value === STALE) writer.fixed64(1, STALE_NAN_BITS);
          else writer.double(1, value);
          writer.varint(2, Math.max(0, Math.round(timeMs)));
        });
    });
  return writer.done();
}
