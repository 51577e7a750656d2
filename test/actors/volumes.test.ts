/**
 * Tests the planners of PersistentVolumeClaims and PersistentVolumes as pure functions, for cases that are rare in a
 * healthy cluster.
 */
import test from 'ava';
import { planPersistentVolume, VOLUME_RECLAIM_DELAY_MS } from '#actors/persistent-volume/plan.ts';
import { planVolumeClaim, type VolumeClaimInput } from '#actors/volume-claim/volume-claims.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import {
  LOCAL_PATH_DRIVER,
  PV_PROTECTION_FINALIZER,
  PVC_PROTECTION_FINALIZER,
  SELECTED_NODE_ANNOTATION,
} from '#src/api/volume-binding.ts';

const claimOf = (annotations: Record<string, string>, volumeName?: string): PersistentVolumeClaim => ({
  metadata: { name: 'c', namespace: 'default', uid: 'u1', finalizers: [PVC_PROTECTION_FINALIZER], annotations },
  spec: {
    accessModes: ['ReadWriteOnce'],
    resources: { requests: { storage: '1Gi' } },
    storageClassName: 'local-path',
    ...(volumeName === undefined ? {} : { volumeName }),
  },
});
const volumeOf = (uid: string, change: Partial<PersistentVolume> = {}): PersistentVolume => ({
  metadata: { name: 'v', finalizers: [PV_PROTECTION_FINALIZER] },
  spec: {
    accessModes: ['ReadWriteOnce'],
    capacity: { storage: '1Gi' },
    storageClassName: 'local-path',
    persistentVolumeReclaimPolicy: 'Delete',
    csi: { driver: LOCAL_PATH_DRIVER, volumeHandle: 'pvc-u1' },
    claimRef: { name: 'c', namespace: 'default', uid },
  },
  ...change,
});
const storageClass = {
  metadata: { name: 'local-path' },
  provisioner: LOCAL_PATH_DRIVER,
  volumeBindingMode: 'WaitForFirstConsumer',
};
const BOUND = { 'pv.kubernetes.io/bind-completed': 'yes' };

for (const [name, facts, state, intent] of [
  ["the claim's volume is gone", { claim: claimOf(BOUND, 'v') }, 'lost', undefined],
  ['a bound claim names no volume', { claim: claimOf(BOUND), volumes: [volumeOf('u1')] }, 'lost', undefined],
  [
    "the claim's volume is bound to another claim",
    { claim: claimOf(BOUND, 'v'), volume: volumeOf('u2') },
    'lost',
    undefined,
  ],
  [
    'the leader stopped after binding the volume but before binding the claim',
    { claim: claimOf({}), volumes: [volumeOf('u1')] },
    'binding',
    'bindClaim',
  ],
  [
    'the volume belongs to an earlier claim of the same name',
    { claim: claimOf({}), volumes: [volumeOf('u0')] },
    'waitingForPod',
    undefined,
  ],
  [
    'the selected node has left the cluster',
    { claim: claimOf({ [SELECTED_NODE_ANNOTATION]: 'n9' }) },
    'pending',
    'forgetNode',
  ],
] as const) {
  test(`planVolumeClaim returns the state ${state} when ${name}`, (t) => {
    const rest: Omit<VolumeClaimInput, 'claim'> = {
      volumes: [],
      volume: undefined,
      storageClass,
      node: undefined,
      isUsed: false,
    };
    const plan = planVolumeClaim({ ...rest, ...facts }, { nowMs: 0 });
    t.is(plan.state, state);
    t.is(plan.intents[0]?.kind, intent);
  });
}

test('planPersistentVolume deletes a Released volume only after a delay, and rebinds it if its claim turns out to exist', (t) => {
  const status = { phase: 'Released', lastPhaseTransitionTime: '2026-01-01T00:00:00Z' };
  const volume = volumeOf('u1', { status });
  const releasedMs = Date.parse(status.lastPhaseTransitionTime);
  const gone = { volume, claim: undefined, isNodeGone: false };
  t.like(planPersistentVolume(gone, { nowMs: releasedMs + 1 }), {
    intents: [],
    wakeAfterMs: VOLUME_RECLAIM_DELAY_MS - 1,
  });
  t.deepEqual(planPersistentVolume(gone, { nowMs: releasedMs + VOLUME_RECLAIM_DELAY_MS }).intents, [
    { kind: 'deleteVolume' },
  ]);
  const back = planPersistentVolume(
    { ...gone, claim: claimOf(BOUND, 'v') },
    { nowMs: releasedMs + VOLUME_RECLAIM_DELAY_MS },
  );
  t.like(back, { intents: [], status: { phase: 'Bound' } });
});

test('planPersistentVolume marks a Released volume that no provisioner created as Failed instead of deleting its data', (t) => {
  const { csi: _csi, ...spec } = volumeOf('u1').spec ?? {};
  const volume = volumeOf('u1', { spec: { ...spec, hostPath: { path: '/x' } }, status: { phase: 'Released' } });
  const plan = planPersistentVolume({ volume, claim: undefined, isNodeGone: false }, { nowMs: 0 });
  t.like(plan, { intents: [], status: { phase: 'Failed', reason: 'VolumeFailedDelete' } });
});
