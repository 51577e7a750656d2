/**
 * The second ring of fault testing, after the simulator: real processes, sockets and disks under faults, checked by the
 * simulator's checkers. It covers what the simulator cannot: the kernel, TLS and the drivers.
 *   node test/ring/ring.ts [--seed N] [--seconds N] [--nodes N] [--pause MS] [--limits]
 * With `--limits`, full disks and clients that do not read follow the faults (limits.ts). Prints one line of JSON, and
 * exits with code 1 when the history is not that of one correct store. As root it mounts a small tmpfs for each node
 * (inside its caller's mount namespace) to simulate full disks.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { checkClientHistory } from '#src/sim/history.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { Clients } from './clients.ts';
import { DISK_MB, LimitsOf, type Limits } from './limits.ts';
import { Ring } from './nodes.ts';

/** The time allowed for recovery. It is generous, because slowness on a busy machine is not a failure. */
const RECOVERY_MS = 180_000;
/** The default maximum pause of a client between two requests. It is short, so that the nodes always have work. */
const PAUSE_MS = 10;
/** Runs shorter than this inject no full-disk faults, because those take the longest. `--limits` covers them. */
const SHORT_SECONDS = 60;
const kinds = ['kill', 'stop', 'hole', 'one-way', 'cut', 'slow', 'corrupt', 'full-disk', 'kill-two'] as const;
type Kind = (typeof kinds)[number];

