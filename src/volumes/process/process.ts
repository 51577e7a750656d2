/**
 * The volume process (`kontiki volumes`), which serves the data of replicated volumes. It outlives its node.
 * This file puts its parts together, starts and stops them, and passes them what the node sends.
 * Read next: control.ts and record-cache.ts (the link to the node), mounts/csi.ts and mounts/mount-calls.ts (the kubelet's calls),
 * devices/writers.ts (volumes that are written here), copies/own-copies.ts (the copies on this disk), links/links.ts (to other nodes),
 * content.ts (snapshots, and filling volumes), succession.ts (upgrades), ../fencing/pod-lease.ts (stopping Pods).
 * Imports: base, the protocol in ../replication, the schema of CSI. It is a separate program. Time, files, sockets and
 * mounts come through machine.ts.
 *
 * In the node's data directory: volumes/control.sock, volumes/pieces.sock, volumes/copies/ID/, volumes/removed/ID/,
 * volumes/set-aside/ID/, volumes/files/ID/disk (the file that the kernel sees), volumes/mounts.json,
 * volumes/left-over/ID/, kubelet/plugins/replicated.kontiki/csi.sock.
 */
import { dirname, join } from 'node:path';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeContentHandler } from '#src/base/ports/volume-network.ts';
import type { VolumeExtent } from '#src/base/ports/volume-process.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { PodFence } from '#src/volumes/fencing/pod-fence.ts';
import { podsStoppedByMs } from '#src/volumes/fencing/pod-lease.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import { isVolumeFromBeforeRestore } from '#src/volumes/records/lineage.ts';
import { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';
import { SharedVolumeGrower } from '#src/volumes/shared/growth.ts';
import type { SharedVolumesHost } from '#src/volumes/shared/ports.ts';
import { VolumeCallQueue } from './call-queue.ts';
import { type ReportedVolumeState, type VolumeControlMessage, VolumeControlSocket } from './control.ts';
import { DivertedDisks } from './crash-states/diverted-disks.ts';
import { VolumeDeviceFaults } from './devices/device-faults.ts';
import type { InheritedVolume } from './handover.ts';
import { IdleVolumeRepair } from './copies/idle-repair.ts';
import { routeVolumeLinkEvents } from './links/link-routing.ts';
import { FILES_LINK, VolumeLinks } from './links/links.ts';
import type { LocalVolumeCopy } from './copies/local-copy.ts';
import type { SharedVolumes, VolumeProcessPorts } from './machine.ts';
import { VolumeMountCalls } from './mounts/mount-calls.ts';
import { NodeVolumeCopies, type NodeVolumeCopiesEvents } from './copies/own-copies.ts';
import { PodMountPaths } from './mounts/pod-paths.ts';
import { VolumeRecordCache } from './record-cache.ts';
import type { ServedVolume } from './devices/served-volume.ts';
import type { VolumeProcessServices } from './services.ts';
import type { SnapshotHolders } from './snapshots/snapshot-healing.ts';
import { VolumeSnapshotRepair } from './snapshots/snapshot-repair.ts';
import { VolumeStaging } from './mounts/staging.ts';
import { VolumeStateReporter } from './state-reporter.ts';
import { VolumeSuccession } from './succession.ts';
import { VolumeUpkeep } from './devices/upkeep.ts';
import { VolumeWriteBack } from './devices/write-back.ts';
import { VolumeDevices } from './devices/writer-devices.ts';
import { VOLUME_WRITER_CLOSE_TIMEOUT_MS, VolumeWriters } from './devices/writers.ts';

export interface VolumesProcessOptions {
  /** The node's data directory. */
  directory: string;
  /** The identity of the running program (src/host/machine.ts). */
  program: string;
  machine: VolumeProcessPorts;
  log: (message: string) => void;
  /**
   * Starts the CSI driver and registers it, once the process has learned its node's name. Returns a function that stops
   * it.
   */
  serveCsi: () => Promise<() => Promise<void>>;
  /** Returns the handler for requests about the content of volumes (content.ts). */
  answerFor: (agent: string | undefined) => VolumeContentHandler;
  /** Called when the process can exit, because a successor has taken over all volumes or there are none. */
  gone: () => void;
}

/**
 * Shutdown timeouts. STOP_MS limits writing the Pods' remaining data. GUESTS_MS limits the wait for other nodes that
 * are still writing to the copies here. Both are below the time that `kontiki down` waits.
 */
const STOP_MS = 4000;
const GUESTS_MS = 2000;

/** Until the first records arrive, the process touches no copy, and the volumes that it has inherited wait. */
type Phase = 'awaiting records' | 'running';

export class VolumesProcess {
  readonly clock: Clock;
  readonly records: VolumeRecordCache;
  readonly mountCalls: VolumeMountCalls;
  readonly faults: VolumeDeviceFaults;
  readonly diverted: DivertedDisks;
  readonly #machine: VolumeProcessPorts;
  readonly #folder: string;
  readonly #log: (message: string) => void;
  #node = '';
  #incarnation = '';
  readonly #control: VolumeControlSocket;
  readonly #reporter: VolumeStateReporter;
  readonly #problems = new VolumeProcessProblems();
  readonly #links: VolumeLinks;
  readonly #copies: NodeVolumeCopies;
  readonly #writers: VolumeWriters;
  readonly #devices: VolumeDevices;
  readonly #staging: VolumeStaging;
  readonly #upkeep: VolumeUpkeep;
  readonly #writeBack: VolumeWriteBack;
  readonly #fence: PodFence;
  readonly #idleRepair: IdleVolumeRepair;
  readonly #snapshotRepair: VolumeSnapshotRepair;
  readonly #shares: SharedVolumes;
  readonly #growth: SharedVolumeGrower;
  readonly #succession: VolumeSuccession;
  #phase: Phase = 'awaiting records';
  /** The volumes of the previous process, until they have their new writers. */
  #inherited: readonly InheritedVolume[] = [];
  /** Resolves when the volumes of the previous process are served again. */
  readonly #resumed = Promise.withResolvers<void>();

  readonly #program: string;
  readonly #serveCsi: VolumesProcessOptions['serveCsi'];
  readonly #gone: () => void;
  #csi: ReturnType<VolumesProcessOptions['serveCsi']> | undefined;
  readonly #answerFor: VolumesProcessOptions['answerFor'];
  /** Closes the socket on which the node requests volume content. */
  #closeContentSocket: (() => void) | undefined;

  constructor({ directory, program, machine, log, serveCsi, answerFor, gone }: VolumesProcessOptions) {
    const { clock } = machine;
    this.clock = clock;
    this.#machine = machine;
    this.#program = program;
    this.#serveCsi = serveCsi;
    this.#answerFor = answerFor;
    this.#gone = gone;
    this.#folder = join(directory, 'volumes');
    this.#log = log;
    this.#control = new VolumeControlSocket(
      machine,
      (message) =>
        void this.#handleNodeMessage(message).catch((error) =>
          log(`the volume replication process failed to handle a command from its node: ${errorMessageOf(error)}`),
        ),
    );
    this.#reporter = new VolumeStateReporter({ clock, control: this.#control, collect: () => this.#state(), log });
    const records = new VolumeRecordCache(this.#control, (record, before) => this.#learned(record, before));
    const problems = this.#problems;
    const calls = new VolumeCallQueue();
    const node = (): string => this.#node;
    const warn = (message: string): void => this.#warn(message);
    const { disk, kernel } = machine;
    const services = { clock, disk, kernel, folder: this.#folder, node, records, calls, problems, log, warn };
    const podPaths = new PodMountPaths(services);
    const shares = machine.createShares(this.#folder, this.#sharesHost(services, podPaths));
    const copies = new NodeVolumeCopies(machine, this.#folder, this.#copiesEvents());
    const writerOf = (id: string): ServedVolume | undefined => writers.served.get(id)?.volume;
    const links = new VolumeLinks(
      machine,
      routeVolumeLinkEvents({ ...services, copies, shares, writerOf, contentHandlerFor: answerFor }),
    );
    const fence = (this.#fence = this.#createFence());
    const writers: VolumeWriters = new VolumeWriters({
      ...services,
      copies,
      links,
      fence,
      wantLinks: () => this.#wantLinks(),
      failed: (volume, reason) => devices.unmountFailed(volume, reason),
      changed: () => this.#reporter.changed(),
      busy: () => this.#reporter.busy(),
    });
    const diverted = (this.diverted = new DivertedDisks({
      clock: this.clock,
      isServed: (id) => writers.served.has(id),
    }));
    const writeBack = (this.#writeBack = new VolumeWriteBack(services));
    const devices: VolumeDevices = new VolumeDevices(writers, { ...services, podPaths, shares, diverted, writeBack });
    this.records = records;
    this.#shares = shares;
    this.#copies = copies;
    this.#links = links;
    this.#writers = writers;
    this.#devices = devices;
    this.#staging = new VolumeStaging({ ...services, writers, devices, podPaths, shares, fence });
    this.faults = new VolumeDeviceFaults({ ...services, writers, devices });
    this.#upkeep = new VolumeUpkeep({ ...services, writers, devices });
    this.mountCalls = new VolumeMountCalls({ ...services, staging: this.#staging, devices, shares, fence });
    this.#growth = new SharedVolumeGrower({
      clock,
      log,
      problems,
      missingSize: (id) => (records.get(id)?.shared === true ? devices.missingSize(id) : undefined),
      growMounted: (id, bytes) => this.mountCalls.expand(id, bytes),
      mountAnew: (id) => shares.mountAnew(id),
    });
    this.#idleRepair = new IdleVolumeRepair({
      clock,
      node,
      records: records.all,
      isWanted: (id) => calls.isAwaited(id),
      isDamaged: (id) => copies.open.get(id)?.files.blocks.damaged.hasAny === true,
      lend: (id, work) => this.lend(id, work),
      log,
    });
    this.#snapshotRepair = new VolumeSnapshotRepair({
      clock,
      records: records.all,
      snapshotsOf: (id) => copies.open.get(id)?.snapshots,
      read: (read) => answerFor(undefined)({ read }, (async function* () {})()),
      problems,
      changed: () => this.#reporter.busy(),
    });
    this.#succession = new VolumeSuccession({
      ...services,
      handOver: (...args) => machine.handOver(...args),
      writers,
      copies,
      shares,
      fence,
      resumed: this.#resumed.promise,
      closeRest: () => this.#closeForSuccessor(),
      gone,
    });
  }

  #createFence(): PodFence {
    return new PodFence({
      clock: this.clock,
      pods: this.#machine.pods,
      problems: this.#problems,
      // No other node can write to a disk in memory. A lease would start a watchdog for each crash state.
      mounts: () => this.#devices.mounts.all.filter(({ id }) => !this.diverted.has(id)),
      leaseStateOf: (id) =>
        this.#writers.served.get(id)?.volume.leaseState ?? {
          name: this.#devices.awaitsWriter(id) ? 'starting' : 'failed',
        },
      warn: (message) => this.#warn(message),
    });
  }

  #sharesHost(
    { calls, records }: Pick<VolumeProcessServices, 'calls' | 'records'>,
    podPaths: PodMountPaths,
  ): SharedVolumesHost {
    const node = (): string => this.#node;
    return {
      get node() {
        return node();
      },
      newest: async (id) => (await records.ask({ record: id })) ?? (await records.record(id)),
      stage: async (volume) => {
        await this.#staging.stage(volume);
        this.#growth.check(volume.id);
      },
      unstage: async (id, path) => {
        await this.#staging.unstage(id, path);
        await this.#machine.disk.removeEmptyFolder(path).catch(() => undefined); // The folder may never have been created.
      },
      unbind: (id, path) => podPaths.unbind(id, path),
      seal: (id, path) => podPaths.seal(id, path),
      inTurn: (id, work) => calls.run(`${id}/files`, work),
      isWriter: (id) => this.#writers.isWriting(id),
      wantLinks: () => this.#wantLinks(),
      isLinked: (name) => this.#links.isOpen(name, FILES_LINK),
      send: (name, id, data) => this.#links.ask(name, id, data),
      warn: (message) => this.#warn(message),
      reportSessions: (id, failure) =>
        failure === undefined
          ? this.#problems.ended('sessions', id)
          : this.#problems.failed('sessions', id, `${id}: ${failure}`),
      log: this.#log,
    };
  }

  #copiesEvents(): NodeVolumeCopiesEvents {
    return {
      recordOf: (id) => this.records.get(id),
      newest: (id) => this.records.ask({ record: id }),
      cluster: () => this.records.cluster,
      incarnation: () => this.#incarnation,
      isKnowing: () => this.#control.isConnected && this.#phase === 'running',
      opened: (id) => {
        this.#writers.served.get(id)?.volume.linked(this.#node);
        this.#snapshotRepair.wake();
      },
      needsWriter: (id) => {
        const record = this.records.get(id);
        if (record !== undefined) this.#idleRepair.learn(record);
      },
      holdersOf: (id) => this.#snapshotHoldersOf(id),
      problems: this.#problems,
      changed: () => this.#reporter.changed(),
      log: (message) => this.#warn(message),
    };
  }

  /**
   * Starts the process. `inherited` lists the volumes that the previous process left mounted. They are not accessed
   * until they are served.
   */
  async start(inherited?: readonly InheritedVolume[]): Promise<void> {
    const { disk, kernel, network } = this.#machine;
    const missing = kernel.missingHere();
    if (missing !== undefined) throw new KontikiError('VOLUME_MACHINE', missing, 'elsewhere');
    await disk.makeFolder(this.#folder);
    await disk.syncFolder(dirname(this.#folder));
    await this.#devices.open(inherited);
    this.#inherited = inherited ?? [];
    this.#fence.start();
    await this.#shares.open();
    if (inherited === undefined) {
      await this.#staging.sealAll();
      await this.#shares.sealAll();
      await kernel.cleanUp(join(this.#folder, 'files'));
    }
    const pieces = join(this.#folder, 'pieces.sock');
    this.#closeContentSocket = await network.answerLocally(pieces, () => this.#answerFor(undefined));
    await this.#control.listen(join(this.#folder, 'control.sock'));
    this.#copies.start();
    this.#upkeep.start();
    this.#idleRepair.start();
  }

  /** Unmounts everything but keeps the list of mounts, so that the next process mounts them again. */
  async stop(): Promise<void> {
    this.#stopBackgroundWork();
    await this.#endCsi();
    this.#fence.killAllAndStop();
    const ended = this.#endVolumes().catch((error: unknown) =>
      this.#log(`failed to shut down the replicated volumes of this node: ${errorMessageOf(error)}`),
    );
    await Promise.race([ended, pause(this.clock, STOP_MS)]);
    // Writes that are still pending fail now, so that nothing waits forever for unreachable copies.
    await this.#machine.kernel.cleanUp(join(this.#folder, 'files'));
    await Promise.race([ended, pause(this.clock, VOLUME_WRITER_CLOSE_TIMEOUT_MS)]);
    // All nodes may stop at once, and others may still be writing their Pods' last data to the copies here.
    for (const endMs = this.clock.monotonicMs() + GUESTS_MS; this.#links.hasGuests && this.clock.monotonicMs() < endMs;)
      await pause(this.clock, 20);
    this.#writers.stopTimer();
    this.#upkeep.stop();
    this.#reporter.stop();
    this.#links.close();
    this.#control.close();
    this.#closeContentSocket?.();
    await this.#copies.close();
  }

  async #endVolumes(): Promise<void> {
    await this.#shares.stop();
    await this.#staging.endAll();
  }

  async #endCsi(): Promise<void> {
    await (
      await this.#csi
    )?.();
  }

  #stopBackgroundWork(): void {
    this.#idleRepair.stop();
    this.#snapshotRepair.stop();
    this.#growth.stop();
  }

  async #closeForSuccessor(): Promise<void> {
    this.#writers.stopTimer();
    this.#upkeep.stop();
    this.#writeBack.stopAll();
    this.#stopBackgroundWork();
    this.#links.close();
    this.#control.close();
    this.#closeContentSocket?.();
    await this.#endCsi();
    await this.#copies.close();
  }

  get node(): string {
    return this.#node;
  }

  /** Logs a message both here and in the node's log. */
  #warn(log: string): void {
    this.#log(log);
    this.#control.sendToNode({ log });
  }

  /**
   * Takes a volume from a node, whose writes and heartbeats the copies then refuse. If this node has an in-sync copy, it
   * resolves only when the Pods there must have stopped.
   */
  async takeFrom(id: string, node: string): Promise<void> {
    await this.records.release(id, node);
    if (this.records.get(id)?.shared === true) return;
    const copy = this.#copies.open.get(id) ?? (await this.#copies.of(id));
    const leftMs = podsStoppedByMs(copy?.leaseEndMsOf(node) ?? -Infinity) - this.clock.monotonicMs();
    if (leftMs > 0) await pause(this.clock, leftMs);
  }

  // ── the content of whole volumes ────────────────────────────────────────────────────────────

  /** Returns this node's copy of a volume. */
  async copyOf(id: string): Promise<LocalVolumeCopy | undefined> {
    return await this.#copies.of(id);
  }

  askContent(node: string, asked: object): AsyncGenerator<VolumeExtent, unknown, void> {
    return this.#links.askContent(node, asked);
  }

  #snapshotHoldersOf(volume: string): SnapshotHolders {
    return {
      nodesWith: (name) => {
        const snapshot = this.records.get(volume)?.snapshots.find(({ id }) => id === name);
        return snapshot?.nodes?.filter((node) => node !== this.#node) ?? [];
      },
      readRegion: (node, of) => this.askContent(node, { readRegion: { volume, ...of } }),
    };
  }

  /** Flushes the unsynced writes of this node's Pods to the copies. */
  async syncFiles(id: string): Promise<void> {
    await this.#devices.syncFiles(id);
  }

  /**
   * Runs `work` on a volume that is written here or has no writer. In the latter case, this process becomes the writer
   * temporarily.
   */
  async lend<T>(id: string, work: (volume: ServedVolume) => Promise<T>): Promise<T> {
    return await this.#devices.lend(id, work);
  }

  get hashBlock(): (block: Uint8Array) => bigint {
    return this.#machine.hashBlock;
  }

  get fileSystems(): Pick<VolumeDevices, 'requireUnmounted' | 'repairFileSystem'> {
    return this.#devices;
  }

  #wantLinks(): void {
    const targets = this.#shares.homes.map((node) => ({ node, volume: FILES_LINK }));
    for (const volume of this.#writers.served.keys())
      for (const { node } of this.records.get(volume)?.copies ?? []) targets.push({ node, volume });
    this.#links.wanted = targets.filter(({ node }) => node !== this.#node);
  }

  // ── the node ────────────────────────────────────────────────────────────────────────────────

  async #handleNodeMessage({
    hello,
    records,
    cluster,
    peers,
    succeed,
    end,
    ping,
  }: VolumeControlMessage): Promise<void> {
    if (ping === true) {
      // Probe the disk, because the threads that read and write the copies may hang while this thread still runs.
      // The ping is answered even after an error, because the node stops sending pings while several are unanswered.
      await this.#machine.disk
        .space(this.#folder)
        .catch((error: unknown) =>
          this.#log(`failed to check the disk that holds the volume replicas: ${errorMessageOf(error)}`),
        );
      this.#copies.checkHealth();
      this.#control.sendToNode({ problems: this.#problems.report });
    }
    if (succeed !== undefined) await this.#succession.handOverWhenPossible(succeed.program);
    // A volume may have been added since the node decided to end this process.
    if (end === true && this.#copies.open.size + this.#writers.served.size === 0) {
      await this.#endCsi();
      this.#gone();
    }
    if (hello !== undefined) {
      this.#node = hello.node;
      this.#incarnation = hello.incarnation ?? '';
      this.#writeBack.isEnabled = hello.writesBack !== false;
      await (this.#csi ??= this.#serveCsi());
      this.#control.sendToNode({
        port: await this.#links.listen(hello.tls, hello.listen),
        pid: this.#machine.pid,
        program: this.#program,
      });
      this.#reporter.resend();
    }
    if (peers !== undefined) this.#links.addresses = peers;
    if (records !== undefined) await this.#learnAll(records, cluster);
  }

  /** Takes the list of all records that concern this node. The first list starts the inherited and recorded mounts. */
  async #learnAll(records: readonly VolumeRecord[], cluster: string | undefined): Promise<void> {
    // The volume records of a restored cluster have older revisions than the cached ones.
    if (cluster !== undefined && (this.records.cluster ?? cluster) !== cluster) {
      for (const id of this.records.all.keys()) this.records.forget(id);
      // Writers of volumes that no longer have a record are abandoned, because no record update would ever notify them
      // that they were replaced.
      for (const [id, { volume }] of this.#writers.served) if (!records.some((one) => one.id === id)) volume.abandon();
    }
    this.records.cluster = cluster ?? this.records.cluster;
    const ids = new Set(records.map(({ id }) => id));
    for (const id of this.records.all.keys()) {
      // The record of a volume that is still being served is kept for now. The node resends the list until the record
      // has been dropped.
      if (ids.has(id) || this.#writers.served.has(id)) continue;
      this.records.forget(id);
      void this.#copies.removeIfDeleted(id);
    }
    for (const record of records) this.records.learn(record);
    this.#wantLinks();
    if (this.#phase === 'running') return;
    const inherited = this.#inherited;
    this.#phase = 'running';
    await this.#devices.goOn();
    this.#inherited = [];
    await this.#shares.goOn(inherited);
    await this.#staging.mountAgain();
    this.#resumed.resolve();
    await this.#shares.mountAgain();
  }

  #learned(record: VolumeRecord, known: VolumeRecord | undefined): void {
    const { id } = record;
    this.#copies.learn(record, this.#node);
    this.#idleRepair.learn(record);
    if (known?.revision !== record.revision && record.snapshots.length + (known?.snapshots.length ?? 0) > 0)
      this.#snapshotRepair.wake();
    if (isVolumeFromBeforeRestore(record, this.records.cluster)) this.#writers.served.get(id)?.volume.abandon();
    else this.#writers.served.get(id)?.volume.learn(record);
    this.#growth.check(id);
  }

  async #state(): Promise<Record<string, ReportedVolumeState>> {
    const state = await this.#copies.states();
    for (const [id, { syncMeter }] of this.#copies.open)
      if (state[id] !== undefined) state[id] = { ...state[id], pace: syncMeter.pace };
    for (const [id, { volume }] of this.#writers.served)
      state[id] = { ...state[id], missing: volume.missing, state: volume.reportedState, verifying: volume.verifying };
    for (const [id, received] of this.#snapshotRepair.receivedMiB)
      if (state[id] !== undefined) state[id] = { ...state[id], receivedMiB: Math.ceil(received) };
    // A volume that is being remounted is reported as `greeting`. Otherwise another node would take over as its writer
    // (../records/controller.ts).
    for (const id of this.#shares.renewed) state[id] = { ...state[id], state: 'greeting' };
    return state;
  }
}
