/**
 * A node's client for its volume process. It starts the process once the cluster has replicated volumes, keeps it
 * supplied with the records, and replaces it after an upgrade. The process outlives the node and starts its own
 * successor, so it is not a supervised child.
 * Read next: process-connection.ts.
 */
import { Backoff } from '#src/base/backoff.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { ExpiringProblemKind, ProblemKind } from '#src/base/ports/problems.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import {
  NO_VOLUMES_STATE_MARKER,
  type NodeStorageReport,
  type NodeVolumeUpdate,
  type VolumeCopyReport,
  type VolumeProcessEndpoint,
} from './messages.ts';
import { VolumeProcessConnection, type VolumeProcessConnectionOptions } from './process-connection.ts';
import { unwrittenCopyBytes } from './space.ts';

const PROCESS_DIES: ExpiringProblemKind = {
  part: 'replicated-volumes',
  effect: 'Pods on this node lose their replicated volumes each time.',
  expiresMs: 120_000,
};

const NO_PROCESS: ProblemKind = {
  part: 'replicated-volumes',
  effect: 'This node holds no replicas of volumes, and its Pods cannot mount them.',
  remedy: "'kontiki doctor' names what this machine lacks.",
};

const NOT_UPGRADED: ProblemKind = {
  part: 'replicated-volumes',
  effect: 'The replicated volumes of this node are still served by the previous release.',
  remedy: 'Restart the node to try again; its Pods keep running.',
  afterMs: 120_000,
};

/** The interval at which the cluster's change token for volumes is polled. Reading it is very cheap. */
const POLL_MS = 500;
/**
 * The polling interval while the cluster has no volumes. Most nodes wake up every second anyway, and polling twice as
 * often would raise an idle node's CPU use.
 */
const UNUSED_POLL_MS = 1000;
/**
 * The delay before starting the process is retried, because FUSE may become available later. Each attempt starts a
 * process, so retries back off.
 */
const RETRY_MS = 15_000;
const RETRY_MS_MAX = 900_000;
/** The process exits when the cluster has had no volumes for this long, and no removed copy is kept here. */
const UNUSED_MS = 5 * 60_000;

type SupervisorState =
  | { name: 'stopped' }
  /** Entered at the start, when the connection is lost or cannot be opened, and when an idle node is needed again. */
  | { name: 'disconnected'; retryAtMs: number }
  /** Entered as soon as the connection is being opened. */
  | { name: 'connected'; connection: VolumeProcessConnection }
  /** The process was asked to start a successor. If that fails, it keeps its volumes, and the state remains. */
  | { name: 'handingOver'; connection: VolumeProcessConnection }
  /** The cluster has no volumes, and this node runs no process. */
  | { name: 'idle' };

const DISCONNECTED: SupervisorState = { name: 'disconnected', retryAtMs: 0 };

export interface VolumeProcessSupervisorOptions extends VolumeProcessConnectionOptions {
  /** The address at which other nodes reach this machine. */
  host: string;
}

export const createVolumeProcessSupervisor = (options: VolumeProcessSupervisorOptions): VolumeProcessSupervisor =>
  new VolumeProcessSupervisor(options);

export class VolumeProcessSupervisor {
  readonly #options: VolumeProcessSupervisorOptions;
  readonly #loop: PeriodicLoop;
  readonly #backoff = new Backoff({ firstMs: RETRY_MS, maxMs: RETRY_MS_MAX });
  /** The releases whose process was asked to hand over. If such a process is still running, its handover has failed. */
  readonly #replacedReleases = new Set<string | undefined>();
  #state: SupervisorState = { name: 'stopped' };
  #publishedEndpoint: VolumeProcessEndpoint | undefined;
  #records: readonly VolumeRecord[] = [];
  #noVolumesSinceMs: number | undefined;

