/**
 * Verifies the fault tolerance that the cluster reports, in random states of real replicas. For "survives the loss of
 * N", N voters are crashed and a write must still be acknowledged. For "writes wait", a write must get no response. The
 * test prints the seed of any false statement.
 */
import test from 'ava';
import type { Peers } from '#src/base/ports/peers.ts';
import { createSimHost } from '#src/lab/real/simulation/event-loop.ts';
import { putClusterRecord } from '#src/cluster/record-data.ts';
import { describeFaultTolerance } from '#src/cluster/voters.ts';
import type { RunningRaftGroupNode } from '#src/sim/consensus/group-state.ts';
import { diskFullAlarm } from '#src/health/disk-space.ts';
import { type ClusterOverview, createClusterOverview } from '#src/health/overview.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';
import type { SimHost } from '#src/sim/engine.ts';
import { SimRaftGroup } from '#src/sim/consensus/group.ts';
import type { ConsensusSimParams } from '#src/sim/consensus/knobs.ts';
import { calmPeerNetworkQuality } from '#src/sim/consensus/network.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { KontikiError } from '#src/base/errors.ts';
import { isLong, seedsOf } from '#test/sim/seeds.ts';

const STATES = isLong ? seedsOf(75) : 20;
const FIRST_SEED = 1;
/** The time allowed for an election, even on slow disks, plus one write. */
const ANSWER_MS = 12_000;
/** How long a write must go unanswered before it counts as waiting. */
const SILENCE_MS = 4000;

const knobsFor = (voters: number): ConsensusSimParams => ({
  voters,
  safetyMs: 0,
  replica: { snapshotEntries: 200, trailingEntries: 20 },
  walSegmentBytes: 64 * 1024,
  quality: calmPeerNetworkQuality,
  clocks: { wallOffsetMs: 0, driftPpm: 0 },
  syncMs: 1,
  faultEveryMs: 0,
  faultLastsMs: 0,
  weights: {},
  rotten: undefined,
  liar: undefined,
  forgetful: undefined,
  clients: { registers: 0, lists: 0, bank: 0, watchers: 0, locks: 0, thinkMs: 10, padBytes: 0 },
});

class State {
  readonly group: SimRaftGroup;
  readonly told: string[] = [];
  readonly #prng: Prng;
  #writes = 0;

  constructor(seed: number, host: SimHost) {
    this.#prng = createPrng(seed, 'promises');
    const voters = this.#pick([1, 2, 3, 3, 3, 4, 5, 5]);
    this.group = new SimRaftGroup({ seed, knobs: knobsFor(voters), host, powerCuts: false });
    this.told.push(`${voters} voters`);
    for (const id of this.ids) this.group.start(id);
  }

  get ids(): string[] {
    return [...this.group.nodes.keys()];
  }

  #pick<T>(from: readonly T[]): T {
    return from[this.#prng.below(from.length)]!;
  }

  pass(ms: number, until: () => boolean = () => false): boolean {
    const { world } = this.group;
    const endMs = world.nowMs() + ms;
    world.after(ms, () => undefined);
    while (!until()) if (world.nowMs() >= endMs || !this.group.step()) return until();
    return true;
  }

