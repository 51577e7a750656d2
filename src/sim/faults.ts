/**
 * Random faults for simulated clusters of complete nodes, drawn from the seed. They hit the leader more often, because
 * that does more harm.
 */
import { assert } from '#src/base/errors.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { SimCluster } from './cluster.ts';
import type { LinkLatency, SimTcpSocket } from './connection.ts';
import { FaultScheduler, pickWeightedKind, type RecordedSimFault, RecurringAction } from './engine.ts';
import { beginNodeFault, cutNodeLinks } from './node-faults.ts';
import type { SimNode, SimNodeProcess } from './node.ts';
import type { Prng } from './random.ts';

export type FaultProfile = 'calm' | 'flaky' | 'hostile';
export const faultProfiles: readonly FaultProfile[] = ['calm', 'flaky', 'hostile'];

interface ProfileFacts {
  /** The longest time between two faults. */
  everyMs: number;
  lastsMs: number;
  weights: Partial<Record<InjectedFaultKind, number>>;
  quality: LinkLatency;
  clocks: { wallOffsetMs: number; driftPpm: number };
}

export const faultProfileSettings: Record<FaultProfile, ProfileFacts> = {
  calm: {
    everyMs: 0,
    lastsMs: 0,
    weights: {},
    quality: { minMs: 0.1, jitterMs: 0.3, slowChance: 0, slowMs: 0 },
    clocks: { wallOffsetMs: 0, driftPpm: 0 },
  },
  flaky: {
    everyMs: 1200,
    lastsMs: 1200,
    weights: { kill: 4, power: 3, isolate: 3, cut: 2, pause: 2, loaded: 1, 'slow-disk': 1, 'cut-client': 1 },
    quality: { minMs: 0.2, jitterMs: 1, slowChance: 0.01, slowMs: 40 },
    clocks: { wallOffsetMs: 500, driftPpm: 200 },
  },
  hostile: {
    everyMs: 800,
    lastsMs: 1200,
    weights: {
      kill: 4,
      power: 5,
      'power-all': 1,
      isolate: 4,
      'one-way': 3,
      cut: 3,
      'cut-client': 1,
      'no-snapshots': 2,
      pause: 3,
      loaded: 2,
      'slow-disk': 2,
      'hung-disk': 1,
      'broken-sync': 1,
      'full-disk': 1,
      'clock-jump': 1,
    },
    quality: { minMs: 0.2, jitterMs: 4, slowChance: 0.03, slowMs: 150 },
    clocks: { wallOffsetMs: 2000, driftPpm: 1000 },
  },
};

const leaderChance = 0.6;
const maxSlowSyncMs = 120;
const maxWallJumpMs = 20_000;
/**
 * The longest background work before each event-loop turn of an overloaded node. It is mostly shorter than an election
 * timeout.
 */
const maxWorkMs = 60;
const nextLeaderMs = 20;
/** The longest time for which an agent's process runs. `agentDownMs` is the longest time for which it is down. */
const agentUpMs = 6000;
const agentDownMs = 3000;

/** All faults of a run with complete nodes: faults of machines, links, connections and agents. */
export class ClusterFaultInjector {
  readonly #cluster: SimCluster;
  readonly #profile: FaultProfile;
  readonly #prng: Prng;
  readonly #hung = new Map<SimNodeProcess, string>();
  readonly #faults: FaultScheduler<RecordedSimFault>;
  readonly #connections: FaultScheduler<RecordedSimFault<ConnectionFaultKind>>;
  readonly #agents: RecurringAction[];

