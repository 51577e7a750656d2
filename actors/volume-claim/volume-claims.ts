/**
 * The PersistentVolumeClaim controller, which finds or provisions a volume for each claim. `planVolumeClaim` makes the
 * decisions.
 */
import type { ReconcileWakeSource } from '#actors/controllers/wakes.ts';
import { BOUND_BY_CONTROLLER_ANNOTATION } from '#actors/persistent-volume/plan.ts';
import { VOLUME_CLAIM_STATES, type VolumeClaimState } from '#actors/volume-claim/life.ts';
import { buildLocalPathVolume, localPathRejectionReason } from '#actors/volume-claim/local-path.ts';
import { CSI_SIDECARS_ANNOTATION } from '#src/api/csi-volumes.ts';
import type { PersistentVolume, PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import { isApiError } from '#src/api/api-error.ts';
import { localPathOf } from '#src/api/local-path.ts';
import {
  findMatchingVolume,
  isClaimBound,
  isVolumeReservedFor,
  LOCAL_PATH_DRIVER,
  NO_PROVISIONER,
  PVC_PROTECTION_FINALIZER,
  SELECTED_NODE_ANNOTATION,
  storageClassNameOf,
  volumeClaimNamesOf,
  volumeMismatchReason,
  volumeRefersToClaim,
  waitsForFirstConsumer,
} from '#src/api/volume-binding.ts';
import { findCondition, deepEqual } from '#src/api/object.ts';
import { parseQuantity, compareQuantity } from '#src/api/quantity.ts';
import { claimDataSourceOf, VOLUME_SNAPSHOTS } from '#src/api/snapshots.ts';
import { OWNER_CLUSTER_LABEL } from '#src/api/well-known.ts';
import type { Write } from '#src/client/client.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { watchCsiDrivers, isResourceExhausted, chooseCsiDriverNode } from '#actors/controllers/csi/calls.ts';
import { nodeTopologyRequirements, provisionCsiVolume } from '#actors/controllers/csi/create-volume.ts';
import { expandCsiVolume } from '#actors/controllers/csi/expand-volume.ts';
import { isHandledByCsiSidecar } from '#actors/controllers/csi/sidecars.ts';
import { defineController } from '#actors/controllers/define-controller.ts';
import { BY_NAMESPACE_INDEX, BY_VOLUME_SOURCE_INDEX, type Informers } from '#actors/controllers/informers.ts';
import {
  CSI_NODES,
  PERSISTENT_VOLUMES,
  STORAGE_CLASSES,
  VOLUME_ATTACHMENTS,
  VOLUME_CLAIMS,
} from '#src/api/resources.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PlannedEvent, ReconcilePlan, ReconcilePlanContext } from '../plan.ts';
import { defaultStorageClassName, hasUnsetStorageClass } from '#src/api/default-class.ts';
import { namespacedCacheKey, objectCacheKey } from '#src/client/object-copy.ts';

const BIND_COMPLETED = 'pv.kubernetes.io/bind-completed';
const PROVISIONER = 'volume.kubernetes.io/storage-provisioner';
/** The age from which a claim that waits for a driver's sidecar gets advice. */
const SIDECAR_ANSWER_MS = 30_000;

export interface VolumeClaimInput {
  claim: PersistentVolumeClaim;
  /** All PersistentVolumes of the cluster. They are needed only while the claim is unbound. */
  volumes: readonly PersistentVolume[];
  /** The volume that the claim names. */
  volume: PersistentVolume | undefined;
  storageClass: StorageClass | undefined;
  /** The default class of the cluster, for a claim that was created without one. */
  defaultClass?: string | undefined;
  /** The node that the scheduler chose. */
  node: Node | undefined;
  /**
   * The nodes through which the CSI driver is called to create and expand volumes, if no sidecar does so. Undefined if
   * another provisioner, or no provisioner, is responsible.
   */
  maker?: {
    readonly create?: string | undefined;
    readonly expand?: string | undefined;
    /** True if Kontiki could create the volume, but leaves that to the driver's sidecar. */
    readonly isLeftToSidecar?: boolean;
  };
  /** True if scheduled Pods use the claim. This matters when the claim is being deleted. */
  isUsed: boolean;
  /** The name of a Pod that uses the claim and has no node yet. */
  waitingPod?: (() => string | undefined) | undefined;
}

type ClaimIntent =
  | { readonly kind: 'protectClaim' }
  | { readonly kind: 'releaseClaim' }
  | { readonly kind: 'assignClass'; readonly name: string }
  | { readonly kind: 'bindClaim'; readonly volume: PersistentVolume }
  /** Creates a local-path volume that is already bound to the claim. */
  | { readonly kind: 'provision'; readonly node: Node; readonly storageClass: StorageClass }
  /** Creates a volume, already bound to the claim, by calling the CSI driver through a node. */
  | { readonly kind: 'createVolume'; readonly node: string; readonly storageClass: StorageClass }
  | { readonly kind: 'growVolume'; readonly node: string; readonly volume: PersistentVolume }
  /** Sets the annotation that asks an external provisioner to create the volume. */
  | { readonly kind: 'askProvisioner'; readonly provisioner: string }
  /** Removes the selected node, so that the scheduler chooses again. */
  | { readonly kind: 'forgetNode' };

type ClaimPlan = ReconcilePlan<ClaimIntent, VolumeClaimState>;

/**
 * Plans a PersistentVolumeClaim: finds or provisions a volume, and binds the two to each other. Pure. After
 * kubernetes/pkg/controller/volume/persistentvolume, 1.36.
 */
export function planVolumeClaim(facts: VolumeClaimInput, { nowMs }: ReconcilePlanContext): ClaimPlan {
  const { claim, volume, isUsed } = facts;
  const { metadata, spec = {} } = claim;
  const isProtected = (metadata.finalizers ?? []).includes(PVC_PROTECTION_FINALIZER);
  if (metadata.deletionTimestamp !== undefined)
    return { state: 'ending', intents: isProtected && !isUsed ? [{ kind: 'releaseClaim' }] : [] };
  const isComplete = metadata.annotations?.[BIND_COMPLETED] !== undefined;
  const state = isComplete ? 'bound' : 'binding';
  if (!isProtected) return { state, intents: [{ kind: 'protectClaim' }] };
  if ((spec.volumeName ?? '') === '') {
    // A claim propagated from another cluster carries that cluster's annotations, but needs its own volume.
    if (!isComplete || metadata.labels?.[OWNER_CLUSTER_LABEL] !== undefined) return planUnbound(facts, nowMs);
    const message = `Bound claim has lost reference to PersistentVolume. Set spec.volumeName, or remove the annotation ${BIND_COMPLETED} to get a new, empty volume.`;
    return lost(claim, 'ClaimLost', message);
  }
  if (volume === undefined) {
    const message = 'Bound claim has lost its PersistentVolume. Data on the volume is lost!';
    return isComplete ? lost(claim, 'ClaimLost', message) : pending();
  }
  if (volume.spec?.claimRef !== undefined && !volumeRefersToClaim(volume, claim)) {
    const message = 'Two claims are bound to the same volume, this one is bound incorrectly';
    if (isComplete) return lost(claim, 'ClaimMisbound', message);
    return pending(warning('FailedBinding', `volume "${spec.volumeName}" already bound to a different claim.`));
  }
  if (!isComplete || volume.spec?.claimRef?.uid !== metadata.uid) {
    // A pair that names each other is never compared, as in Kubernetes: the claim may have been given the default class.
    const why = isComplete || volume.spec?.claimRef !== undefined ? undefined : volumeMismatchReason(claim, volume);
    if (why === undefined) return { state, intents: [{ kind: 'bindClaim', volume }] };
    return pending(warning('VolumeMismatch', `Cannot bind to requested volume "${spec.volumeName}": ${why}`));
  }
  const { accessModes = [], capacity = {} } = volume.spec ?? {};
  // Keep the claim's capacity: an expanded volume is larger than its file system until the node reports the resize.
  const status = { ...claim.status, phase: 'Bound', accessModes, capacity: claim.status?.capacity ?? capacity };
  const { expand } = facts.maker ?? {};
  if (expand !== undefined && wantsMore(claim, volume) && facts.storageClass?.allowVolumeExpansion === true)
    return { state: 'growing', intents: [{ kind: 'growVolume', node: expand, volume }] };
  const isForResizer = expand === undefined && wantsMore(claim, volume) && localPathOf(volume) === undefined;
  const notes = isForResizer
    ? [normal('ExternalExpanding', 'waiting for an external controller to expand this PVC')]
    : [];
  return { state: 'bound', intents: [], notes, status: deepEqual(status, claim.status) ? undefined : status };
}

function planUnbound(
  { claim, volumes, storageClass, defaultClass, node, maker, waitingPod }: VolumeClaimInput,
  nowMs: number,
): ClaimPlan {
  const kept = volumes.find((one) => isVolumeReservedFor(one, claim));
  if (kept !== undefined) return { state: 'binding', intents: [{ kind: 'bindClaim', volume: kept }] };
  const chosen = claim.metadata.annotations?.[SELECTED_NODE_ANNOTATION];
  if (waitsForFirstConsumer(storageClass) && chosen === undefined) {
    const pod = waitingPod?.();
    const note =
      pod === undefined
        ? normal('WaitForFirstConsumer', 'waiting for first consumer to be created before binding')
        : normal('WaitForPodScheduled', `waiting for pod ${pod} to be scheduled`);
    return { state: 'waitingForPod', intents: [], notes: [note] };
  }
  // The node that the scheduler chose has left the cluster.
  if (chosen !== undefined && node === undefined) return { state: 'pending', intents: [{ kind: 'forgetNode' }] };
  const volume = findMatchingVolume(claim, volumes, { node });
  if (volume !== undefined) return { state: 'binding', intents: [{ kind: 'bindClaim', volume }] };
  const name = storageClassNameOf(claim);
  if (storageClass === undefined) {
    if (name !== '') return pending(warning('ProvisioningFailed', `storageclass.storage.k8s.io "${name}" not found`));
    if (defaultClass !== undefined) return { state: 'pending', intents: [{ kind: 'assignClass', name: defaultClass }] };
    const message = 'no persistent volumes available for this claim and no storage class is set';
    return pending(normal('FailedBinding', message));
  }
  const { provisioner } = storageClass;
  // Volume populators such as VolSync fill their own volume and then bind it to the claim, so do not provision an empty
  // volume.
  if (claimDataSourceOf(claim)?.kind === 'other')
    return pending(normal('Provisioning', 'Assuming an external populator will provision the volume'));
  // The volume that the scheduler found has meanwhile been bound to another claim.
  if (provisioner === NO_PROVISIONER && chosen !== undefined)
    return { state: 'pending', intents: [{ kind: 'forgetNode' }] };
  if (provisioner === NO_PROVISIONER)
    return pending(
      normal('FailedBinding', `no volume of the class "${name}" suits this claim, and none is made for it`),
    );
  if (provisioner !== LOCAL_PATH_DRIVER && maker?.create !== undefined)
    return { state: 'binding', intents: [{ kind: 'createVolume', node: maker.create, storageClass }] };
  if (provisioner !== LOCAL_PATH_DRIVER)
    return planForeign(claim, { provisioner, isLeftToSidecar: maker?.isLeftToSidecar === true, nowMs });
  const why = localPathRejectionReason(claim, node);
  if (why !== undefined || node === undefined)
    return pending(warning('ProvisioningFailed', `failed to provision volume with StorageClass "${name}": ${why}`));
  return { state: 'binding', intents: [{ kind: 'provision', node, storageClass }] };
}

function wantsMore(claim: PersistentVolumeClaim, volume: PersistentVolume): boolean {
  const wanted = claim.spec?.resources?.requests?.['storage'];
  const there = volume.spec?.capacity?.['storage'];
  return compareQuantity(parseQuantity(wanted ?? '0'), parseQuantity(there ?? '0')) > 0;
}

/** Plans a claim whose volume an external provisioner creates. */
function planForeign(
  { metadata }: PersistentVolumeClaim,
  { provisioner, isLeftToSidecar, nowMs }: { provisioner: string; isLeftToSidecar: boolean; nowMs: number },
): ClaimPlan {
  if (metadata.annotations?.[PROVISIONER] !== provisioner)
    return { state: 'pending', intents: [{ kind: 'askProvisioner', provisioner }] };
  const message =
    `Waiting for a volume to be created either by the external provisioner '${provisioner}' or manually by the system ` +
    'administrator. If volume creation is delayed, please verify that the provisioner is running and correctly registered.';
  const waiting = normal('ExternalProvisioning', message);
  if (!isLeftToSidecar) return pending(waiting);
  const ageMs = nowMs - Date.parse(metadata.creationTimestamp ?? '');
  if (ageMs >= 0 && ageMs < SIDECAR_ANSWER_MS) return { ...pending(waiting), wakeAfterMs: SIDECAR_ANSWER_MS - ageMs };
  const advice =
    `The claim is left to the csi-provisioner of ${provisioner}, which has not created a volume yet. If the driver has ` +
    `no sidecars, let Kontiki call it: kubectl annotate csidriver ${provisioner} ${CSI_SIDECARS_ANNOTATION}=none`;
  return pending(waiting, warning('WaitingForSidecar', advice));
}

function lost(claim: PersistentVolumeClaim, reason: string, message: string): ClaimPlan {
  if (claim.status?.phase === 'Lost') return { state: 'lost', intents: [] };
  return { state: 'lost', intents: [], status: { phase: 'Lost' }, notes: [warning(reason, message)] };
}

function pending(...notes: PlannedEvent[]): ClaimPlan {
  return { state: 'pending', intents: [], notes };
}

const normal = (reason: string, message: string): PlannedEvent => ({ type: 'Normal', reason, message });
const warning = (reason: string, message: string): PlannedEvent => ({ type: 'Warning', reason, message });

export const volumeClaimController = defineController<PersistentVolumeClaim, VolumeClaimInput, ClaimPlan, ClaimIntent>({
  kind: 'PersistentVolumeClaim',
  apiVersion: 'v1',
  resource: VOLUME_CLAIMS,
  component: 'persistentvolume-controller',
  reads: [PERSISTENT_VOLUMES, STORAGE_CLASSES, CSI_NODES, VOLUME_ATTACHMENTS],
  wakes: [byVolumes(), byClasses(), byPods(), byDrivers(), bySources()],
  observe(claim, informers) {
    const { metadata, spec } = claim;
    const volumes = informers.whole<PersistentVolume>(PERSISTENT_VOLUMES);
    const named = spec?.volumeName ?? '';
    const isEnding = metadata.deletionTimestamp !== undefined;
    const name = metadata.name ?? '';
    const copies = informers
      .whole(VOLUME_CLAIMS)
      .byIndex(BY_VOLUME_SOURCE_INDEX, `claim/${metadata.namespace}/${name}`);
    return {
      claim,
      volumes: named === '' && !isEnding ? volumes.list() : [],
      volume: named === '' ? undefined : volumes.get(undefined, named),
      storageClass: informers.whole<StorageClass>(STORAGE_CLASSES).get(undefined, storageClassNameOf(claim)),
      defaultClass: hasUnsetStorageClass(claim)
        ? defaultStorageClassName(informers.whole(STORAGE_CLASSES).list())
        : undefined,
      node: informers.nodes.get(undefined, metadata.annotations?.[SELECTED_NODE_ANNOTATION] ?? ''),
      maker: makersFor(claim, informers),
      waitingPod: () =>
        informers.pods
          .byIndex(BY_NAMESPACE_INDEX, metadata.namespace ?? '')
          .find((pod) => (pod.spec?.nodeName ?? '') === '' && volumeClaimNamesOf(pod).includes(name))?.metadata.name,
      isUsed:
        isEnding &&
        (copies.length > 0 ||
          informers.pods
            .byIndex(BY_NAMESPACE_INDEX, metadata.namespace ?? '')
            .some((pod) => (pod.spec?.nodeName ?? '') !== '' && volumeClaimNamesOf(pod).includes(name))),
    };
  },
  plan: planVolumeClaim,
  life: VOLUME_CLAIM_STATES,
  perform: {
    async protectClaim(_, { object, write }) {
      await write([patch(object, { metadata: { finalizers: [PVC_PROTECTION_FINALIZER] } })]);
    },
    async releaseClaim(_, { object, write }) {
      await write([patch(object, { metadata: { '$deleteFromPrimitiveList/finalizers': [PVC_PROTECTION_FINALIZER] } })]);
    },
    async assignClass({ name }, { object, write }) {
      await write([patch(object, { metadata: {}, spec: { storageClassName: name } })]);
    },
    async forgetNode(_, { object, write }) {
      await write([patch(object, { metadata: { annotations: { [SELECTED_NODE_ANNOTATION]: null } } })]);
    },
    async askProvisioner({ provisioner }, { object, write }) {
      const annotations = { [PROVISIONER]: provisioner, 'volume.beta.kubernetes.io/storage-provisioner': provisioner };
      await write([patch(object, { metadata: { annotations } })]);
    },
    async provision({ node, storageClass }, { object, write, note, context }) {
      const volume = buildLocalPathVolume(object, { node, nodes: context.informers.nodes.list(), storageClass });
      await write([{ verb: 'create', resource: PERSISTENT_VOLUMES, object: volume }]);
      const message = `Successfully provisioned volume ${volume.metadata.name}`;
      note({ type: 'Normal', reason: 'ProvisioningSucceeded', message });
    },
    async createVolume({ node, storageClass }, { object, write, note, context }) {
      const recordEvent = (type: 'Normal' | 'Warning', reason: string, message: string) =>
        note({ type, reason, message });
      const what = `volume for claim "${objectCacheKey(object)}"`;
      recordEvent('Normal', 'Provisioning', `the driver ${storageClass.provisioner} on ${node} is asked for a ${what}`);
      try {
        const volume = await provisionCsiVolume(context, { claim: object, storageClass, node });
        await write([{ verb: 'create', resource: PERSISTENT_VOLUMES, object: volume }]);
        recordEvent('Normal', 'ProvisioningSucceeded', `Successfully provisioned volume ${volume.metadata.name}`);
      } catch (error) {
        const name = storageClass.metadata.name ?? '';
        const why = `failed to provision volume with StorageClass "${name}": ${errorMessageOf(error)}`;
        if (!isApiError(error)) recordEvent('Warning', 'ProvisioningFailed', why);
        const chosen = object.metadata.annotations?.[SELECTED_NODE_ANNOTATION];
        const isTied =
          chosen !== undefined &&
          Object.keys(nodeTopologyRequirements(context, storageClass.provisioner, chosen)).length > 0;
        // Another node may have capacity, so let the scheduler choose again.
        if (isResourceExhausted(error) && isTied)
          await write([patch(object, { metadata: { annotations: { [SELECTED_NODE_ANNOTATION]: null } } })]);
        throw error;
      }
    },
    growVolume: expandCsiVolume,
    async bindClaim({ volume }, { object, write }) {
      // Update the volume first, conditionally. If another claim has taken it, the update is rejected and this claim is
      // replanned.
      if (volume.spec?.claimRef?.uid !== object.metadata.uid)
        await write([{ verb: 'update', resource: PERSISTENT_VOLUMES, object: claimed(volume, object) }]);
      const isOurChoice = (object.spec?.volumeName ?? '') === '';
      // Drop the selected-node annotation if the claim binds to a pre-existing volume. It is kept only if the volume
      // was provisioned for this claim.
      const wasThere =
        volume.spec?.claimRef === undefined || BOUND_BY_CONTROLLER_ANNOTATION in (volume.metadata.annotations ?? {});
      const annotations = {
        [BIND_COMPLETED]: 'yes',
        ...(isOurChoice && { [BOUND_BY_CONTROLLER_ANNOTATION]: 'yes' }),
        ...(wasThere &&
          SELECTED_NODE_ANNOTATION in (object.metadata.annotations ?? {}) && { [SELECTED_NODE_ANNOTATION]: null }),
      };
      await write([patch(object, { metadata: { annotations }, spec: { volumeName: volume.metadata.name } })]);
    },
  },
});

function claimed(volume: PersistentVolume, claim: PersistentVolumeClaim): PersistentVolume {
  const { namespace = '', name = '', uid = '', resourceVersion = '' } = claim.metadata;
  const claimRef = { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name, uid, resourceVersion };
  const annotations = { ...volume.metadata.annotations };
  if (volume.spec?.claimRef === undefined) annotations[BOUND_BY_CONTROLLER_ANNOTATION] = 'yes';
  return { ...volume, metadata: { ...volume.metadata, annotations }, spec: { ...volume.spec, claimRef } };
}

/** Builds a patch of a claim. The uid makes it a no-op for another claim of the same name. */
function patch({ metadata }: PersistentVolumeClaim, change: { metadata: object; spec?: object }): Write {
  const { namespace = '', name = '', uid = '' } = metadata;
  const body = { ...change, metadata: { uid, ...change.metadata } };
  return { verb: 'patch', resource: VOLUME_CLAIMS, namespace, name, patch: { type: 'strategic', body } };
}

function makersFor(claim: PersistentVolumeClaim, informers: Informers): NonNullable<VolumeClaimInput['maker']> {
  const { metadata, spec } = claim;
  const preferred = metadata.annotations?.[SELECTED_NODE_ANNOTATION];
  if ((spec?.volumeName ?? '') === '') {
    const storageClass = informers.whole<StorageClass>(STORAGE_CLASSES).get(undefined, storageClassNameOf(claim));
    const { provisioner: driver, allowedTopologies: allowed } = storageClass ?? {};
    if (driver === undefined || driver === LOCAL_PATH_DRIVER || driver === NO_PROVISIONER) return {};
    const create = chooseCsiDriverNode(informers, { driver, ability: 'create', preferred, allowed });
    if (create === undefined) return {};
    return isHandledByCsiSidecar(informers, driver, 'csi-provisioner') ? { isLeftToSidecar: true } : { create };
  }
  const volume = informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).get(undefined, spec?.volumeName ?? '');
  const driver = volume?.spec?.csi?.driver;
  if (volume === undefined || driver === undefined || driver === LOCAL_PATH_DRIVER || !wantsMore(claim, volume))
    return {};
  return { expand: chooseCsiDriverNode(informers, { driver, ability: 'expand', sidecar: 'csi-resizer', volume }) };
}

