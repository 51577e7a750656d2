/**
 * Rules for claims and volumes that binder, scheduler and kubelet share: names of annotations, and which volume fits which
 * claim. Source: kubernetes/component-helpers/storage/volume, 1.36.
 */
import { matchesNodeSelectorTerm } from './node-fit.ts';
import type { Node } from './objects/node.ts';
import type { Pod } from './objects/pod.ts';
import type { PersistentVolume, PersistentVolumeClaim, StorageClass, TopologySelectorTerm } from './objects/storage.ts';
import type { Volume } from './objects/volume.ts';
import { compareQuantity, parseQuantity } from './quantity.ts';
import { labelSelectorMatcher } from './selectors.ts';
import { BETA_STORAGE_CLASS_ANNOTATION, HOSTNAME_LABEL } from './well-known.ts';

/**
 * The provisioner for directories on the node of a claim's first Pod. Its volumes also use this as their driver name.
 */
export const LOCAL_PATH_DRIVER = 'local-path.kontiki';
/** The driver of volumes with copies on several nodes (src/volumes). */
export const REPLICATED_VOLUME_DRIVER = 'replicated.kontiki';
/** This finalizer keeps a volume until its node has removed the directory. */
export const LOCAL_PATH_FINALIZER = `${LOCAL_PATH_DRIVER}/directory`;
/**
 * The marker for a local-path volume whose directory has existed. If the directory is missing later, the data is lost.
 */
export const LOCAL_PATH_EXISTED_MARKER = `${LOCAL_PATH_DRIVER}/used`;
/**
 * The annotation on a volume whose data a cluster restore has yet to bring back. No Pod can use the volume until then.
 */
export const AWAITS_RESTORE_ANNOTATION = 'kontiki/awaits-restore';
/** The key in `csi.volumeAttributes` that names the node, in a local-path volume of an earlier release. */
export const LOCAL_PATH_NODE_ATTRIBUTE = 'node';
/** Matches the handle of a local-path volume, which can never be a Pod's uid or a path. */
export const LOCAL_PATH_HANDLE_PATTERN = /^pvc-[a-z0-9-]{1,200}$/;
/** The name of a local-path volume's data directory, inside a folder named after its handle. */
export const LOCAL_PATH_DATA_DIRECTORY = 'data';
export const PV_PROTECTION_FINALIZER = 'kubernetes.io/pv-protection';
export const ATTRIBUTES_CLASS_FINALIZER = 'kubernetes.io/vac-protection';
export const PVC_PROTECTION_FINALIZER = 'kubernetes.io/pvc-protection';
/** The annotation in which the scheduler records the chosen node on a claim that waits for its first Pod. */
export const SELECTED_NODE_ANNOTATION = 'volume.kubernetes.io/selected-node';
/**
 * The annotation that marks a claim's data as disposable, so that the copies of its replicated volume are not retained
 * after its deletion.
 */
export const SCRATCH_VOLUME_ANNOTATION = 'kontiki/scratch';
export const NO_PROVISIONER = 'kubernetes.io/no-provisioner';

export function storageClassNameOf({ metadata, spec }: PersistentVolumeClaim | PersistentVolume): string {
  return metadata.annotations?.[BETA_STORAGE_CLASS_ANNOTATION] ?? spec?.storageClassName ?? '';
}

export function waitsForFirstConsumer(storageClass: StorageClass | undefined): boolean {
  return storageClass?.volumeBindingMode === 'WaitForFirstConsumer';
}

/** Returns true if the claim names its volume and the binder has completed the binding. */
export function isClaimBound(claim: PersistentVolumeClaim): boolean {
  return claim.status?.phase === 'Bound' && (claim.spec?.volumeName ?? '') !== '';
}

/** Returns true if the volume's claimRef refers to this claim, or reserves the volume for a claim of this name. */
export function volumeRefersToClaim({ spec }: PersistentVolume, { metadata }: PersistentVolumeClaim): boolean {
  const { namespace, name, uid = '' } = spec?.claimRef ?? {};
  return name === metadata.name && namespace === metadata.namespace && (uid === '' || uid === metadata.uid);
}

/**
 * Returns true if the volume was reserved or created for this claim and is large enough. Its class and access modes
 * then need not match.
 */
export function isVolumeReservedFor(volume: PersistentVolume, claim: PersistentVolumeClaim): boolean {
  if (volume.metadata.deletionTimestamp !== undefined || !volumeRefersToClaim(volume, claim)) return false;
  const isSameMode = (volume.spec?.volumeMode ?? 'Filesystem') === (claim.spec?.volumeMode ?? 'Filesystem');
  return isSameMode && compareQuantity(sizeOf(volume), requestOf(claim)) >= 0;
}

const sizeOf = ({ spec }: PersistentVolume) => parseQuantity(spec?.capacity?.['storage'] ?? '0');
const requestOf = ({ spec }: PersistentVolumeClaim) => parseQuantity(spec?.resources?.requests?.['storage'] ?? '0');

/**
 * Returns the reason why the volume does not fit the claim, phrased as the end of a sentence about the volume;
 * undefined if it fits.
 */
export function volumeMismatchReason(claim: PersistentVolumeClaim, volume: PersistentVolume): string | undefined {
  const [wanted = {}, offered = {}] = [claim.spec, volume.spec];
  if (compareQuantity(sizeOf(volume), requestOf(claim)) < 0) return 'requested PV is too small';
  if (storageClassNameOf(claim) !== storageClassNameOf(volume)) return 'storageClassName does not match';
  if ((wanted.volumeMode ?? 'Filesystem') !== (offered.volumeMode ?? 'Filesystem')) return 'incompatible volumeMode';
  const modes = offered.accessModes ?? [];
  if (!(wanted.accessModes ?? []).every((mode) => modes.includes(mode))) return 'incompatible accessMode';
  return undefined;
}

