/** Finds the Pods that a fault is aimed at, with their claims, and the addresses from which it cuts them off. */
import { isApiError } from '#src/api/api-error.ts';
import { type FaultTargetLister, isSparedFromFaults, listFaultTargetPods } from '#src/api/fault-target-pods.ts';
import { isPodActive } from '#src/api/pod-state.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import {
  DAEMON_SETS,
  DEPLOYMENTS,
  NODES,
  REPLICA_SETS,
  STATEFUL_SETS,
  VOLUME_CLAIMS,
  PERSISTENT_VOLUMES,
  PODS,
  SERVICES,
} from '#src/api/resources.ts';
import { labelMapMatcher } from '#src/api/selectors.ts';
import { KontikiError } from '#src/base/errors.ts';
import type { ClusterFaultKind, FaultRequest } from '#src/base/fault-request.ts';
import { countVictims, drawVictims, faultTargetNodeOf, whyNoVictims } from '#src/base/fault-targets.ts';
import type { PacketFilter } from '#src/base/ports/pod-fault-tools.ts';
import type { Client } from '#src/client/client.ts';
import { replicatedVolumeIdOf } from '../storage/volume-objects.ts';

const DISK_KINDS: readonly ClusterFaultKind[] = ['power', 'slow-disk', 'full-disk', 'disk-errors'];
const TARGETS_MAX = 250;
const RESOURCES = {
  pods: PODS,
  replicasets: REPLICA_SETS,
  deployments: DEPLOYMENTS,
  statefulsets: STATEFUL_SETS,
  daemonsets: DAEMON_SETS,
};

export interface FaultTargetPod {
  /** `NAMESPACE/NAME`. */
  name: string;
  uid: string;
  node: string;
  /** If absent: all. */
  container?: string;
  /** For a fault of the disk: the claims that it reaches, and descriptions of the other writable volumes. */
  claims: { name: string; volume: string }[];
  notReached: string[];
  /** The same storage by the names of the Pod's volumes. `memory` has those that a power cut empties. */
  volumes: Record<'hit' | 'spared' | 'memory', string[]>;
}

export const podFaultRefusal = (message: string): KontikiError =>
  new KontikiError('POD_FAULT_REFUSED', message, 'never');

/** @throws POD_FAULT_REFUSED if no running Pod matches, or if the fault could not act on them, and on them alone. */
export async function findFaultTargets(client: Client, request: FaultRequest): Promise<FaultTargetPod[]> {
  const { kind, target } = request;
  const pods = await findVictimPods(client, request);
  if (!DISK_KINDS.includes(kind))
    return pods.map((pod) => ({
      ...identify(pod),
      ...containerOf(pod, request),
      claims: [],
      notReached: [],
      volumes: { hit: [], spared: [], memory: [] },
    }));
  const targets = await Promise.all(
    pods.map(async (pod) => ({ ...identify(pod), ...(await storageOf(client, pod, kind)) })),
  );
  const reached = targets.filter(({ claims }) => claims.length > 0);
  // A Pod without claims can lose power too, but a cut that reaches none of the claims would only seem to test them.
  if (reached.length === 0 && (kind !== 'power' || pods.some((pod) => claimNamesOf(pod).length > 0))) {
    const others = [...new Set(targets.flatMap(({ notReached }) => notReached))];
    const has = others.length === 0 ? 'none' : `only ${others.join(', ')}`;
    throw podFaultRefusal(
      `${kind} acts on ReadWriteOnce claims of the class replicated, and ${target} has ${has}; after 'kontiki up --default-class replicated', new claims without a class get that one, unless 'kontiki volume' says that no node can host it`,
    );
  }
  await requireUnsharedClaims(client, { pods, reached });
  return kind === 'power' ? targets : reached;
}

/** The Pods of a node that is isolated still reach each other, and their node. */
export async function packetFilterOf(
  client: Client,
  request: FaultRequest,
  victims: readonly FaultTargetPod[],
): Promise<PacketFilter> {
  const { kind, target, from, hosts, direction, loss, port, bytesPerSecond } = request;
  const common = {
    direction,
    ...(kind === 'lossy-link' && { loss }),
    ...(kind === 'narrow-link' && { bytesPerSecond }),
    ...(port !== undefined && { port }),
    ...(hosts !== undefined && { hosts }),
  };
  if (from !== undefined) {
    const peers = await findPeers(client, { ...request, from }, victims);
    const addresses = peers.flatMap(({ status }) => status?.podIPs?.flatMap(({ ip }) => ip ?? []) ?? []);
    return { ...common, only: [...addresses, ...(await addressesOfServicesFor(client, peers))] };
  }
  const node = faultTargetNodeOf(target);
  return { ...common, except: node === undefined ? [] : ((await client.get<Node>(NODES, node)).spec?.podCIDRs ?? []) };
}

