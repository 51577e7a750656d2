/**
 * Models of a cluster's control loops whose work only a user's reconciler can notice. Each reads the store itself.
 * test/search/model-checker/reconciler/like-a-cluster.e2e.test.ts compares the results with a real cluster.
 */
import { unusedConditionOf } from '#actors/volume-claim/unused-claims.ts';
import { SELECTED_NODE_ANNOTATION, volumeClaimNamesOf } from '#src/api/volume-binding.ts';
import { aggregateClusterRoleRules } from '#actors/controllers/cluster-roles.ts';
import { ROOT_CA_CONFIG_MAP } from '#actors/controllers/informers.ts';
import { ROOT_CA_ANNOTATIONS } from '#actors/controllers/root-ca.ts';
import { buildEphemeralClaim } from '#src/api/ephemeral-claim.ts';
import { deepEqual, findCondition, formatTime, type KubeObject } from '#src/api/object.ts';
import type { ClusterRole } from '#src/api/objects/access.ts';
import type { Namespace, Secret } from '#src/api/objects/namespace.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { PersistentVolume, PersistentVolumeClaim } from '#src/api/objects/storage.ts';
import { SERVICE_ACCOUNT_NAME_ANNOTATION } from '#src/api/well-known.ts';
import { compareQuantity, parseQuantity } from '#src/api/quantity.ts';
import { fnvText } from '#src/base/fnv1a.ts';
import type { Write } from '#src/client/client.ts';
import { storyNodeAddress } from '../nodes.ts';
import { type ObjectPool, type ObjectSlot, type ObjectVersion, OTHER_LANE } from '../objects.ts';
import { type StateDraft, storedObjectsOf } from '../state.ts';
import { type PossibleStep, RECONCILER_PROCESSES } from '../steps.ts';
import type { StoryStore } from '../store.ts';
import { storyNodeName } from '../story.ts';

const AUTHORITY = 'the certificate of the cluster';

interface LoopView {
  readonly state: StateDraft;
  /** For a kind of the core group. */
  readonly slotOf: (kind: string, namespace: string | undefined, name: string) => ObjectSlot;
}

/** Returns the writes that an object still needs. */
type ClusterLoop = (version: ObjectVersion, view: LoopView) => Write[];

const LOOPS: Readonly<Record<string, ClusterLoop>> = {
  Namespace: tendNamespace,
  Service: giveAddress,
  Ingress: giveAddress,
  Secret: fillToken,
  ClusterRole: aggregateRules,
  Pod: createEphemeralClaims,
  PersistentVolumeClaim: (claim, view) => [...reportUse(claim, view), ...growVolume(claim, view)],
  PersistentVolume: deleteReleasedVolume,
};

export class ClusterLoops {
  readonly models = ['load balancers, the growth of volumes, and the loops for namespaces, tokens and roles'];
  readonly #pool: ObjectPool;
  readonly #store: StoryStore;
  readonly #coreKinds;

  constructor(pool: ObjectPool, store: StoryStore) {
    this.#pool = pool;
    this.#store = store;
    this.#coreKinds = new Map(pool.kinds.all.filter(({ group }) => group === '').map((one) => [one.kind, one]));
  }

  addSteps(state: StateDraft, steps: PossibleStep[]): void {
    const view: LoopView = {
      state,
      slotOf: (kind, namespace, name) => this.#pool.slotOf(this.#coreKinds.get(kind)!, namespace, name),
    };
    for (const { store } of state.lanes)
      for (const version of store.versions) {
        const { kind, resource, title, id } = version.slot;
        const writes = resource.custom === undefined ? LOOPS[kind]?.(version, view) : undefined;
        if (writes === undefined || writes.length === 0) continue;
        const take = (to: StateDraft): void => {
          for (const write of writes) {
            const answer = this.#store.write(to, this.#pool.write(write));
            if (answer instanceof Error) throw answer;
          }
        };
        steps.push({ step: { do: 'control-loop', of: title }, process: RECONCILER_PROCESSES.firstLoop + id, take });
      }
  }
}

