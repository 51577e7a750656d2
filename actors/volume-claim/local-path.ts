/** Volumes that are directories of one node. The node makes the directory when the first Pod mounts it. Pure. */
import type { Node } from '#src/api/objects/node.ts';
import type { PersistentVolume, PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import {
  DIRECTORY_FINALIZER,
  LOCAL_PATH,
  NODE_ATTRIBUTE,
  VOLUME_PROTECTION,
  ephemeralClaimName,
  strangerTo,
} from '#src/api/volume-binding.ts';
import { HOSTNAME_LABEL, PROVISIONED_BY_ANNOTATION } from '#src/api/well-known.ts';
import { setup } from 'xstate';
import type { AboutState, StateOf } from '../life.ts';
import { controllerReference } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Volume } from '#src/api/objects/volume.ts';
import { hasEnded } from '#src/api/pod-state.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { keyedLoop, type ControlLoop } from '#actors/controllers/control-loop.ts';
import { NAMESPACE } from '#actors/controllers/informers.ts';
import { LOT_WRITES_MAX } from '#actors/controllers/define-controller.ts';
import { split, VOLUME_CLAIMS } from '#src/api/resources.ts';
import { objectKey } from '#src/client/object-copy.ts';

const MODES = ['ReadWriteOnce', 'ReadWriteOncePod'];

/** The reason why no volume can be made; undefined: it can. */
export function refusalOf({ spec = {} }: PersistentVolumeClaim, node: Node | undefined): string | undefined {
  const wrong = (spec.accessModes ?? []).find((mode) => !MODES.includes(mode));
  if (wrong !== undefined)
    return `accessModes has ${wrong}, but a directory is on one node only; ask for ReadWriteOnce, or for the class 'replicated'`;
  if (spec.volumeMode === 'Block') return 'volumeMode is Block, but a directory is a Filesystem';
  if (spec.selector !== undefined) return 'claim.spec.selector is not supported for dynamic provisioning';
  if ((spec.dataSource ?? spec.dataSourceRef) !== undefined)
    return 'dataSource is not supported: a directory begins empty; name a class of a CSI driver';
  if (node !== undefined) return undefined;
  return "no node is chosen; the class's volumeBindingMode has to be WaitForFirstConsumer";
}

export function volumeOf(claim: PersistentVolumeClaim, node: Node, storageClass: StorageClass): PersistentVolume {
  const { namespace = '', name = '', uid = '', resourceVersion = '' } = claim.metadata;
  const volume = `pvc-${uid}`;
  const nodeName = node.metadata.name ?? '';
  const host = node.metadata.labels?.[HOSTNAME_LABEL] ?? nodeName;
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: {
      name: volume,
      annotations: { [PROVISIONED_BY_ANNOTATION]: LOCAL_PATH },
      finalizers: [VOLUME_PROTECTION, DIRECTORY_FINALIZER],
    },
    spec: {
      capacity: { storage: claim.spec?.resources?.requests?.['storage'] ?? '0' },
      accessModes: claim.spec?.accessModes ?? [],
      volumeMode: 'Filesystem',
      storageClassName: storageClass.metadata.name ?? '',
      persistentVolumeReclaimPolicy: storageClass.reclaimPolicy ?? 'Delete',
      claimRef: { apiVersion: 'v1', kind: 'PersistentVolumeClaim', namespace, name, uid, resourceVersion },
      csi: { driver: LOCAL_PATH, volumeHandle: volume, volumeAttributes: { [NODE_ATTRIBUTE]: nodeName } },
      nodeAffinity: {
        required: {
          nodeSelectorTerms: [{ matchExpressions: [{ key: HOSTNAME_LABEL, operator: 'In', values: [host] }] }],
        },
      },
    },
  };
}

