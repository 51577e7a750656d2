/**
 * The conformance table's rows for [sig-apps]. These tests need a controller, and run in virtual time with Pods that
 * become ready.
 */
import type { Row } from './table.ts';

const row = (name: string, checks: string[], skips: string[] = []): Row => ({ name, checks, skips });
const SERVED = 'that the containers answer';

export const DEPLOYMENT_ROWS = {
  rolling: row('[sig-apps] Deployment RollingUpdateDeployment should delete old pods and create new ones', [
    'a ReplicaSet that was there is adopted and emptied; the new one has the next revision, past 2^53',
  ]),
  recreate: row('[sig-apps] Deployment RecreateDeployment should delete old pods and create new ones', [
    'at no time Pods of both templates',
  ]),
  history: row('[sig-apps] Deployment deployment should delete old replica sets', [
    'revisionHistoryLimit 0: the old one goes when the rollout is complete',
  ]),
  rollover: row('[sig-apps] Deployment deployment should support rollover', [
    'a third template while the second cannot start: only the third has Pods at the end',
  ]),
  proportional: row('[sig-apps] Deployment deployment should support proportional scaling', [
    '10 replicas, 3 more and 2 fewer allowed: 8 and 5 in a rollout that is stuck; scaled to 30: 20 and 13',
  ]),
  status: row('[sig-apps] Deployment should validate Deployment Status endpoints', [
    'a condition by update and by patch of /status stays beside those of the controller',
  ]),
} satisfies Record<string, Row>;

export const REPLICA_ROWS = {
  setServes: row(
    '[sig-apps] ReplicaSet should serve a basic image on each replica with a public image',
    ['as many Pods as replicas, running'],
    [SERVED],
  ),
  setAdopts: row('[sig-apps] ReplicaSet should adopt matching pods on creation and release no longer matching pods', [
    'the Pod gets its owner, and loses it with the label; another comes',
  ]),
  setScales: row('[sig-apps] ReplicaSet Replicaset should have a working scale subresource', [
    'update and patch of /scale; its Pods follow',
  ]),
  setPatched: row('[sig-apps] ReplicaSet Replace and Patch tests', [
    'scaled to 2, then patched with labels, replicas, image and grace period; 3 Pods run',
  ]),
  setStatus: row('[sig-apps] ReplicaSet should validate Replicaset Status endpoints', [
    'a condition by update and by patch of /status stays',
  ]),
  controllerServes: row(
    '[sig-apps] ReplicationController should serve a basic image on each replica with a public image',
    ['as many Pods as replicas, running'],
    [SERVED],
  ),
  controllerAdopts: row('[sig-apps] ReplicationController should adopt matching pods on creation', [
    'the Pod gets its owner',
  ]),
  controllerReleases: row('[sig-apps] ReplicationController should release no longer matching pods', [
    'the Pod loses its owner with the label',
  ]),
  controllerQuota: row(
    '[sig-apps] ReplicationController should surface a failure condition on a common issue like exceeded quota',
    ['ReplicaFailure while a quota of 2 Pods refuses the third; gone when 2 are wanted'],
  ),
} satisfies Record<string, Row>;

export const DISRUPTION_ROWS = {
  create: row('[sig-apps] DisruptionController should create a PodDisruptionBudget', [
    'create, update, patch, delete; each is processed',
  ]),
  observe: row('[sig-apps] DisruptionController should observe PodDisruptionBudget status updated', [
    'disruptionsAllowed follows the Pods',
  ]),
  status: row('[sig-apps] DisruptionController should update/patch PodDisruptionBudget status', [
    'disruptedPods by update and by patch of /status',
  ]),
  block: row('[sig-apps] DisruptionController should block an eviction until the PDB is updated to allow it', [
    '429 with its cause; after an update, and after a patch, of the budget it goes',
  ]),
} satisfies Record<string, Row>;

export const APPS_ROWS: Row[] = [DEPLOYMENT_ROWS, REPLICA_ROWS, DISRUPTION_ROWS].flatMap((rows) => Object.values(rows));
