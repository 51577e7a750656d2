/**
 * Simulated machines with real volume processes (node.ts), around the real volume records and their controller. The
 * store commits after a short delay; consensus is tested in other worlds.
 * Read next: claim.ts (a volume in use), actions.ts and stories.ts (what happens), checks.ts (what must hold).
 */
import { Backoff } from '#src/base/backoff.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop, pause } from '#src/base/loop.ts';
import type { LogFields } from '#src/base/ports/log.ts';
import type { VolumeRecord, VolumeView } from '#src/volumes/record.ts';
import { createVolumesController, type VolumesController } from '#src/volumes/records/controller.ts';
import {
  NO_VOLUMES_STATE_MARKER,
  type NodeStorageReport,
  type VolumeClusterClient,
} from '#src/volumes/records/messages.ts';
import { VOLUME_COPY_REPLACE_DELAY_MS } from '#src/volumes/records/placement.ts';
import { VOLUME_EXTRA_COPY_DELAY_MS } from '#src/volumes/records/replacement.ts';
import { createVolumeRecords, type VolumeRecords } from '#src/volumes/records/records.ts';
import { buildVolumeView } from '#src/volumes/records/reports.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { type SimHost, SynchronousSimRunner } from '#src/sim/engine.ts';
import type { SimViolation } from '#src/sim/history.ts';
import { createSimLog } from '#src/sim/log.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { CommittedLog, type CommittedLogEntry } from '../../federation/log.ts';
import type { SimVolumeKernelEvents } from './kernel.ts';
import type { SimPageWriteHistory } from './ledger.ts';
import { bytesPerMsOf, cloneViaJson, SimProcessIncarnation, SimVolumeNetwork } from './network.ts';
import { SimVolumeMachine } from './node.ts';
import type { SimProgramEvents } from './programs.ts';
import type { VolumeProcessSimSetup } from './setup.ts';

const MEND_MS = 10_000;
/** A request to a cluster that cannot be reached fails after this time. */
const UNREACHABLE_MS = 2000;
/** Matches the messages of errors that only a bug can cause. Such an error may have been caught and logged. */
const MISTAKE = /invariant:|Cannot (read|set|destructure)|is not (a function|iterable)|out of (range|bounds)/;

/** The parts of a claim that the cluster and a Pod use (claim.ts). */
export interface SimClaimState {
  readonly id: string;
  readonly ledger: SimPageWriteHistory;
  readonly attachedTo: string | undefined;
  readonly isPaused: boolean;
}

export class VolumeProcessCluster<Claim extends SimClaimState = SimClaimState> extends SynchronousSimRunner {
  readonly world = createSimWorld();
  readonly setup: VolumeProcessSimSetup;
  readonly prng: Prng;
  readonly network: SimVolumeNetwork;
  readonly nodes: SimVolumeMachine[];
  readonly claims = new Map<string, Claim>();
  /** The process in which users and Kubernetes' own components run. It is never cut off. */
  readonly outside = new SimProcessIncarnation('', this.world.clock());
  /**
   * The nodes that are cut off: from everything (`all`), from other nodes (`links`), or from the cluster (`cluster`).
   * Those in `incoming` and `outgoing` lose the packets of one direction, and with them the cluster.
   */
  readonly cutOff = {
    all: new Set<string>(),
    links: new Set<string>(),
    cluster: new Set<string>(),
    incoming: new Set<string>(),
    outgoing: new Set<string>(),
  };
  /** The nodes that have been unreachable for so long that their volume copies are replaced. */
  readonly longAway = new Set<string>();
  /** The probability that a change to a volume record is stored but its response is lost. */
  lostAnswerChance = 0;
  /** True if no fault has occurred since the last successful check, so that no Pod request may fail. */
  isCalm = true;
  /** Counts the times that the cluster has become calm again. */
  calmPeriod = 0;
  /** True if disks have failed or lost files since the last successful check, so that snapshots may be lost. */
  mayLoseSnapshots = false;
  /** True if a copy was damaged without its process knowing, and has not been repaired yet. */
  isHarmed = false;
  /**
   * True if a disk has failed in this run. Files that could not be deleted then remain until their copy is reopened.
   */
  hasHadDiskFault = false;
  /** True if a block has rotted in this run. Otherwise only a disk that returns errors may be reported as damaged. */
  hasRotted = false;
  /** The copies, as `NODE/VOLUME`, whose data file was deleted. Each may be reported as damaged. */
  readonly lostDataFiles = new Set<string>();
  clusterId = 'cluster-1';
  records!: VolumeRecords;
  controller!: VolumesController;
  trace: ((line: string) => void) | undefined;
  readonly kernelEvents: SimVolumeKernelEvents = {
    formats: (id) => {
      if (this.claims.get(id)?.ledger.hasFlushed === true) this.fail('lost', `${id} has data, and is formatted again`);
    },
    exposed: (path) => {
      if (this.isCalm) this.fail('lost', `${path} is unmounted, and not blocked`);
    },
  };
  readonly programEvents: SimProgramEvents = {
    acts: (id) => {
      const nodes = this.nodes.flatMap(({ name, programs }) => (programs.stateOf(id) === 'acting' ? [name] : []));
      if (nodes.length > 1) this.fail('doubled', `the Pod of ${id} acts on both ${nodes.join(' and ')}`);
    },
    fenced: (id) => {
      this.fencedPrograms += 1;
      if (this.isCalm) this.fail('liveness', `the Pod of ${id} is stopped without a fault`);
    },
  };
  /** How often a Pod has been frozen or killed. */
  fencedPrograms = 0;
  #log!: CommittedLog;
  #leader: SimProcessIncarnation | undefined;
  #mark: { revision: number; text: string | undefined } | undefined;
  #counter = 0;

