/**
 * Runs a federation from a seed: clients write and read through all clusters, while clusters lose their leaders, are
 * cut off and recover. At the end, every cluster must have every acknowledged record.
 */
import type { SimPeerNetwork } from '#src/sim/consensus/network.ts';
import { FaultScheduler, RecurringAction, type RecordedSimFault, type SimHost } from '#src/sim/engine.ts';
import type { SimViolation } from '#src/sim/history.ts';
import type { Prng } from '#src/sim/random.ts';
import { SimFederation, qualifiedNodeName, type SimFederatedCluster } from './clusters.ts';

const NAMES = ['amsterdam', 'berlin', 'cairo'];
const FORM_MS = 60_000;
const HEAL_MS = 60_000;
const FAULT_EVERY_MS = 1500;
const FAULT_LASTS_MS = 6000;
const CLIENT_EVERY_MS = 60;
const DEADLINE_MS = 4000;

export const FEDERATION_FAULTS = [
  'leader-crash',
  'leader-power',
  'leader-apart',
  'leader-paused',
  'cluster-apart',
  'link-cut',
  'cluster-down',
] as const;
type Kind = (typeof FEDERATION_FAULTS)[number];

export interface FederationRunResult {
  violations: SimViolation[];
  acknowledged: number;
  reads: number;
  /** How many times a cluster has started its federation member. */
  opened: number;
  /** The number of federation terms that had a leader. */
  leaders: number;
  faults: Partial<Record<Kind, number>>;
  virtualMs: number;
  traceHash: string;
}

export async function runFederationSim(
  { seed, faultsMs }: { seed: number; faultsMs: number },
  host: SimHost,
): Promise<FederationRunResult> {
  const sim = new SimFederation({ seed, names: NAMES, host });
  const { world, clusters } = sim;
  const clients = new Clients(sim);
  const prng = sim.prng.fork('faults');
  const faults = new FaultScheduler<FederationFault>(world, {
    waitMs: () => 1 + prng.below(2 * FAULT_EVERY_MS),
    draw: (atMs) => drawFault(sim, prng, atMs),
    begin: (fault) => begin(sim, fault),
  });
  await sim.play(async () => {
    for (const cluster of clusters) for (const id of cluster.group.nodes.keys()) sim.start(cluster, id);
    const isLed = (): boolean => [...sim.federations()].some((one) => one.leadingTerm() !== undefined);
    const hasAll = (): boolean => NAMES.every((name) => sim.federationOf(name) !== undefined);
    await sim.demand('the federation has no leader', FORM_MS, () => hasAll() && isLed());
    for (const name of NAMES.slice(1)) await sim.settled(`the join of ${name}`, sim.join(name), FORM_MS);

    clients.start();
    faults.strike();
    faults.start();
    await sim.pass(faultsMs);
    faults.heal();
    clients.stop();
    // Writes that are under way may still be acknowledged.
    const quietMs = world.nowMs() + DEADLINE_MS;
    const isWhole = (): boolean => world.nowMs() > quietMs && isLed() && clients.missing().length === 0;
    if (await sim.pass(HEAL_MS, isWhole)) return;
    const missing = clients.missing().slice(0, 5).join(', ');
    const message = `after everything was healed for ${HEAL_MS} ms: led ${isLed()}, missing ${missing || 'nothing'}`;
    sim.report({ kind: 'lost', message });
  });
  return {
    violations: sim.allViolations(),
    acknowledged: clients.acknowledged.size,
    reads: clients.reads,
    opened: sim.opened,
    leaders: sim.checks.leaders.size,
    faults: faults.byKind,
    virtualMs: world.nowMs(),
    traceHash: sim.trace.digest(),
  };
}

/**
 * The federation's clients. They check that acknowledged writes persist, and that a read sees everything acknowledged
 * before it began.
 */
class Clients {
  readonly acknowledged = new Map<string, string>();
  reads = 0;
  readonly #sim: SimFederation;
  readonly #prng: Prng;
  readonly #rounds: RecurringAction;
  #newest = 0;
  #count = 0;

