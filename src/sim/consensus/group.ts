/**
 * A simulated Raft group: replicas (src/consensus/replica) on simulated clocks and disks and a simple network. These
 * are the parts of a node below its API server, and they run many times faster than complete nodes. Everything between
 * two events is synchronous.
 * Owns: the lifecycle of each node; its disk outlives its processes.
 * Imports: ports, base, replica, wire's interfaces.
 * Read next: run.ts (a complete run of a seed), checks.ts (checked after every event), faults.ts, workload.ts.
 */
import type { Peers } from '#src/base/ports/peers.ts';
import { checkedRules } from '#src/consensus/raft/rule-answers.ts';
import {
  createReplica,
  recoverReplica,
  type RecoveredReplica,
  type Replica,
  type ReplicaPlantedBug,
} from '#src/consensus/replica/replica.ts';
import type { Raft, RaftRules } from '#src/consensus/raft/raft.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import { isKontikiError, errorMessageOf, type KontikiError } from '#src/base/errors.ts';
import { SNAPSHOT_INSTALLED_MESSAGE } from '#src/consensus/replica/state/snapshot-stream.ts';
import { SNAPSHOT_SAVED_MESSAGE } from '#src/consensus/replica/state/snapshots.ts';
import { TORN_WRITE_MESSAGE } from '#src/consensus/wal/recovery.ts';
import { WAL_REJOIN_REMEDY } from '#src/consensus/wal/repair.ts';
import { createSimWorld, type SimWorld } from '../clock.ts';
import type { CoreMaker } from '../cores/core.ts';
import { createConsensusCoreHost } from '../cores/host.ts';
import { createSimDisk, type SimDiskOptions } from '../disk.ts';
import { type SimHost, SynchronousSimRunner } from '../engine.ts';
import type { SimViolation } from '../history.ts';
import { createDeterministicRunner, type DeterministicRunner, wrapDeterministically } from '../deterministic-code.ts';
import { createSimLog, type SimLogLine } from '../log.ts';
import { createPrng, createSimRandom, type Prng } from '../random.ts';
import { createEventTraceHash, type EventTraceHash } from '../state-checks.ts';
import { RaftGroupChecks } from './checks.ts';
import type { RaftGroupNode, RaftGroupProcess, RaftGroupState, RunningRaftGroupNode } from './group-state.ts';
import { RaftGuaranteeChecks } from './promises.ts';
import type { ConsensusSimParams } from './knobs.ts';
import { SimPeerNetwork } from './network.ts';

/** The delay before a process that exited by itself is restarted, as a supervisor would restart it. */
const restartMs = 300;
const linesShown = 12;
/** The number of simulated events between two power-cut checks. */
const stepsToCut = 2048;
const suspectsMax = 3;
const snapshotsToCut = 4;
/**
 * The event budget after faults have ended. A group needs a few thousand events to settle, and its clients cause a few
 * more per ms.
 */
const calmStepsMax = 200_000;
const calmStepsPerMs = 20;
export const simRaftNodeAddress = (id: NodeId): string => `${id}:1`;

export interface SimRaftGroupOptions {
  seed: number;
  knobs: ConsensusSimParams;
  host: SimHost;
  mutations?: readonly ReplicaPlantedBug[];
  /** Raft rule overrides for every member. Rules that are not given are those of this release. */
  rules?: Partial<RaftRules> | undefined;
  /**
   * A custom protocol that replaces the replica's Raft. Membership is then fixed, and Raft's invariants are not
   * checked.
   */
  core?: CoreMaker | undefined;
  /** While this returns true for a member, its core's timers do not fire. */
  holdsCoreTimers?: (id: NodeId) => boolean;
  /** If false, the power-cut checks are skipped. They take most of a run's time. */
  powerCuts?: boolean;
  /** Called when a member's replica has started, to add parts of a node to it. */
  onStarted?: (process: RaftGroupProcess & { replica: Replica }) => void;
  /** The world that several groups share; by default a group has one of its own. */
  world?: SimWorld;
  diskFlowsOf?: ((id: NodeId) => SimDiskOptions['openFlow']) | undefined;
}