  constructor(host: SimHost, setup: VolumeProcessSimSetup) {
    super(host);
    this.setup = setup;
    this.prng = createPrng(setup.seed, 'volume process');
    this.network = new SimVolumeNetwork(this.world, this.prng.fork('network'), (node) => this.isAgent(node));
    this.network.bytesPerMs = bytesPerMsOf(setup.linkMbitPerSecond ?? Infinity);
    const { all, links, incoming, outgoing } = this.cutOff;
    const isCut = (node: string, oneWay: Set<string>): boolean => all.has(node) || links.has(node) || oneWay.has(node);
    this.network.isCut = (from, to) =>
      from !== to && from !== '' && to !== '' && (isCut(from, outgoing) || isCut(to, incoming));
    this.nodes = Array.from({ length: setup.nodes }, (_, at) => {
      const node = new SimVolumeMachine(this, `n${at + 1}`, this.prng.fork(`n${at + 1}`));
      node.disk.bytesPerMs = (setup.diskMbPerSecond ?? Infinity) * 1000;
      node.disk.canPunch = this.prng.chance(0.85);
      return node;
    });
    this.#lead([]);
    for (const node of this.nodes) node.start();
  }

  protected check(): void {}

  fail(kind: SimViolation['kind'], message: string): void {
    this.report({ kind, message });
  }

  expect(holds: boolean, message: string): void {
    if (!holds) this.fail('answer', message);
  }

  expectEqual(what: string, found: unknown, wanted: unknown): void {
    const is = JSON.stringify(found);
    const should = JSON.stringify(wanted);
    this.expect(is === should, `${what} is ${is}, and should be ${should}`);
  }

  logged(node: string, message: string, fields: LogFields = {}): void {
    const line = `${node}: ${message} ${Object.values(fields).join(' ')}`;
    this.trace?.(line);
    if (MISTAKE.test(line)) this.fail('mistake', line);
  }

