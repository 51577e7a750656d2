/**
 * Exports the state machines and state tables as data, by kind, for the dashboard's state diagrams. Only the build
 * reads this file; nodes do not.
 */
import { buildLifecycleGraph, type LifecycleGraph } from '#actors/chart.ts';
import { containerMachine } from '#actors/container/container.ts';
import { DAEMON_SET_STATES } from '#actors/daemonset/daemon-sets.ts';
import { buildLifecycle } from '#actors/life.ts';
import { CONTROLLER_STATE_MACHINES } from '#actors/lifecycles.ts';
import { NAMESPACE_STATES } from '#actors/namespace/life.ts';
import { PERSISTENT_VOLUME_STATES } from '#actors/persistent-volume/life.ts';
import { podMachine } from '#actors/pod/pod.ts';
import { DEVICE_CLAIM_STATES } from '#actors/resource-claim/resource-claims.ts';
import { SIGNING_REQUEST_STATES } from '#actors/signing-request/signing-requests.ts';
import { STATEFUL_SET_STATES } from '#actors/statefulset/life.ts';
import { VOLUME_ATTACHMENT_STATES } from '#actors/volume-attachment/plan.ts';
import { VOLUME_CLAIM_STATES } from '#actors/volume-claim/life.ts';

const LIVES = {
  Pod: podMachine,
  Container: containerMachine,
  ...CONTROLLER_STATE_MACHINES,
  CertificateSigningRequest: SIGNING_REQUEST_STATES,
  DaemonSet: DAEMON_SET_STATES,
  Namespace: NAMESPACE_STATES,
  PersistentVolume: PERSISTENT_VOLUME_STATES,
  PersistentVolumeClaim: VOLUME_CLAIM_STATES,
  ResourceClaim: DEVICE_CLAIM_STATES,
  StatefulSet: STATEFUL_SET_STATES,
  VolumeAttachment: VOLUME_ATTACHMENT_STATES,
};

export function buildLifecycleGraphs(): Record<string, LifecycleGraph> {
  return Object.fromEntries(
    Object.entries(LIVES).map(([kind, source]) => [kind, buildLifecycleGraph(buildLifecycle(source))]),
  );
}
