/** Which volume each claim has after a restore. A claim never gets the volume of another. Pure. Read next: restore-plan.ts. */
import { CSI_FINALIZER } from '#src/api/csi-volumes.ts';
import { deepCopy } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { PersistentVolume, PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import { compareQuantity, formatQuantity, parseQuantity, quantityValue } from '#src/api/quantity.ts';
import { claimSourceOf } from '#src/api/snapshots.ts';
import {
  classOf,
  DIRECTORY_FINALIZER,
  DIRECTORY_USED,
  LOCAL_PATH,
  NODE_ATTRIBUTE,
  REPLICATED,
  VOLUME_PROTECTION,
} from '#src/api/volume-binding.ts';
import { HOSTNAME_LABEL, PROVISIONED_BY_ANNOTATION } from '#src/api/well-known.ts';
import { isCovered, needsBackup, whyNoContent } from './coverage.ts';
import type { NamespaceBackup } from './namespace-backup.ts';
import type { Item } from './namespace.ts';
import { withOwnStorage } from './rehearsal-copy.ts';
import type { ClaimFate, FillStep } from './restore-steps.ts';
import { FILLED_BY_RESTORE, isParked, parkedRef, policyOf } from './set-aside.ts';

const MEBIBYTE = 1024 ** 2;

export interface Content {
  cutAt: string;
  bytes: number;
  usedBytes: number;
}

export interface ClaimFacts {
  backup: Pick<NamespaceBackup, 'name' | 'volumes' | 'copies'>;
  /** What the backup has of each volume, by its id. */
  contents: ReadonlyMap<string, Content>;
  to: string;
  /** The cluster as it is now. `copies`: of replicated volumes, by id. `nodes`: those that are ready. */
  volumes: ReadonlyMap<string, PersistentVolume>;
  copies: ReadonlyMap<string, number>;
  classes: readonly StorageClass[];
  nodes: readonly Node[];
  keepsVolumes: boolean;
  isUndo: boolean;
  isQuiet: boolean;
  /** The same name for the same claim. */
  newVolume: (claim: string) => string;
}

export type ClaimPlan =
  | { type: 'keep'; why: string }
  /** `item`: the claim to create, which names its volume if it has one. */
  | { type: 'fill'; item: Item; step: FillStep }
  | { type: 'create'; item: Item; fate: ClaimFate };

/** `present`: the claim of that name, unless it is being deleted; `isLeaving`: it is. */
export function planClaim(
  wanted: Item,
  { present, isLeaving }: { present: Item | undefined; isLeaving: boolean },
  facts: ClaimFacts,
): ClaimPlan {
  const claim = wanted.object.metadata.name ?? '';
  const then = facts.backup.volumes.get(wanted.volumeName ?? '');
  if (present !== undefined && facts.keepsVolumes) return { type: 'keep', why: 'as requested' };
  const filled = facts.isUndo ? 'its volume is gone' : fillOf(wanted, { then, present }, facts);
  if (typeof filled !== 'string') return { type: 'fill', item: naming(wanted, filled.to.id), step: filled };
  const why = filled;
  if (facts.isQuiet) return { type: 'create', item: withOwnStorage(wanted), fate: { claim, fate: 'empty', why } };
  if (present !== undefined && !facts.isUndo) return { type: 'keep', why };
  if (present !== undefined && present.volumeName === wanted.volumeName)
    return { type: 'keep', why: 'its volume was not replaced' };

  const isHandMade =
    wanted.volumeName !== undefined && then?.metadata.annotations?.[PROVISIONED_BY_ANNOTATION] === undefined;
  const isFree = (name: string): boolean => isFreeFor(facts.volumes.get(name), { claim, isLeaving, to: facts.to });
  let volume = wanted.volumeName;
  // A copy that named the original's volume would take it as soon as that is free.
  if (volume !== undefined && isHandMade && facts.to !== facts.backup.name && !isFree(volume)) volume += `-${facts.to}`;
  if (volume !== undefined && isFree(volume))
    return {
      type: 'create',
      item: attached(wanted, facts.volumes.get(volume)!),
      fate: { claim, fate: 'attached', volume, ...doubtAbout(facts.volumes.get(volume)!, facts.nodes) },
    };
  if (volume !== undefined && present !== undefined) return { type: 'keep', why };
  if (volume !== undefined && isHandMade) {
    const { namespace, name } = facts.volumes.get(volume)?.spec?.claimRef ?? {};
    const lack = name === undefined ? 'create it' : `it belongs to ${namespace}/${name}`;
    return { type: 'create', item: naming(wanted, volume), fate: { claim, fate: 'waiting', volume, why: lack } };
  }
  const reason = volume === undefined ? 'it had no volume yet' : why;
  return { type: 'create', item: withoutSource(wanted), fate: { claim, fate: 'empty', why: reason } };
}

/**
 * Why data that the user has asked for does not come back with this plan; undefined if it does, or there was none. The data of other
 * drivers is never in a backup, so their volumes count only when the claim starts empty.
 */
export function whyMissing(wanted: Item, plan: ClaimPlan, facts: ClaimFacts): string | undefined {
  const claim = wanted.object as PersistentVolumeClaim;
  const then = facts.backup.volumes.get(wanted.volumeName ?? '');
  if (plan.type === 'fill' || then === undefined || facts.isUndo || facts.isQuiet || !needsBackup(claim))
    return undefined;
  const isEmpty = plan.type === 'create' && plan.fate.fate === 'empty';
  const { driver } = then.spec?.csi ?? {};
  if (!isEmpty && (facts.keepsVolumes || (driver !== REPLICATED && driver !== LOCAL_PATH))) return undefined;
  if (driver === LOCAL_PATH && then.metadata.annotations?.[DIRECTORY_USED] === undefined) return undefined;
  return (plan.type === 'keep' ? plan.why : plan.fate.why) ?? whyNoContent(claim, then);
}

/** Only its node can see a local-path volume's directory, and the PersistentVolume outlives both. */
function doubtAbout({ metadata, spec }: PersistentVolume, ready: readonly Node[]): Pick<ClaimFate, 'doubt'> {
  if (spec?.csi?.driver !== LOCAL_PATH) return {};
  const home = spec.csi.volumeAttributes?.[NODE_ATTRIBUTE] ?? '';
  const node = ready.find((one) => one.metadata.name === home);
  const doubt = `NOT CHECKED whether its directory is still on ${home}`;
  if (node === undefined) return { doubt: `${doubt}, which is not ready or was removed` };
  const isYounger = (node.metadata.creationTimestamp ?? '') > (metadata.creationTimestamp ?? '');
  return {
    doubt: isYounger ? `${doubt}, which joined after the volume was made: a new disk has none of its data` : doubt,
  };
}

function isFreeFor(
  volume: PersistentVolume | undefined,
  { claim, isLeaving, to }: { claim: string; isLeaving: boolean; to: string },
): boolean {
  if (volume === undefined || volume.metadata.deletionTimestamp !== undefined) return false;
  const { claimRef, persistentVolumeReclaimPolicy: policy } = volume.spec ?? {};
  if (claimRef === undefined || isParked(volume, 'saved', to)) return true;
  const isReclaimed = policy !== 'Retain' && (claimRef.uid ?? '') !== '' && !isLeaving;
  return claimRef.namespace === to && claimRef.name === claim && !isReclaimed;
}

function naming(item: Item, volumeName: string): Item {
  const claim = item.object as PersistentVolumeClaim;
  const object: PersistentVolumeClaim = { ...claim, spec: { ...claim.spec, volumeName } };
  return { ...item, object };
}

/** A claim with a pending expansion would not bind to its volume again, so it requests the volume's actual size. */
function attached(wanted: Item, { metadata, spec }: PersistentVolume): Item {
  const item = naming({ ...wanted, object: deepCopy(wanted.object) }, metadata.name ?? '');
  const { requests = {} } = (item.object as PersistentVolumeClaim).spec?.resources ?? {};
  const size = spec?.capacity?.['storage'] ?? '0';
  if (compareQuantity(parseQuantity(requests['storage'] ?? '0'), parseQuantity(size)) > 0) requests['storage'] = size;
  return item;
}

/** The snapshot or claim that it was created from has different content by now, or is gone. */
function withoutSource(item: Item): Item {
  const object = deepCopy(item.object) as PersistentVolumeClaim;
  if (claimSourceOf(object)?.kind === 'other') return item;
  delete object.spec?.dataSource;
  delete object.spec?.dataSourceRef;
  return { ...item, object };
}

/** Returns a string with the reason if the claim cannot be filled. */
function fillOf(
  wanted: Item,
  { then, present }: { then: PersistentVolume | undefined; present: Item | undefined },
  facts: ClaimFacts,
): FillStep | string {
  const claim = wanted.object as PersistentVolumeClaim;
  const { name = '' } = claim.metadata;
  if (then === undefined) return 'it had no volume yet';
  if (!isCovered(claim, then)) return whyNoContent(claim, then);
  const { claimRef: _claim, csi, nodeAffinity: _nodes, ...spec } = then.spec ?? {};
  const { driver = '', volumeHandle: from = '', fsType } = csi ?? {};
  const content = facts.contents.get(from);
  if (content === undefined) return whyNoContent(claim, then);
  const provisioner = facts.classes.find(({ metadata }) => metadata.name === classOf(claim))?.provisioner ?? driver;
  if (provisioner !== driver) return `in this cluster the class ${classOf(claim)} has the provisioner ${provisioner}`;
  const now = facts.volumes.get(present?.volumeName ?? '');
  const node = driver === LOCAL_PATH ? nodeFor([now, then], facts.nodes) : undefined;
  if (driver === LOCAL_PATH && node === undefined) return 'no node is ready to take its files';

  const id = facts.newVolume(name);
  // The claim may have grown between the snapshot of its volume and the backup of the objects.
  const asked = Number(quantityValue(parseQuantity(claim.spec?.resources?.requests?.['storage'] ?? '0')));
  const bytes = Math.max(driver === REPLICATED ? content.bytes : 0, Math.ceil(asked / MEBIBYTE) * MEBIBYTE);
  // Protection that was added since the backup is kept.
  const isRetained = [then, now].some((one) => one !== undefined && policyOf(one) === 'Retain');
  const copies = Math.max(
    facts.backup.copies.get(from) ?? 2,
    facts.copies.get(now?.spec?.csi?.volumeHandle ?? '') ?? 0,
  );
  const { labels } = then.metadata;
  const nodeName = node?.metadata.name ?? '';
  const host = { key: HOSTNAME_LABEL, operator: 'In', values: [node?.metadata.labels?.[HOSTNAME_LABEL] ?? nodeName] };
  const volume: PersistentVolume = {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: {
      name: id,
      ...(labels && { labels }),
      annotations: {
        [PROVISIONED_BY_ANNOTATION]: driver,
        [FILLED_BY_RESTORE]: '',
        ...(node && { [DIRECTORY_USED]: 'yes' }),
      },
      finalizers: [VOLUME_PROTECTION, node === undefined ? CSI_FINALIZER : DIRECTORY_FINALIZER],
    },
    spec: {
      ...spec,
      capacity: { storage: formatQuantity({ ...parseQuantity(bytes), format: 'BinarySI' }) },
      persistentVolumeReclaimPolicy: isRetained && !facts.isQuiet ? 'Retain' : 'Delete',
      claimRef: parkedRef('filling', facts.to, name),
      csi: {
        driver,
        volumeHandle: id,
        ...(fsType && { fsType }),
        ...(node && { volumeAttributes: { [NODE_ATTRIBUTE]: nodeName } }),
      },
      ...(node && { nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [host] }] } } }),
    },
  };
  const shared = claim.spec?.accessModes?.some((mode) => mode === 'ReadWriteMany' || mode === 'ReadOnlyMany') === true;
  const to = { id, bytes, copies, shared, ...(node && { node: nodeName }) };
  return { type: 'fill', claim: name, from, volume, to, cutAt: content.cutAt, usedBytes: content.usedBytes };
}

/** Where the directory is or was, so that a Pod with further directories finds them all; else the first node that takes Pods. */
function nodeFor(volumes: readonly (PersistentVolume | undefined)[], nodes: readonly Node[]): Node | undefined {
  const homes = volumes.map((volume) => volume?.spec?.csi?.volumeAttributes?.[NODE_ATTRIBUTE]);
  const [home] = homes.flatMap((name) => nodes.find(({ metadata }) => metadata.name === name) ?? []);
  return home ?? nodes.find(({ spec }) => spec?.unschedulable !== true && (spec?.taints ?? []).length === 0);
}