  /** Returns a number that is unique within the run. */
  next(): number {
    return (this.#counter += 1);
  }

  pick<T>(values: readonly T[]): T {
    return values[this.prng.below(values.length)]!;
  }

  node(name: string): SimVolumeMachine {
    return this.nodes.find((node) => node.name === name)!;
  }

  /** Returns true for an agent. The highest-numbered nodes are the agents. */
  isAgent(node: string): boolean {
    return Number(node.slice(1)) > this.setup.nodes - this.setup.agents;
  }

  /** Picks a server node, on which the cluster's own volume work runs. A node that is up is preferred. */
  server(): SimVolumeMachine {
    const servers = this.nodes.filter(({ name }) => !this.isAgent(name));
    const up = servers.filter((node) => node.process?.csi !== undefined && this.reaches(node.name));
    return this.pick(up.length > 0 ? up : servers);
  }

  /** Returns true if the node is running and can reach the cluster. */
  reaches(name: string): boolean {
    const { all, cluster, incoming, outgoing } = this.cutOff;
    return this.node(name).running !== undefined && ![all, cluster, incoming, outgoing].some((cut) => cut.has(name));
  }

  record(id: string): VolumeRecord | undefined {
    return this.records.localRecord(id);
  }

  /** What `kontiki volume` shows. */
  view(id: string): VolumeView | undefined {
    const record = this.record(id);
    const there = this.nodes.filter(({ name }) => this.reaches(name));
    return (
      record && buildVolumeView(record, new Map(there.map((node) => [node.name, this.#room(node)])), this.clusterId)
    );
  }

  sleep(ms: number): Promise<void> {
    return pause(this.outside.clock, ms);
  }

  /** Repeats work until it succeeds, as Kubernetes' controllers do, or is no longer wanted. */
  async retry<T>(work: () => Promise<T>, isWanted = (): boolean => true): Promise<T | undefined> {
    const backoff = new Backoff({ firstMs: 100, maxMs: 3000 });
    while (isWanted()) {
      try {
        return await work();
      } catch (error) {
        this.failed(error);
      }
      await this.sleep(backoff.fail());
    }
    return undefined;
  }

  /** Waits for a call with a random timeout. The call itself continues after the timeout. */
  async impatient<T>(call: Promise<T>): Promise<T> {
    const late = this.sleep(this.pick([30, 3000, 120_000])).then(() => {
      throw new KontikiError('CSI_TIMEOUT', 'the call takes too long', 'later');
    });
    return await Promise.race([call, late]);
  }

  /** Handles a failed call. Only KontikiErrors and system errors may reach a caller; anything else is a bug. */
  failed(error: unknown): void {
    if (error instanceof Error && 'code' in error) this.logged('caller', error.message);
    else this.fail('mistake', (error instanceof Error && error.stack) || errorMessageOf(error));
  }

  /** The log of the store so far, for `restore`. */
  backup(): CommittedLogEntry[] {
    return [...this.#log.entries];
  }

  /**
   * Restores the cluster to an older state, under a new id. Running nodes restart, but their volume processes keep
   * running.
   */
  restore(entries: readonly CommittedLogEntry[]): void {
    const running = this.nodes.filter((node) => node.running !== undefined);
    for (const node of running) node.stop();
    this.clusterId = `cluster-${this.next() + 1}`;
    this.#lead(entries);
    for (const node of running) node.start();
  }

  /** Returns the cluster interface used by the node with this process. */
  clusterFor(life: SimProcessIncarnation): VolumeClusterClient {
    const { node, clock } = life;
    let mark: string | undefined;
    const mustReach = async (): Promise<void> => {
      if (this.reaches(node)) return;
      await pause(clock, UNREACHABLE_MS);
      throw new KontikiError('REPLICA_NO_LEADER', 'the cluster does not answer', 'later');
    };
    return {
      mark: () => (mark = this.reaches(node) ? this.#markNow() : mark),
      ask: async (question) => {
        await mustReach();
        const answer = await this.network.call(life, this.#leader, () => this.controller.answer(node, question));
        await mustReach();
        return cloneViaJson(answer);
      },
    };
  }

  /** Computes the marker that identifies the current volume records, in the same way as src/node/storage/volumes.ts. */
  #markNow(): string | undefined {
    const revision = 2 * this.#log.store.revision + Math.min(1, this.claims.size);
    if (this.#mark?.revision !== revision) {
      const { mark, records, places } = this.records.local();
      const hasProcesses = [...places.values()].some(({ address }) => address !== undefined);
      const text = records.length + this.claims.size > 0 ? mark : hasProcesses ? NO_VOLUMES_STATE_MARKER : undefined;
      this.#mark = { revision, text };
    }
    return this.#mark.text;
  }

  #room({ running }: SimVolumeMachine): NodeStorageReport {
    return cloneViaJson(running!.client.storageReport());
  }

  #lead(entries: readonly CommittedLogEntry[]): void {
    this.#leader?.end();
    this.#leader = new SimProcessIncarnation('', this.world.clock());
    const { clock } = this.#leader;
    const committed = (this.#log = new CommittedLog(entries));
    const { store } = committed;
    const delay = (): Promise<void> => pause(clock, this.network.delayMs() * 3);
    const log = createSimLog(clock, ({ message, fields }) => this.logged('leader', message, fields));
    this.#mark = undefined;
    this.records = createVolumeRecords({
      reader: { ageMs: () => 0, local: () => store, confirm: () => delay().then(() => store) },
      proposer: {
        propose: async (transactions) => {
          await delay();
          const results = committed.commit(transactions);
          this.trace?.(`records: ${JSON.stringify(this.records.local().records)}`);
          await delay();
          if (this.prng.chance(this.lostAnswerChance)) throw new KontikiError('REPLICA_TIMEOUT', 'no answer', 'later');
          return results;
        },
      },
    });
    const controller = (this.controller = createVolumesController({
      records: this.records,
      cluster: this.clusterId,
      log,
      peers: {
        request: async (name, _method, _payload, { timeoutMs }) => {
          await delay();
          const room = this.reaches(name) ? this.#room(this.node(name)) : undefined;
          await pause(clock, room === undefined ? timeoutMs : this.network.delayMs());
          if (room === undefined) throw new KontikiError('WIRE_TIMEOUT', `${name} does not answer`, 'later');
          return room;
        },
      },
      zoneOf: (node) => this.zoneOf(node),
      isAgent: (node) => this.isAgent(node),
      // Any slow disk counts at once, and several may: no data may depend on the verdict being right.
      isDegraded: (node) => this.node(node).disk.slowMs > 0,
      isAttached: (id, node) => this.claims.get(id)?.attachedTo === node,
      isClaimed: (id) => this.claims.has(id),
    }));
    // In half of the setups a long absence ends before its copies are given up, so that they return beside an extra one.
    const longMs = this.setup.seed % 2 === 0 ? VOLUME_EXTRA_COPY_DELAY_MS : VOLUME_COPY_REPLACE_DELAY_MS;
    const awayMs = (node: string): number => (this.reaches(node) ? 0 : this.longAway.has(node) ? longMs : 1);
    const auditAndRepair = async (): Promise<void> => {
      if (this.#markNow() === undefined) return;
      await controller.audit(awayMs);
      await controller.mend(awayMs);
    };
    const problem = { part: 'volume-repair', effect: 'Replicated volumes do not get lost replicas back.' } as const;
    createLoop({ clock, run: auditAndRepair, pauseMs: MEND_MS, log, problem }).start();
  }

  /** The first two nodes share a zone. */
  zoneOf(node: string): string {
    return `zone-${Math.max(2, Number(node.slice(1)))}`;
  }
}