/** The life of a PersistentVolumeClaim: once it has been bound it never asks for another volume. */
export const claimMachine = setup({ types: { meta: {} as AboutState } }).createMachine({
  id: 'persistentVolumeClaim',
  initial: 'pending',
  states: {
    pending: {
      meta: { waitsFor: 'a matching volume' },
      on: { CLASS_WAITS_FOR_POD: 'waitingForPod', VOLUME_FOUND: 'binding', DELETED: 'ending' },
    },
    waitingForPod: {
      meta: { waitsFor: 'a Pod that uses it' },
      on: { POD_SCHEDULED: 'pending', VOLUME_FOUND: 'binding', DELETED: 'ending' },
    },
    binding: {
      meta: { waitsFor: 'its volume to be bound' },
      on: { BOUND: 'bound', VOLUME_TAKEN: 'pending', DELETED: 'ending' },
    },
    bound: { meta: { isSettled: true }, on: { MORE_REQUESTED: 'growing', VOLUME_GONE: 'lost', DELETED: 'ending' } },
    growing: {
      meta: { waitsFor: 'its volume to grow' },
      on: { GROWN: 'bound', VOLUME_GONE: 'lost', DELETED: 'ending' },
    },
    lost: { meta: { waitsFor: 'its volume, which is gone' }, on: { VOLUME_FOUND: 'bound', DELETED: 'ending' } },
    ending: { meta: { waitsFor: 'the Pods that use it to be deleted' } },
  },
});

export type ClaimState = StateOf<typeof claimMachine>;

/** Volumes that a Pod describes whole, with the claim (`ephemeral`): each gets a claim that is the Pod's and goes with it. */
export function makeEphemeralClaims(context: ControllerContext): ControlLoop {
  const { informers, write } = context;
  const claims = informers.whole<PersistentVolumeClaim>(VOLUME_CLAIMS);

  const claimOf = (pod: Pod, volume: Volume): PersistentVolumeClaim | undefined =>
    claims.get(pod.metadata.namespace, ephemeralClaimName(pod, volume));

  /** The Pod's volumes that have no claim, or one that is not the Pod's. */
  const lackingOf = (pod: Pod): Volume[] => {
    if (pod.metadata.deletionTimestamp !== undefined || hasEnded(pod)) return [];
    return (pod.spec?.volumes ?? []).filter((volume) => {
      if (volume.ephemeral?.volumeClaimTemplate === undefined) return false;
      const claim = claimOf(pod, volume);
      return claim === undefined || strangerTo(pod, claim) !== undefined;
    });
  };

  const handle = async (key: string, term: number): Promise<void> => {
    const pod = informers.pods.get(...split(key));
    if (pod === undefined) return;
    for (const volume of lackingOf(pod)) {
      const there = claimOf(pod, volume);
      const message = there && strangerTo(pod, there);
      if (message === undefined) {
        const object = claimFor(pod, volume);
        const namespace = pod.metadata.namespace ?? '';
        await write(term, { verb: 'create', resource: VOLUME_CLAIMS, namespace, object });
      } else {
        const note = { type: 'Warning' as const, reason: 'FailedBinding', message };
        context.recorder('ephemeral-volume').record({ ...pod, apiVersion: 'v1', kind: 'Pod' }, note);
      }
    }
  };

  const loop = keyedLoop(context, {
    name: 'ephemeral-claims',
    workers: LOT_WRITES_MAX,
    keys: () =>
      informers.pods
        .list()
        .filter((pod) => lackingOf(pod).length > 0)
        .map(objectKey),
    handle,
    // A claim that is there already will be seen in a moment.
    outdated: ['Conflict', 'NotFound', 'AlreadyExists'],
  });
  informers.pods.onChange((type, pod) => {
    if (type !== 'DELETED' && lackingOf(pod).length > 0) loop.look(objectKey(pod));
  });
  claims.onChange((type, { metadata }) => {
    if (type !== 'DELETED') return;
    // The deleted claim may have taken the name that a Pod's claim needs.
    for (const pod of informers.pods.byIndex(NAMESPACE, metadata.namespace ?? ''))
      if (lackingOf(pod).length > 0) loop.look(objectKey(pod));
  });
  return loop;
}

function claimFor(pod: Pod, volume: Volume): PersistentVolumeClaim {
  const { metadata, spec } = volume.ephemeral?.volumeClaimTemplate ?? {};
  return {
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: {
      name: ephemeralClaimName(pod, volume),
      namespace: pod.metadata.namespace ?? '',
      ...(metadata?.labels === undefined ? {} : { labels: metadata.labels }),
      ...(metadata?.annotations === undefined ? {} : { annotations: metadata.annotations }),
      ownerReferences: [controllerReference({ ...pod, apiVersion: 'v1', kind: 'Pod' })],
    },
    ...(spec === undefined ? {} : { spec }),
  };
}
