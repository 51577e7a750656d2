/**
 * A node's role in replicated volumes. Servers keep the volume records, serve agents' requests and replace lost copies.
 * Every node starts the volume process, which handles the data, once the cluster has such volumes.
 * Read next: src/volumes/records/controller.ts (a server's side), process-client.ts there (the process),
 * docs/volumes.md.
 */
import type { Node } from '#src/api/objects/node.ts';
import type {
  PersistentVolume,
  PersistentVolumeClaim,
  StorageClass,
  VolumeAttachment,
} from '#src/api/objects/storage.ts';
import { findCondition } from '#src/api/object.ts';
import { NODES, PERSISTENT_VOLUMES, STORAGE_CLASSES, VOLUME_ATTACHMENTS, VOLUME_CLAIMS } from '#src/api/resources.ts';
import {
  isClaimBound,
  LOCAL_PATH_DRIVER,
  LOCAL_PATH_NODE_ATTRIBUTE,
  REPLICATED_VOLUME_DRIVER,
  storageClassNameOf,
} from '#src/api/volume-binding.ts';
import { ZONE_LABEL } from '#src/api/well-known.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import { reportOrClearProblem } from '#src/base/problems.ts';
import { createEventRecorder } from '#src/client/event-recorder.ts';
import { findCurrentMember, nodeNameOfMember } from '#src/cluster/member-names.ts';
import type { VolumeCopiesSummary } from '#src/dashboard/storage/answer.ts';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { errorMessageOf, Fault } from '#src/base/fault.ts';
import { findInvalidField, boundedStringCheck, optionalCheck } from '#src/base/shape.ts';
import { createVolumeProcessSupervisor, type VolumeProcessSupervisor } from '#src/volumes/records/process-client.ts';
import { createVolumeContentClient, type VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import { createVolumesController } from '#src/volumes/records/controller.ts';
import { createVolumeRecords, type VolumesState } from '#src/volumes/records/records.ts';
import {
  VOLUME_REQUEST_RPC,
  STORAGE_REPORT_RPC,
  type VolumeClusterRequest,
  type VolumeClusterClient,
  NO_VOLUMES_STATE_MARKER,
} from '#src/volumes/records/messages.ts';
import { describeNodeLossCost } from '#src/volumes/records/placement.ts';
import { findVolumeByName } from '#src/volumes/names.ts';
import { currentVolumeCopyMismatch, type VolumeRecord, type VolumeView } from '#src/volumes/record.ts';
import {
  nodesYetToReportVolume,
  describeVolumeLossIfNodeLeaves,
  buildVolumeView,
  type NodeStorageReports,
} from '#src/volumes/records/reports.ts';
import { createLoop, pause } from '#src/base/loop.ts';
import type { ServerContext } from '../shared-parts.ts';
import type { NodeOptions } from '../options.ts';
import { FileSystemRepairs, type FileSystemRepairState } from './file-system-repair.ts';
import { createVolumeEventReporter } from './volume-notices.ts';

const MEND_MS = 10_000;
const COPIES_DIFFER: ProblemKind = {
  part: 'volume-copies',
  effect: 'A failover may damage the data of that volume.',
  remedy: "'kontiki volume' says how to drop the wrong copy.",
  afterMs: 0,
  expiresMs: 2.5 * MEND_MS,
};
const NAME = boundedStringCheck(512);
const ORDER = {
  claim: NAME,
  add: optionalCheck(NAME),
  remove: optionalCheck(NAME),
  use: optionalCheck(NAME),
  discard: optionalCheck(NAME),
  verify: optionalCheck(NAME),
};
const REPAIR = { claim: NAME, snapshot: optionalCheck(NAME) };
/** How long to wait for nodes to report on a changed volume record before they are queried again. */
const REPORT_MS = 750;

interface Order {
  claim: string;
  add?: string;
  remove?: string;
  use?: string;
  discard?: string;
  verify?: string;
  force?: unknown;
}

export interface VolumesView {
  volumes: VolumeView[];
  /** The nodes that cannot host replicated volumes, each with what it lacks. */
  unable: { node: string; missing: string }[];
}

export interface ServerVolumes {
  start(): void;
  stop(): void;
  /** Returns a marker that changes whenever replicated volumes change; undefined if there are none. */
  mark(): string | undefined;
  /**
   * Access to snapshots of replicated volumes, and to new volumes with given content. Undefined if this machine cannot
   * host volumes.
   */
  readonly content: VolumeContentClient | undefined;
  view(): Promise<VolumesView>;
  /**
   * Runs an operator's command. `asked` has `claim`, and a node name in one of `add`, `remove` (with `force`), `use`
   * and `discard`. With an empty name, `add` lets the cluster choose the node, and `discard` deletes a volume that was
   * found after a restore. `verify` is always empty.
   * Faults: VOLUME_*.
   */
  order(asked: unknown): Promise<void>;
  /** Starts or follows the repair of a file system. `asked` has `claim`, and the `snapshot` of an earlier answer. */
  repair(asked: unknown): Promise<FileSystemRepairState>;
  /**
   * Call this before a node leaves the cluster. Returns the data that only that node has. Faults: VOLUME_LAST_COPY,
   * unless `isAccepted` is true.
   */
  beforeRemoval(node: string, isAccepted: boolean): Promise<string[]>;
  /**
   * Returns the state of a volume's copies from local records, without querying their nodes; undefined if the volume is
   * not replicated.
   */
  copiesOf(volume: PersistentVolume): VolumeCopiesSummary | undefined;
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
  const carrier = createVolumeProcessSupervisor({
    process,
    cluster,
    clock,
    log,
    nodeName: config.name,
    incarnation,
    host: advertise.slice(0, advertise.lastIndexOf(':')),
    // If several nodes share the machine, each uses any free port.
    port: config.hostShare.count === 1 ? port + 1 : 0,
    certificates: () => ({ ca: keys.trust.peer, cert: keys.peer.certificatePem, key: keys.peer.privateKeyPem }),
  });
  peers.onRequest(STORAGE_REPORT_RPC, async () => await Promise.resolve(carrier.room()));
  return carrier;
}

export function createServerVolumes(ground: ServerContext): ServerVolumes {
  const { options, own, replica, cache, peers } = ground;
  const { clock, log } = options.ports;
  const nodes = cache.whole<Node>(NODES);
  const claims = cache.whole<PersistentVolumeClaim>(VOLUME_CLAIMS);
  const classes = cache.whole<StorageClass>(STORAGE_CLASSES);
  const volumes = cache.whole<PersistentVolume>(PERSISTENT_VOLUMES);
  const attachments = cache.whole<VolumeAttachment>(VOLUME_ATTACHMENTS);
  const copies = [nodes, claims, classes, volumes, attachments];
  const records = createVolumeRecords({ proposer: replica.writes, reader: replica.reads });
  const { clusterId } = own.identity;
  const keeper = createVolumesController({
    records,
    peers,
    log,
    cluster: clusterId,
    zoneOf: (node) => nodes.get(undefined, node)?.metadata.labels?.[ZONE_LABEL],
    isAgent: (node) => findCurrentMember(replica.members.status(), node) === undefined,
    isClaimed: (id) =>
      volumes
        .list()
        .some(
          ({ spec, status }) =>
            spec?.csi?.driver === REPLICATED_VOLUME_DRIVER && spec.csi.volumeHandle === id && status?.phase === 'Bound',
        ),
    isAttached: (id, node) =>
      attachments.list().some(({ spec }) => {
        const volume = volumes.get(undefined, spec.source.persistentVolumeName ?? '');
        return (
          spec.nodeName === node && spec.attacher === REPLICATED_VOLUME_DRIVER && volume?.spec?.csi?.volumeHandle === id
        );
      }),
  });
  const client = ground.clientOf('system:kube-controller-manager');
  const events = createEventRecorder({
    clock,
    log,
    client,
    random: options.ports.random,
    component: 'replicated-volumes',
  });
  const notices = createVolumeEventReporter({
    client,
    clock,
    events,
    claimOf: (key) => claims.get(key.split('/')[0], key.split('/')[1] ?? ''),
    nodeOf: (name) => nodes.get(undefined, name),
  });
  let isLeading = false;
  let unsubscribe: (() => void) | undefined;

  /**
   * Whether a claim is waiting for the first replicated volume, or a restore is about to fill it; undefined if this
   * must be recomputed.
   */
  let isAwaited: boolean | undefined;
  for (const source of [claims, classes, volumes]) source.onChange(() => (isAwaited = undefined));
  const isWanted = ({ records: known }: VolumesState): boolean => {
    if (known.length > 0) return true;
    isAwaited ??=
      volumes.list().some(({ spec }) => spec?.csi?.driver === REPLICATED_VOLUME_DRIVER) ||
      claims
        .list()
        .some((claim) => classes.get(undefined, storageClassNameOf(claim))?.provisioner === REPLICATED_VOLUME_DRIVER);
    return isAwaited;
  };

  const cluster: VolumeClusterClient = {
    mark() {
      const state = records.local();
      if (isWanted(state)) return state.mark;
      return [...state.places.values()].some(({ address }) => address !== undefined)
        ? NO_VOLUMES_STATE_MARKER
        : undefined;
    },
    ask: async (question) => await keeper.answer(options.config.name, question),
  };
  peers.onRequest(
    VOLUME_REQUEST_RPC,
    async (from, question) => (await keeper.answer(nodeNameOfMember(from), question as VolumeClusterRequest)) ?? null,
  );
  const carrier = createVolumeProcessClient(options, {
    keys: own.keys,
    incarnation: own.identity.incarnation,
    peers,
    cluster,
  });

  function awayMs(name: string): number {
    const node = nodes.get(undefined, name);
    if (node === undefined) return Infinity;
    const ready = findCondition(node.status?.conditions, 'Ready');
    if (ready === undefined || ready.status === 'True') return 0;
    return Math.max(1, clock.wallMs() - Date.parse(ready.lastTransitionTime ?? ''));
  }

  const copiesNow = (record: VolumeRecord): VolumeCopiesSummary => ({
    copies: record.copies.map(({ node, state, isEmpty }) => ({
      node,
      state: isEmpty ? 'behind' : state,
      isThere: awayMs(node) === 0,
    })),
    wanted: record.wanted,
    loss: describeNodeLossCost(record, (node) => awayMs(node) === 0),
    snapshots: record.snapshots.length,
  });

  /** Each server exports the metrics of all volumes, so that they survive the loss of any one. */
  function exportMetrics(): void {
    const labels = ['volume', 'namespace', 'persistentvolumeclaim'];
    const help = 'Copies of a replicated volume that are missing, behind, or on a node that is away';
    const gauge = ground.metrics.gauge('kontiki_volume_copies_missing', help, labels);
    ground.metrics.onCollect(() => {
      const lacking = new Set<string>();
      const claimed = claimsOf(volumes.list());
      for (const record of records.local().records) {
        const { copies: known, wanted } = copiesNow(record);
        const [namespace = '', persistentvolumeclaim = ''] = claimed.get(record.id)?.split('/') ?? [];
        const missing = wanted - known.filter(({ state, isThere }) => state === 'whole' && isThere).length;
        if (missing <= 0) continue;
        lacking.add(`${record.id}/${namespace}/${persistentvolumeclaim}`);
        gauge.set({ volume: record.id, namespace, persistentvolumeclaim }, missing);
      }
      gauge.remove((series) => !lacking.has(labels.map((label) => series[label]).join('/')));
    });
  }
  exportMetrics();

  /**
   * If no node can host replicated volumes, records a ProvisioningFailed Event with the reason on each unbound claim.
   */
  function warnUnprovisionableClaims(): void {
    const places = [...records.local().places];
    const missing = places.flatMap(([node, place]) =>
      place.missing === undefined ? [] : [`${node}: ${place.missing}`],
    );
    if (missing.length === 0 || missing.length < places.length) return;
    for (const claim of claims.list()) {
      if (
        isClaimBound(claim) ||
        classes.get(undefined, storageClassNameOf(claim))?.provisioner !== REPLICATED_VOLUME_DRIVER
      )
        continue;
      const message = `no node can host replicated volumes: ${missing.join('; ')}`;
      const subject = { ...claim, apiVersion: 'v1', kind: 'PersistentVolumeClaim' };
      events.record(subject, { type: 'Warning', reason: 'ProvisioningFailed', message });
    }
  }

  async function mend(): Promise<void> {
    if (!isLeading) return;
    const state = records.local();
    if (isWanted(state)) warnUnprovisionableClaims();
    for (const record of state.records) {
      const nodes = currentVolumeCopyMismatch(record)?.nodes.join(' and ');
      reportOrClearProblem(log.problems, COPIES_DIFFER, nodes && `its copies on ${nodes} differ`, record.id);
    }
    // After a restore, nodes may have volumes that have no volume record.
    if (cluster.mark() === undefined) return;
    // The Node cache must be current, because nodes missing from it would count as deleted.
    await nodes.caughtUp();
    const rooms = await keeper.audit(awayMs);
    await keeper.mend(awayMs);
    // Reports collected before a volume record changed do not apply to the new record, so they are published only in
    // the next reconciliation.
    if (records.local().mark === state.mark) await notices.report(viewsOf(state.records, rooms));
  }

  function viewsOf(all: readonly VolumeRecord[], rooms: NodeStorageReports): VolumeView[] {
    const claimed = claimsOf(volumes.list());
    return all.map((record) => ({
      ...buildVolumeView(record, rooms, clusterId),
      ...(claimed.has(record.id) && { claim: claimed.get(record.id)! }),
    }));
  }

  async function view(): Promise<VolumesView> {
    const { records: all, places } = await records.confirmed();
    let rooms: NodeStorageReports = all.length === 0 ? new Map() : await keeper.rooms();
    if (all.some((record) => nodesYetToReportVolume(record, rooms).length > 0)) {
      await pause(clock, REPORT_MS);
      rooms = await keeper.rooms([...rooms.keys()]);
    }
    const views = viewsOf(all, rooms);
    if (views.some((one) => one.lostSnapshots !== undefined || one.copies.some((copy) => copy.lastSnapshots))) {
      // If the snapshots' names cannot be read, their ids are shown instead.
      const nameOf = await notices.snapshotNames().catch(() => (_volume: string, id: string) => id);
      for (const one of views) {
        one.lostSnapshots &&= one.lostSnapshots.map((id) => nameOf(one.id, id));
        for (const copy of one.copies) copy.lastSnapshots &&= copy.lastSnapshots.map((id) => nameOf(one.id, id));
      }
    }
    return {
      volumes: views,
      unable: [...places].flatMap(([node, { missing }]) => (missing === undefined ? [] : [{ node, missing }])),
    };
  }

  async function discardFound({ id, isFound }: VolumeRecord): Promise<void> {
    if (isFound !== true || volumes.list().some(({ spec }) => spec?.csi?.volumeHandle === id))
      throw new Fault(
        'VOLUME_COPIES',
        `${id} is deleted with its PersistentVolume; to discard a copy that is set aside, name its node`,
        'never',
      );
    await records.remove(id);
  }

  async function recordNamed(name: string): Promise<VolumeRecord> {
    const { records: all } = await records.confirmed();
    const claimed = claimsOf(volumes.list());
    const named = findVolumeByName(
      name,
      all.map(({ id }) => ({ id, claim: claimed.get(id) })),
    );
    return all.find(({ id }) => id === named.id)!;
  }

  const { volumeProcess } = options.ports;
  const content = volumeProcess && createVolumeContentClient({ process: volumeProcess, cluster, records, clock });
  const repairs = content && new FileSystemRepairs({ client, clock, content });
  const loop = createLoop({
    clock,
    run: mend,
    pauseMs: MEND_MS,
    failed: (error) => log.debug('failed to repair the copies of volumes', { error: errorMessageOf(error) }),
    log,
    problem: {
      part: 'volume-repair',
      effect: 'Replicated volumes do not get lost copies back.',
      needsLeader: true,
    },
  });
  return {
    mark: () => cluster.mark(),
    content,
    start() {
      for (const copy of copies) copy.start();
      unsubscribe = replica.members.onLeadership((term) => (isLeading = term !== undefined));
      loop.start();
      carrier?.start();
    },
    stop() {
      unsubscribe?.();
      unsubscribe = undefined;
      loop.stop();
      carrier?.stop();
      events.stop();
      for (const copy of copies) copy.stop();
    },
    copiesOf({ spec }) {
      const record =
        spec?.csi?.driver === REPLICATED_VOLUME_DRIVER ? records.localRecord(spec.csi.volumeHandle) : undefined;
      return record && copiesNow(record);
    },
    async order(asked) {
      const wrong = findInvalidField(asked, ORDER);
      if (wrong !== undefined) throw new Fault('VOLUME_COPIES', `${wrong} must be a name`, 'never');
      const { claim, add, remove, use, discard, verify, force } = asked as Order;
      if ([add, remove, use, discard, verify].filter((node) => node !== undefined).length !== 1)
        throw new Fault(
          'VOLUME_COPIES',
          'one of `add`, `remove`, `use`, `discard` and `verify` must be given',
          'never',
        );
      const found = await recordNamed(claim);
      if (verify !== undefined) await keeper.verify(found);
      else if (discard === '') await discardFound(found);
      else if (discard !== undefined) await keeper.choose(found, { discard });
      else if (use !== undefined) await keeper.choose(found, { use });
      else await keeper.order(found.id, remove === undefined ? { add: add! } : { remove, force: force === true });
    },
    async repair(asked) {
      const wrong = findInvalidField(asked, REPAIR);
      if (wrong !== undefined) throw new Fault('VOLUME_REPAIR', `${wrong} must be a name`, 'never');
      if (repairs === undefined) throw new Fault('VOLUME_REPAIR', 'this server has no volume process', 'elsewhere');
      const { claim, snapshot } = asked as { claim: string; snapshot?: string };
      const record = await recordNamed(claim);
      const volume = volumes
        .list()
        .find(({ spec }) => spec?.csi?.driver === REPLICATED_VOLUME_DRIVER && spec.csi.volumeHandle === record.id);
      const attached = attachments
        .list()
        .filter(({ spec }) => spec.source.persistentVolumeName === volume?.metadata.name);
      return await repairs.advance({ record, volume, nodes: attached.map(({ spec }) => spec.nodeName) }, snapshot);
    },
    view,
    async beforeRemoval(node, isAccepted) {
      const lost =
        records.local().records.length === 0
          ? []
          : (await view()).volumes.flatMap((one) => describeVolumeLossIfNodeLeaves(node, one));
      if (lost.length > 0 && !isAccepted)
        throw new Fault(
          'VOLUME_LAST_COPY',
          `${node} has ${lost.join(', ')}. Move the data first ('kontiki volume move'), or add --leave-volumes if it is lost already or the node will rejoin with its disk`,
          'never',
        );
      const local = volumes.list().flatMap(({ spec }) => {
        const isHere =
          spec?.csi?.driver === LOCAL_PATH_DRIVER && spec.csi.volumeAttributes?.[LOCAL_PATH_NODE_ATTRIBUTE] === node;
        return isHere && spec.claimRef
          ? [`the local-path volume of ${spec.claimRef.namespace}/${spec.claimRef.name}`]
          : [];
      });
      return [...lost, ...local];
    },
  };
}

/** Maps the id of each replicated volume to the `namespace/name` of its claim. */
const claimsOf = (volumes: readonly PersistentVolume[]): Map<string, string> =>
  new Map(
    volumes.flatMap(({ spec }) => {
      const { namespace = '', name } = spec?.claimRef ?? {};
      return spec?.csi?.driver === REPLICATED_VOLUME_DRIVER && name
        ? [[spec.csi.volumeHandle, `${namespace}/${name}`]]
        : [];
    }),
  );
