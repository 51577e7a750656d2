/**
 * Plans the restore of a whole cluster whose machines are all lost: what happens to each volume, and the changes to the
 * backup's state with which one new node starts. Objects keep their uids and addresses. The lost Nodes are removed, and
 * Pods are scheduled again. It writes nothing.
 * Read next: cluster-restore.ts (fills the volumes once the node runs), cluster-restore-record.ts.
 */
import { LOCAL_PATH_NODE_ANNOTATION, volumeIdentityOf } from '#src/api/local-path.ts';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import { controllerOf, formatTime, type KubeObject } from '#src/api/object.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { isPodTerminal } from '#src/api/pod-state.ts';
import {
  AWAITS_RESTORE_ANNOTATION,
  LOCAL_PATH_DRIVER,
  LOCAL_PATH_EXISTED_MARKER,
  LOCAL_PATH_NODE_ATTRIBUTE,
  REPLICATED_VOLUME_DRIVER,
  volumeClaimNamesOf,
} from '#src/api/volume-binding.ts';
import { HOSTNAME_LABEL } from '#src/api/well-known.ts';
import { FIRST_KEY_RANGE_READ, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { StoreOperation } from '#src/base/store/command.ts';
import { CLUSTER_SETTINGS_NAMESPACE } from '#src/client/cluster-settings.ts';
import type { LoadedImage } from '#src/client/loaded-images.ts';
import { listNodeRecords } from '#src/cluster/record-data.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { splitAroundRevision } from '#src/server/registry/bytes.ts';
import { objectKeyRange, objectStoreKey } from '#src/server/registry/keys.ts';
import { decodeObjectAsKind } from '#src/server/registry/reads/raw.ts';
import { isBackupSnapshot, type VolumeRecord } from '#src/volumes/record.ts';
import { listVolumeRecords } from '#src/volumes/records/records.ts';
import type { BackupVolumePresence } from './choose-backup.ts';
import { findClaimGroups, groupMixtureRefusal, mixedVolumesOf, withGroupCheck } from '../claim-groups.ts';
import {
  clusterRestoreRecordData,
  CLUSTER_RESTORE_CONFIG_MAP,
  CLUSTER_RESTORE_TAINT,
  isVolumeDeletedWithClaim,
  type UnrestorableVolume,
  type VolumeDataRestore,
} from './cluster-restore-record.ts';
import { missingBackupContentReason, needsBackup } from '../coverage.ts';
import { BACKUP_STATUS_CONFIG_MAP } from '../record.ts';
import type { BackupVolumeContent } from './restore-claims.ts';
import type { StoreValueDecryptor } from '../format/encrypted-values.ts';
import { isRestorePlaceholderClaim } from './set-aside.ts';
import { loadedImagesIn } from '../format/stored-image-list.ts';
import { RESTORE_REHEARSAL_NAMESPACE } from '../format/backup-names.ts';

const NODE_LEASES = 'kube-node-lease';
/** Matches the labels that every node sets on itself. */
const OWN_LABEL =
  /^((beta\.)?kubernetes\.io\/(arch|os|hostname)|node-role\.kubernetes\.io\/control-plane|topology\.replicated\.kontiki\/node)$/;

export interface ClusterRestoreInput {
  store: KeyValueStore;
  open: StoreValueDecryptor;
  /** The name of the backup file. `find` returns the backup's content of a volume. */
  backup: string;
  find: (id: string) => Promise<BackupVolumeContent | undefined>;
  /** If true, the volumes of a claim group are restored although they are not from one moment. */
  isPartial?: boolean | undefined;
  /** The name of the new node. */
  node: string;
  uuid: () => string;
  nowMs: number;
}

export type VolumeRestoreOutcome = { volume: string; claim: string } & (
  | { fate: 'filled'; content: BackupVolumeContent }
  /** The volume starts empty, because it had no data or was excluded from backups. */
  | { fate: 'empty'; why: string }
  /** The volume's data is not in the backup. The volume is left unchanged, so that no Pod starts without the data. */
  | { fate: 'lost'; why: string }
  /** The volume was being deleted together with its claim. The restore completes that deletion. */
  | { fate: 'deleted'; why: string }
  /** The volume is not managed by backups, and is left unchanged. */
  | { fate: 'untouched'; why: string }
);

export interface ClusterRestorePlan extends BackupVolumePresence {
  /** The volumes of the claim groups that the backup does not have from one moment, by id. */
  mixed: string[];
  namespaces: string[];
  objectCount: number;
  nodeCount: number;
  /** The loaded images that the cluster had. */
  images: LoadedImage[];
  volumes: VolumeRestoreOutcome[];
  notes: string[];
  /** The operations to apply to the store before the node's data directory is built from it. */
  operations: StoreOperation[];
}

/**
 * Returns the name that a machine had in the lost cluster, as far as its address or its own name tell. Otherwise, and if the
 * schedule names its node, it is the name of the node that wrote the backup, so that backups go on.
 */
export function chooseRestoredNodeName(
  backup: Pick<ClusterRestoreInput, 'store' | 'open'>,
  { address, hostName, writer }: { address: string | undefined; hostName: string; writer: string },
): string {
  const status = listed<ConfigMap>(backup, 'ConfigMap').find(
    (one) => keyOf(one) === `${CLUSTER_SETTINGS_NAMESPACE}/${BACKUP_STATUS_CONFIG_MAP}`,
  );
  // The text may be invalid, and a restore must not fail on it.
  if (/(^|[\s{,])"?node"?\s*:/.test(status?.data?.['settings'] ?? '')) return writer;
  const nodes = listed<Node>(backup, 'Node');
  const there = nodes.filter(({ status }) => status?.addresses?.some((one) => one.address === address)).map(nameOf);
  if (there.length === 1) return there[0]!;
  return nodes.some((one) => nameOf(one) === hostName) ? hostName : writer;
}

export async function planClusterRestore(facts: ClusterRestoreInput): Promise<ClusterRestorePlan> {
  const { store, backup, node } = facts;
  const claims = planClaims(facts);
  const groups = findClaimGroups({
    pods: listed<Pod>(facts, 'Pod'),
    claims: [...claims.staying.values()],
    volumes: listed<PersistentVolume>(facts, 'PersistentVolume'),
  });
  const findChecked = withGroupCheck(facts.find, groups);
  const mixed = new Set<string>();
  const find: ClusterRestoreInput['find'] = async (id) => {
    const content = await findChecked(id);
    for (const one of mixedVolumesOf(content)) mixed.add(one);
    return content;
  };
  const volumes = await planVolumes({ ...facts, find }, claims.staying);
  const nodes = planNodes(facts);
  const pods = planPods(facts);
  const lost = volumes.fates.flatMap((one): UnrestorableVolume[] =>
    one.fate === 'lost' ? [{ volume: one.volume, claim: one.claim, why: one.why }] : [],
  );
  // A volume with missing files is still tried, so that the restore can be repeated once they are back.
  const filled = volumes.fates.filter((one) => one.fate === 'filled');
  const damaged = filled.filter(({ content }) => content.damage !== undefined);
  const record = {
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { ...newMetadata(CLUSTER_RESTORE_CONFIG_MAP, facts), namespace: CLUSTER_SETTINGS_NAMESPACE },
    data: clusterRestoreRecordData({ version: 1, backup, node, fills: volumes.fills, lost }),
  };
  return {
    namespaces: listed(facts, 'Namespace').map(nameOf),
    objectCount: store.range({ from: '/registry/', to: '/registry0', ...FIRST_KEY_RANGE_READ }).count,
    nodeCount: listed(facts, 'Node').length,
    images: loadedImagesIn(store, facts.open),
    volumes: volumes.fates,
    mixed: [...mixed],
    has: filled.filter((one) => !damaged.includes(one)).map(({ volume }) => volume),
    lacks: [...lost, ...damaged].map(({ volume }) => volume),
    notes: [...nodes.notes, ...pods.notes, ...claims.notes, ...volumes.notes],
    operations: [
      ...claims.operations,
      ...volumes.operations,
      ...nodes.operations,
      ...pods.operations,
      // Remove the backup status of the lost cluster, so that the first backup is due as soon as the restore has
      // finished.
      remove('ConfigMap', { metadata: { name: BACKUP_STATUS_CONFIG_MAP, namespace: CLUSTER_SETTINGS_NAMESPACE } }),
      put('ConfigMap', record),
      // Deleting an absent key would fail the whole transaction.
    ].filter((one) => one.type !== 'delete' || store.get(one.key) !== undefined),
  };
}

interface Part {
  operations: StoreOperation[];
  notes: string[];
}

/**
 * Finds the claims that stay in the restored cluster, keyed by NAMESPACE/NAME. If a terminating claim was still used by
 * a Pod, its deletion is cancelled. The restore unbinds that Pod, and an unscheduled Pod would not protect the claim
 * and its data from deletion.
 */
function planClaims(facts: ClusterRestoreInput): Part & { staying: Map<string, PersistentVolumeClaim> } {
  const ending = new Set(listed(facts, 'Namespace').filter(isTerminating).map(nameOf));
  const used = new Set(
    listed<Pod>(facts, 'Pod')
      .filter((pod) => pod.spec?.nodeName !== undefined && !isPodTerminal(pod) && !isTerminating(pod))
      .flatMap((pod) => volumeClaimNamesOf(pod).map((name) => `${pod.metadata.namespace}/${name}`)),
  );
  const staying = listed<PersistentVolumeClaim>(facts, 'PersistentVolumeClaim').filter(
    (claim) => !ending.has(claim.metadata.namespace ?? '') && (!isTerminating(claim) || used.has(keyOf(claim))),
  );
  const rescued = staying.filter(isTerminating);
  const note = `these claims were being deleted while a Pod still used them, and are kept: ${rescued.map(keyOf).join(', ')}`;
  return {
    staying: new Map(staying.map((claim) => [keyOf(claim), claim])),
    operations: rescued.map((claim) => {
      const { deletionTimestamp: _at, deletionGracePeriodSeconds: _grace, ...metadata } = claim.metadata;
      return put('PersistentVolumeClaim', { ...claim, metadata });
    }),
    notes: rescued.length === 0 ? [] : [note],
  };
}

async function planVolumes(
  facts: ClusterRestoreInput,
  claims: ReadonlyMap<string, PersistentVolumeClaim>,
): Promise<Part & { fates: VolumeRestoreOutcome[]; fills: VolumeDataRestore[] }> {
  const records = new Map(listVolumeRecords(facts.store).map((record) => [record.id, record]));
  const fates: VolumeRestoreOutcome[] = [];
  const fills: VolumeDataRestore[] = [];
  const operations = listed(facts, 'VolumeAttachment').map((one) => remove('VolumeAttachment', one));
  const volumes = listed<PersistentVolume>(facts, 'PersistentVolume');
  const handles = new Set(volumes.map(({ spec }) => spec?.csi?.volumeHandle));
  // Remove the records of volumes that are no longer used: their copies were on the lost machines, so nothing would
  // ever delete the records. If an old disk is recovered, its volume copies are discovered again.
  const unused = [...records.values()].filter(({ id, isDeleted }) => isDeleted !== true && !handles.has(id));
  const deleted = [...records.values()].filter(({ isDeleted }) => isDeleted);
  const obsolete = new Set([...deleted, ...unused].map(({ id }) => id));
  for (const volume of volumes) {
    const { claimRef, csi } = volume.spec ?? {};
    if (claimRef === undefined) continue;
    const from = volumeIdentityOf(volume).volumeHandle ?? '';
    const record = csi?.driver === REPLICATED_VOLUME_DRIVER ? records.get(from) : undefined;
    const named = claims.get(keyOf({ metadata: claimRef }));
    // A claim with another uid was created after the deletion of this volume's claim.
    const claim = claimRef.uid === undefined || claimRef.uid === named?.metadata.uid ? named : undefined;
    const fate = await fateOf(volume, { ...facts, claim, record });
    fates.push(fate);
    if (fate.fate === 'deleted') {
      operations.push(remove('PersistentVolume', volume));
      if (record !== undefined) obsolete.add(from);
      continue;
    }
    if (fate.fate === 'lost' || fate.fate === 'untouched') continue;
    const content = fate.fate === 'filled' ? fate.content : undefined;
    const next = structuredClone(volume);
    const fill = {
      volume: fate.volume,
      claim: fate.claim,
      ...(content && { from }),
      usedBytes: content?.usedBytes ?? 0,
    };
    if (csi?.driver === REPLICATED_VOLUME_DRIVER) {
      // Give the volume a new id, so that an old copy on a disk that is recovered later is treated as a separate volume
      // and is never overwritten.
      const id = `pvc-${facts.uuid()}`;
      next.spec!.csi!.volumeHandle = id;
      obsolete.add(from);
      const bytes = Math.max(content?.bytes ?? 0, record?.bytes ?? 0);
      fills.push({ ...fill, to: { id, bytes, copies: record?.wanted ?? 2, shared: record?.shared === true } });
    } else {
      moveDirectory(next, { node: facts.node, isEmpty: content === undefined });
      if (content !== undefined)
        fills.push({ ...fill, to: { id: from, bytes: content.bytes, copies: 1, shared: false, node: facts.node } });
    }
    if (fills.at(-1)?.volume === fate.volume)
      next.metadata.annotations = { ...next.metadata.annotations, [AWAITS_RESTORE_ANNOTATION]: '' };
    operations.push(put('PersistentVolume', next));
  }
  for (const id of obsolete) operations.push({ type: 'delete', key: `/kontiki/volumes/${id}` });
  const places = facts.store.range({
    from: '/kontiki/volume-places/',
    to: '/kontiki/volume-places0',
    ...UNLIMITED_RANGE_READ,
  });
  for (const { key } of places.items) operations.push({ type: 'delete', key });
  const hasSnapshots = [...records.values()].some(({ snapshots }) => snapshots.some(({ id }) => !isBackupSnapshot(id)));
  const notes = hasSnapshots ? ['a backup has no content of VolumeSnapshots: delete those of replicated volumes'] : [];
  const ids = unused.map(({ id }) => id).join(', ');
  if (unused.length > 0) notes.push(`these replicated volumes had no PersistentVolume, and are not restored: ${ids}`);
  return { fates: fates.toSorted((a, b) => (a.claim < b.claim ? -1 : 1)), fills, operations, notes };
}

async function fateOf(
  volume: PersistentVolume,
  of: { claim: PersistentVolumeClaim | undefined; record: VolumeRecord | undefined } & Pick<
    ClusterRestoreInput,
    'find' | 'isPartial'
  >,
): Promise<VolumeRestoreOutcome> {
  const { claim, record, find } = of;
  const { claimRef = {}, hostPath, local } = volume.spec ?? {};
  const { driver, volumeHandle = '' } = volumeIdentityOf(volume);
  const about = { volume: nameOf(volume), claim: keyOf({ metadata: claimRef }) };
  if (isRestorePlaceholderClaim(about.claim))
    return {
      ...about,
      // A record whose copies are lost would stay in the status for good.
      fate: record === undefined ? 'untouched' : 'deleted',
      why: "volumes that were saved for --undo are not in backups; see '--forget'",
    };
  const isWanted = claim !== undefined && needsBackup(claim) && claimRef.namespace !== RESTORE_REHEARSAL_NAMESPACE;
  if (driver !== REPLICATED_VOLUME_DRIVER && driver !== LOCAL_PATH_DRIVER) {
    if (isWanted && (hostPath ?? local) !== undefined)
      return { ...about, fate: 'lost', why: 'it was a directory of a lost machine, which backups do not copy' };
    return { ...about, fate: 'untouched', why: 'its data is outside the cluster' };
  }
  if (claim === undefined && isVolumeDeletedWithClaim(volume))
    return { ...about, fate: 'deleted', why: 'its claim was being deleted' };
  try {
    const content = await find(volumeHandle);
    // No Pod starts without a volume that is absent or damaged, so the rest of such a group can be filled.
    if (content?.mixture === 'moment' && of.isPartial !== true)
      return { ...about, fate: 'lost', why: groupMixtureRefusal(content.mixture) };
    if (content !== undefined) return { ...about, fate: 'filled', content };
  } catch (error) {
    // One damaged volume must not keep the rest of the cluster from being restored.
    if (!isKontikiError(error, 'BACKUP_BROKEN')) throw error;
    return { ...about, fate: 'lost', why: error.message };
  }
  if (claim === undefined || (driver === REPLICATED_VOLUME_DRIVER && record === undefined))
    return { ...about, fate: 'untouched', why: 'it was not in use' };
  if (!isWanted) return { ...about, fate: 'empty', why: 'its claim needs no backup' };
  const isUnused =
    record === undefined
      ? volume.metadata.annotations?.[LOCAL_PATH_EXISTED_MARKER] === undefined
      : record.generation === 0 && record.source === undefined;
  if (isUnused) return { ...about, fate: 'empty', why: 'no Pod had used it' };
  return { ...about, fate: 'lost', why: missingBackupContentReason(claim, volume) };
}

function moveDirectory({ metadata, spec }: PersistentVolume, to: { node: string; isEmpty: boolean }): void {
  if (spec!.csi) spec!.csi.volumeAttributes = { ...spec!.csi.volumeAttributes, [LOCAL_PATH_NODE_ATTRIBUTE]: to.node };
  else metadata.annotations = { ...metadata.annotations, [LOCAL_PATH_NODE_ANNOTATION]: to.node };
  const host = { key: HOSTNAME_LABEL, operator: 'In', values: [to.node] };
  spec!.nodeAffinity = { required: { nodeSelectorTerms: [{ matchExpressions: [host] }] } };
  if (to.isEmpty) delete metadata.annotations?.[LOCAL_PATH_EXISTED_MARKER];
}

/**
 * Removes the lost Nodes, which would otherwise count as ready for a while and get Pods. The new node keeps the labels
 * and taints of the old Node with its name.
 */
function planNodes(facts: ClusterRestoreInput): Part {
  const all = listed<Node>(facts, 'Node');
  const before = all.find((one) => nameOf(one) === facts.node);
  const lost = all.filter((one) => one !== before);
  const { unschedulable: _cordon, taints = [], ...spec } = before?.spec ?? {};
  const kept = taints.filter(({ key }) => key !== CLUSTER_RESTORE_TAINT && !key.startsWith('node.kubernetes.io/'));
  const node: Node = {
    apiVersion: 'v1',
    kind: 'Node',
    metadata: before?.metadata ?? newMetadata(facts.node, facts),
    spec: { ...spec, taints: [...kept, { key: CLUSTER_RESTORE_TAINT, effect: 'NoSchedule' }] },
    status: {},
  };
  const labelled = lost.map((one) => {
    const labels = Object.entries(one.metadata.labels ?? {}).filter(([label]) => !OWN_LABEL.test(label));
    const marks = [...labels.map((pair) => pair.join('=')), ...userTaints(one)];
    return marks.length === 0 ? nameOf(one) : `${nameOf(one)} (${marks.join(', ')})`;
  });
  // Agents remain members, so that those that still run can reconnect (node/recovery/rebuild.ts).
  const agents = [...listNodeRecords(facts.store)].flatMap(([name, { role, left }]) =>
    role === 'agent' && left !== true && name !== facts.node ? [name] : [],
  );
  const notes: string[] = [];
  if (lost.length > 0)
    notes.push(`these Node objects are removed, with their labels and taints: ${labelled.join(', ')}`);
  if (agents.length > 0)
    notes.push(
      `these agents remain members, and are not ready until they reconnect: ${agents.join(', ')}; remove a lost one with 'kontiki member remove NAME'`,
    );
  return {
    operations: [
      ...lost.flatMap(({ metadata: { name = '' } }) => [
        remove('Node', { metadata: { name } }),
        remove('CSINode', { metadata: { name } }),
        remove('Lease', { metadata: { name, namespace: NODE_LEASES } }),
      ]),
      put('Node', node),
    ],
    notes,
  };
}

const userTaints = ({ spec }: Node): string[] =>
  (spec?.taints ?? [])
    .filter(({ key }) => !key.startsWith('node.kubernetes.io/'))
    .map(({ key, value, effect }) => `${key}${value ? `=${value}` : ''}:${effect}`);

/**
 * Unbinds the Pods from lost nodes. A Pod that stayed bound would be deleted, and a Pod without a controller would
 * never be recreated.
 */
function planPods(facts: ClusterRestoreInput): Part {
  const operations: StoreOperation[] = [];
  const stranded: string[] = [];
  for (const pod of listed<Pod>(facts, 'Pod')) {
    const { nodeName, ...spec } = pod.spec ?? { containers: [] };
    const isLeftAlone = isPodTerminal(pod) || pod.metadata.deletionTimestamp !== undefined;
    if (nodeName === undefined || isLeftAlone || controllerOf(pod)?.kind === 'Node') continue;
    const isPinned = hasChosenNode(pod);
    if (isPinned && nodeName !== facts.node && controllerOf(pod) === undefined) stranded.push(keyOf(pod));
    const { qosClass } = pod.status ?? {};
    const status = { phase: 'Pending', ...(qosClass && { qosClass }) };
    operations.push(put('Pod', { ...pod, spec: isPinned ? pod.spec : spec, status } as Pod));
  }
  const note = `these Pods name a lost node in spec.nodeName, and are deleted unless it joins at once: ${stranded.join(', ')}`;
  return { operations, notes: stranded.length === 0 ? [] : [note] };
}

/** Returns true if the Pod was created with spec.nodeName set, rather than bound by a scheduler. */
const hasChosenNode = ({ metadata }: Pod): boolean =>
  (metadata.managedFields ?? []).some(
    ({ fieldsV1, subresource }) =>
      subresource !== 'binding' &&
      (fieldsV1 as { 'f:spec'?: Record<string, object> })?.['f:spec']?.['f:nodeName'] !== undefined,
  );

const kindOf = (name: string): ApiKind => BUILT_IN_KINDS.find(({ kind }) => kind === name)!;
const nameOf = ({ metadata }: KubeObject): string => metadata?.name ?? '';
const isTerminating = ({ metadata }: KubeObject): boolean => metadata?.deletionTimestamp !== undefined;
const keyOf = ({ metadata }: KubeObject): string => `${metadata?.namespace}/${metadata?.name}`;

const newMetadata = (name: string, { uuid, nowMs }: ClusterRestoreInput): NonNullable<KubeObject['metadata']> => ({
  name,
  uid: uuid(),
  creationTimestamp: formatTime(nowMs),
});

function listed<T extends KubeObject>({ store, open }: Pick<ClusterRestoreInput, 'store' | 'open'>, name: string): T[] {
  const kind = kindOf(name);
  const { items } = store.range({ ...objectKeyRange(kind, undefined), ...UNLIMITED_RANGE_READ });
  return items.map(({ key, value }) => decodeObjectAsKind(kind, open(key, value)) as T);
}

const storeKeyOf = (kind: string, object: KubeObject): string =>
  objectStoreKey(kindOf(kind), object.metadata?.namespace, nameOf(object));

const remove = (kind: string, object: KubeObject): StoreOperation => ({
  type: 'delete',
  key: storeKeyOf(kind, object),
});

const put = (kind: string, object: KubeObject): StoreOperation => ({
  type: 'put',
  key: storeKeyOf(kind, object),
  ...splitAroundRevision(object),
});