  constructor(cluster: SimCluster, profile: FaultProfile) {
    const { world } = cluster;
    this.#cluster = cluster;
    this.#profile = profile;
    this.#prng = cluster.prng.fork('faults');
    cluster.network.setQuality(faultProfileSettings[profile].quality);
    this.#faults = new FaultScheduler(world, {
      waitMs: () => nextLeaderMs + this.#prng.below(faultProfileSettings[profile].everyMs),
      draw: (atMs) => this.#draw(atMs),
      begin: (fault) => this.#begin(fault),
    });
    this.#connections = connectionFaults(cluster, profile);
    const prng = cluster.prng.fork('agents');
    // Agent processes are killed while the servers have their own faults. The Pods on the agents must be unaffected.
    this.#agents = cluster.agents.map(
      ({ name }) =>
        new RecurringAction(
          world,
          () => prng.below(agentUpMs),
          () => {
            cluster.crash(name, 'process');
            return new Promise((isBack) => {
              world.after(prng.below(agentDownMs), () => {
                cluster.start(name);
                isBack();
              });
            });
          },
        ),
    );
  }

  get byKind(): Partial<Record<InjectedFaultKind, number>> {
    return { ...this.#faults.byKind, ...this.#connections.byKind };
  }

  start(): void {
    if (this.#profile === 'calm') return;
    this.#faults.start();
    this.#connections.start();
    for (const agent of this.#agents) agent.start();
  }

  /** Ends all faults and starts all nodes. */
  heal(): void {
    const { nodes, agents, network } = this.#cluster;
    for (const agent of this.#agents) agent.stop();
    for (const { name } of agents) this.#cluster.start(name);
    this.#connections.heal();
    this.#faults.stop();
    network.healAll();
    for (const process of this.#hung.keys()) this.#unhang(process);
    network.setQuality(faultProfileSettings.calm.quality);
    for (const node of nodes) {
      network.refuseBulk(node.name, false);
      mend(node);
      this.#cluster.start(node.name);
    }
  }

  #victim(): SimNode | undefined {
    const up = this.#cluster.nodes.filter(({ process }) => process?.stage === 'running');
    const leader = up.find(({ process }) => process?.node.inspect()?.raft.role === 'leader');
    if (leader && this.#prng.chance(leaderChance)) return leader;
    return up[this.#prng.below(Math.max(1, up.length))];
  }

  #draw(atMs: number): RecordedSimFault | undefined {
    const { weights, lastsMs } = faultProfileSettings[this.#profile];
    const kind = pickWeightedKind(this.#prng, weights);
    const victim = this.#victim();
    if (kind === undefined || victim === undefined) return undefined;
    const drawn = { atMs, kind, lastsMs: 100 + this.#prng.below(lastsMs) };
    const others = this.#cluster.nodes.filter((node) => node !== victim);
    // A second node is drawn for every kind of fault, even where it is unused, so that existing seeds give the same
    // runs.
    const other = others[this.#prng.below(Math.max(1, others.length))];
    const more = kind === 'cut' && other !== undefined ? [other.name] : kind === 'cut-client' ? this.#clients() : [];
    return { ...drawn, nodes: [victim.name, ...more], amount: this.#amount(kind, victim) };
  }

  #clients(): string[] {
    const { nodes, network } = this.#cluster;
    const clients = network.names().filter((one) => !nodes.some((node) => node.name === one));
    return clients.filter(() => this.#prng.chance(0.5));
  }

  #amount(kind: InjectedFaultKind, { process }: SimNode): number {
    if (kind === 'one-way') return this.#prng.chance(0.5) ? 1 : 0;
    if (kind === 'loaded') return 1 + this.#prng.below(maxWorkMs);
    if (kind === 'clock-jump') return this.#prng.below(2 * maxWallJumpMs) - maxWallJumpMs;
    return kind === 'slow-disk' && process?.disk.faults.syncDelayMs === 0 ? this.#prng.below(maxSlowSyncMs) : 0;
  }

  /** Begins a fault and returns a function that ends it. */
  #begin({ kind, nodes: [name = '', ...others], lastsMs, amount }: RecordedSimFault): () => void {
    const cluster = this.#cluster;
    const { nodes, network, trace } = cluster;
    const victim = cluster.node(name);
    const { process } = victim;
    trace.text(`fault ${kind} ${name} ${lastsMs}`);
    switch (kind) {
      case 'power-all':
        for (const node of nodes) cluster.crash(node.name, 'power');
        return () => {
          for (const node of nodes) cluster.start(node.name);
        };
      case 'cut':
      case 'cut-client':
        return cutNodeLinks(cluster, name, others);
      case 'loaded':
        process?.clock.load(() => (amount * (8 + this.#prng.below(3))) / 10);
        return () => process?.clock.load(undefined);
      case 'no-snapshots':
        network.refuseBulk(name, true);
        return () => network.refuseBulk(name, false);
      case 'clock-jump':
        process?.clock.jumpWall(amount);
        return () => undefined;
      case 'hung-disk':
        return this.#hang(victim);
      default: {
        const ofNode = kind === 'one-way' ? (amount === 1 ? 'deaf' : 'mute') : kind;
        return beginNodeFault(cluster, ofNode, victim) ?? breakDisk(kind, victim, amount);
      }
    }
  }

  /** A hung disk never completes its pending calls, so only a new process can continue. */
  #hang(victim: SimNode): () => void {
    const { process } = victim;
    if (!process) return () => undefined;
    process.disk.faults.syncDelayMs = Number.POSITIVE_INFINITY;
    this.#hung.set(process, victim.name);
    return () => this.#unhang(process);
  }

  #unhang(process: SimNodeProcess): void {
    const name = this.#hung.get(process);
    if (name === undefined) return;
    this.#hung.delete(process);
    if (process.stage !== 'dead') this.#cluster.crash(name, 'process');
    this.#cluster.start(name);
  }
}

function breakDisk(kind: InjectedFaultKind, victim: SimNode, amount: number): () => void {
  assert(
    ['slow-disk', 'broken-sync', 'full-disk'].includes(kind),
    `whole nodes have no handler for the fault '${kind}'`,
  );
  const faults = victim.process?.disk.faults;
  if (faults !== undefined) {
    if (kind === 'slow-disk' && faults.syncDelayMs === 0) faults.syncDelayMs = amount;
    if (kind === 'broken-sync') faults.failSyncs = 1;
    if (kind === 'full-disk') faults.full = true;
  }
  return () => mend(victim);
}

function mend({ process }: SimNode): void {
  if (!process) return;
  process.clock.resume();
  process.clock.load(undefined);
  if (process.disk.faults.syncDelayMs !== Number.POSITIVE_INFINITY) process.disk.faults.syncDelayMs = 0;
  process.disk.faults.failSyncs = 0;
  process.disk.faults.failWrites = 0;
  process.disk.faults.full = false;
}

const kindsOfAll = [
  'half-open',
  'refused-connects',
  'unread',
  'corrupt-bytes',
  'no-frame',
] as const satisfies readonly InjectedFaultKind[];
type ConnectionFaultKind = (typeof kindsOfAll)[number];

/** The longest time between two connection faults, by profile; 0 disables them. */
const everyMs: Record<FaultProfile, number> = { calm: 0, flaky: 3000, hostile: 1200 };
/** The probability that a seed enables each kind, so that some kinds also occur in isolation. */
const kindChance = 0.6;
const shortMs = 1500;
/** The probability of a fault that lasts long enough for peers to notice the silence and for buffers to fill. */
const longChance = 0.15;
const longMs = 12_000;
const garbageBytesMax = 64;

/**
 * Faults of individual connections while the network itself works: one side loses a connection and the other is not
 * notified, new connections are refused, a process stops reading, bytes are corrupted in transit, or a peer sends bytes
 * that are not a valid frame. They are drawn from a separate generator. The seed decides which kinds occur, and how
 * often.
 */
function connectionFaults(
  cluster: SimCluster,
  profile: FaultProfile,
): FaultScheduler<RecordedSimFault<ConnectionFaultKind>> {
  const { nodes, network, trace, world } = cluster;
  const { fabric } = network;
  const prng = cluster.prng.fork('connection-faults');
  const kinds = kindsOfAll.filter(() => prng.chance(kindChance));
  return new FaultScheduler(world, {
    // Some seeds enable no connection faults at all.
    waitMs: () => (kinds.length === 0 ? Infinity : 1 + prng.below(everyMs[profile])),
    draw(atMs) {
      const up = nodes.filter(({ process }) => process?.stage === 'running');
      const victim = up[prng.below(Math.max(1, up.length))];
      const kind = kinds[prng.below(kinds.length)];
      if (victim === undefined || kind === undefined) return undefined;
      const lastsMs = 100 + prng.below(prng.chance(longChance) ? longMs : shortMs);
      return { atMs, kind, nodes: [victim.name], lastsMs, amount: 0 };
    },
    begin({ kind, nodes: [name = ''], lastsMs }) {
      trace.text(`fault ${kind} ${name} ${lastsMs}`);
      switch (kind) {
        case 'half-open':
          // For each connection the seed draws which side forgets it.
          for (const end of someEnds(fabric.endsOf(name), prng)) (prng.chance(0.5) ? end : end.other).forget();
          return undefined;
        case 'corrupt-bytes':
          for (const end of someEnds(fabric.endsOf(name), prng)) end.spoil();
          return undefined;
        case 'no-frame':
          network.garble(name, prng.bytes(1 + prng.below(garbageBytesMax)));
          return undefined;
        case 'refused-connects':
          fabric.setRefusing(name, true);
          return () => fabric.setRefusing(name, false);
        case 'unread': {
          // The process stops reading from one node, or from all nodes.
          const others = nodes.filter((one) => one.name !== name).map((one) => one.name);
          const one = others[prng.below(Math.max(1, others.length))];
          const unread = prng.chance(0.5) || one === undefined ? others : [one];
          for (const from of unread) fabric.setUnread(from, name, true);
          return () => {
            for (const from of unread) fabric.setUnread(from, name, false);
          };
        }
      }
    },
  });
}

/** Returns a random subset of the connection ends, with at least one if there are any. */
function someEnds(ends: SimTcpSocket[], prng: Prng): SimTcpSocket[] {
  const some = ends.filter(() => prng.chance(0.5));
  return some.length > 0 ? some : ends.slice(0, 1);
}
