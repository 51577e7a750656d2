/**
 * Injects faults into a Raft group. They are either drawn during the run or replayed from a list of records. Every
 * fault is recorded, so that a run can be repeated without some of them.
 * Read next: fault-draw.ts (choosing the next fault), network-faults.ts, machine-faults.ts.
 */
import { canonicalFaultName, type InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { RaftGroupFaultGenerator } from './fault-draw.ts';
import type { RaftGroupProcess } from './group-state.ts';
import { type SimRaftGroup, simRaftNodeAddress } from './group.ts';
import { findLastWalBatch } from './last-write.ts';
import { isDiskUnwritable, SimHostMachineFaults } from './machine-faults.ts';
import { RaftGroupNetworkFaults } from './network-faults.ts';
import { calmPeerNetworkQuality } from './network.ts';
import { CorruptionFaults } from './corruption.ts';
import { assert, errorMessageOf } from '#src/base/errors.ts';
import { FaultScheduler, type RecordedSimFault } from '../engine.ts';
import { simSectorBytes } from '../inode.ts';

const trickleMs = 200;

export class RaftGroupFaultInjector {
  readonly #group: SimRaftGroup;
  readonly #links: RaftGroupNetworkFaults;
  readonly #machines: SimHostMachineFaults;
  readonly #members: RaftMemberFaults;
  readonly #lostWrites: LostWrites;
  readonly #stops: Stops;
  readonly #script: readonly RecordedSimFault[] | undefined;
  readonly #faults: FaultScheduler<RecordedSimFault>;
  readonly #rot: CorruptionFaults;
  #trickles = true;
  /** The nodes whose faults have been healed while the faults of the other nodes continue. */
  healed: readonly NodeId[] | undefined;

  /**
   * Creates the fault injector of a Raft group. If `script` is given, its faults are injected at their recorded times
   * and none are drawn at random.
   */
  constructor(group: SimRaftGroup, script?: readonly RecordedSimFault[]) {
    this.#group = group;
    const drawn = new RaftGroupFaultGenerator(group);
    this.#faults = new FaultScheduler(group.world, {
      waitMs: () => drawn.waitMs(),
      draw: (atMs) => drawn.draw(atMs),
      // A fault list that the shrinker has reduced may name nodes that never joined.
      isPossible: ({ kind, nodes }) => kind === 'join' || nodes.every((id) => group.nodes.has(id)),
      begin: (fault) => this.#begin(fault),
    });
    this.#links = new RaftGroupNetworkFaults(group);
    this.#rot = new CorruptionFaults(group, this.#links, () => this.#faults.isOn);
    this.#machines = new SimHostMachineFaults(group, this.#rot);
    this.#members = new RaftMemberFaults(group);
    this.#lostWrites = new LostWrites(group, () => this.#faults.isOn);
    this.#stops = new Stops(group);
    this.#script = script;
  }

  get records(): RecordedSimFault[] {
    return this.#faults.records;
  }

  get byKind(): Partial<Record<InjectedFaultKind, number>> {
    return this.#faults.byKind;
  }

  /** The time until the machines that boot late after a lost write have started; 0 if there are none. */
  get lateBootMs(): number {
    return Math.max(0, this.#lostWrites.bootedMs - this.#group.world.nowMs());
  }

  start(): void {
    if (this.#script !== undefined || this.#group.knobs.faultEveryMs > 0) this.#faults.start(this.#script);
  }

  /** Stops injecting new faults. Active faults continue. */
  stop(): void {
    this.#faults.stop('staying');
  }

  /**
   * Ends all faults of the nodes in `core` and of the links between them, or only of their links to `hub`. All other
   * faults continue.
   */
  healCore(core: readonly NodeId[], hub?: NodeId): void {
    this.stop();
    this.healed = core;
    const { network } = this.#group;
    network.quality = calmPeerNetworkQuality;
    network.filter = undefined;
    const isMended = (from: NodeId, to: NodeId): boolean =>
      from !== to && (hub === undefined || [from, to].includes(hub));
    for (const from of core)
      for (const to of core) while (isMended(from, to) && network.isCut(from, to)) network.heal(from, to);
    for (const id of core) this.#mend(id);
    // Disk faults are ended outside the healed quorum too: a leader there whose clock is frozen never notices that its
    // disk is failing, and the quorum would follow it forever.
    for (const { process } of this.#group.running()) if (isDiskUnwritable(process)) process.clock.thaw();
  }

  /** Makes a small write periodically, so that states are compared even without clients. */
  trickle(): void {
    this.#rot.write();
    if (this.#trickles) this.#group.world.after(trickleMs, () => this.trickle());
  }

  endTrickle(): void {
    this.#trickles = false;
  }

  heal(): void {
    this.stop();
    this.healed = undefined;
    const { nodes, network } = this.#group;
    network.healAll();
    network.quality = calmPeerNetworkQuality;
    this.#faults.heal();
    for (const id of nodes.keys()) this.#mend(id);
  }

  #mend(id: NodeId): void {
    this.#stops.mend(id);
    this.#machines.mend(id);
  }

  retireStrangers(): void {
    this.#members.retireStrangers();
  }

  happen(fault: RecordedSimFault): void {
    this.#faults.happen(fault);
  }

  endPresent(): void {
    this.#faults.endPresent();
  }

  /** Begins a fault and returns a function that ends it. */
  #begin(record: RecordedSimFault): () => void {
    const { kind, nodes, lastsMs, amount } = record;
    const [victim = ''] = nodes;
    this.#group.trace.text(`fault ${kind} ${nodes.join()} ${lastsMs} ${amount}`);
    this.#rot.see(record);
    const end = this.#endProcesses(record) ?? this.#links.begin(record) ?? this.#machines.begin(kind, victim, amount);
    if (end === undefined) this.#members.change(kind, nodes, amount);
    return end ?? ((): void => undefined);
  }

  /** Begins a fault that terminates processes. Returns undefined for other kinds of fault. */
  #endProcesses({ kind, nodes, amount }: RecordedSimFault): (() => void) | undefined {
    const group = this.#group;
    const [victim = ''] = nodes;
    const startAll = (): void => {
      for (const id of nodes) group.start(id);
    };
    switch (kind) {
      case 'kill':
      case 'power':
        group.crash(victim, kind === 'kill' ? 'process' : 'power');
        return () => group.start(victim);
      case 'power-all':
        for (const id of nodes) group.crash(id, 'power');
        return startAll;
      case 'lost-write':
        return this.#lostWrites.begin(nodes, amount);
      case 'stop':
        return this.#stops.begin(nodes);
      default:
        return undefined;
    }
  }
}

