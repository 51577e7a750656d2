/**
 * A node's role in replicated volumes. Servers keep the volume records, serve agents' requests and replace lost copies.
 * Every node starts the volume process, which handles the data, once the cluster has such volumes.
 * Read next: src/volumes/records/controller.ts (a server's side), process-client.ts there (the process),
 * docs/volumes.md.
 */
import {
  brokenPathPeerOf,
  fenceDelayMsOf,
  hasBadLink,
  isMachineDegraded,
  machineLossOf,
} from '#src/api/machine-conditions.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { isClaimBound } from '#src/api/volume-binding.ts';
import { ZONE_LABEL } from '#src/api/well-known.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createLoop, pause, type PeriodicLoop } from '#src/base/loop.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import { createEventRecorder, type EventRecorder } from '#src/client/event-recorder.ts';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { findCurrentMember, nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { VolumeCopiesSummary } from '#src/health/answers/answers.ts';
import { findVolumeByName } from '#src/volumes/names.ts';
import { currentVolumeCopyMismatch, type VolumeRecord, type VolumeView } from '#src/volumes/record.ts';
import { createVolumesController, type VolumesController } from '#src/volumes/records/controller.ts';
import {
  NO_VOLUMES_STATE_MARKER,
  STORAGE_REPORT_RPC,
  VOLUME_REQUEST_RPC,
  type VolumeClusterClient,
  type VolumeClusterRequest,
} from '#src/volumes/records/messages.ts';
import { createVolumeProcessSupervisor, type VolumeProcessSupervisor } from '#src/volumes/records/process-client.ts';
import { createVolumeRecords, type VolumeRecords, type VolumesState } from '#src/volumes/records/records.ts';
import {
  buildVolumeView,
  describeVolumeLossIfNodeLeaves,
  nodesYetToReportVolume,
  type NodeStorageReports,
} from '#src/volumes/records/reports.ts';
import { reachesVoterWithLargePackets } from '#src/cluster/large-packets.ts';
import { createHealthyCopyGuard } from '#src/volumes/records/healthy-copy-guard.ts';
import { SlowDiskObserver, type SlowDiskRun } from '#src/volumes/records/slow-disks.ts';
import { createVolumeContentClient, type VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import type { NodeOptions } from '../options.ts';
import type { LinkMeter } from '../leader/link-meter.ts';
import type { ServerContext } from '../shared-parts.ts';
import { avoidsDegradedMachines } from '../leader/machine-verdict.ts';
import { exportMissingCopiesMetric, summarizeVolumeCopies } from './copy-summaries.ts';
import { FileSystemRepairs, type FileSystemRepairState } from './file-system-repair.ts';
import { parseVolumeCommand, parseVolumeRepairRequest } from './volume-commands.ts';
import { createVolumeEventReporter, type VolumeEventReporter } from './volume-notices.ts';
import { replicatedVolumeIdOf, VolumeObjects } from './volume-objects.ts';

const RECONCILE_MS = 10_000;
/** The pause while a disk is slow and not judged yet. */
const SLOW_DISK_MS = 2000;
const COPIES_DIFFER: ProblemKind = {
  part: 'volume-copies',
  effect: 'A failover may damage the data of that volume.',
  remedy: "'kontiki volume' says how to drop the wrong replica.",
  afterMs: 0,
  expiresMs: 2.5 * RECONCILE_MS,
};
/** How long to wait for nodes to report on a changed volume record before they are queried again. */
const REPORT_MS = 750;

export interface VolumesView {
  volumes: VolumeView[];
  /** The nodes that cannot host replicated volumes, each with what it lacks. */
  unable: { node: string; missing: string }[];
}

/** Creates the client of the volume process; undefined if this node has no such process. */
export function createVolumeProcessClient(
  { ports, config }: Pick<NodeOptions, 'ports' | 'config'>,
  {
    keys,
    incarnation,
    peers,
    cluster,
  }: { keys: NodeKeys; incarnation: string; peers: Peers; cluster: VolumeClusterClient },
): VolumeProcessSupervisor | undefined {
  const { volumeProcess: process, clock, log } = ports;
  if (process === undefined) return undefined;
  const { advertise, port } = config.peer;
  const supervisor = createVolumeProcessSupervisor({
    process,
    cluster,
    clock,
    log,
    nodeName: config.name,
    incarnation,
    host: advertise.slice(0, advertise.lastIndexOf(':')),
    // If several nodes share the machine, each uses any free port.
    port: config.hostShare.count === 1 ? port + 1 : 0,
    writesBack: config.volumeWriteBack !== false,
    certificates: () => ({ ca: keys.trust.peer, cert: keys.peer.certificatePem, key: keys.peer.privateKeyPem }),
  });
  peers.onRequest(STORAGE_REPORT_RPC, async () => await Promise.resolve(supervisor.storageReport()));
  return supervisor;
}

export const createServerVolumes = (context: ServerContext, links: LinkMeter): ServerVolumes =>
  new ServerVolumes(context, links);

export class ServerVolumes {
  /**
   * Access to snapshots of replicated volumes, and to new volumes with given content. Undefined if this machine cannot
   * host volumes.
   */
  readonly content: VolumeContentClient | undefined;
  readonly #context: ServerContext;
  readonly #objects: VolumeObjects;
  readonly #records: VolumeRecords;
  readonly #controller: VolumesController;
  readonly #events: EventRecorder;
  readonly #reporter: VolumeEventReporter;
  readonly #supervisor: VolumeProcessSupervisor | undefined;
  readonly #repairs: FileSystemRepairs | undefined;
  readonly #loop: PeriodicLoop;
  /** Only the leader changes records by itself, and records Events. */
  #role: 'follower' | 'leader' = 'follower';
  #slowDisks = new SlowDiskObserver();
  #unsubscribe: (() => void) | undefined;

  constructor(context: ServerContext, links: LinkMeter) {
    const { options, own, replica, peers } = context;
    const { clock, log, random, volumeProcess } = options.ports;
    const { clusterId, incarnation } = own.identity;
    const client = context.clientOf('system:kube-controller-manager');
    const objects = new VolumeObjects(context.cache, clock);
    const records = createVolumeRecords({ proposer: replica.writes, reader: replica.reads });
    const badLinkSinceMs = new Map<string, number>();
    this.#context = context;
    this.#objects = objects;
    this.#records = records;
    this.#controller = createVolumesController({
      records,
      peers,
      log,
      cluster: clusterId,
      zoneOf: (node) => objects.nodes.get(undefined, node)?.metadata.labels?.[ZONE_LABEL],
      isAgent: (node) => findCurrentMember(replica.members.status(), node) === undefined,
      isDegraded: (node) => this.#isDegraded(node),
      hasBadLink: (node) => hasBadLink(objects.nodes.get(undefined, node)),
      brokenPathPeerOf: (node) => brokenPathPeerOf(objects.nodes.get(undefined, node)),
      guard: createHealthyCopyGuard({
        clock,
        // A writer gives up on a copy long before the verdict is due.
        isSuspect: async (node) =>
          node === options.config.name && avoidsDegradedMachines(options.config) && (await links.isOwnLinkFailing()),
        verdictAgeMs: (node) =>
          badLinkSinceMs.has(node) ? clock.monotonicMs() - badLinkSinceMs.get(node)! : undefined,
        fenceDelayMs: (node) => fenceDelayMsOf(objects.nodes.get(undefined, node)),
        isLost: (node) => machineLossOf(objects.nodes.get(undefined, node)) !== undefined,
        carriesLargePackets: async () =>
          options.config.movePodsEarly === false || (await reachesVoterWithLargePackets(replica.members, context.wire)),
      }),
      isClaimed: (id) => objects.boundVolumeOf(id) !== undefined,
      isAttached: (id, node) => objects.attachedNodesOf(id).includes(node),
    });
    this.#events = createEventRecorder({ clock, log, client, random, component: 'replicated-volumes' });
    this.#reporter = createVolumeEventReporter({
      client,
      clock,
      events: this.#events,
      claimOf: (key) => objects.claims.get(key.split('/')[0], key.split('/')[1] ?? ''),
      nodeOf: (name) => objects.nodes.get(undefined, name),
    });
    const cluster: VolumeClusterClient = {
      mark: () => this.changeToken(),
      ask: (request) => this.#controller.answer(options.config.name, request),
    };
    peers.onRequest(
      VOLUME_REQUEST_RPC,
      async (from, request) =>
        (await this.#controller.answer(nodeNameOfMember(from), request as VolumeClusterRequest)) ?? null,
    );
    this.#supervisor = createVolumeProcessClient(options, { keys: own.keys, incarnation, peers, cluster });
    this.content = volumeProcess && createVolumeContentClient({ process: volumeProcess, cluster, records, clock });
    this.#repairs = this.content && new FileSystemRepairs({ client, clock, content: this.content });
    exportMissingCopiesMetric(context.metrics, records, objects);
    this.#loop = createLoop({
      clock,
      run: () => this.#reconcile(),
      pauseMs: RECONCILE_MS,
      failed: (error) => log.debug('failed to repair the replicas of volumes', { error: errorMessageOf(error) }),
      log,
      problem: {
        part: 'volume-repair',
        effect: 'Replicated volumes do not get lost replicas back.',
        needsLeader: true,
      },
    });
    objects.nodes.onChange((type, node, previous) => {
      const { name = '' } = node.metadata;
      if (type !== 'DELETED' && hasBadLink(node)) badLinkSinceMs.getOrInsert(name, clock.monotonicMs());
      else badLinkSinceMs.delete(name);
      if (isMachineDegraded(node) && !isMachineDegraded(previous)) this.#loop.soon();
    });
  }

  start(): void {
    this.#objects.start();
    const { members } = this.#context.replica;
    this.#unsubscribe = members.onLeadership((term) => {
      this.#role = term === undefined ? 'follower' : 'leader';
      this.#slowDisks = new SlowDiskObserver();
      // The former leader may have left because of its slow disk.
      if (term !== undefined && this.#records.local().records.length > 0) this.#loop.soon(SLOW_DISK_MS);
    });
    this.#loop.start();
    this.#supervisor?.start();
  }

  stop(): void {
    this.#unsubscribe?.();
    this.#unsubscribe = undefined;
    this.#loop.stop();
    this.#supervisor?.stop();
    this.#events.stop();
    this.#objects.stop();
  }

  /** Returns a token that changes whenever replicated volumes change; undefined if there are none. */
  changeToken(): string | undefined {
    const state = this.#records.local();
    if (this.#areVolumesUsed(state)) return state.mark;
    const hasProcesses = [...state.places.values()].some(({ address }) => address !== undefined);
    return hasProcesses ? NO_VOLUMES_STATE_MARKER : undefined;
  }

  /** Returns the HOST:PORT of the volume process of each node that writes a volume, from local records. */
  writerAddresses(): Map<string, string> {
    const { records, places } = this.#records.local();
    const addresses = new Map<string, string>();
    for (const { writer = '' } of records) {
      const { address } = places.get(writer) ?? {};
      if (address !== undefined) addresses.set(writer, address);
    }
    return addresses;
  }

  slowDiskOf(node: string): SlowDiskRun | undefined {
    return this.#slowDisks.runs.get(node);
  }

  /** Returns the state of a volume's copies from local records; undefined if the volume is not replicated. */
  copiesOf(volume: PersistentVolume): VolumeCopiesSummary | undefined {
    const id = replicatedVolumeIdOf(volume);
    const record = id === undefined ? undefined : this.#records.localRecord(id);
    return record && summarizeVolumeCopies(record, this.#objects);
  }

  roomForRestores(): ReturnType<VolumesController['roomForRestores']> {
    return this.#controller.roomForRestores();
  }

  /** Without `awaitsReports`, the copies of a volume that has just changed may appear as unconfirmed. */
  async view({ awaitsReports = true } = {}): Promise<VolumesView> {
    const state = await this.#records.confirmed();
    let reports: NodeStorageReports = state.records.length === 0 ? new Map() : await this.#controller.rooms();
    if (awaitsReports && state.records.some((record) => nodesYetToReportVolume(record, reports).length > 0)) {
      await pause(this.#context.options.ports.clock, REPORT_MS);
      reports = await this.#controller.rooms([...reports.keys()]);
    }
    const volumes = this.#viewsOf(state.records, reports);
    await this.#nameSnapshots(volumes);
    return { volumes, unable: nodesWithoutProcess(state) };
  }

  /** Runs a command of `kontiki volume`, given as the body of its request. @throws VOLUME_*. */
  async runCommand(body: unknown): Promise<void> {
    const command = parseVolumeCommand(body);
    const record = await this.#recordNamed(command.claim);
    switch (command.action) {
      case 'addCopy':
        return void (await this.#controller.order(record.id, { add: command.node }));
      case 'removeCopy':
        return void (await this.#controller.order(record.id, { remove: command.node, force: command.isForced }));
      case 'useSetAsideCopy':
        return await this.#controller.choose(record, { use: command.node });
      case 'discardSetAsideCopy':
        return await this.#controller.choose(record, { discard: command.node });
      case 'discardFoundVolume':
        return await this.#discardFoundVolume(record);
      case 'verify':
        return await this.#controller.verify(record);
    }
  }

  /** Starts or follows the repair of a file system. @throws VOLUME_*. */
  async repair(body: unknown): Promise<FileSystemRepairState> {
    const { claim, snapshot } = parseVolumeRepairRequest(body);
    if (this.#repairs === undefined)
      throw new KontikiError('VOLUME_REPAIR', 'this server has no volume process', 'elsewhere');
    const record = await this.#recordNamed(claim);
    const volume = this.#objects.boundVolumeOf(record.id);
    return await this.#repairs.advance({ record, volume, nodes: this.#objects.attachedNodesOf(record.id) }, snapshot);
  }

  /**
   * Call this before a node leaves the cluster. Returns the data that only that node has.
   * @throws VOLUME_LAST_COPY, unless `isAccepted` is true.
   */
  async beforeRemoval(node: string, isAccepted: boolean): Promise<string[]> {
    const { volumes } = await this.view();
    const lost = volumes.flatMap((volume) => describeVolumeLossIfNodeLeaves(node, volume));
    if (lost.length > 0 && !isAccepted)
      throw new KontikiError(
        'VOLUME_LAST_COPY',
        `${node} has ${lost.join(', ')}. Move the data first ('kontiki volume move'), or add --leave-volumes if it is lost already or the node will rejoin with its disk`,
        'never',
      );
    return [...lost, ...this.#objects.localPathClaimsOn(node).map((claim) => `the local-path volume of ${claim}`)];
  }

  #isDegraded(node: string): boolean {
    return isMachineDegraded(this.#objects.nodes.get(undefined, node));
  }

  #areVolumesUsed({ records }: VolumesState): boolean {
    return records.length > 0 || this.#objects.areVolumesRequested;
  }

  /** Corrects the records from the nodes' reports, replaces lost copies, and reports what needs an administrator. */
  async #reconcile(): Promise<void> {
    if (this.#role !== 'leader') return;
    const { problems } = this.#context.options.ports.log;
    const state = this.#records.local();
    if (this.#areVolumesUsed(state)) this.#warnUnprovisionableClaims(state);
    for (const record of state.records) {
      const nodes = currentVolumeCopyMismatch(record)?.nodes.join(' and ');
      reportOrClearProblem(problems, COPIES_DIFFER, nodes && `its replicas on ${nodes} differ`, record.id);
    }
    // After a restore, nodes may have volumes that have no volume record.
    if (this.changeToken() === undefined) return;
    // The Node cache must be current, because nodes missing from it would count as deleted.
    await this.#objects.nodes.caughtUp();
    const downtimeMs = (node: string): number => this.#objects.downtimeMs(node);
    const reports = await this.#controller.audit(downtimeMs);
    this.#slowDisks.observe(state.records, reports, this.#context.options.ports.clock.monotonicMs());
    const isSuspect = (node: string): boolean => this.#slowDisks.runs.has(node) || this.#isDegraded(node);
    if (state.records.some(({ copies }) => copies.some(({ node }) => isSuspect(node)))) this.#loop.soon(SLOW_DISK_MS);
    await this.#controller.mend(downtimeMs);
    // Reports collected before a volume record changed do not apply to the new record, so they are published only in
    // the next reconciliation.
    if (this.#records.local().mark === state.mark) await this.#reporter.report(this.#viewsOf(state.records, reports));
  }

  /**
   * If no node can host replicated volumes, records a ProvisioningFailed Event with the reason on each unbound claim.
   */
  #warnUnprovisionableClaims(state: VolumesState): void {
    const reasons = nodesWithoutProcess(state).map(({ node, missing }) => `${node}: ${missing}`);
    if (reasons.length === 0 || reasons.length < state.places.size) return;
    const message = `no node can host replicated volumes: ${reasons.join('; ')}`;
    for (const claim of this.#objects.replicatedClaims().filter((one) => !isClaimBound(one))) {
      const subject = { ...claim, apiVersion: 'v1', kind: 'PersistentVolumeClaim' };
      this.#events.record(subject, { type: 'Warning', reason: 'ProvisioningFailed', message });
    }
  }

  #viewsOf(records: readonly VolumeRecord[], reports: NodeStorageReports): VolumeView[] {
    const claimNames = this.#objects.claimNames();
    return records.map((record) => ({
      ...buildVolumeView(record, reports, this.#context.own.identity.clusterId),
      ...(claimNames.has(record.id) && { claim: claimNames.get(record.id)! }),
    }));
  }

  /** Replaces the ids of snapshots by the names of their VolumeSnapshots. If those cannot be read, the ids stay. */
  async #nameSnapshots(views: readonly VolumeView[]): Promise<void> {
    if (!views.some((view) => view.lostSnapshots !== undefined || view.copies.some((copy) => copy.lastSnapshots)))
      return;
    const nameOf = await this.#reporter.snapshotNames().catch(() => (_volume: string, id: string) => id);
    for (const view of views) {
      view.lostSnapshots &&= view.lostSnapshots.map((id) => nameOf(view.id, id));
      for (const copy of view.copies) copy.lastSnapshots &&= copy.lastSnapshots.map((id) => nameOf(view.id, id));
    }
  }

  async #recordNamed(name: string): Promise<VolumeRecord> {
    const { records } = await this.#records.confirmed();
    const claimNames = this.#objects.claimNames();
    const named = records.map((record) => ({ id: record.id, claim: claimNames.get(record.id), record }));
    return findVolumeByName(name, named).record;
  }

  async #discardFoundVolume({ id, isFound }: VolumeRecord): Promise<void> {
    if (isFound !== true || this.#objects.persistentVolumesOf(id).length > 0)
      throw new KontikiError(
        'VOLUME_COPIES',
        `${id} is deleted with its PersistentVolume; to discard a replica that is set aside, name its node`,
        'never',
      );
    await this.#records.remove(id);
  }
}

const nodesWithoutProcess = ({ places }: VolumesState): VolumesView['unable'] =>
  [...places].flatMap(([node, { missing }]) => (missing === undefined ? [] : [{ node, missing }]));