  constructor(sim: SimFederation) {
    this.#sim = sim;
    this.#prng = sim.prng.fork('clients');
    this.#rounds = new RecurringAction(
      sim.world,
      () => CLIENT_EVERY_MS,
      () => this.#act(),
    );
  }

  start(): void {
    this.#act();
    this.#rounds.start();
  }

  stop(): void {
    this.#rounds.stop();
  }

  /** Returns the acknowledged records that are missing from some cluster. */
  missing(): string[] {
    return NAMES.flatMap((name) => {
      const view = this.#sim.federationOf(name)?.reader.local();
      return [...this.acknowledged.keys()]
        .filter((key) => view?.get(key) === undefined)
        .map((key) => `${key} in ${name}`);
    });
  }

  /**
   * Sends a request through any process that believes it runs a federation member. A deposed member may reject it, but
   * must not return wrong data.
   */
  #act(): void {
    const federations = [...this.#sim.federations()];
    if (federations.length === 0) return;
    const { self, proposer, reader } = federations[this.#prng.below(federations.length)]!;
    if (this.#prng.chance(0.5)) {
      const least = this.#newest;
      const asked = this.#sim.world.nowMs();
      reader
        .confirm({ type: 'linearizable' }, { deadlineMs: DEADLINE_MS })
        .then(({ revision }) => {
          this.reads += 1;
          if (revision >= least) return;
          const message = `a read through ${self} at ${asked} ms saw revision ${revision}, and ${least} was acknowledged before`;
          this.#sim.report({ kind: 'stale', message });
        })
        .catch(() => undefined); // A read that was rejected or timed out guarantees nothing.
      return;
    }
    const key = `objects/${(this.#count += 1)}`;
    const value = new TextEncoder().encode(`"${self}"`);
    proposer
      .propose([{ conditions: [], operations: [{ type: 'put', key, head: value, tail: new Uint8Array(0) }] }], {
        deadlineMs: DEADLINE_MS,
      })
      .then(([result]) => {
        if (result?.ok !== true) return;
        this.acknowledged.set(key, self);
        this.#newest = Math.max(this.#newest, ...result.revisions);
      })
      .catch(() => undefined); // The write may or may not have taken effect.
  }
}

/**
 * A federation fault. The first of its `nodes` is a cluster; for `link-cut`, the second is the cluster on the other
 * side.
 */
type FederationFault = RecordedSimFault<Kind>;

function drawFault({ clusters }: SimFederation, prng: Prng, atMs: number): FederationFault | undefined {
  const cluster = clusters[prng.below(clusters.length)]!;
  const kind = FEDERATION_FAULTS[prng.below(FEDERATION_FAULTS.length)]!;
  const isOfAll = kind === 'cluster-apart' || kind === 'cluster-down';
  if (!isOfAll && cluster.group.leader() === undefined) return undefined;
  const nodes = [cluster.name, ...(kind === 'link-cut' ? [clusters[prng.below(clusters.length)]!.name] : [])];
  return { atMs, kind, nodes, lastsMs: prng.below(FAULT_LASTS_MS), amount: 0 };
}

function begin(sim: SimFederation, { kind, nodes: [name, other] }: FederationFault): () => void {
  const cluster = sim.clusters.find((one) => one.name === name)!;
  const { group } = cluster;
  const all = [...group.nodes.keys()];
  const leader = group.leader()!;
  // The fault is traced last, because its effects on links also appear in the trace.
  const begun = (end: () => void): (() => void) => {
    sim.trace.text(`${kind} ${name}`);
    return end;
  };
  const crash = (ids: string[], how: 'power' | 'process'): (() => void) => {
    for (const id of ids) sim.crash(cluster, id, how);
    return () => ids.forEach((id) => sim.start(cluster, id));
  };
  switch (kind) {
    case 'cluster-apart':
      return begun(cutWide(sim, { from: cluster, nodes: all, targets: sim.clusters }));
    case 'cluster-down':
      return begun(crash(all, 'power'));
    case 'link-cut': {
      const targets = sim.clusters.filter((one) => one.name === other);
      return begun(cutWide(sim, { from: cluster, nodes: [leader.id], targets }));
    }
    case 'leader-apart': {
      const others = all.filter((id) => id !== leader.id);
      return begun(
        cutWays(
          group.network,
          others.map((id) => [leader.id, id]),
        ),
      );
    }
    case 'leader-paused': {
      const { clock } = leader.process;
      clock.pause();
      return begun(() => clock.resume());
    }
    default:
      return begun(crash([leader.id], kind === 'leader-power' ? 'power' : 'process'));
  }
}

function cutWide(
  sim: SimFederation,
  { from, nodes, targets }: { from: SimFederatedCluster; nodes: string[]; targets: readonly SimFederatedCluster[] },
): () => void {
  const far = targets
    .filter((other) => other !== from)
    .flatMap((other) => [...other.group.nodes.keys()].map((id) => qualifiedNodeName(other.name, id)));
  const ways = far.flatMap((there) => nodes.map((near) => [qualifiedNodeName(from.name, near), there] as const));
  return cutWays(sim.wide.network, ways);
}

/** Cuts both directions of each link. */
function cutWays(network: SimPeerNetwork, ways: readonly (readonly [string, string])[]): () => void {
  for (const [a, b] of ways) {
    network.cut(a, b);
    network.cut(b, a);
  }
  return () => {
    for (const [a, b] of ways) {
      network.heal(a, b);
      network.heal(b, a);
    }
  };
}