const MEMBER_FAULTS: readonly InjectedFaultKind[] = [
  'join',
  'promote',
  'transfer',
  'set-address',
  'set-voters',
  'set-version',
  'remove',
  'remove-while-down',
  'return',
];

/** The time limit for a graceful stop. A replica with no successor and a hung disk takes about 5 s. */
const stopMs = 8000;

/** Stops nodes as SIGTERM does, while other faults happen: a leader hands over, the log is closed, and the process ends. */
class Stops {
  readonly #group: SimRaftGroup;
  readonly #stopping = new Set<RaftGroupProcess>();

  constructor(group: SimRaftGroup) {
    this.#group = group;
  }

  /** Stops the nodes. Returns a function that restarts each node once it has exited. */
  begin(nodes: readonly NodeId[]): () => void {
    const group = this.#group;
    let isOver = false;
    for (const id of nodes) this.#stop(id, () => isOver && group.start(id));
    return () => {
      isOver = true;
      for (const id of nodes) group.start(id);
    };
  }

  /** Kills a process that is still stopping. */
  mend(id: NodeId): void {
    const process = this.#group.nodes.get(id)?.process;
    if (process !== undefined && this.#stopping.delete(process)) this.#group.crash(id, 'process');
  }

  #stop(id: NodeId, ended: () => void): void {
    const group = this.#group;
    const process = group.nodes.get(id)?.process;
    if (process?.replica === undefined) {
      group.crash(id, 'process');
      return;
    }
    const { replica, clock } = process;
    this.#stopping.add(process);
    const limit = clock.after(stopMs, () =>
      group.report({ kind: 'liveness', message: `${id} was told to end, and runs ${stopMs} ms later` }),
    );
    const end = (): void => {
      limit.cancel();
      group.world.after(0, () => {
        if (!this.#stopping.delete(process) || process.dead) return;
        group.crash(id, 'process');
        ended();
      });
    };
    clock.run(() => {
      replica.stop({ transfer: true }).then(end, (error: unknown) => {
        group.report({ kind: 'liveness', message: `${id} was told to end, and failed: ${errorMessageOf(error)}` });
        end();
      });
    });
  }
}

const promoteDeadlineMs = 3000;
/** How long a removed node keeps running before it is shut down permanently. */
const removedLivesMs = 2000;

/** Changes the members, leader and addresses of the Raft group while other faults happen. */
export class RaftMemberFaults {
  readonly #group: SimRaftGroup;