export class SimRaftGroup extends SynchronousSimRunner implements RaftGroupState {
  readonly world: SimWorld;
  readonly prng: Prng;
  readonly trace: EventTraceHash = createEventTraceHash();
  readonly network: SimPeerNetwork;
  readonly nodes = new Map<NodeId, RaftGroupNode>();
  readonly marks = new Map<string, number>();
  readonly knobs: ConsensusSimParams;
  readonly checks: RaftGroupChecks;
  readonly promises: RaftGuaranteeChecks;
  readonly #options: SimRaftGroupOptions;
  /** Runs the user's rules and core, so that Math.random and Date follow the seed and the member's clock. */
  readonly #ownCode: DeterministicRunner;
  readonly #founders: NodeId[];
  readonly #mark = (name: string): void => void this.marks.set(name, (this.marks.get(name) ?? 0) + 1);
  /** The number of processes that were killed or lost their power. */
  crashes = 0;
  /** The counts of snapshots saved, snapshots installed, and logs found with a torn end. */
  readonly told = { saved: 0, installed: 0, torn: 0 };
  /** The nodes whose disk currently acknowledges syncs without performing them. */
  readonly lying = new Set<NodeId>();
  /** How often a disk has lost data that it had acknowledged. */
  lost = 0;
  /** The number of events so far. */
  steps = 0;
  #completions = 0;
  /** The records that custom protocol cores have written, keyed by node. */
  readonly #records = new Map<NodeId, unknown[]>();
  readonly #suspects = new Set<NodeId>();
  #cuts = 0;
  #boundSince: { steps: number; ms: number } | undefined;

  protected override readonly keepsTimers = true;

  constructor(options: SimRaftGroupOptions) {
    super(options.host);
    this.#options = options;
    this.world = options.world ?? createSimWorld();
    this.#ownCode = createDeterministicRunner(options.seed, () => this.world.nowMs());
    this.knobs = options.knobs;
    this.prng = createPrng(options.seed);
    this.network = new SimPeerNetwork({ world: this.world, prng: this.prng.fork('network'), trace: this.trace });
    this.network.quality = options.knobs.quality;
    this.#founders = Array.from({ length: options.knobs.voters }, (_, i) => `n${i + 1}`);
    this.checks = new RaftGroupChecks(this, (leader) => this.promises.elected(leader));
    this.promises = new RaftGuaranteeChecks(this, () => this.checks.committed);
    for (const id of this.#founders) this.add(id, true);
  }

  /**
   * Reports a violation, unless the group has lost a committed entry as the manual allows, which breaks most guarantees.
   * It must then still commit, crash nowhere, and end with equal states (`reportDespiteLoss`).
   */
  override report(violation: SimViolation): void {
    if (!this.checks.hasLostCommittedEntry || violation.kind === 'liveness' || violation.kind === 'mistake')
      super.report(violation);
  }

  reportDespiteLoss(violation: SimViolation): void {
    super.report(violation);
  }

  /** Returns true if the members run a custom protocol. */
  get isForeign(): boolean {
    return this.#options.core !== undefined;
  }

  /** Returns true if members grant votes by this release's rule. */
  get favoursAsEver(): boolean {
    return this.#options.rules?.favours === undefined;
  }

  /** Returns true if a candidate was sent the entries that it lacked, which only the rules of an experiment allow. */
  get completesLogs(): boolean {
    return this.marks.has('raft: candidate was sent the entries that it lacked');
  }

  /** The number of finished disk calls of all processes. */
  get diskCompletions(): number {
    let sum = this.#completions;
    for (const { process } of this.nodes.values()) sum += process?.disk.completions ?? 0;
    return sum;
  }

  /** Yields the nodes that have a running replica. */
  *running(): Generator<RunningRaftGroupNode> {
    for (const node of this.nodes.values()) if (node.process?.replica !== undefined) yield node as RunningRaftGroupNode;
  }

  /** Returns the leader with the highest term, if there is one. */
  leader(): RunningRaftGroupNode | undefined {
    let best: RunningRaftGroupNode | undefined;
    for (const node of this.running()) {
      const { raft } = node.process.replica;
      if (raft.role === 'leader' && raft.currentTerm > (best?.process.replica.raft.currentTerm ?? 0)) best = node;
    }
    return best;
  }

  add(id: NodeId, founder: boolean): RaftGroupNode {
    const node: RaftGroupNode = {
      id,
      founder,
      medium: undefined,
      incarnations: 0,
      process: undefined,
      raft: undefined,
      retired: false,
      born: false,
      fatals: [],
      commands: undefined,
    };
    this.nodes.set(id, node);
    return node;
  }

  start(id: NodeId): void {
    const node = this.nodes.get(id);
    if (!node || node.process || node.retired || this.keptDown.has(id)) return;
    node.incarnations += 1;
    this.trace.text(`start ${id}`);
    const process = this.#spawn(node);
    node.process = process;
    this.onSpawn?.(id);
    this.load(id);
    this.#create(node, process).then(
      (replica) => {
        if (process.dead) return;
        process.replica = replica;
        node.born = true;
        node.raft = replica.raft;
        if (!this.isForeign) {
          this.checks.recovered(node, replica.raft);
          this.promises.watch(replica, process.clock);
        }
        replica.start();
        this.#options.onStarted?.({ ...process, replica });
      },
      (error: unknown) => this.#ended(node, process, error),
    );
  }