/** Starts a fault on `victim` and returns a function that ends it. */
async function begin(ring: Ring, kind: Kind, victim: string, prng: Prng): Promise<() => Promise<void> | void> {
  const others = ring.nodes.map(({ name }) => name).filter((name) => name !== victim);
  const other = others[prng.below(others.length)] ?? victim;
  const { ways } = ring;
  switch (kind) {
    case 'kill':
      await ring.kill(victim);
      return () => ring.start(victim);
    case 'kill-two':
      await Promise.all([ring.kill(victim), ring.kill(other)]);
      return () => {
        ring.start(victim);
        ring.start(other);
      };
    case 'stop':
      ring.signal(victim, 'SIGSTOP');
      return () => ring.signal(victim, 'SIGCONT');
    case 'hole':
      for (const one of others) {
        ways.set(one, victim, { state: 'hole' });
        ways.set(victim, one, { state: 'hole' });
      }
      return () => ways.healAll();
    case 'one-way': {
      const inward = prng.chance(0.5);
      for (const one of others) ways.set(inward ? one : victim, inward ? victim : one, { state: 'hole' });
      return () => ways.healAll();
    }
    case 'cut':
      ways.set(victim, other, { state: 'cut' });
      ways.set(other, victim, { state: 'cut' });
      return () => ways.healAll();
    case 'slow':
      for (const one of others) {
        ways.set(one, victim, { delayMs: 20 + prng.below(100) });
        ways.set(victim, one, { delayMs: 20 + prng.below(100) });
      }
      return () => ways.healAll();
    case 'corrupt':
      ways.set(other, victim, { corrupt: true });
      return () => undefined;
    case 'full-disk':
      return ring.fillDisk(victim);
  }
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    options: {
      seed: { type: 'string' },
      seconds: { type: 'string' },
      nodes: { type: 'string' },
      pause: { type: 'string' },
      limits: { type: 'boolean', default: false },
      keep: { type: 'boolean' },
    },
  });
  const seed = Number(values.seed ?? 1);
  const seconds = Number(values.seconds ?? 60);
  const prng = createPrng(seed);
  const directory = mkdtempSync(join(tmpdir(), `kt-ring-${process.pid}-`));
  const smallDisks = process.getuid?.() === 0 && process.env['KONTIKI_RING_MOUNTS'] === '1';
  const areDisksLater = values.limits && seconds < SHORT_SECONDS;
  const ring = new Ring({
    directory,
    count: Number(values.nodes ?? 3),
    // Without root the ring shares the machine's network. Stay below the ports of labs and of outgoing connections.
    basePort: 10_500 + (process.pid % 5) * 300,
    smallDisks,
    ...(areDisksLater ? { diskMb: DISK_MB } : {}),
  });
  const possible = kinds.filter((kind) => kind !== 'full-disk' || (smallDisks && !areDisksLater));
  const clients = new Clients(ring, prng);
  const faultsByKind: Partial<Record<Kind, number>> = {};
  const violations: { kind: string; message: string }[] = [];
  let limits: Limits | undefined;
  const terms = new Set<number>();
  const noteTerms = async (): Promise<void> => {
    for (const { name } of ring.nodes) {
      const answer = await ring.status(name);
      if (answer?.replica.role === 'leader') terms.add(answer.replica.term);
    }
  };
  try {
    await ring.up();
    await noteTerms();
    clients.start({ writers: 6, readers: 3, watchers: 2 }, Number(values.pause ?? PAUSE_MS));
    const endMs = performance.now() + seconds * 1000;
    // The fault kinds still to inject. Every kind is used in turn, in an order that the seed decides.
    let left: Kind[] = [];
    // The first fault kills the leader, so that even a short run sees its leader die.
    let isFirst = true;
    while (performance.now() < endMs) {
      if (left.length === 0) left = possible.slice();
      const [kind = 'kill'] = left.splice(isFirst ? left.indexOf('kill') : prng.below(left.length), 1);
      const leader = await ring.leader();
      const random = ring.nodes[prng.below(ring.nodes.length)]?.name ?? '';
      const victim = leader !== undefined && (isFirst || prng.chance(0.6)) ? leader : random;
      isFirst = false;
      faultsByKind[kind] = (faultsByKind[kind] ?? 0) + 1;
      const lastsMs = 500 + prng.below(2500);
      console.error(
        `fault ${kind} ${victim}${victim === leader ? ' (leader)' : ''} for ${lastsMs} ms, ${clients.acknowledged} acknowledged`,
      );
      const end = await begin(ring, kind, victim, prng);
      let over = false;
      const others = ring.nodes.filter(({ name }) => name !== victim);
      const stuffed = kind === 'full-disk' ? clients.stuff(others[0] ?? ring.node(victim), () => over) : undefined;
      await sleep(kind === 'full-disk' ? 2 * lastsMs + 2000 : lastsMs);
      over = true;
      await stuffed;
      await end();
      await sleep(300 + prng.below(1500));
      await noteTerms();
    }
    ring.ways.healAll();
    await clients.finish(RECOVERY_MS);
    await ring.ready(RECOVERY_MS);
    await noteTerms();
    violations.push(...checkClientHistory({ ...clients.history, finals: await clients.finals() }));
    violations.push(...[...clients.wrong, ...ring.mistakes].map((message) => ({ kind: 'answer', message })));
    if (values.limits && smallDisks && violations.length === 0) limits = await new LimitsOf(ring).find();
  } catch (error) {
    violations.push({ kind: 'liveness', message: error instanceof Error ? error.message : String(error) });
  } finally {
    await ring.down();
  }
  const { writes, reads, watches } = clients.history;
  const result = {
    seed,
    seconds,
    acknowledged: clients.acknowledged,
    unknown: clients.unknown,
    reads: reads.length,
    watched: watches.reduce((sum, watch) => sum + watch.events.length, 0),
    writes: writes.length,
    terms: terms.size,
    faultsByKind,
    /** The number of nodes whose logs show that they noticed a full disk. */
    full: ring.nodes.filter(({ name }) => ring.logOf(name).includes('the disk is full')).length,
    deaths: ring.nodes.flatMap((node) => node.deaths),
    violations,
    limits,
  };
  console.log(JSON.stringify(result));
  if (violations.length === 0 && !values.keep) rmSync(directory, { recursive: true, force: true });
  else console.error(`kept: ${directory}`);
  return violations.length === 0 ? 0 : 1;
}

process.exit(await main());