const whereOf = ({ resource, namespace, name }: ObjectSlot) => ({ resource, namespace, name });
const patchOf = (slot: ObjectSlot, body: object, subresource?: string): Write => ({
  verb: 'patch',
  ...whereOf(slot),
  subresource,
  patch: { type: 'merge', body },
});

function createIfMissing(state: StateDraft, slot: ObjectSlot, fields: KubeObject & { data?: object }): Write[] {
  if (state.stored(slot) !== undefined) return [];
  const { resource, kind, namespace, name } = slot;
  return [
    {
      verb: 'create',
      resource,
      namespace,
      object: { apiVersion: 'v1', kind, ...fields, metadata: { ...fields.metadata, name } },
    },
  ];
}

function tendNamespace({ slot, object }: ObjectVersion, { state, slotOf }: LoopView): Write[] {
  const { metadata, spec } = object as Namespace;
  if (metadata.deletionTimestamp === undefined) {
    const authority = { metadata: { annotations: ROOT_CA_ANNOTATIONS }, data: { 'ca.crt': AUTHORITY } };
    return [
      ...createIfMissing(state, slotOf('ServiceAccount', slot.name, 'default'), {}),
      ...createIfMissing(state, slotOf('ConfigMap', slot.name, ROOT_CA_CONFIG_MAP), authority),
    ];
  }
  const content = state.lanes.flatMap(({ store }) => store.versions.filter((one) => one.slot.namespace === slot.name));
  if (content.length === 0 && spec?.finalizers?.includes('kubernetes') === true) {
    const finalized = { ...object, spec: { finalizers: spec.finalizers.filter((one) => one !== 'kubernetes') } };
    return [{ verb: 'update', ...whereOf(slot), subresource: 'finalize', object: finalized }];
  }
  return content
    .filter((one) => one.object.metadata?.deletionTimestamp === undefined)
    .map((one) => ({ verb: 'delete', ...whereOf(one.slot), options: { propagationPolicy: 'Background' } }));
}

/** An Ingress of any class gets one, since the operator's own cluster will have that controller. */
function giveAddress({ slot, object }: ObjectVersion): Write[] {
  const { spec, status } = object as Service;
  if (status?.loadBalancer?.ingress !== undefined) return [];
  if (slot.kind === 'Service' && (spec?.type !== 'LoadBalancer' || spec.loadBalancerClass !== undefined)) return [];
  const ip = spec?.loadBalancerIP || `192.0.2.${1 + ((fnvText(slot.key) >>> 0) % 254)}`;
  const address = slot.kind === 'Service' ? { ip, ipMode: 'VIP' } : { ip: storyNodeAddress(storyNodeName(0)) };
  return [patchOf(slot, { status: { loadBalancer: { ingress: [address] } } }, 'status')];
}

function fillToken({ slot, object }: ObjectVersion, { state, slotOf }: LoopView): Write[] {
  const { type, metadata, data } = object as Secret;
  if (type !== 'kubernetes.io/service-account-token' || metadata.deletionTimestamp !== undefined) return [];
  const account = state.stored(
    slotOf('ServiceAccount', slot.namespace, metadata.annotations?.[SERVICE_ACCOUNT_NAME_ANNOTATION] ?? ''),
  );
  if (account === undefined) return [{ verb: 'delete', ...whereOf(slot) }];
  if (data?.['token']) return [];
  const annotations = { 'kubernetes.io/service-account.uid': account.object.metadata?.uid };
  const filled = {
    token: btoa(`the token of ${account.slot.key}`),
    namespace: btoa(slot.namespace ?? ''),
    'ca.crt': btoa(AUTHORITY),
  };
  return [patchOf(slot, { metadata: { annotations }, data: filled })];
}