/**
 * Returns the addresses of the Services that lead only to these Pods. A reply through a Service arrives from that address,
 * and a delay acts on the link, where the Pod that has sent it is no longer known.
 */
async function addressesOfServicesFor(client: Client, pods: readonly Pod[]): Promise<string[]> {
  const uids = new Set(pods.map(({ metadata }) => metadata.uid));
  const addresses: string[] = [];
  for (const namespace of new Set(pods.map(({ metadata }) => metadata.namespace ?? ''))) {
    const all = (await client.list<Pod>(PODS, { namespace })).items.filter(isPodActive);
    for (const { spec } of (await client.list<Service>(SERVICES, { namespace })).items) {
      const selector = spec?.selector && labelMapMatcher(spec.selector);
      const selected = all.filter(({ metadata }) => selector?.matches(metadata.labels));
      if (selected.length > 0 && selected.every(({ metadata }) => uids.has(metadata.uid)))
        addresses.push(...(spec?.clusterIPs ?? []).filter((address) => address !== 'None'));
    }
  }
  return addresses;
}

/** Some of the peers are chosen among those that are no victims, or a Pod could be cut off from itself alone. */
async function findPeers(
  client: Client,
  { from, namespace, fromNamespaces = [namespace], fromPods = 'all', draw = 0 }: FaultRequest & { from: string },
  victims: readonly FaultTargetPod[],
): Promise<Pod[]> {
  const all = await findPods(client, { target: from, namespaces: fromNamespaces }, isRunning);
  if (fromPods === 'all') return all;
  const others = all.filter(({ metadata }) => !victims.some(({ uid }) => uid === metadata.uid));
  const choices = others.length > 0 ? others : all;
  const why = whyNoVictims(fromPods, choices.length);
  if (why !== undefined) throw podFaultRefusal(`cannot choose '${fromPods}' of the Pods of ${from}: ${why}`);
  return drawVictims(choices, { count: countVictims(fromPods, choices.length), draw });
}

/** Returns as many of the target's Pods as the option `pods` says. @throws POD_FAULT_REFUSED. */
export async function findVictimPods(client: Client, request: FaultRequest): Promise<Pod[]> {
  const { kind, target, pods, draw = 0 } = request;
  const isThere = kind === 'delete' || kind === 'rollout' ? isPodActive : isRunning;
  const found = await findPods(
    client,
    { target, namespaces: [request.namespace] },
    (pod) => isThere(pod) && !isSparedFromFaults(pod),
  );
  if (pods === 'all') return found;
  // A Pod that is terminating no longer counts as a replica.
  const replicas = found.filter(isPodActive);
  const why = whyNoVictims(pods, replicas.length);
  if (why !== undefined) throw podFaultRefusal(`cannot choose '${pods}' of the Pods of ${target}: ${why}`);
  return drawVictims(replicas, { count: countVictims(pods, replicas.length), draw });
}

async function findPods(
  client: Client,
  { target, namespaces }: { target: string; namespaces: readonly string[] },
  canBeHit: (pod: Pod) => boolean,
): Promise<Pod[]> {
  const isNode = faultTargetNodeOf(target) !== undefined;
  const list: FaultTargetLister = (plural, options) => client.list(RESOURCES[plural], options);
  const lists = await Promise.all(
    namespaces.map((namespace) => listFaultTargetPods(list, { target, namespace })),
  ).catch((error: unknown) => {
    throw isApiError(error, 'BadRequest')
      ? podFaultRefusal(`'${target}' is no label selector: ${error.message}`)
      : error;
  });
  const items = lists.flat();
  const running = items.filter(canBeHit);
  const place = isNode ? '' : ` in the namespace ${namespaces.join(' or ')}`;
  if (running.length === 0)
    throw podFaultRefusal(`${target} matches no ${items.length === 0 ? '' : 'running '}Pod${place}`);
  if (running.length > TARGETS_MAX)
    throw podFaultRefusal(`${target} matches ${running.length} Pods${place}; a fault takes at most ${TARGETS_MAX}`);
  return running;
}

const isRunning = ({ status }: Pod): boolean =>
  [...(status?.initContainerStatuses ?? []), ...(status?.containerStatuses ?? [])].some(
    ({ state }) => state?.running !== undefined,
  );