  constructor(options: VolumeProcessSupervisorOptions) {
    const log = options.log.scope('volumes');
    this.#options = { ...options, log };
    this.#loop = createLoop({
      clock: options.clock,
      run: () => this.#reconcile(),
      pauseMs: POLL_MS,
      failed: (error) => log.debug('failed to list the volumes', { error: errorMessageOf(error) }),
      log,
      problem: {
        part: 'replicated-volumes',
        effect: 'This node does not learn of changes to replicated volumes.',
        needsLeader: true,
      },
    });
  }

  start(): void {
    this.#enter(DISCONNECTED);
    this.#loop.start(0);
  }

  stop(): void {
    this.#loop.stop();
    this.#enter({ name: 'stopped' });
  }

  storageReport(): NodeStorageReport {
    const { process, nodeName } = this.#options;
    const connection = this.#connection;
    const reports = connection?.reports ?? {};
    let diskFreeBytes = process.freeBytes();
    for (const { removed = 0 } of Object.values(reports)) diskFreeBytes += removed;
    // Confirm that the files still exist. The process checks them only every few seconds, and another copy may be
    // removed because of this report. A hung process confirms nothing, so that another node may take over its shared
    // volumes.
    const confirmed = Object.entries(connection?.isHung === true ? {} : reports).map(
      ([id, { copy, ...rest }]): [string, VolumeCopyReport] => [
        id,
        copy === undefined || (copy.even > 0 && !process.hasCopy(id)) ? rest : { ...rest, copy },
      ],
    );
    return {
      diskFreeBytes,
      freeBytes: diskFreeBytes - unwrittenCopyBytes(nodeName, this.#records, reports),
      states: Object.fromEntries(confirmed),
      reportsCopies: connection?.release !== 'other',
    };
  }

  get #connection(): VolumeProcessConnection | undefined {
    return 'connection' in this.#state ? this.#state.connection : undefined;
  }

  /** Changes the state, and closes the connection unless the new state keeps it. */
  #enter(state: SupervisorState): void {
    const before = this.#connection;
    this.#state = state;
    if (state.name !== 'handingOver') this.#options.log.problems.ended(NOT_UPGRADED);
    if (before !== this.#connection) before?.close();
  }

  async #reconcile(): Promise<number | void> {
    const { cluster, clock, log } = this.#options;
    if (this.#state.name === 'handingOver')
      log.problems.failed(NOT_UPGRADED, 'the volume process has not handed over to this release');
    const changeToken = cluster.mark();
    if (changeToken === NO_VOLUMES_STATE_MARKER) await this.#idleIfUnused();
    else if (changeToken !== undefined) {
      this.#noVolumesSinceMs = undefined;
      if (this.#state.name === 'idle') this.#enter(DISCONNECTED);
    }
    if (changeToken === undefined || this.#state.name === 'idle')
      return clock.shared?.(UNUSED_POLL_MS) ?? UNUSED_POLL_MS;
    if (this.#state.name === 'disconnected' && clock.monotonicMs() >= this.#state.retryAtMs) await this.#connect();
    const connection = this.#connection;
    connection?.sendRenewedCertificate();
    if (connection?.needsRecords(changeToken) !== true) return;
    const update = await this.#listVolumes();
    this.#records = update.records;
    connection.sendRecords(changeToken, update);
  }

  async #connect(): Promise<void> {
    const { clock, log } = this.#options;
    const connection = new VolumeProcessConnection(this.#options, {
      listening: (port, release) => this.#listening(connection, port, release),
      closed: () => this.#lost(connection),
    });
    this.#enter({ name: 'connected', connection });
    const previousFailure = this.#publishedEndpoint?.missing;
    // The address is published once on each connection, but a failure only when its reason changes.
    if (previousFailure === undefined) this.#publishedEndpoint = undefined;
    try {
      await connection.open();
    } catch (error) {
      if (this.#connection !== connection) return;
      this.#enter({ name: 'disconnected', retryAtMs: clock.monotonicMs() + this.#backoff.fail() });
      const missing = errorMessageOf(error);
      log.problems.failed(NO_PROCESS, missing);
      if (missing !== previousFailure) log.warn('this node cannot host replicated volumes', { error: missing });
      return await this.#publishEndpoint({ missing });
    }
    // The node may have stopped while the process was starting.
    if (this.#connection !== connection) connection.close();
    log.problems.ended(NO_PROCESS);
    this.#backoff.reset();
  }

  #listening(connection: VolumeProcessConnection, port: number, release: string | undefined): void {
    const { log, host } = this.#options;
    if (this.#connection !== connection) return;
    if (connection.release === 'other' && !this.#replacedReleases.has(release)) {
      this.#replacedReleases.add(release);
      log.info('upgrading the volume replication process to this release');
      this.#enter({ name: 'handingOver', connection });
      connection.requestHandover();
    }
    this.#publishEndpoint({ address: `${host}:${port}` }).catch((error: unknown) => {
      log.debug('failed to publish the address of the volume replication process', { error: errorMessageOf(error) });
      // On a new connection the process tells its port again.
      if (this.#connection === connection) this.#enter(DISCONNECTED);
    });
  }

  #lost(connection: VolumeProcessConnection): void {
    if (this.#connection !== connection) return;
    const isHandover = this.#state.name === 'handingOver';
    this.#enter(DISCONNECTED);
    // The successor has all volumes, and Pods wait until it has received the records.
    if (isHandover) this.#loop.soon(0);
    else this.#options.log.warn('the volume replication process exited', {}, PROCESS_DIES);
  }

  /** Enters `idle` if no process runs, or if the cluster has had no volumes for a while and the process holds none. */
  async #idleIfUnused(): Promise<void> {
    const { clock, log, nodeName } = this.#options;
    this.#noVolumesSinceMs ??= clock.monotonicMs();
    const state = this.#state;
    if (state.name === 'disconnected') {
      // A process from an earlier run of the node may still be running.
      const { peers } = await this.#listVolumes();
      if (peers[nodeName] !== undefined || this.#state !== state) return;
      log.problems.ended(NO_PROCESS);
      this.#enter({ name: 'idle' });
    } else if ('connection' in state && clock.monotonicMs() - this.#noVolumesSinceMs >= UNUSED_MS) {
      const { reports } = state.connection;
      if (reports === undefined || Object.keys(reports).length > 0) return;
      await this.#publishEndpoint({});
      state.connection.requestExit();
      if (this.#state === state) this.#enter({ name: 'idle' });
    }
  }

  async #listVolumes(): Promise<NodeVolumeUpdate> {
    return (await this.#options.cluster.ask({ look: true })) as NodeVolumeUpdate;
  }

  async #publishEndpoint(endpoint: VolumeProcessEndpoint): Promise<void> {
    if (JSON.stringify(endpoint) === JSON.stringify(this.#publishedEndpoint)) return;
    await this.#options.cluster.ask({ place: endpoint });
    this.#publishedEndpoint = endpoint;
  }
}
