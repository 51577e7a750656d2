/**
 * Injects the faults of an experiment in the consensus tier: the simulator's faults, and some that only experiments
 * need.
 */
import type { ExperimentWorld } from '#src/lab/experiment.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { TimedFault } from '#src/lab/chance.ts';
import type { ExperimentLinks } from '#src/lab/links.ts';
import { resolveVictims } from '#src/sim/victims.ts';
import { hasQuorum } from '#src/consensus/raft/configuration.ts';
import type { NodeId, RaftMessage } from '#src/consensus/raft/types.ts';
import { RaftGroupFaultInjector } from '#src/sim/consensus/faults.ts';
import type { SimRaftGroup } from '#src/sim/consensus/group.ts';
import type { PeerMessageDelivery } from '#src/sim/consensus/network.ts';
import type { SimDisk } from '#src/sim/disk.ts';
import { type TimelineFault, timelineFaultOf } from '#src/lab/run-timeline.ts';

/**
 * The faults that act on a process and so have no effect on a node that is down. Link faults, in contrast, also apply
 * to the node's next process.
 */
export const PROCESS_FAULT_KINDS: ReadonlySet<InjectedFaultKind> = new Set<InjectedFaultKind>([
  'kill',
  'power',
  'pause',
  'slow-disk',
  'hung-disk',
  'full-disk',
  'clock-jump',
]);

/**
 * Lets `full-disk` refuse every write, as it does on real nodes. A log allocates its segments ahead, so otherwise a
 * member would not notice the fault before it has written many megabytes.
 */
export function refuseOverwrites(disk: SimDisk | undefined): void {
  if (disk !== undefined) disk.faults.refusesOverwrites = true;
}

const SUCCESSOR_POLL_MS = 10;

export class LabFaultInjector {
  readonly #group: SimRaftGroup;
  readonly #faults: RaftGroupFaultInjector;
  readonly #links: ExperimentLinks;
  /** The faults that have happened, with their victims. */
  readonly told: { atMs: number; text: string }[] = [];
  /** The same for the timeline, in ms since the load began. */
  readonly acted: TimelineFault[] = [];
  onFault: ((text: string) => void) | undefined;
  /** The number of faults without a victim, because there was no leader. */
  missed = 0;
  /** The number of process faults whose victims were all down. */
  idle = 0;
  /** The number of crashed leaders that started again while the others could still have elected a new one. */
  earlyReturns = 0;
  readonly #durationMs: number;

  constructor(group: SimRaftGroup, world: ExperimentWorld, links: ExperimentLinks) {
    this.#links = links;
    this.#group = group;
    this.#durationMs = world.durationMs;
    // The network numbers members as it first meets them, and link conditions number them by name.
    for (const id of group.nodes.keys()) group.network.place(id);
    this.#faults = new RaftGroupFaultInjector(group, []);
    group.network.conditions = links;
  }

  start(planned: readonly TimedFault[]): void {
    this.#faults.start();
    for (const fault of planned) this.#group.world.after(fault.atMs, () => this.#happen(fault));
  }

  /** Ends all faults. */
  heal(): void {
    this.#links.heal();
    this.#faults.heal();
  }

