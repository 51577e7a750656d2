/** Creates the Namespace that holds all objects of a `kontiki check` run, and removes it together with its volumes. */
import { hostname } from 'node:os';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { requestFailureReason } from '#src/base/http-errors.ts';
import type { AdminApiClient } from './api.ts';
import { createClusterCheckObject, retryUntilDeadline, type ClusterCheckRun } from './run.ts';

export const CLUSTER_CHECK_NAMESPACE_PREFIX = 'kontiki-check-';
const NAMESPACES = '/api/v1/namespaces';
export const PERSISTENT_VOLUMES_PATH = '/api/v1/persistentvolumes';
const LABEL = 'kontiki/check';
/** The annotation that identifies the `kontiki check` process, as HOST/PID. */
const OWNER = 'kontiki/check-by';
const EXPIRES = 'kontiki/check-until';

export async function createClusterCheckNamespace(run: ClusterCheckRun): Promise<void> {
  // Use the `privileged` Pod Security level: the cluster's default may be `restricted`, which demands a profile that
  // the process runtime rejects.
  const security = ['enforce', 'warn', 'audit'].map(
    (mode) => [`pod-security.kubernetes.io/${mode}`, 'privileged'] as const,
  );
  await createClusterCheckObject(run, NAMESPACES, {
    apiVersion: 'v1',
    kind: 'Namespace',
    metadata: {
      name: run.namespace,
      labels: { [LABEL]: 'true', ...Object.fromEntries(security) },
      annotations: {
        [OWNER]: `${hostname()}/${process.pid}`,
        [EXPIRES]: new Date(Date.now() + run.lifeSeconds * 1000).toISOString(),
      },
    },
  });
}

/**
 * Lists the Namespaces left behind by `kontiki check` runs that were killed. Namespaces of runs that are still in
 * progress are excluded.
 */
export async function listAbandonedCheckNamespaces(api: AdminApiClient): Promise<string[]> {
  const all = await api.list<Namespace>(`${NAMESPACES}?labelSelector=${LABEL}`);
  return all.flatMap(({ metadata: { name = '', annotations = {} } }) => {
    const [host, pid] = annotations[OWNER]?.split('/') ?? [];
    const isOver =
      Date.parse(annotations[EXPIRES] ?? '') < Date.now() || (host === hostname() && !isRunning(Number(pid)));
    return name.startsWith(CLUSTER_CHECK_NAMESPACE_PREFIX) && isOver ? [name] : [];
  });
}

function isRunning(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'ESRCH';
  }
}

/**
 * Deletes the Namespace and waits until it and its volumes are gone, even after an interruption. Returns a description
 * of each leftover.
 */
export async function removeClusterCheckNamespace(
  api: AdminApiClient,
  name: string,
  timeoutMs: number,
): Promise<string[]> {
  const waiting = { deadlineMs: performance.now() + timeoutMs, signal: new AbortController().signal };
  let isDeleted = false;
  try {
    await retryUntilDeadline(waiting, async () => {
      const isThere = await api.text(isDeleted ? 'GET' : 'DELETE', `${NAMESPACES}/${name}`).then(
        () => true,
        (error: unknown) => {
          if (isKontikiError(error, 'CLI_NOT_FOUND') || isKontikiError(error, 'CLI_EXISTS'))
            return error.code === 'CLI_EXISTS';
          throw error;
        },
      );
      isDeleted = true;
      // Force-delete the Pods, since Pods on a dead node would block the Namespace's deletion until the node returns.
      // Its kubelet then removes their containers.
      if (isThere && performance.now() > waiting.deadlineMs - timeoutMs / 2)
        await api.text('DELETE', `${NAMESPACES}/${name}/pods?gracePeriodSeconds=0`);
      const volumes = await releaseVolumes(api, name);
      if (isThere) throw new Error(`'kontiki why namespace/${name}' says what it waits for`);
      if (volumes.length > 0) throw new Error(`it is gone, but not its PersistentVolumes ${volumes.join(', ')}`);
    });
    return [];
  } catch (error) {
    const remedy = isDeleted
      ? 'the cluster is still deleting it'
      : `the next check removes it, or 'kubectl delete namespace ${name}'`;
    return [`the namespace ${name}: ${requestFailureReason(error)}; ${remedy}`];
  }
}

/**
 * Returns the names of the volumes provisioned for the Namespace, and makes sure that they are deleted with their
 * claims even if their StorageClass retains volumes.
 */
async function releaseVolumes(api: AdminApiClient, namespace: string): Promise<string[]> {
  const { items } = await api.get<{ items: PersistentVolume[] }>(PERSISTENT_VOLUMES_PATH);
  // A volume that the check did not create is never touched.
  const own = items.filter(
    ({ metadata, spec }) =>
      spec?.claimRef?.namespace === namespace && metadata.name?.endsWith(spec.claimRef.uid ?? '/'),
  );
  for (const { metadata, spec } of own)
    if (spec?.persistentVolumeReclaimPolicy !== 'Delete')
      await api.text('PATCH', `${PERSISTENT_VOLUMES_PATH}/${metadata.name}`, {
        spec: { persistentVolumeReclaimPolicy: 'Delete' },
      });
  return own.map(({ metadata }) => metadata.name ?? '');
}