export const qualifiedPodName = ({ metadata }: Pick<Pod, 'metadata'>): string =>
  `${metadata.namespace}/${metadata.name}`;

function containerOf({ spec }: Pod, request: FaultRequest): { container?: string } {
  const isPressure = request.kind === 'cpu-pressure' || request.kind === 'memory-pressure';
  const container = request.container ?? (isPressure ? spec?.containers?.[0]?.name : undefined);
  return container === undefined ? {} : { container };
}

const identify = ({ metadata, spec }: Pod): Pick<FaultTargetPod, 'name' | 'uid' | 'node'> => ({
  name: qualifiedPodName({ metadata }),
  uid: metadata.uid ?? '',
  node: spec?.nodeName ?? '',
});

type PodVolume = NonNullable<NonNullable<Pod['spec']>['volumes']>[number];

const claimNameOf = ({ metadata }: Pod, { name, ephemeral, persistentVolumeClaim }: PodVolume): string | undefined =>
  ephemeral === undefined ? persistentVolumeClaim?.claimName : `${metadata.name}-${name}`;

const claimNamesOf = (pod: Pod): string[] => (pod.spec?.volumes ?? []).flatMap((one) => claimNameOf(pod, one) ?? []);

/** Whether no container can write to a volume, although some mount it. */
function isMountedReadOnly({ spec }: Pod, { name }: PodVolume): boolean {
  const mounts = [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])]
    .flatMap(({ volumeMounts = [] }) => volumeMounts)
    .filter((mount) => mount.name === name);
  return mounts.length > 0 && mounts.every(({ readOnly }) => readOnly === true);
}

async function storageOf(
  client: Client,
  pod: Pod,
  kind: ClusterFaultKind,
): Promise<Pick<FaultTargetPod, 'claims' | 'notReached' | 'volumes'>> {
  const namespace = pod.metadata.namespace ?? '';
  const claims: FaultTargetPod['claims'] = [];
  const notReached: string[] = [];
  const volumes: FaultTargetPod['volumes'] = { hit: [], spared: [], memory: [] };
  const spare = (one: PodVolume, description: string): void => {
    if (isMountedReadOnly(pod, one)) return;
    notReached.push(description);
    volumes.spared.push(one.name);
  };
  for (const one of pod.spec?.volumes ?? []) {
    const name = claimNameOf(pod, one);
    const type = (['emptyDir', 'hostPath', 'nfs', 'csi'] as const).find((field) => one[field] !== undefined);
    if (kind === 'power' && one.emptyDir?.medium === 'Memory') volumes.memory.push(one.name);
    else if (type !== undefined) spare(one, `${type} ${one.name}`);
    if (name === undefined) continue;
    const { spec } = await client.get<PersistentVolumeClaim>(VOLUME_CLAIMS, name, { namespace });
    const volume = replicatedVolumeIdOf(await client.get<PersistentVolume>(PERSISTENT_VOLUMES, spec?.volumeName ?? ''));
    const isShared = spec?.accessModes?.some((mode) => mode.endsWith('Many')) === true;
    if (volume === undefined || isShared) {
      spare(one, `claim ${name} (${isShared ? 'shared' : `class ${spec?.storageClassName || 'none'}`})`);
      continue;
    }
    volumes.hit.push(one.name);
    if (!claims.some((claim) => claim.name === name)) claims.push({ name, volume });
  }
  return { claims, notReached, volumes: { ...volumes, hit: [...volumes.hit, ...volumes.memory] } };
}

/** A fault of a claim would also hit the other Pods that use it. */
async function requireUnsharedClaims(
  client: Client,
  { pods, reached }: { pods: readonly Pod[]; reached: readonly FaultTargetPod[] },
): Promise<void> {
  const uids = new Set(pods.map(({ metadata }) => metadata.uid));
  const claims = new Set(reached.flatMap((pod) => pod.claims.map(({ name }) => `${pod.name.split('/')[0]}/${name}`)));
  for (const node of new Set(reached.map((pod) => pod.node)))
    for (const other of (await client.list<Pod>(PODS, { fieldSelector: `spec.nodeName=${node}` })).items) {
      const shared = claimNamesOf(other).find((name) => claims.has(`${other.metadata.namespace}/${name}`));
      if (shared !== undefined && isRunning(other) && !uids.has(other.metadata.uid))
        throw podFaultRefusal(
          `the Pod ${other.metadata.name} uses the claim ${shared} too; choose a target with both Pods`,
        );
    }
}
