/**
 * Tests a backup in the cluster itself: a namespace is restored beside its original, its Pods must become ready, and all of
 * it is deleted again. The copy has one low-priority Pod per workload, no ingress, and egress only to its own Pods and DNS.
 * Objects that act by themselves, such as CronJobs, are left out.
 * Read next: rehearsal-copy.ts.
 */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Namespace } from '#src/api/objects/namespace.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Service } from '#src/api/objects/service.ts';
import {
  DEPLOYMENTS,
  NAMESPACES,
  NETWORK_POLICIES,
  NODES,
  SERVICES,
  STATEFUL_SETS,
  STORAGE_CLASSES,
  type ResourceRef,
} from '#src/api/resources.ts';
import { LOCAL_PATH_DRIVER } from '#src/api/volume-binding.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { pause } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Dataplane } from '#src/base/ports/dataplane.ts';
import type { Client } from '#src/client/client.ts';
import { NODE_SUBNETS_ANNOTATION } from '#src/network/node-facts.ts';
import { RESTORE_REHEARSAL_CLASS_NAME } from './rehearsal-copy.ts';
import { listUnreadyWorkloads } from '../restore/readiness.ts';
import type { RestoreService } from '../restore/restores.ts';
import { RESTORE_REHEARSAL_NAMESPACE } from '../format/backup-names.ts';

export const RESTORE_REHEARSAL_RPC = 'backups.rehearse';
const READY_MS = 600_000;
const GONE_MS = 300_000;
const POLL_MS = 2000;
/** The size limit for volumes in a restore rehearsal. Larger volumes would take space from running workloads. */
const VOLUME_BYTES_MAX = 20 * 1024 ** 3;
const PRIORITY_CLASSES: ResourceRef = { group: 'scheduling.k8s.io', version: 'v1', resource: 'priorityclasses' };
const OWN = /^(kube-|kontiki-)/;

export interface RestoreRehearsalResult {
  namespace: string;
  /** True if all Pods of the rehearsal became ready. */
  isGood: boolean;
  ms: number;
  /** The workloads that did not become ready, or the reason why nothing was rehearsed. */
  why?: string;
}

/**
 * Returns the namespace for the next restore rehearsal: the next by name after the last rehearsed namespace. Returns
 * undefined if no namespace has anything to rehearse. Workloads that were created after the backup do not count, since
 * the backup may lack their namespace.
 */
export async function nextRehearsalNamespace(
  client: Client,
  wanted: readonly string[] | true,
  last = '',
  isNewerThanBackup: (createdMs: number) => boolean = () => false,
): Promise<string | undefined> {
  const isWanted = (name: string): boolean => (wanted === true ? !OWN.test(name) : wanted.includes(name));
  const found = new Set<string>();
  for (const resource of [DEPLOYMENTS, STATEFUL_SETS])
    for (const { metadata } of (await client.list(resource, { isLean: true })).items)
      if (isWanted(metadata?.namespace ?? '') && !isNewerThanBackup(Date.parse(metadata?.creationTimestamp ?? '')))
        found.add(metadata?.namespace ?? '');
  const names = [...found].toSorted();
  return names.find((name) => name > last) ?? names[0];
}

