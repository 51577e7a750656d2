/**
 * Forwards stored samples to external stores by Prometheus' remote write 1.0. A store that was unreachable gets the
 * samples later, up to the capacity of the queue.
 * Source: prometheus.io/docs/specs/prw/remote_write_spec.
 */
import { createHash } from 'node:crypto';
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import snappy from 'snappyjs';
import { randomInt } from 'node:crypto';
import { Backoff } from '#src/base/backoff.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { compileRegexp } from '#src/base/re2.ts';
import { telemetryReceiverName, type TelemetryReceiverState } from '#src/telemetry/receiver-state.ts';
import { type RemoteWriteSettings, resolvedSettingHeaders } from '#src/telemetry/settings-object.ts';
import { postToAlertReceiver } from '../notify/post.ts';
import type { MetricSample, SeriesLabels } from '../series/series.ts';
import { openRemoteWriteQueue, type RemoteWriteQueue } from './queue.ts';
import { encodeRemoteWriteRequest, type OutgoingSeries } from './write-request.ts';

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
  use(stores: readonly RemoteWriteSettings[], externalLabels: SeriesLabels): void;
  /** Accepts samples that are being stored locally. They are consumed before the call returns. */
  take(timeMs: number, samples: Iterable<MetricSample>): void;
  states(): TelemetryReceiverState[];
  /** Stops sending. Waiting requests stay in their files. */
  stop(): void;
}

export function createRemoteWriter(options: { directory: string; clock: Clock; log: Log }): RemoteWriter {
  const { directory } = options;
  let sinks = new Map<string, Sink>();
  return {
    use(stores, externalLabels) {
      const wanted = new Map(stores.map((store) => [JSON.stringify([store, externalLabels]), store]));
      // Old senders (sinks) are stopped first, because they write their last samples into the queue that their
      // replacement opens.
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
  readonly #store: RemoteWriteSettings;
  readonly #external: SeriesLabels;
  readonly #queue: RemoteWriteQueue;
  readonly #keeps: (name: string) => boolean;
  readonly #known = new BoundedCache<string, boolean>({ bytesMax: 8 * MIB });
  #waiting: OutgoingSeries[] = [];
  #gather: Timer | undefined;
  #retry: Timer | undefined;
  readonly #backoff = new Backoff({ firstMs: RETRY_MS, maxMs: RETRY_MS_MAX }, { below: randomInt });
  #isSending = false;
  #isOver = false;
  #isFailing = false;
  #sent = 0;
  #dropped = 0;

  constructor(
    { directory, clock, log }: { directory: string; clock: Clock; log: Log },
    store: RemoteWriteSettings,
    external: SeriesLabels,
  ) {
    this.#clock = clock;
    this.#log = log;
    this.#store = store;
    this.#external = external;
    const wanted = store.keep === undefined ? undefined : compileRegexp(`^(?s:${store.keep})$`);
    this.#keeps = (name) => wanted?.test(name) ?? true;
    this.#queue = openRemoteWriteQueue(join(directory, folderOf(store.url)), { bytesMax: QUEUE_BYTES_MAX });
    void this.#send();
  }

  take(timeMs: number, labels: SeriesLabels, value: number): void {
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

  state(): TelemetryReceiverState {
    const waiting = this.#waiting.length + this.#queue.samples;
    const receiver = telemetryReceiverName(this.#store.url);
    return {
      what: 'samples',
      receiver,
      waiting,
      sent: this.#sent,
      dropped: this.#dropped,
      isFailing: this.#isFailing,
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
    const request = snappy.compress(encodeRemoteWriteRequest(this.#waiting));
    const count = this.#waiting.length;
    this.#waiting = [];
    const before = this.#queue.samples;
    try {
      const dropped = this.#queue.add(request, count);
      this.#dropped += before + count - this.#queue.samples;
      if (dropped > 0)
        this.#log.warn(
          'dropped samples: the remote write endpoint was unavailable for too long',
          { url: this.#store.url, dropped },
          SAMPLES_DROPPED,
        );
    } catch (error) {
      this.#dropped += before + count - this.#queue.samples;
      this.#log.warn(
        'dropped samples: failed to queue them for remote write',
        { url: this.#store.url, error: errorMessageOf(error) },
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
        this.#backoff.reset();
      }
    } catch (error) {
      this.#log.warn(
        'failed to read the remote write queue',
        { url: this.#store.url, error: errorMessageOf(error) },
        STORE_DOWN,
      );
      waitMs = this.#backoff.fail();
    }
    // Nothing else runs between the last check of the queue and this line, so a request that is added later is sent at once.
    this.#isSending = false;
    if (waitMs !== undefined && !this.#isOver) this.#sendAfter(waitMs);
  }

  #sendAfter(waitMs: number): void {
    this.#retry = this.#clock.after(waitMs, () => {
      this.#retry = undefined;
      void this.#send();
    });
  }

  /**
   * Sends one request. Returns undefined if it was accepted or permanently rejected, otherwise the delay until the next
   * attempt.
   */
  async #sendOne({ bytes: body, samples }: { bytes: Uint8Array; samples: number }): Promise<number | undefined> {
    const { url, headers } = this.#store;
    const all = {
      'content-type': 'application/x-protobuf',
      'content-encoding': 'snappy',
      'x-prometheus-remote-write-version': '0.1.0',
      ...resolvedSettingHeaders(headers),
    };
    try {
      const { status, said, retryAfterMs } = await postToAlertReceiver(url, {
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
        this.#log.warn(
          'dropped samples that the remote write endpoint rejected',
          { url, status, response: said },
          SAMPLES_DROPPED,
        );
        return undefined;
      }
      this.#log.debug(
        'the remote write endpoint returned an error; retrying',
        { url, status, response: said },
        STORE_DOWN,
      );
      const ownMs = this.#backoff.fail();
      return Math.min(retryAfterMs ?? ownMs, RETRY_MS_MAX);
    } catch (error) {
      this.#isFailing = true;
      this.#log.debug(
        'failed to reach the remote write endpoint; retrying',
        { url, error: errorMessageOf(error) },
        STORE_DOWN,
      );
      return this.#backoff.fail();
    }
  }
}