  /** Returns whether a write sent to any node is acknowledged in time. */
  writes(withinMs: number): boolean {
    let isDone = false;
    const { world } = this.group;
    const endMs = world.nowMs() + withinMs;
    while (!isDone && world.nowMs() < endMs) {
      const replica = this.group.leader()?.process.replica;
      this.#writes += 1;
      const operations = [putClusterRecord('/kontiki/test', { at: this.#writes, pad: 'x'.repeat(500) })];
      replica?.writes.propose([{ conditions: [], operations }], { deadlineMs: 1000 }).then(
        () => (isDone = true),
        () => undefined, // After a failure the write is retried on another leader.
      );
      this.pass(250, () => isDone);
    }
    return isDone;
  }

  #isOpen(a: string, b: string): boolean {
    const { network, nodes } = this.group;
    return nodes.get(b)?.process?.replica !== undefined && !network.isCut(a, b) && !network.isCut(b, a);
  }

  /** Builds the status that the node reports to the overview, as src/health/status.ts does. */
  #statusOf({ id, process }: RunningRaftGroupNode): KontikiNodeStatus {
    const { full, spaceBytes } = process.disk.faults;
    const isDiskFull = diskFullAlarm(full ? 0 : spaceBytes) !== undefined;
    const replica = { ...process.replica.members.status(), ...(isDiskFull ? { isDiskFull } : {}) };
    const peers = this.ids
      .filter((other) => other !== id)
      .map((name) => ({ name, address: '', connected: this.#isOpen(id, name) }));
    return { name: id, replica, peers, held: [] as string[] } as unknown as KontikiNodeStatus;
  }

  overview(): ClusterOverview | undefined {
    const leader = this.group.leader();
    if (leader === undefined) return undefined;
    const request = (to: string): Promise<unknown> => {
      const there = this.group.nodes.get(to);
      return there && this.#isOpen(leader.id, to)
        ? Promise.resolve(this.#statusOf(there as RunningRaftGroupNode))
        : Promise.reject(new KontikiError('WIRE_TIMEOUT', `${to} did not answer`, 'later'));
    };
    const ask = createClusterOverview({
      membership: leader.process.replica.members,
      wire: { request, onRequest: () => undefined } as unknown as Peers,
      status: () => this.#statusOf(leader),
    });
    let found: ClusterOverview | undefined;
    void ask().then((one) => (found = one));
    this.pass(5, () => found !== undefined);
    return found;
  }

  /** Injects one random machine failure. */
  harm(): void {
    const { group } = this;
    const one = this.#pick(this.ids);
    const other = this.#pick(this.ids.length === 1 ? this.ids : this.ids.filter((id) => id !== one));
    const disk = group.nodes.get(one)?.process?.disk;
    const kinds: [string, () => void][] = [
      [`${one} loses its power`, () => group.crash(one, 'power')],
      [`${one} restarts`, () => (group.crash(one, 'process'), group.start(one))],
      [`${one} was away`, () => (group.crash(one, 'power'), this.writes(1000), this.pass(2500), group.start(one))],
      [`the disk of ${one} is full`, () => disk && (disk.faults.full = true)],
      [`the disk of ${one} hangs`, () => disk && (disk.faults.syncDelayMs = Infinity)],
      [`${one} and ${other} are cut off from each other`, () => this.#cut(one, other)],
      [`${one} is cut off`, () => this.ids.forEach((id) => id !== one && this.#cut(one, id))],
      [
        `leadership goes to ${one}`,
        () =>
          void group
            .leader()
            ?.process.replica.members.transferLeadership(one)
            .catch(() => undefined),
      ],
      [
        `${one} votes no more`,
        () =>
          void group
            .leader()
            ?.process.replica.members.demote(one)
            .catch(() => undefined),
      ],
    ];
    const [what, act] = this.#pick(kinds);
    this.told.push(what);
    act();
    this.pass(this.#pick([5, 100, 700, 3000]));
    if (this.#prng.chance(0.5)) this.writes(300);
  }

  #cut(a: string, b: string): void {
    if (a === b) return;
    this.group.network.cut(a, b);
    this.group.network.cut(b, a);
    this.group.network.breakLink(a, b);
  }

  /** Crashes `count` random voters, often including the leader. */
  takeAway(count: number): void {
    const { voters } = this.group.leader()?.process.replica.members.status() ?? { voters: [] };
    const left = [...voters];
    for (let taken = 0; taken < count; taken += 1) {
      const leader = this.group.leader()?.id;
      const id = leader !== undefined && left.includes(leader) && this.#prng.chance(0.5) ? leader : this.#pick(left);
      left.splice(left.indexOf(id), 1);
      this.told.push(`taken away: ${id}`);
      this.group.crash(id, 'power');
    }
  }

  /** Repairs all machines and gives them time to catch up. */
  mend(): void {
    const { group } = this;
    group.network.healAll();
    for (const { id, process } of group.nodes.values()) {
      if (process) Object.assign(process.disk.faults, { full: false });
      if (process?.disk.faults.syncDelayMs === Infinity) group.crash(id, 'power');
      group.start(id);
    }
    this.pass(2000);
    this.writes(ANSWER_MS);
    this.pass(3000);
  }

  harms(): void {
    for (let count = this.#prng.below(4); count > 0; count -= 1) this.harm();
    // A hanging disk can be detected only after a write to it has gone unanswered for a while.
    const isHanging = [...this.group.running()].some(({ process }) => process.disk.faults.syncDelayMs > 0);
    for (let count = 0; isHanging && count < 8; count += 1) if (this.writes(400)) this.pass(300);
  }
}

/**
 * Checks the reported fault tolerance in this seed's cluster state. Returns what is wrong with the report, or undefined
 * if it was true.
 */
function untrue(seed: number, host: SimHost, seen: Map<string, number>): string | undefined {
  const state = new State(seed, host);
  const { group, told } = state;
  const fail = (why: string): string => `seed ${seed}: ${why}\n  ${told.join('\n  ')}\n${group.describe()}`;
  if (!state.writes(ANSWER_MS)) return fail('the cluster never began');
  state.harms();
  const survival = state.overview()?.survival;
  if (group.violations.length > 0) return fail(group.violations.map(({ message }) => message).join('\n'));
  if (survival === undefined || survival === null) return undefined;
  told.push(`SAID: ${survival}`);
  const losses = Number(/survives the loss of (\d+)/.exec(survival)?.[1] ?? 0);
  const kind = survival.replace(/n\d/g, 'N').replace(/\d+ voters?/, '');
  seen.set(kind, (seen.get(kind) ?? 0) + 1);
  if (/writes wait/.test(survival)) {
    const doubted = /or it is (\w+) that is cut off/.exec(survival)?.[1];
    const goOn = state.writes(SILENCE_MS) && group.leader()?.id !== doubted;
    return goOn && doubted === undefined ? fail('writes went on') : undefined;
  }
  state.takeAway(losses);
  if (!state.writes(ANSWER_MS)) return fail('no write is acknowledged');
  if (!isLong && seed % 4 > 0) return undefined;
  state.mend();
  const after = state.overview();
  const count = after?.nodes[0]?.replica.voters.length ?? 0;
  told.push(`MENDED: ${after?.survival}`);
  return after?.survival === describeFaultTolerance(count) ? undefined : fail('a trouble is told that is over');
}

test('the cluster survives as many losses as its status claims, in random states', async (t) => {
  const host = createSimHost();
  const seen = new Map<string, number>();
  const wrong: string[] = [];
  let seed = FIRST_SEED;
  try {
    // The checks run in `host.loop`, because promises cannot settle while this async function itself is running.
    await host.loop(() => {
      const why = untrue(seed, host, seen);
      if (why !== undefined) wrong.push(why);
      seed += 1;
      return seed < FIRST_SEED + STATES;
    });
  } finally {
    host.close();
  }
  t.log([...seen].map(([kind, count]) => `${count} ${kind}`).join('\n'));
  t.is(wrong.slice(0, 4).join('\n\n'), '', `${wrong.length} of ${STATES} sentences`);
});
