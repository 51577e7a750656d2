/**
 * Measures the longest event loop stall while a snapshot of 100,000 objects of 3 KB is taken, sent and installed. One
 * voter runs in this thread and a learner in another, with separate event loops and heaps, and real disks and links. A
 * 1 ms timer measures both its own delay and the CPU time this thread used meanwhile. On a busy machine a thread that
 * waits for a core looks blocked, so only the CPU time shows what Kontiki does. Garbage collection is included.
 */
import { spawn } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { createHistogram, PerformanceObserver } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads';
import { GLIBC_MALLOC_SETTINGS, SERVER_V8_FLAGS } from '#src/local/processes.ts';
import { createTrustBundle, issuePeerCertificate } from '#src/cluster/pki.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createTransport } from '#src/drivers/transport.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { LinkTlsCredentials } from '#src/base/ports/transport.ts';
import { createReplica, type Replica } from '#src/consensus/replica/replica.ts';
import { createWire } from '#src/consensus/wire/wire.ts';
import { row, titles } from './load.ts';

const PORT = 21_953;
const OBJECTS = 100_000;
const OBJECT_BYTES = 3072;
const NO_BYTES = new Uint8Array(0);
const BAR_MS = 20;
const CLIENTS = 50;
const PHASE_MS = 4000;
const file = fileURLToPath(import.meta.url);
/**
 * If set, the directory for a CPU profile of the run. Each stall above the target is then printed with the profile's
 * timestamps.
 */
const profileDirectory = process.env.KONTIKI_BENCH_PROFILE;
const profiling = profileDirectory === undefined ? [] : ['--cpu-prof', `--cpu-prof-dir=${profileDirectory}`];

interface Seat {
  name: string;
  port: number;
  directory: string;
  identity: LinkTlsCredentials;
  founder: boolean;
}

interface Member {
  replica: Replica;
  wire: Awaited<ReturnType<typeof createWire>>;
  close: () => Promise<void>;
}

async function member(seat: Seat, told: (message: string) => void): Promise<Member> {
  const clock = createClock();
  const random = createRandom();
  const log = listening(createLog({ level: 'error' }, 'bench'), told);
  mkdirSync(seat.directory, { recursive: true });
  const wire = await createWire({
    transport: createTransport(),
    clock,
    random,
    log,
    self: seat.name,
    clusterId: 'bench',
    incarnation: random.uuid(),
    version: 'bench',
    identity: seat.identity,
    listen: { host: '127.0.0.1', port: seat.port },
  });
  const replica = await createReplica({
    ports: { clock, random, log, disk: createDisk(seat.directory) },
    directory: 'consensus',
    clusterId: 'bench',
    self: seat.name,
    peers: wire,
    config: seat.founder
      ? { bootstrap: { voters: [seat.name], addresses: { [seat.name]: `127.0.0.1:${seat.port}` } } }
      : {},
    onFatal: (fault) => console.error(fault.message),
  });
  replica.start();
  return { replica, wire, close: async () => (await replica.stop({ transfer: false }), await wire.close()) };
}

/** Wraps a log to observe its info messages, because some events are reported only there. */
function listening(log: Log, told: (message: string) => void): Log {
  return { ...log, info: (message) => told(message), scope: () => listening(log, told) };
}

interface Gaps {
  longestMs: number;
  longestCpuMs: number;
  p999Ms: number;
  longestGcMs: number;
}

/** Returns this thread's CPU time in ms, or the wall time where Node cannot measure it (before 22.19). */
function threadCpuMs(): number {
  const usage = (process as { threadCpuUsage?: () => { user: number; system: number } }).threadCpuUsage?.();
  return usage === undefined ? performance.now() : (usage.user + usage.system) / 1000;
}

/** Measures the delays of a 1 ms timer until `end` is called. */
function watchGaps(): { end: () => Gaps } {
  const gaps = createHistogram({ figures: 3 });
  let longestGcMs = 0;
  let longestCpuMs = 0;
  let cpu = threadCpuMs();
  let last = process.hrtime.bigint();
  const turn = (): void => {
    const now = process.hrtime.bigint();
    const cpuNow = threadCpuMs();
    const gap = now - last - 1_000_000n;
    if (gap > 0n) gaps.record(gap);
    longestCpuMs = Math.max(longestCpuMs, cpuNow - cpu);
    if (profileDirectory !== undefined && cpuNow - cpu > BAR_MS / 2)
      console.log(`block ${last / 1000n} ${now / 1000n} ${isMainThread} ${cpuNow - cpu}`);
    last = now;
    cpu = cpuNow;
  };
  const timer = setInterval(turn, 1);
  const observer = new PerformanceObserver((list) => {
    for (const { duration } of list.getEntries()) longestGcMs = Math.max(longestGcMs, duration);
  });
  observer.observe({ entryTypes: ['gc'] });
  return {
    end() {
      clearInterval(timer);
      observer.disconnect();
      return { longestMs: gaps.max / 1e6, longestCpuMs, p999Ms: gaps.percentile(99.9) / 1e6, longestGcMs };
    },
  };
}