export function isVolumeAccessibleFrom({ spec }: PersistentVolume, node: Node): boolean {
  const required = spec?.nodeAffinity?.required;
  if (required === undefined) return true;
  const { metadata } = node;
  // For a node without the hostname label, use its name.
  const labels = { [HOSTNAME_LABEL]: metadata.name ?? '', ...metadata.labels };
  return required.nodeSelectorTerms.some((term) =>
    matchesNodeSelectorTerm(term, { ...node, metadata: { ...metadata, labels } }),
  );
}

/** Returns true if the class allows volumes on this node. The terms are alternatives, and an empty one matches no node. */
export function isNodeInAllowedTopologies(
  terms: readonly TopologySelectorTerm[] = [],
  { metadata: { labels = {} } }: Node,
): boolean {
  return (
    terms.length === 0 ||
    terms.some(
      ({ matchLabelExpressions: wanted = [] }) =>
        wanted.length > 0 && wanted.every(({ key, values }) => (values ?? []).includes(labels[key] ?? '')),
    )
  );
}

/**
 * Finds the smallest available volume that fits the claim and, if `node` is given, is accessible from it. Without
 * `node`, volumes with fewer access modes are preferred, so that volumes with more modes remain for the claims that
 * need them.
 */
export function findMatchingVolume(
  claim: PersistentVolumeClaim,
  volumes: readonly PersistentVolume[],
  { node, except }: { node?: Node | undefined; except?: ReadonlySet<PersistentVolume> } = {},
): PersistentVolume | undefined {
  const selector = claim.spec?.selector === undefined ? undefined : labelSelectorMatcher(claim.spec.selector);
  const modesOf = ({ spec }: PersistentVolume): number => (node === undefined ? (spec?.accessModes?.length ?? 0) : 0);
  let best: PersistentVolume | undefined;
  for (const volume of volumes) {
    if (volume.spec?.claimRef !== undefined || volume.metadata.deletionTimestamp !== undefined) continue;
    if (except?.has(volume) === true || volumeMismatchReason(claim, volume) !== undefined) continue;
    if (selector?.matches(volume.metadata.labels) === false) continue;
    if (node !== undefined && !isVolumeAccessibleFrom(volume, node)) continue;
    if (best === undefined || (modesOf(volume) - modesOf(best) || compareQuantity(sizeOf(volume), sizeOf(best))) < 0)
      best = volume;
  }
  return best;
}

/** Returns the names of the claims that a Pod references, including those of its ephemeral volumes. */
export function volumeClaimNamesOf(pod: Pod): string[] {
  const names = (pod.spec?.volumes ?? []).flatMap((volume) => claimNameOf(pod, volume) ?? []);
  return [...new Set(names)];
}

/** The kinds of volume that belong to one Pod, so that its replacement gets its own and misses nothing that was promised. */
const POD_OWNED_KINDS = ['emptyDir', 'configMap', 'secret', 'downwardAPI', 'projected', 'image'] as const;

/**
 * Returns true if each of the Pod's volumes is a claim, which the caller must judge, or belongs to the Pod. Any other kind
 * may be tied to the node, or may still get writes from its kernel after the Pod has been stopped.
 */
export const hasOnlyClaimsAndOwnVolumes = (pod: Pod): boolean =>
  (pod.spec?.volumes ?? []).every(
    (volume) => claimNameOf(pod, volume) !== undefined || POD_OWNED_KINDS.some((kind) => volume[kind] !== undefined),
  );

/** Returns the name of a Pod volume's claim; undefined if the volume is not backed by a claim. */
export function claimNameOf(pod: Pod, volume: Volume): string | undefined {
  return volume.ephemeral === undefined ? volume.persistentVolumeClaim?.claimName : ephemeralClaimName(pod, volume);
}

/** Returns the name of the claim for a generic ephemeral volume (KEP-1698). */
export const ephemeralClaimName = ({ metadata }: Pod, { name }: Volume): string => `${metadata.name ?? ''}-${name}`;

/**
 * Returns an error message if a claim has the name of one of the Pod's ephemeral claims but is not owned by the Pod.
 */
export function foreignEphemeralClaimError(pod: Pod, claim: PersistentVolumeClaim): string | undefined {
  const { name = '', namespace = '', ownerReferences = [] } = claim.metadata;
  const isMade = (pod.spec?.volumes ?? []).some((one) => one.ephemeral && ephemeralClaimName(pod, one) === name);
  if (!isMade || ownerReferences.some(({ uid }) => uid === pod.metadata.uid)) return undefined;
  return `PVC ${namespace}/${name} was not created for pod ${namespace}/${pod.metadata.name ?? ''} (pod is not owner)`;
}

/** Returns true for the access modes that let Pods on several nodes use a volume at once. */
export const isSharedAccessMode = (mode: string): boolean => mode === 'ReadWriteMany' || mode === 'ReadOnlyMany';

/** Returns true if a claim or volume with these access modes is shared. It then serves any node, and fences none. */
export const isSharedAmongNodes = (accessModes: readonly string[] | undefined): boolean =>
  accessModes?.some(isSharedAccessMode) === true;
