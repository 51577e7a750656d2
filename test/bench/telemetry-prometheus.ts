/**
 * Loads the benchmark's samples into Prometheus by remote write, and measures the cost of storing and querying them.
 */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { startPrometheus, type Prometheus } from '#test/telemetry/promql-server.ts';
import { cpuSeconds, exactCpuSeconds, memoryMb } from './load.ts';
import {
  costOf,
  createSamples,
  QUERIES,
  SCRAPE_MS,
  START_MS,
  timeOf,
  type Query,
  type StoreCost,
} from './telemetry-store.ts';

/**
 * The number of scrapes per request. Labels are parsed once for all of them, as when Prometheus scrapes a target
 * itself.
 */
const SCRAPES_A_WRITE = 40;
/** The longest wait for Prometheus to become idle, because compaction continues after the last sample. */
const QUIET_MS_MAX = 5000;

export async function ofPrometheus(
  series: number,
  hours: number,
  asked: readonly Query[] = QUERIES,
): Promise<StoreCost> {
  const prometheus = await startPrometheus('# EOF\n', ['--web.enable-remote-write-receiver', '--web.enable-admin-api']);
  try {
    const pid = prometheus.process.pid ?? 0;
    const { samples, scrape } = createSamples(series);
    const write = new Write(samples.map(({ labels }) => labels));
    const endMs = START_MS + hours * 3_600_000;
    const before = cpuSeconds(pid);
    const emptyMb = memoryMb(pid);
    let count = 0;
    let sent: Promise<void> = Promise.resolve();
    for (let time = START_MS; time < endMs; time += SCRAPE_MS) {
      scrape();
      for (const [at, { value }] of samples.entries()) write.add(at, time, value);
      write.scrapes++;
      count += series;
      // The next request is built while Prometheus processes this one.
      await setImmediate();
      if (write.scrapes < SCRAPES_A_WRITE && time + SCRAPE_MS < endMs) continue;
      await sent;
      sent = prometheus.post('/api/v1/write', write.take());
      // The promise is awaited later.
      sent.catch(() => undefined);
    }
    await sent;
    await quiet(pid);
    const spent = cpuSeconds(pid) - before;
    const memory = memoryMb(pid);
    await prometheus.post('/api/v1/admin/tsdb/snapshot', Buffer.alloc(0));
    const bytes = bytesBelow(join(prometheus.directory, 'data', 'snapshots'));
    const queries: StoreCost['queries'] = [];
    for (const query of asked) {
      await quiet(pid);
      queries.push(
        await costOf(
          () => ask(prometheus, query, endMs - SCRAPE_MS),
          () => exactCpuSeconds(pid) * 1000,
        ),
      );
    }
    return { cpuSeconds: spent, memoryMb: memory, emptyMb, askedMb: memoryMb(pid), samples: count, bytes, queries };
  } finally {
    await prometheus.close();
  }
}

/** Waits until the process is almost idle. */
async function quiet(pid: number): Promise<void> {
  const deadline = performance.now() + QUIET_MS_MAX;
  for (let last = -1, now = cpuSeconds(pid); now - last > 0.02 && performance.now() < deadline; now = cpuSeconds(pid)) {
    last = now;
    await sleep(200);
  }
}

async function ask(prometheus: Prometheus, query: Query, lastMs: number): Promise<void> {
  const time = timeOf(query, lastMs);
  const seconds = (ms: number): string => String(ms / 1000);
  const { status, error } = await ('timeMs' in time
    ? prometheus.query('query', { query: query.text, time: seconds(time.timeMs) })
    : prometheus.query('query_range', {
        query: query.text,
        start: seconds(time.startMs),
        end: seconds(time.endMs),
        step: seconds(time.stepMs),
      }));
  if (status !== 'success') throw new Error(`Prometheus: ${query.text}: ${error}`);
}

function bytesBelow(directory: string): number {
  return readdirSync(directory, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .reduce((sum, entry) => sum + statSync(join(entry.parentPath, entry.name)).size, 0);
}

/** The size of one sample in a request: the field tag and length, the value and the timestamp. */
const SAMPLE_BYTES = 18;

/** A remote write request with several scrapes, in Snappy format with a single uncompressed literal. */
class Write {
  scrapes = 0;
  readonly #heads: Buffer[];
  /** For each series, the samples of `SCRAPES_A_WRITE` scrapes. */
  readonly #samples: Buffer;

  constructor(labels: readonly Readonly<Record<string, string>>[]) {
    this.#heads = labels.map((own) =>
      Buffer.concat(
        Object.entries(own).map(([name, value]) =>
          field(1, Buffer.concat([field(1, Buffer.from(name)), field(2, Buffer.from(value))])),
        ),
      ),
    );
    this.#samples = Buffer.alloc(labels.length * SCRAPES_A_WRITE * SAMPLE_BYTES);
  }

  add(series: number, timeMs: number, value: number): void {
    const samples = this.#samples;
    let at = (series * SCRAPES_A_WRITE + this.scrapes) * SAMPLE_BYTES;
    samples[at++] = (2 << 3) | 2;
    samples[at++] = SAMPLE_BYTES - 2;
    samples[at++] = (1 << 3) | 1;
    at = samples.writeDoubleLE(value, at);
    samples[at++] = 2 << 3;
    // Timestamps fit in six 7-bit varint groups until the year 2109.
    let rest = timeMs;
    for (let group = 0; group < 6; group++) {
      samples[at++] = (rest % 128) + (group < 5 ? 128 : 0);
      rest = Math.floor(rest / 128);
    }
  }

  take(): Buffer {
    const length = this.scrapes * SAMPLE_BYTES;
    this.scrapes = 0;
    const body = Buffer.concat(
      this.#heads.flatMap((head, series) => {
        const from = series * SCRAPES_A_WRITE * SAMPLE_BYTES;
        const begin = Buffer.from([(1 << 3) | 2, ...varint(head.length + length)]);
        return [begin, head, this.#samples.subarray(from, from + length)];
      }),
    );
    const piece = Buffer.alloc(5);
    piece[0] = 63 << 2;
    piece.writeUInt32LE(body.length - 1, 1);
    return Buffer.concat([varint(body.length), piece, body]);
  }
}

/** Encodes a length-delimited protobuf field. */
function field(number: number, content: Buffer): Buffer {
  return Buffer.concat([Buffer.from([(number << 3) | 2]), varint(content.length), content]);
}

function varint(value: number): Buffer {
  const bytes: number[] = [];
  let rest = value;
  for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push((rest % 128) + 128);
  return Buffer.from([...bytes, rest]);
}