  #create(node: RaftGroupNode, process: RaftGroupProcess): Promise<Replica> {
    const { id } = node;
    const peers = this.network.enter(id, process.clock);
    this.models.add('links between replicas');
    const { knobs, mutations, core } = this.#options;
    const founders = this.#founders;
    if (core !== undefined) return this.#host(core, { node, process, peers });
    const rules = wrapDeterministically(this.#options.rules ?? {}, (act) => this.#ownCode(act, process.clock));
    return createReplica({
      ports: {
        clock: process.clock,
        disk: process.disk,
        log: process.log,
        random: createSimRandom(this.prng.fork(`${id}/${node.incarnations}/random`)),
      },
      directory: 'raft',
      clusterId: 'sim',
      self: id,
      peers,
      config: {
        settings: { ...knobs.replica, ...knobs.replicaOf?.[id] },
        // A member that fails because an experiment's rule is broken is reported as a rule violation, not as a bug.
        rules: checkedRules(rules, ({ message }) => this.report({ kind: 'rule', message })),
        walSegmentBytes: knobs.walSegmentBytes,
        ...(node.founder && !node.born
          ? {
              bootstrap: {
                voters: founders,
                addresses: Object.fromEntries(founders.map((one) => [one, simRaftNodeAddress(one)])),
              },
            }
          : {}),
      },
      ...(mutations ? { mutations: new Set(mutations) } : {}),
      ...(node.commands ? { release: { commands: node.commands } } : {}),
      mark: this.#mark,
      onFatal: (fault) => this.#ended(node, process, fault),
    });
  }