  constructor(group: SimRaftGroup) {
    this.#group = group;
  }

  /**
   * Sends an operator's request to the leader; the invariant checks verify the result. These faults need no undoing.
   */
  change(kind: InjectedFaultKind, nodes: readonly NodeId[], amount: number): void {
    assert(MEMBER_FAULTS.includes(kind), `a Raft group has no handler for the fault '${kind}'`);
    const group = this.#group;
    const [victim = ''] = nodes;
    const { world } = group;
    const replica = group.leader()?.process.replica;
    const requestChange = (begin: () => Promise<unknown>): void => {
      // A rejected or unanswered request is ignored; an operator would just check the members again.
      begin().catch(() => undefined);
    };
    if (kind === 'join' && !group.nodes.has(victim)) {
      group.add(victim, false);
      group.start(victim);
    }
    if (!replica) return;
    // An accepted change immediately becomes the last entry of the leader's log.
    const committed = async (change: Promise<void>): Promise<void> => {
      const { lastIndex: index, lastTerm: term } = replica.raft.log;
      await change;
      group.checks.reportedDone(replica.raft.id, { index, term });
    };
    if (kind === 'join')
      requestChange(async () => {
        await committed(replica.members.addLearner(victim, simRaftNodeAddress(victim)));
        group.checks.changeDone('join', victim);
      });
    if (kind === 'promote') requestChange(() => replica.members.promote(victim, { deadlineMs: promoteDeadlineMs }));
    if (kind === 'transfer') requestChange(() => replica.members.transferLeadership());
    if (kind === 'set-address')
      requestChange(() => committed(replica.members.setAddress(victim, `${victim}:${amount}`)));
    if (kind === 'set-voters') requestChange(() => committed(replica.members.setVoters([...nodes])));
    if (kind === 'set-version') requestChange(() => replica.members.changeCommandVersion(amount));
    if (kind === 'remove-while-down') group.crash(victim, 'power');
    if (kind !== 'remove' && kind !== 'remove-while-down' && kind !== 'return') return;
    requestChange(async () => {
      await committed(replica.members.remove(victim));
      group.checks.changeDone('remove', victim);
      // The removed node starts once more, finds that it is no member, and is switched off.
      world.after(removedLivesMs / 2, () => group.start(victim));
      world.after(removedLivesMs, () => this.#retire(victim));
      if (kind !== 'return') return;
      await replica.members.addLearner(victim, simRaftNodeAddress(victim));
      group.report({ kind: 'consensus', message: `${victim} was removed, and is a member again under its old id` });
    });
  }

  /** Shuts down the nodes that the newest leader does not list as members, as an operator would. */
  retireStrangers(): void {
    const group = this.#group;
    const configuration = group.leader()?.process.replica.raft.configuration;
    if (configuration === undefined || configuration.votersOutgoing.length > 0) return;
    const { voters, learners } = configuration;
    for (const { id, retired } of group.nodes.values())
      if (!retired && !voters.includes(id) && !learners.includes(id)) this.#retire(id);
  }

  #retire(id: NodeId): void {
    const node = this.#group.nodes.get(id);
    if (!node) return;
    this.#group.crash(id, 'process');
    node.retired = true;
    node.raft = undefined;
  }
}

/**
 * A fault in which processes are killed at once, and one disk loses the end of the last write that it acknowledged.
 * The other members of the quorum still have every committed entry, so no acknowledged write is lost, provided that the
 * voters return in time and no second disk loses a write before the first loss is resolved.
 * A write that holds only a vote is spared, because its loss would be undetectable. So is a write that the log has
 * marked as synced, because losing it counts as corruption (corruption.ts).
 */
class LostWrites {
  readonly #group: SimRaftGroup;
  readonly #isRunning: () => boolean;
  #last: NodeId | undefined;
  /** The time at which the last machine that boots late will start. */
  bootedMs = 0;