/** Wakes the claims that may have been waiting for a CSI driver to create or expand their volumes. */
function byDrivers(): ReconcileWakeSource {
  return (informers, wake) => {
    watchCsiDrivers(informers, () => {
      for (const claim of informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).list()) {
        const hasItsSize = claim.status?.capacity?.['storage'] === claim.spec?.resources?.requests?.['storage'];
        if (claim.status?.phase !== 'Bound' || !hasItsSize) wake(objectCacheKey(claim));
      }
    });
  };
}

function wakeUnbound(informers: Informers, wake: (key: string) => void): void {
  for (const claim of informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS).list())
    if (claim.status?.phase !== 'Bound') wake(objectCacheKey(claim));
}

/** Wakes claims when a volume changes. An available volume wakes all unbound claims. */
function byVolumes(): ReconcileWakeSource {
  return (informers, wake) => {
    informers.whole<PersistentVolume>(PERSISTENT_VOLUMES).onChange((_, volume, previous) => {
      for (const { spec } of [volume, previous ?? volume])
        if (spec?.claimRef !== undefined) wake(namespacedCacheKey(spec.claimRef.namespace, spec.claimRef.name ?? ''));
      if (volume.spec?.claimRef === undefined) wakeUnbound(informers, wake);
    });
  };
}