  #host(
    maker: CoreMaker,
    { node, process, peers }: { node: RaftGroupNode; process: RaftGroupProcess; peers: Peers },
  ): Promise<Replica> {
    const { id: self, incarnations: incarnation } = node;
    const prng = this.prng.fork(`${self}/${incarnation}/random`);
    const records = this.#records.get(self) ?? [];
    this.#records.set(self, records);
    this.models.add("a core's host");
    return createConsensusCoreHost({
      maker,
      self,
      incarnation,
      peers,
      records,
      members: this.#founders,
      clock: process.clock,
      disk: process.disk,
      random: () => prng.uint32() / 2 ** 32,
      ownCode: this.#ownCode,
      holdsTimers: () => this.#options.holdsCoreTimers?.(self) === true,
      onProposed: (command) => this.checks.proposed(command),
      onDecided: (slot, command) => this.checks.decided(self, slot, command),
      onFatal: (fault) => this.#ended(node, process, fault),
    });
  }

  #spawn(node: RaftGroupNode): RaftGroupProcess {
    const { clocks, syncMs } = this.knobs;
    const skew = this.prng.fork(`${node.id}/clock`);
    const between = (max: number): number => (max === 0 ? 0 : skew.below(2 * max + 1) - max);
    const clock = this.world.clock({
      wallOffsetMs: between(clocks.wallOffsetMs),
      driftPpm: between(clocks.driftPpm),
    });
    const disk = createSimDisk({
      clock,
      prng: this.prng.fork(`${node.id}/${node.incarnations}/disk`),
      syncMs,
      openFlow: this.#options.diskFlowsOf?.(node.id),
      sha256: this.host.sha256,
      onCrash: () => {
        this.crash(node.id, 'power');
        this.world.after(restartMs, () => this.start(node.id));
      },
      ...(node.medium ? { medium: node.medium } : {}),
    });
    this.models.add('clock').add('disk');
    disk.faults.lies = this.lying.has(node.id);
    return {
      clock,
      disk,
      log: createSimLog(clock, (line) => this.#count(node.id, line)),
      replica: undefined,
      dead: false,
    };
  }

  /**
   * Gives this node up to `workMs` of background work before each event-loop turn. The default is the run's setting.
   */
  load(id: NodeId, workMs = this.knobs.workMs ?? 0): void {
    const prng = this.prng.fork(`${id}/work`);
    this.nodes.get(id)?.process?.clock.load(workMs === 0 ? undefined : () => (workMs * (8 + prng.below(3))) / 10);
  }

  /** Counts events that are visible only in the log. */
  #count(id: NodeId, { message }: SimLogLine): void {
    if (message === SNAPSHOT_INSTALLED_MESSAGE) this.told.installed += 1;
    if (message === SNAPSHOT_SAVED_MESSAGE) {
      this.told.saved += 1;
      if (this.told.saved % snapshotsToCut === 0) this.suspect(id);
    }
    if (message === TORN_WRITE_MESSAGE) this.told.torn += 1;
  }

  /** Handles a process that exits by itself, and restarts it as a supervisor would. */
  #ended(node: RaftGroupNode, process: RaftGroupProcess, error: unknown): void {
    if (process.dead) return;
    const why = errorMessageOf(error);
    node.fatals.push(why);
    const cause = (error as KontikiError).cause ?? error;
    if (isKontikiError(error, 'LAB_CORE')) this.report({ kind: 'rule', message: why });
    else if (cause instanceof Error && !isKontikiError(cause))
      this.reportDespiteLoss({ kind: 'consensus', message: `${node.id}: ${cause.stack ?? cause.message}` });
    else if (mustRejoinRaftGroup(node.fatals) && node.id !== this.knobs.rotten && node.id !== this.knobs.liar)
      this.report({
        kind: 'consensus',
        message: `${node.id} has to join anew, although its disk keeps its data: ${why}`,
      });
    this.trace.text(`fatal ${node.id} ${why}`);
    this.world.after(0, () => {
      if (node.process === process) this.crash(node.id, 'process');
    });
    this.world.after(restartMs, () => this.start(node.id));
  }

  crash(id: NodeId, kind: 'power' | 'process'): void {
    const node = this.nodes.get(id);
    const process = node?.process;
    if (!node || !process) return;
    // A node whose disk fakes its syncs may lose power only when other nodes hold all its data (fake-syncs.ts), so only
    // its process is killed here.
    if (this.lying.has(id)) kind = 'process';
    this.trace.text(`crash ${id} ${kind}`);
    process.dead = true;
    this.crashes += 1;
    node.process = undefined;
    this.#completions += process.disk.completions;
    node.medium = process.disk.crash(kind);
    process.clock.revoke();
    this.network.leave(id, kind);
  }

  protected check(): void {
    this.steps += 1;
    this.checks.afterEvent();
    this.#tryPowerCuts();
    this.#checkBound();
  }

  /**
   * Limits the number of events from now on. If messages multiply, a wait of a few virtual seconds would otherwise take
   * hours.
   */
  boundEvents(isBounded: boolean): void {
    this.#boundSince = isBounded ? { steps: this.steps, ms: this.world.nowMs() } : undefined;
  }

  #checkBound(): void {
    const since = this.#boundSince;
    if (since === undefined) return;
    const steps = this.steps - since.steps;
    const ms = this.world.nowMs() - since.ms;
    // The backlog left by the faults may need as many events as the whole run before it.
    if (steps <= calmStepsMax + since.steps + calmStepsPerMs * ms) return;
    this.#boundSince = undefined;
    const message = `the members do not come to rest: ${steps} events in ${ms.toFixed(0)} ms without a new fault are more than the simulator allows; look for messages that answer each other for ever`;
    this.report({ kind: 'liveness', message });
  }

  get #cutsPower(): boolean {
    return this.#options.powerCuts !== false && !this.isForeign;
  }

  /** Schedules a power-cut test for a node that has just made a promise to other nodes, such as a vote. */
  suspect(id: NodeId): void {
    if (this.#cutsPower && this.#suspects.size < suspectsMax) this.#suspects.add(id);
  }

  #tryPowerCuts(): void {
    if (this.#cutsPower && this.steps % stepsToCut === 0) {
      const running = [...this.running()];
      const node = running[(this.steps / stepsToCut) % Math.max(1, running.length)];
      if (node !== undefined) this.#suspects.add(node.id);
    }
    if (this.#suspects.size === 0) return;
    const { mutations = [] } = this.#options;
    for (const node of this.running()) {
      if (!this.#suspects.has(node.id)) continue;
      this.#cuts += 1;
      tryPowerCut(this, node, this.#cuts, { host: this.host, mutations, checks: this.checks });
    }
    this.#suspects.clear();
  }

  describe(): string {
    return [...this.nodes.values()].map(describeNode).join('\n');
  }
}

/**
 * Returns true if the node permanently refuses to start, because its disk damage may include its newest vote. An
 * operator would make the node rejoin. This is allowed only for a node whose disk is corrupted or fakes its syncs.
 */
export function mustRejoinRaftGroup(fatals: readonly string[]): boolean {
  return fatals.at(-1)?.includes(WAL_REJOIN_REMEDY) === true;
}

/** Describes what the node's disk has lost, or may have lost. */
function missingOf({ impaired, lostTo, doubt }: Raft): string {
  const [of, lost] = impaired ? ['lost up to', lostTo] : ['in doubt up to', doubt];
  return lost === undefined ? '' : ` ${of} ${lost.index}/${lost.term}`;
}

/** Formats the status fields that a custom protocol core exposes. */
const describeShown = (shown: object): string =>
  Object.entries(shown)
    .map(([name, value]) => `${name} ${value}`)
    .join(', ') || 'shows nothing';

function describeNode({ id, process, raft, retired, fatals }: RaftGroupNode): string {
  const where =
    raft === undefined
      ? 'never ran'
      : 'shown' in raft
        ? describeShown(raft.shown as object)
        : `${raft.role} term ${raft.currentTerm} leader ${raft.leader} applied ${raft.appliedIndex} commit ${raft.commitIndex} log ${raft.log.firstIndex}..${raft.log.lastIndex} persisted ${raft.log.persistedIndex} voters ${raft.configuration.voters.join()}/${raft.configuration.votersOutgoing.join()} learners ${raft.configuration.learners.join()}${missingOf(raft)}`;
  const state = process ? (process.replica ? 'running' : 'starting') : retired ? 'retired' : 'down';
  const lines = (process?.log.lines ?? [])
    .slice(-linesShown)
    .map((line) => `      ${line.atMs.toFixed(1)} ${line.subsystem} ${line.message} ${JSON.stringify(line.fields)}`);
  return [`    ${id} ${state}: ${where}`, ...fatals.slice(-3).map((why) => `      ended: ${why}`), ...lines].join('\n');
}

/**
 * Tests what a power cut at this moment would do. The cut is applied to a copy of the node's disk, which is then opened
 * as at startup, in a small separate world, and compared with everything that the node has promised. The run itself is
 * unaffected, so thousands of moments can be tested, whereas a run has only a few dozen real power cuts.
 */
interface PowerCutOptions {
  host: SimHost;
  mutations: readonly ReplicaPlantedBug[];
  checks: Pick<RaftGroupChecks, 'recovered' | 'checkState'>;
}

/** The event limit for opening the copied disk. A log that needs more events to open is considered hung. */
const openingStepsMax = 20_000;

/**
 * Checks what a power cut would leave on a node's disk. `cut` is the number of this check in the run, and gives each
 * check its own random stream.
 */
function tryPowerCut(group: RaftGroupState, node: RunningRaftGroupNode, cut: number, options: PowerCutOptions): void {
  const { id } = node;
  const { knobs } = group;
  const { host, mutations, checks } = options;
  // This node's disk may lose acknowledged data.
  if (id === knobs.liar) return;
  const world = createSimWorld();
  const clock = world.clock();
  const medium = node.process.disk.afterPowerCut(group.prng.fork(`cut/${cut}`));
  const disk = createSimDisk({ clock, prng: group.prng.fork(`cut/${cut}/disk`), medium, sha256: host.sha256 });
  let outcome: { found: RecoveredReplica } | { error: unknown } | undefined;
  recoverReplica({
    ports: { clock, disk, log: createSimLog(clock), random: { below: () => 0 } },
    directory: 'raft',
    clusterId: 'sim',
    self: id,
    config: { settings: knobs.replica, walSegmentBytes: knobs.walSegmentBytes },
    mutations: new Set(mutations),
    ...(node.commands ? { release: { commands: node.commands } } : {}),
  }).then(
    (found) => (outcome = { found }),
    (error: unknown) => (outcome = { error }),
  );
  host.settle();
  for (let steps = 0; outcome === undefined && steps < openingStepsMax && world.runNext(); steps += 1) host.settle();
  judge(outcome as { found: RecoveredReplica } | { error: unknown } | undefined);

  function judge(what: { found: RecoveredReplica } | { error: unknown } | undefined): void {
    const report = (message: string): void =>
      group.report({ kind: 'consensus', message: `after a power cut ${message}` });
    // A node whose disk gets corrupted may need the leader or an operator to recover.
    const rots = id === knobs.rotten;
    if (what === undefined) report(`the log of ${id} cannot be opened to its end`);
    else if ('found' in what) {
      const { raft, store } = what.found;
      if (raft.impaired && !rots) report(`${id} finds damage on a disk that does not rot`);
      checks.recovered(node, raft);
      if (store.appliedIndex > 0) checks.checkState(id, store);
    } else if (!rots) report(`the log of ${id} cannot be read: ${errorMessageOf(what.error)}`);
  }
}