/** By a role, and by the numbers of all roles. Every state has the default roles, whose rules are long. */
const AGGREGATED = new WeakMap<ObjectVersion, Map<string, Write[]>>();

function aggregateRules(version: ObjectVersion, { state }: LoopView): Write[] {
  const role = version.object as ClusterRole;
  if (role.aggregationRule === undefined) return [];
  const all = state.lanes[OTHER_LANE]!.store.versions.filter(({ slot }) => slot.resource === version.slot.resource);
  return AGGREGATED.getOrInsertComputed(version, () => new Map()).getOrInsertComputed(
    all.map(({ id }) => id).join(),
    () => {
      const rules = aggregateClusterRoleRules(
        role,
        all.map(({ object }) => object as ClusterRole),
      );
      return deepEqual(rules, role.rules ?? []) ? [] : [patchOf(version.slot, { rules })];
    },
  );
}

function createEphemeralClaims({ slot, object }: ObjectVersion, { state, slotOf }: LoopView): Write[] {
  const pod = object as Pod;
  if (pod.metadata.deletionTimestamp !== undefined) return [];
  return (pod.spec?.volumes ?? [])
    .filter(({ ephemeral }) => ephemeral !== undefined)
    .map((volume) => buildEphemeralClaim(pod, volume))
    .flatMap((claim) =>
      createIfMissing(state, slotOf('PersistentVolumeClaim', slot.namespace, claim.metadata.name ?? ''), claim),
    );
}

function reportUse({ slot, object }: ObjectVersion, { state }: LoopView): Write[] {
  const { metadata, status } = object as PersistentVolumeClaim;
  if (status?.phase !== 'Bound' || metadata.deletionTimestamp !== undefined) return [];
  const pods = storedObjectsOf<Pod>(state, 'Pod').filter((pod) => pod.metadata.namespace === slot.namespace);
  const wanted = unusedConditionOf(slot.name, pods);
  if (findCondition(status.conditions, wanted.type)?.status !== wanted.status) {
    const conditions = [{ ...wanted, lastTransitionTime: formatTime(state.history.facts.nowMs) }];
    return [patchOf(slot, { status: { conditions } }, 'status')];
  }
  if (metadata.annotations?.[SELECTED_NODE_ANNOTATION] !== undefined) return [];
  const node = pods.find((pod) => volumeClaimNamesOf(pod).includes(slot.name))?.spec?.nodeName;
  return node === undefined ? [] : [patchOf(slot, { metadata: { annotations: { [SELECTED_NODE_ANNOTATION]: node } } })];
}

/** Admission has refused a larger request unless the class allows it. The volume grows first, and then its file system. */
function growVolume({ slot, object }: ObjectVersion, { state, slotOf }: LoopView): Write[] {
  const { spec, status } = object as PersistentVolumeClaim;
  const storage = spec?.resources?.requests?.['storage'] ?? '0';
  const isSmaller = (capacity: Record<string, string> | undefined): boolean =>
    compareQuantity(parseQuantity(capacity?.['storage'] ?? '0'), parseQuantity(storage)) < 0;
  if (status?.phase !== 'Bound' || !isSmaller(status.capacity)) return [];
  const volume = state.stored(slotOf('PersistentVolume', undefined, spec?.volumeName ?? ''));
  if (volume !== undefined && isSmaller((volume.object as PersistentVolume).spec?.capacity))
    return [patchOf(volume.slot, { spec: { capacity: { storage } } })];
  return [patchOf(slot, { status: { capacity: { storage }, allocatedResources: { storage } } }, 'status')];
}

function deleteReleasedVolume({ slot, object }: ObjectVersion): Write[] {
  const { metadata, status } = object as PersistentVolume;
  const isLeft =
    slot.name.startsWith('story-') && status?.phase === 'Released' && metadata.deletionTimestamp === undefined;
  return isLeft ? [{ verb: 'delete', ...whereOf(slot) }] : [];
}