/** Rehearses the restore of a namespace, which takes some minutes. Failures are reported in the result. */
export async function rehearseRestore(
  namespace: string,
  {
    client,
    clock,
    restores,
    dataplane,
  }: {
    client: Client;
    clock: Clock;
    restores: Pick<RestoreService, 'open'>;
    dataplane: Pick<Dataplane, 'capabilities'>;
  },
): Promise<RestoreRehearsalResult> {
  const beganMs = clock.monotonicMs();
  const resultOf = (isGood: boolean, why?: string): RestoreRehearsalResult => ({
    namespace,
    isGood,
    ms: Math.round(clock.monotonicMs() - beganMs),
    ...(why === undefined ? {} : { why }),
  });

  async function remove(): Promise<void> {
    const untilMs = clock.monotonicMs() + GONE_MS;
    for (;;) {
      try {
        const found = await client.get<Namespace>(NAMESPACES, RESTORE_REHEARSAL_NAMESPACE);
        if (found.metadata.deletionTimestamp === undefined)
          await client.delete(NAMESPACES, RESTORE_REHEARSAL_NAMESPACE);
      } catch (error) {
        if (isApiError(error, 'NotFound')) return;
        throw error;
      }
      if (clock.monotonicMs() > untilMs)
        throw new KontikiError(
          'REHEARSAL_STUCK',
          `the namespace ${RESTORE_REHEARSAL_NAMESPACE} does not go away`,
          'later',
        );
      await pause(clock, POLL_MS);
    }
  }

  async function tryOut(): Promise<RestoreRehearsalResult> {
    const open = await nodeWithoutPolicies(client, dataplane);
    if (open !== undefined)
      return resultOf(
        false,
        `${FIXED_TEXTS.rehearsalSkipped}: it needs NetworkPolicies to isolate the restored Pods, and ${open} does not enforce them`,
      );
    await remove();
    const { restore } = await restores.open(
      { namespace, to: RESTORE_REHEARSAL_NAMESPACE },
      { isQuiet: true, before: () => shield(client) },
    );
    const bytes = restore.plan.volumes.reduce((sum, { usedBytes = 0 }) => sum + usedBytes, 0);
    if (bytes > VOLUME_BYTES_MAX) {
      const [has, most] = [bytes, VOLUME_BYTES_MAX].map((one) => `${Math.ceil(one / 1024 ** 3)} GiB`);
      return resultOf(
        false,
        `${FIXED_TEXTS.rehearsalSkipped}: its volumes have ${has}, and at most ${most} are copied for this`,
      );
    }
    try {
      const troubles = await restore.run(() => undefined);
      if (troubles.length > 0) return resultOf(false, troubles.join('; '));
      const untilMs = clock.monotonicMs() + READY_MS;
      for (;;) {
        const unready = await listUnreadyWorkloads(client, RESTORE_REHEARSAL_NAMESPACE);
        if (unready.length === 0) return resultOf(true);
        if (clock.monotonicMs() > untilMs) return resultOf(false, unready.join('; '));
        await pause(clock, POLL_MS);
      }
    } finally {
      await remove();
    }
  }
  return await tryOut().catch((error: unknown) => resultOf(false, errorMessageOf(error)));
}

/** Returns the name of a node that does not enforce NetworkPolicies, if there is one. */
async function nodeWithoutPolicies(
  client: Client,
  dataplane: Pick<Dataplane, 'capabilities'>,
): Promise<string | undefined> {
  if ((await dataplane.capabilities()).mode === 'userspace') return 'this node';
  const { items } = await client.list<Node>(NODES, { isLean: true });
  return items.find(({ metadata }) => metadata.annotations?.[NODE_SUBNETS_ANNOTATION] === '')?.metadata.name;
}

/** Isolates the network of the rehearsal namespace. It runs before the first object is restored there. */
async function shield(client: Client): Promise<void> {
  // Allow DNS by the address of the kube-dns Service, at which every node answers queries.
  const { items } = await client.list<Service>(SERVICES, { namespace: 'kube-system' });
  const dns = items.find(({ metadata }) => metadata.name === 'kube-dns')?.spec?.clusterIPs ?? [];
  const names = dns.map((ip) => ({ ipBlock: { cidr: `${ip}/${ip.includes(':') ? 128 : 32}` } }));
  const ports = ['UDP', 'TCP'].map((protocol) => ({ protocol, port: 53 }));
  const policy = {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'NetworkPolicy',
    metadata: { name: 'rehearsal' },
    spec: {
      podSelector: {},
      policyTypes: ['Ingress', 'Egress'],
      ingress: [{ from: [{ podSelector: {} }] }],
      egress: [{ to: [{ podSelector: {} }] }, ...(names.length === 0 ? [] : [{ to: names, ports }])],
    },
  };
  await client.create(NETWORK_POLICIES, policy, { namespace: RESTORE_REHEARSAL_NAMESPACE });
  const priority = {
    apiVersion: 'scheduling.k8s.io/v1',
    kind: 'PriorityClass',
    metadata: { name: RESTORE_REHEARSAL_CLASS_NAME },
    value: -1_000_000,
    preemptionPolicy: 'Never',
    description: 'copies that show whether a backup is good',
  };
  const storage = {
    apiVersion: 'storage.k8s.io/v1',
    kind: 'StorageClass',
    metadata: { name: RESTORE_REHEARSAL_CLASS_NAME },
    provisioner: LOCAL_PATH_DRIVER,
    reclaimPolicy: 'Delete',
    volumeBindingMode: 'WaitForFirstConsumer',
  };
  for (const [resource, object] of [
    [PRIORITY_CLASSES, priority],
    [STORAGE_CLASSES, storage],
  ] as const)
    await client.create<KubeObject>(resource, object).catch((error: unknown) => {
      if (!isApiError(error, 'AlreadyExists')) throw error;
    });
}
