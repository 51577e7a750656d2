/** The state machines of objects as data, by kind, for the charts in the page. The build reads this file; nodes do not. */
import { type Graph, graphOf } from '#actors/chart.ts';
import { deploymentMachine } from '#actors/deployment/life.ts';
import { jobMachine } from '#actors/job/life.ts';
import { containerMachine } from '#actors/container/container.ts';
import { daemonSetMachine } from '#actors/daemonset/daemon-sets.ts';
import { namespaceMachine } from '#actors/namespace/life.ts';
import { nodeMachine } from '#actors/node/plan.ts';
import { volumeMachine } from '#actors/persistent-volume/life.ts';
import { podMachine } from '#actors/pod/pod.ts';
import { replicaSetMachine } from '#actors/replicaset/life.ts';
import { deviceClaimMachine } from '#actors/resource-claim/resource-claims.ts';
import { serviceMachine } from '#actors/service/life.ts';
import { signingRequestMachine } from '#actors/signing-request/signing-requests.ts';
import { statefulSetMachine } from '#actors/statefulset/life.ts';
import { attachmentMachine } from '#actors/volume-attachment/plan.ts';
import { claimMachine } from '#actors/volume-claim/life.ts';

const MACHINES = {
  Pod: podMachine,
  Container: containerMachine,
  DaemonSet: daemonSetMachine,
  Deployment: deploymentMachine,
  Job: jobMachine,
  Namespace: namespaceMachine,
  Node: nodeMachine,
  PersistentVolume: volumeMachine,
  PersistentVolumeClaim: claimMachine,
  ReplicaSet: replicaSetMachine,
  ReplicationController: replicaSetMachine,
  ResourceClaim: deviceClaimMachine,
  Service: serviceMachine,
  CertificateSigningRequest: signingRequestMachine,
  StatefulSet: statefulSetMachine,
  VolumeAttachment: attachmentMachine,
};

export function livesOfPage(): Record<string, Graph> {
  return Object.fromEntries(Object.entries(MACHINES).map(([kind, machine]) => [kind, graphOf(machine)]));
}