function byClasses(): ReconcileWakeSource {
  return (informers, wake) => {
    informers.whole(STORAGE_CLASSES).onChange(() => wakeUnbound(informers, wake));
  };
}

/**
 * Wakes claims when data sources change. A claim waits until its data source exists, and a deleted claim waits until
 * its clones are created.
 */
function bySources(): ReconcileWakeSource {
  return (informers, wake) => {
    const claims = informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS);
    const wakeCopies = (of: 'claim' | 'snapshot', namespace: string, name: string): void => {
      for (const claim of claims.byIndex(BY_VOLUME_SOURCE_INDEX, `${of}/${namespace}/${name}`))
        wake(objectCacheKey(claim));
    };
    claims.onChange((type, claim, previous) => {
      const { namespace = '', name = '' } = claim.metadata;
      const isNew = isClaimBound(claim) && (previous === undefined || !isClaimBound(previous));
      if (isNew) wakeCopies('claim', namespace, name);
      const source = claimDataSourceOf(claim);
      if (source?.kind === 'claim' && (isNew || type === 'DELETED')) wake(namespacedCacheKey(namespace, source.name));
    });
    informers.custom.follow((kind, informer) => {
      if (kind.group !== VOLUME_SNAPSHOTS.group || kind.resource !== VOLUME_SNAPSHOTS.resource) return () => undefined;
      return informer.onChange((type, { metadata }) => {
        if (type !== 'DELETED') wakeCopies('snapshot', metadata?.namespace ?? '', metadata?.name ?? '');
      });
    });
  };
}

/**
 * Wakes a Pod's claims. The deletion of the last Pod releases a terminating claim, and a claim that waits for its Pod
 * reports that Pod's name.
 */
function byPods(): ReconcileWakeSource {
  const isUnschedulable = ({ status }: Pod) => findCondition(status?.conditions, 'PodScheduled')?.status === 'False';
  return (informers, wake) => {
    informers.pods.onChange((type, pod, previous) => {
      // Wake the claims only once the scheduler has found no node, since most Pods get one at once.
      const isRefused = isUnschedulable(pod) && (previous === undefined || !isUnschedulable(previous));
      if (type === 'DELETED' || isRefused)
        for (const name of volumeClaimNamesOf(pod)) wake(namespacedCacheKey(pod.metadata.namespace, name));
    });
  };
}