function show(what: string, gaps: Gaps, bar: boolean, note: string): void {
  const verdict = bar ? `${gaps.longestCpuMs <= BAR_MS ? 'PASS' : 'MISSED'} (CPU <= ${BAR_MS})` : '';
  row([what, gaps.longestMs, gaps.longestCpuMs, gaps.p999Ms, gaps.longestGcMs, verdict, note]);
}

/** Runs the benchmark in a process with a node's settings, because they determine how long garbage collection takes. */
export async function blocks(directory: string): Promise<void> {
  mkdirSync(directory, { recursive: true });
  const child = spawn(process.execPath, [...SERVER_V8_FLAGS, ...profiling, file, directory], {
    env: { ...process.env, ...GLIBC_MALLOC_SETTINGS },
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  const code = await new Promise((resolve) => child.once('exit', resolve));
  if (code !== 0) throw new Error(`it ended with ${String(code)}`);
}

async function measureBlocks(directory: string): Promise<void> {
  const crypto = createCrypto();
  const trust = await createTrustBundle(crypto);
  const seatOf = async (name: string, port: number, founder: boolean): Promise<Seat> => ({
    name,
    port,
    founder,
    directory: join(directory, name),
    identity: { ...(await issuePeerCertificate(crypto, trust, name)), authorityPem: trust.peer.certificatePem },
  });
  let saved = 0;
  const own = await member(await seatOf('a', PORT, true), (message) => {
    if (message === 'snapshot saved') saved += 1;
  });
  let worker: Worker | undefined;
  try {
    while (own.replica.raft.role !== 'leader') await sleep(10);
    const value = new Uint8Array(OBJECT_BYTES).fill(120);
    const small = new Uint8Array(256).fill(121);
    const put = async (key: string, head = value): Promise<void> => {
      await own.replica.writes.propose([{ conditions: [], operations: [{ type: 'put', key, head, tail: NO_BYTES }] }], {
        deadlineMs: 30_000,
      });
    };
    let next = 0;
    await Promise.all(
      Array.from({ length: 200 }, async () => {
        while (next < OBJECTS) await put(`registry/configmaps/default/object-${(next += 1)}`);
      }),
    );
    console.log(
      `\n## How long an event loop stands still: ${OBJECTS} objects of ${OBJECT_BYTES} B, ${CLIENTS} writers\n`,
    );
    titles(['', 'longest ms', 'of CPU ms', 'p99.9 ms', 'longest GC ms', 'bar', '']);
    /**
     * Runs the writers for one phase and returns their rate. They do nothing else, because their work is part of the
     * measurement.
     */
    const load = async (): Promise<number> => {
      let done = 0;
      const endMs = performance.now() + PHASE_MS;
      await Promise.all(
        Array.from({ length: CLIENTS }, async (_, id) => {
          for (let n = 0; performance.now() < endMs; n += 1, done += 1)
            await put(`registry/leases/small-${(id * 7919 + n) % 1000}`, small);
        }),
      );
      return Math.round(done / (PHASE_MS / 1000));
    };

    // Waits until any snapshot triggered by the log's growth has been taken.
    await sleep(3000);
    let before = saved;
    let gaps = watchGaps();
    let perSecond = await load();
    show('writes alone', gaps.end(), false, `${perSecond} writes/s, ${saved - before} snapshots began and ended`);

    before = saved;
    let rounds = 0;
    gaps = watchGaps();
    while (saved === before && (rounds += 1) <= 20) perSecond = await load();
    show('a snapshot is taken', gaps.end(), true, `${perSecond} writes/s meanwhile`);

    const seat = await seatOf('b', PORT + 1, false);
    worker = new Worker(new URL(import.meta.url), { workerData: { seat, leader: `127.0.0.1:${PORT}` } });
    const failed = new Promise<never>((_resolve, reject) => worker?.once('error', reject));
    const heard = (): Promise<unknown> =>
      Promise.race([failed, new Promise((resolve) => worker?.once('message', resolve))]);
    await heard();
    own.wire.setAddress('b', `127.0.0.1:${PORT + 1}`);
    gaps = watchGaps();
    await own.replica.members.addLearner('b', `127.0.0.1:${PORT + 1}`);
    const installed = (await heard()) as Gaps;
    show('it is given to a member', gaps.end(), true, '');
    show('the member installs it', installed, true, '');
  } finally {
    await worker?.terminate();
    await own.close();
  }
}

/**
 * The learner's thread. It reports when it listens, and then the stalls it measured until the snapshot was installed.
 */
async function learn({ seat, leader }: { seat: Seat; leader: string }): Promise<void> {
  let gaps: { end: () => Gaps } | undefined;
  const { wire, replica } = await member(seat, () => undefined);
  wire.setAddress('a', leader);
  parentPort?.postMessage('listening');
  gaps = watchGaps();
  while (replica.store.revision < OBJECTS) await sleep(20);
  parentPort?.postMessage(gaps.end());
}

if (!isMainThread) await learn(workerData as { seat: Seat; leader: string });
else if (process.argv[1] === file && process.argv[2] !== undefined) await measureBlocks(process.argv[2]);
