/**
 * The ResourceClaim controller, which releases claims that their Pods no longer need. `planDeviceClaim` makes the
 * decisions.
 */
import { BATCH_WRITES_MAX } from '#actors/controllers/write-batches.ts';
import type { ReconcileWakeSource } from '#actors/controllers/wakes.ts';
import { deviceClaimsOf, POD_CLAIM_NAME_ANNOTATION, RESOURCE_CLAIM_FINALIZER } from '#src/api/device-claims.ts';
import type {
  ResourceClaim,
  ResourceClaimConsumerReference,
  ResourceClaimStatus,
  ResourceClaimTemplate,
} from '#src/api/objects/devices.ts';
import { defineController } from '#actors/controllers/define-controller.ts';
import { PODS, RESOURCE_CLAIMS, RESOURCE_CLAIM_TEMPLATES, splitObjectKey } from '#src/api/resources.ts';
import { controllerOf, controllerReference, type KubeObject } from '#src/api/object.ts';
import type { Pod, PodResourceClaim } from '#src/api/objects/pod.ts';
import { isPodBeingDeleted, isPodTerminal } from '#src/api/pod-state.ts';
import type { ReconcilePlan } from '../plan.ts';
import type { LifecycleStateTable } from '../life.ts';
import { isApiError } from '#src/api/api-error.ts';
import { GENERATED_NAME_BASE_LENGTH_MAX, generateObjectName } from '#src/api/names.ts';
import { KontikiError } from '#src/base/errors.ts';
import { sha256 } from '#src/base/sha256.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { createKeyedLoop, type ControlLoop } from '#actors/controllers/control-loop.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';

/** The lifecycle of a ResourceClaim, whose devices are allocated to one Pod after another until it is deleted. */
export const DEVICE_CLAIM_STATES = {
  pending: { waitsFor: 'a Pod that uses it to be scheduled', next: ['allocated', 'ending'] },
  allocated: { isSettled: true, next: ['releasing', 'ending'] },
  releasing: { waitsFor: 'its devices to be deallocated', next: ['pending', 'allocated', 'ending'] },
  ending: { waitsFor: 'the Pods that use it to terminate', next: [] },
} satisfies LifecycleStateTable;

type DeviceClaimState = keyof typeof DEVICE_CLAIM_STATES;

interface DeviceClaimFacts {
  readonly claim: ResourceClaim;
  /** Finds a Pod of the namespace by its name. */
  readonly pod: (name: string) => Pod | undefined;
}

type DeviceClaimIntent =
  /** Removes the consumers that are gone from the status. If none remain, the devices are deallocated. */
  | { readonly kind: 'release'; readonly status: ResourceClaimStatus }
  | { readonly kind: 'unprotect' }
  | { readonly kind: 'deleteClaim' };

type DeviceClaimPlan = ReconcilePlan<DeviceClaimIntent, DeviceClaimState>;

/**
 * Plans an allocated ResourceClaim: finished Pods are removed from its consumers, then its devices are deallocated, and
 * a claim generated for a single Pod is deleted. Pure. After kubernetes/pkg/controller/resourceclaim, 1.36.
 */
function planDeviceClaim({ claim, pod }: DeviceClaimFacts): DeviceClaimPlan {
  const { metadata, status = {} } = claim;
  const { reservedFor = [], allocation, ...rest } = status;
  const isUsing = ({ resource, apiGroup = '', name, uid }: ResourceClaimConsumerReference): boolean => {
    // A consumer that is not a Pod removes its own entry.
    if (apiGroup !== '' || resource !== 'pods') return true;
    const user = pod(name);
    return user !== undefined && user.metadata.uid === uid && !isDone(user);
  };
  const users = reservedFor.filter(isUsing);
  const isEnding = metadata.deletionTimestamp !== undefined;
  if (users.length < reservedFor.length) {
    const kept = users.length === 0 ? rest : { ...status, reservedFor: users };
    return { state: isEnding ? 'ending' : 'releasing', intents: [{ kind: 'release', status: kept }] };
  }
  if (isEnding) {
    const isHeld = metadata.finalizers?.includes(RESOURCE_CLAIM_FINALIZER) === true;
    return { state: 'ending', intents: isHeld && users.length === 0 ? [{ kind: 'unprotect' }] : [] };
  }
  const owner = controllerOf(claim);
  if (users.length === 0 && owner?.kind === 'Pod') {
    const made = pod(owner.name);
    // The garbage collector removes a claim whose Pod is gone.
    if (made !== undefined && (made.metadata.uid !== owner.uid || isDone(made)))
      return { state: 'releasing', intents: [{ kind: 'deleteClaim' }] };
  }
  return { state: allocation === undefined ? 'pending' : 'allocated', intents: [] };
}