  /** `isRunning` returns true while new faults may still begin. */
  constructor(group: SimRaftGroup, isRunning: () => boolean) {
    this.#group = group;
    this.#isRunning = isRunning;
  }

  /**
   * Kills the nodes, of which the first loses a write. Returns a function that starts that one, and the others
   * `lateMs` after it.
   */
  begin([victim = '', ...others]: readonly NodeId[], lateMs: number): () => void {
    const group = this.#group;
    this.#kill(victim, others);
    const startOthers = (): void => {
      for (const id of others) group.start(id);
    };
    return () => {
      group.start(victim);
      if (lateMs === 0 || others.length === 0 || !this.#isRunning()) return startOthers();
      this.bootedMs = Math.max(this.bootedMs, group.world.nowMs() + lateMs);
      group.world.after(lateMs, startOthers);
    };
  }

  #kill(victim: NodeId, others: readonly NodeId[]): void {
    const group = this.#group;
    const running = [...group.running()];
    const last = this.#last;
    const wasSettled = last === undefined || running.some(({ id, raft }) => id === last && raft?.doubt === undefined);
    const raft = group.nodes.get(victim)?.raft;
    // Once the log has entries of the current term, the last write contains no vote.
    const isOfTerm = raft !== undefined && raft.currentTerm === raft.log.lastTerm;
    for (const { id } of running) if (id === victim || others.includes(id)) group.crash(id, 'process');
    // The resolution of the previous lost write may not have reached the disk yet.
    const isSettled = wasSettled && (last === undefined || !this.#isNoted(last));
    if (isSettled && isOfTerm && this.#lose(victim)) {
      this.#last = victim;
      group.lost += 1;
      group.checks.lostLastWrite(victim);
    }
  }

  #isNoted(id: NodeId): boolean {
    return this.#group.nodes.get(id)?.medium?.names.file('raft/doubt.json') !== undefined;
  }

  #lose(victim: NodeId): boolean {
    const write = findLastWalBatch(this.#group.nodes.get(victim)?.medium);
    if (write === undefined || !write.hasEntries || write.from === simSectorBytes || write.isNoted) return false;
    write.file.flipBit(write.to, 3);
    return true;
  }
}

/** Updates the fault names in a saved simulator run to the current names. */
export function withCanonicalFaultNames<T extends { faults?: RecordedSimFault[]; knobs: { weights: object } }>(
  found: T,
): T {
  const { faults, knobs } = found;
  const weights = Object.fromEntries(
    Object.entries(knobs.weights).map(([kind, weight]) => [canonicalFaultName(kind), weight]),
  );
  return {
    ...found,
    knobs: { ...knobs, weights },
    ...(faults === undefined
      ? {}
      : { faults: faults.map((fault) => ({ ...fault, kind: canonicalFaultName(fault.kind) as InjectedFaultKind })) }),
  };
}
