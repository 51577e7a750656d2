/**
 * Lists the workloads of the application under test from the cluster's API, and patches them. The manifests are not
 * enough, since a chart or an operator may create workloads.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { type RunControl, runEndError } from '#src/lab/application/run-control.ts';
import { APPLICATION_START_MS } from '#src/lab/application/run.ts';
import { type ApplicationWorkload, groupIntoWorkloads } from '#src/lab/manifests/workloads.ts';
import { ResourceDiscovery } from '#src/lab/story/discovery.ts';
import { serverSideApplyRequest } from '#src/lab/story/manifests.ts';
import type { LabApiConnection } from '../api-connection.ts';
import { testbedNowMs } from './cluster-notes.ts';

const APPS = { Deployment: 'deployments', StatefulSet: 'statefulsets', DaemonSet: 'daemonsets' };

export async function listWorkloads(api: LabApiConnection): Promise<ApplicationWorkload[]> {
  const listKind = async (apiVersion: string, kind: string, plural: string): Promise<Deployment[]> =>
    (await api.list<Deployment>(`/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}/${plural}`)).map((one) => ({
      ...one,
      apiVersion,
      kind,
    }));
  const owners = await Promise.all([
    ...Object.entries(APPS).map(([kind, plural]) => listKind('apps/v1', kind, plural)),
    listKind('apps/v1', 'ReplicaSet', 'replicasets'),
    listKind('v1', 'ReplicationController', 'replicationcontrollers'),
  ]);
  return groupIntoWorkloads({
    owners: owners.flat(),
    pods: await api.list('/api/v1/pods'),
    services: await api.list('/api/v1/services'),
    budgets: await api.list('/apis/policy/v1/poddisruptionbudgets'),
    autoscalers: await api.list('/apis/autoscaling/v2/horizontalpodautoscalers'),
  });
}

/**
 * Applies parts of objects as `kubectl apply --server-side` does, and waits for the rollouts. So what an earlier patch
 * of the same object had, and this one lacks, is taken back.
 * @throws those of RUN_END_CODES.
 */
export async function applyPatch(
  api: LabApiConnection,
  patch: readonly KubeObject[],
  control: RunControl,
): Promise<void> {
  const discovery = new ResourceDiscovery({ remedy: 'check the name' });
  const client = { send: api.send.bind(api), time: { nowMs: testbedNowMs, sleep: (ms: number) => control.sleep(ms) } };
  for (const object of patch) {
    try {
      const resource = await discovery.find(client, object.kind ?? '', object.apiVersion);
      await api.require(...serverSideApplyRequest(object, resource, 'kontiki-patch'));
    } catch (error) {
      throw runEndError(
        'experiment',
        `the patch of ${object.kind}/${object.metadata?.name} fails: ${errorMessageOf(error)}`,
      );
    }
  }
  const wait = { what: 'the patch', failure: 'the patch was not rolled out', blame: 'nobody' } as const;
  await control.until({ ...wait, limitMs: APPLICATION_START_MS }, async () => {
    const leaving = (await api.list<Pod>('/api/v1/pods')).find(({ metadata }) => metadata.deletionTimestamp);
    const rolling = (await listWorkloads(api)).find(
      ({ object }) =>
        object && patch.some((one) => one.metadata?.name === object.metadata.name) && !isRolledOut(object),
    );
    return rolling ? `${rolling.kind}/${rolling.name} rolls out` : leaving && `the Pod ${leaving.metadata.name} stops`;
  });
}

function isRolledOut({ metadata, spec, status }: Deployment): boolean {
  const counts = (status ?? {}) as Record<string, number | undefined>;
  const wanted = counts['desiredNumberScheduled'] ?? spec?.replicas ?? 1;
  const updated = counts['updatedReplicas'] ?? counts['updatedNumberScheduled'] ?? counts['fullyLabeledReplicas'];
  const ready = counts['readyReplicas'] ?? counts['numberReady'];
  const all = counts['replicas'] ?? wanted;
  return (
    status?.observedGeneration === metadata.generation && [updated, ready, all].every((count = 0) => count === wanted)
  );
}