/** Returns true if no container of the Pod runs, and none will. */
function isDone(pod: Pod): boolean {
  return isPodTerminal(pod) || (isPodBeingDeleted(pod) && (pod.spec?.nodeName ?? '') === '');
}

export const resourceClaimController = defineController<
  ResourceClaim,
  DeviceClaimFacts,
  DeviceClaimPlan,
  DeviceClaimIntent
>({
  kind: 'ResourceClaim',
  apiVersion: 'resource.k8s.io/v1',
  resource: RESOURCE_CLAIMS,
  component: 'resource-claim-controller',
  wakes: [byPods()],
  observe: (claim, informers) => ({
    claim,
    pod: (name) => informers.pods.get(claim.metadata.namespace, name),
  }),
  plan: planDeviceClaim,
  life: DEVICE_CLAIM_STATES,
  perform: {
    async release({ status }, { object, write }) {
      // Use an update, which is conditional on the resourceVersion, so that a Pod added meanwhile is not lost.
      const changed = { ...object, status };
      await write([{ verb: 'update', resource: RESOURCE_CLAIMS, subresource: 'status', object: changed }]);
    },
    async unprotect(_, { object, write }) {
      const finalizers = (object.metadata.finalizers ?? []).filter((one) => one !== RESOURCE_CLAIM_FINALIZER);
      const changed = { ...object, metadata: { ...object.metadata, finalizers } };
      await write([{ verb: 'update', resource: RESOURCE_CLAIMS, object: changed }]);
    },
    async deleteClaim(_, { object, write }) {
      const { namespace = '', name = '', uid = '' } = object.metadata;
      const options = { preconditions: { uid } };
      await write([{ verb: 'delete', resource: RESOURCE_CLAIMS, namespace, name, options }]);
    },
  },
});

function byPods(): ReconcileWakeSource {
  return (informers, wake) => {
    informers.pods.onChange((type, object, previous) => {
      if ((object.spec?.resourceClaims ?? []).length === 0) return;
      for (const { claim } of deviceClaimsOf(object))
        if (claim !== undefined) wake(claim, { resource: PODS, type, object, previous });
    });
  };
}

/**
 * Creates a ResourceClaim for each template that a Pod's `resourceClaims` names, and records the claim's name in the
 * Pod's status.
 */