  #happen(fault: TimedFault): void {
    const { kind, victims, lastsMs, amount } = fault;
    const group = this.#group;
    const running = [...group.running()].map(({ id }) => id);
    const nodes = resolveVictims(victims, { nodes: [...group.nodes.keys()], leader: group.leader()?.id, running });
    const [first] = nodes;
    if (first === undefined) {
      this.missed += 1;
      return;
    }
    if (PROCESS_FAULT_KINDS.has(kind) && nodes.every((id) => group.nodes.get(id)?.process === undefined))
      this.idle += 1;
    const text = `${kind} ${nodes.join(', ')}`;
    this.told.push({ atMs: group.world.nowMs(), text });
    this.acted.push(timelineFaultOf(fault, nodes));
    this.onFault?.(text);
    if (kind === 'slow-link' || kind === 'lossy-link')
      return void group.world.after(lastsMs, this.#links.trouble(fault, nodes));
    if (kind === 'last-heartbeat') return this.#lastHeartbeat(fault);
    if (kind === 'full-disk') for (const id of nodes) refuseOverwrites(group.nodes.get(id)?.process?.disk);
    const record = { atMs: 0, kind, lastsMs, amount };
    const crashesLeader = (kind === 'kill' || kind === 'power') && victims.includes('leader');
    // `cut` is one fault between all its nodes; other kinds are a fault for each node.
    if (kind === 'cut') this.#faults.happen({ ...record, nodes });
    else
      for (const id of nodes)
        if (crashesLeader && id === group.leader()?.id) this.#crashLeader(id, kind, fault);
        else this.#faults.happen({ ...record, nodes: [id] });
  }

  /** Crashes the leader. If it came back during the election, it would end the slowest failovers early. */
  #crashLeader(id: NodeId, kind: 'kill' | 'power', { lastsMs, awaitsSuccessor }: TimedFault): void {
    const group = this.#group;
    const { configuration, currentTerm } = group.nodes.get(id)!.raft!;
    const isElecting = (): boolean =>
      group.nodes.get(id)?.process === undefined &&
      (group.leader()?.process.replica.raft.currentTerm ?? 0) <= currentTerm &&
      hasQuorum(configuration, (other) => group.nodes.get(other)?.process !== undefined);
    const startUnlessElecting = (): void => {
      if (isElecting()) group.world.after(SUCCESSOR_POLL_MS, startUnlessElecting);
      else group.start(id);
    };
    group.world.after(lastsMs, () => {
      if (awaitsSuccessor) startUnlessElecting();
      else if (isElecting()) this.earlyReturns += 1;
    });
    const faultMs = awaitsSuccessor ? lastsMs + this.#durationMs : lastsMs;
    this.#faults.happen({ atMs: 0, kind, nodes: [id], lastsMs: faultMs, amount: 0 });
  }

  /**
   * The fault used in the measurements by Ongaro and Ousterhout (Raft §9.3). The first follower gets none of the last
   * entries, the second gets one, and so on, so that some followers cannot be elected. Then a heartbeat reaches all of
   * them at about the same time, and the leader dies before the next one.
   */
  #lastHeartbeat(fault: TimedFault): void {
    const { network, world, knobs } = this.#group;
    const leader = this.#group.leader();
    if (leader === undefined) return;
    const { replica } = leader.process;
    const followers = [...this.#group.nodes.keys()].filter((id) => id !== leader.id);
    const end = replica.raft.log.lastIndex;
    const unevenMs = world.nowMs() + followers.length * unevenEveryMs;
    let isDying = false;
    const die = (): void => {
      if (network.filter === filter) network.filter = undefined;
      this.#crashLeader(leader.id, 'power', fault);
    };
    const filter = ({ from, to, message }: PeerMessageDelivery): boolean => {
      const told = message as RaftMessage;
      if (from !== leader.id) return false;
      if (told.type === 'heartbeat' && !isDying && world.nowMs() > unevenMs) {
        isDying = true;
        world.after(fault.part * (knobs.replica.heartbeatMs ?? 0), die);
      }
      const last = told.type === 'append' ? told.entries.at(-1)?.index : undefined;
      return last !== undefined && last > end + followers.indexOf(to);
    };
    network.filter = filter;
    for (const [i] of followers.entries())
      world.after(i * unevenEveryMs, () => {
        const put = { type: 'put', key: `d/last${i}`, head: new Uint8Array([124]), tail: new Uint8Array() } as const;
        // Nobody waits for the result of these writes.
        replica.writes.propose([{ conditions: [], operations: [put] }], { deadlineMs: 100 }).catch(() => undefined);
      });
  }
}

/** The interval between writes. It is longer than a write takes, so that each write gets its own entry. */
const unevenEveryMs = 15;