export function createClaimTemplateController(context: ControllerContext): ControlLoop {
  const { informers, client, write } = context;
  const templates = informers.whole<ResourceClaimTemplate>(RESOURCE_CLAIM_TEMPLATES);

  const create = async (pod: Pod, { name, resourceClaimTemplateName = '' }: PodResourceClaim, term: number) => {
    const { namespace = '' } = pod.metadata;
    const template = templates.get(namespace, resourceClaimTemplateName);
    if (template === undefined) {
      const why = `resource claim template "${resourceClaimTemplateName}" not found`;
      const message = `PodResourceClaim ${name}: ${why}`;
      context.recorder('resource-claim-controller').record(
        { ...pod, apiVersion: 'v1', kind: 'Pod' },
        {
          type: 'Warning',
          reason: 'FailedResourceClaimCreation',
          message,
        },
      );
      // The Pod is requeued when the template is created.
      throw new KontikiError('CONTROLLER_TEMPLATE', message, 'later');
    }
    const object = claimFor(pod, name, template);
    try {
      await write(term, { verb: 'create', resource: RESOURCE_CLAIMS, namespace, object });
    } catch (error) {
      if (!isApiError(error, 'AlreadyExists')) throw error;
      // The claim was created by an earlier leader, or belongs to another owner and must not be adopted.
      const there = await client.get<ResourceClaim>(RESOURCE_CLAIMS, object.metadata.name ?? '', { namespace });
      if (controllerOf(there)?.uid !== pod.metadata.uid) throw error;
    }
    return object.metadata.name ?? '';
  };

  const handle = async (key: string, term: number): Promise<void> => {
    const pod = informers.pods.get(...splitObjectKey(key));
    if (pod === undefined || !isIncomplete(pod)) return;
    const statuses = [...(pod.status?.resourceClaimStatuses ?? [])];
    for (const one of lackingOf(pod))
      statuses.push({ name: one.name, resourceClaimName: await create(pod, one, term) });
    const { namespace = '', name = '', uid = '' } = pod.metadata;
    const body = { metadata: { uid }, status: { resourceClaimStatuses: statuses } };
    const patch = { type: 'strategic' as const, body };
    await write(term, { verb: 'patch', resource: PODS, subresource: 'status', namespace, name, patch });
  };

  const loop = createKeyedLoop(context, {
    name: 'pod-device-claims',
    workers: BATCH_WRITES_MAX,
    keys: () => informers.pods.list().filter(isIncomplete).map(objectCacheKey),
    handle,
  });
  informers.pods.onChange((type, pod) => {
    if (type !== 'DELETED' && isIncomplete(pod)) loop.enqueue(objectCacheKey(pod));
  });
  templates.onChange((type) => {
    if (type === 'ADDED') loop.refresh();
  });
  return loop;
}

function isIncomplete(pod: Pod): boolean {
  if ((pod.spec?.resourceClaims ?? []).length === 0 || pod.metadata.deletionTimestamp !== undefined) return false;
  return lackingOf(pod).length > 0;
}

function lackingOf(pod: Pod): PodResourceClaim[] {
  const open = new Set(deviceClaimsOf(pod).flatMap(({ name, claim }) => (claim === undefined ? name : [])));
  return (pod.spec?.resourceClaims ?? []).filter(({ name }) => open.has(name));
}

/**
 * Builds a Pod's claim from a template. The name is deterministic, so that a retry never creates a second claim for the
 * same entry.
 */
function claimFor(pod: Pod, name: string, { spec }: ResourceClaimTemplate): ResourceClaim {
  const { name: podName = '', namespace = '', uid = '' } = pod.metadata;
  const hash = sha256(new TextEncoder().encode(`${uid}/${name}`));
  const whole = `${podName}-${name}-`;
  // Shorten a claim name that is too long so that it keeps parts of both the Pod's name and the `resourceClaims`
  // entry's name.
  const share = (text: string): string =>
    text.slice(0, Math.floor((text.length * (GENERATED_NAME_BASE_LENGTH_MAX - 2)) / whole.length));
  const base = whole.length <= GENERATED_NAME_BASE_LENGTH_MAX ? whole : `${share(podName)}-${share(name)}-`;
  const owner: KubeObject & { apiVersion: string; kind: string } = { ...pod, apiVersion: 'v1', kind: 'Pod' };
  return {
    apiVersion: 'resource.k8s.io/v1',
    kind: 'ResourceClaim',
    metadata: {
      name: generateObjectName(base, hash),
      namespace,
      ...(spec.metadata?.labels === undefined ? {} : { labels: spec.metadata.labels }),
      annotations: { ...spec.metadata?.annotations, [POD_CLAIM_NAME_ANNOTATION]: name },
      ownerReferences: [controllerReference(owner)],
    },
    spec: spec.spec,
  };
}
