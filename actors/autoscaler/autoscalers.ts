/**
 * The HorizontalPodAutoscaler controller. Every 15 seconds it reads each autoscaler's metrics and the scale of its
 * target, and makes one decision (actors/autoscaler/plan.ts). Between two syncs it only records the last decision.
 */
import {
  completeScalingDecision,
  decideScaling,
  EMPTY_SCALING_HISTORY,
  type ScalingDecision,
  type TargetScale,
} from '#actors/autoscaler/plan.ts';
import { isWriteFencedError } from '#actors/controllers/actor-host.ts';
import type { IntentContext } from '#actors/controllers/intent-context.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { type Controller, defineController } from '#actors/controllers/define-controller.ts';
import { BY_NAMESPACE_INDEX } from '#actors/controllers/informers.ts';
import type { LifecycleStateTable } from '#actors/life.ts';
import type { ReconcilePlan } from '#actors/plan.ts';
import { isSemanticallyEqual } from '#src/api/always-written.ts';
import { isLocalClusterView, localClusterView } from '#src/api/local-share.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler, HorizontalPodAutoscalerStatus } from '#src/api/objects/autoscaling-v2.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { AUTOSCALERS, type ResourceRef } from '#src/api/resources.ts';
import { parseLabelSelector } from '#src/api/selectors.ts';
import { OWNER_CLUSTER_LABEL } from '#src/api/well-known.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import { createMetricReader } from './metric-readings.ts';

/** The sync interval, as in kube-controller-manager (--horizontal-pod-autoscaler-sync-period). */
export const AUTOSCALER_SYNC_PERIOD_MS = 15_000;
/**
 * The age at which an autoscaler's scaling history is discarded. A history this old means that another node has been
 * leader meanwhile, so this node starts afresh like any new leader.
 */
const MEMORY_MS = 300_000;

export interface AutoscalerSync {
  atMs: number;
  uid: string;
  generation: number;
  decision: Omit<ScalingDecision, 'rescale'>;
  /** The label selector for the Pods of the scale target. */
  selector: string;
}

interface Facts {
  autoscaler: HorizontalPodAutoscaler;
  last: AutoscalerSync | undefined;
  nowMs: number;
}

interface SyncIntent {
  readonly kind: 'look';
}

/** The last sync of each autoscaler, by its key in the cache. */
export interface AutoscalerSyncs {
  get(key: string): AutoscalerSync | undefined;
  set(key: string, sync: AutoscalerSync): void;
  delete(key: string): void;
  entries(): Iterable<[string, AutoscalerSync]>;
}

/** Each host gets its own memory from `createMemory`. The search keeps that in its state. */
export const defineAutoscalerController = (createMemory: () => AutoscalerSyncs): Controller => ({
  reads: [AUTOSCALERS],
  host(context, createHost) {
    const { informers, clock } = context;
    const looks = createMemory();
    const all = informers.whole<HorizontalPodAutoscaler>(AUTOSCALERS);
    all.onChange((type, autoscaler) => {
      if (type === 'DELETED') looks.delete(objectCacheKey(autoscaler));
    });
    return defineController<HorizontalPodAutoscaler, Facts, ReconcilePlan<SyncIntent>, SyncIntent>({
      kind: 'HorizontalPodAutoscaler',
      apiVersion: 'autoscaling/v2',
      resource: AUTOSCALERS,
      component: 'horizontal-pod-autoscaler',
      wakes: [],
      observe: (autoscaler) => ({
        autoscaler,
        last: looks.get(objectCacheKey(autoscaler)),
        nowMs: clock.monotonicMs(),
      }),
      plan: planAutoscalerSync,
      life: STATES,
      perform: {
        async look(_, act) {
          const look = await reconcile(context, looks, act);
          const { namespace, name = '', uid } = act.object.metadata;
          // Do not store the result for a deleted autoscaler: it would forever appear to compete for the same Pods as
          // the autoscaler that replaces it.
          if (all.get(namespace, name)?.metadata.uid === uid) looks.set(objectCacheKey(act.object), look);
        },
      },
    }).host(context, createHost);
  },
});

export const autoscalerController = defineAutoscalerController(() => new Map());

const STATES = {
  looking: { waitsFor: 'its metrics' },
  waiting: { waitsFor: 'the next metrics check', isSettled: true },
} as const satisfies LifecycleStateTable;

/** Decides whether an autoscaler is due for its next sync. Pure. */
export function planAutoscalerSync({ autoscaler, last, nowMs }: Facts): ReconcilePlan<SyncIntent, keyof typeof STATES> {
  const { uid = '', generation = 0 } = autoscaler.metadata;
  // Skip an autoscaler that a federation has propagated to this cluster together with its target. The original
  // autoscaler in the owner cluster scales the target for all clusters.
  if (autoscaler.metadata.labels?.[OWNER_CLUSTER_LABEL] !== undefined) return { state: 'waiting', intents: [] };
  const isCurrent = last?.uid === uid && last.generation === generation;
  const leftMs = isCurrent ? last.atMs + AUTOSCALER_SYNC_PERIOD_MS - nowMs : 0;
  if (!isCurrent || leftMs <= 0)
    return { state: 'looking', intents: [{ kind: 'look' }], wakeAfterMs: AUTOSCALER_SYNC_PERIOD_MS };
  const { status } = last.decision;
  // The API stores absent metrics as null. Compared exactly, such a status would be written again every few seconds.
  const isStored = isSemanticallyEqual(
    'io.k8s.api.autoscaling.v2.HorizontalPodAutoscalerStatus',
    status,
    autoscaler.status,
  );
  return {
    state: 'waiting',
    intents: [],
    wakeAfterMs: leftMs,
    ...(isStored ? {} : { status }),
  };
}

async function reconcile(
  context: ControllerContext,
  looks: AutoscalerSyncs,
  act: IntentContext<HorizontalPodAutoscaler>,
): Promise<AutoscalerSync> {
  const { clock } = context;
  const { object: autoscaler } = act;
  const { namespace = '', uid = '', generation = 0 } = autoscaler.metadata;
  const key = objectCacheKey(autoscaler);
  const last = looks.get(key);
  const isRecent = last?.uid === uid && clock.monotonicMs() - last.atMs < MEMORY_MS;
  const target = await targetOf(context, autoscaler);
  const selector = 'error' in target ? '' : target.selector;
  const pods = podsOf(context, namespace, selector);
  const read = createMetricReader(context, { namespace, selector });
  const wanted = selector === '' ? [] : (autoscaler.spec?.metrics ?? []);
  const decision = decideScaling({
    autoscaler,
    scale: target,
    pods,
    readings: await Promise.all(wanted.map(read)),
    rivals: rivalsOf(looks, { key, namespace, pods }),
    history: isRecent ? last.decision.history : EMPTY_SCALING_HISTORY,
    nowMs: clock.wallMs(),
  });
  const refusal = 'error' in target ? undefined : await rescale(act, target.resource, decision);
  const done = completeScalingDecision(decision, clock.wallMs(), refusal);
  for (const note of done.events) act.note(note);
  const status = observedAt(done.status, autoscaler);
  return { atMs: clock.monotonicMs(), uid, generation, decision: { ...done, status }, selector };
}

/** Marks a status with the generation that it follows from. An autoscaler of an earlier release may have none. */
function observedAt(
  status: HorizontalPodAutoscalerStatus,
  { metadata: { generation } }: HorizontalPodAutoscaler,
): HorizontalPodAutoscalerStatus {
  if (generation === undefined) return status;
  const conditions = (status.conditions ?? []).map((one) => ({ ...one, observedGeneration: generation }));
  return { ...status, observedGeneration: generation, conditions };
}

/** Changes the scale of the target. Returns the reason if the write was refused. */
async function rescale(
  act: IntentContext<HorizontalPodAutoscaler>,
  resource: ResourceRef,
  { rescale: change }: ScalingDecision,
): Promise<string | undefined> {
  if (change === undefined) return undefined;
  const { metadata, spec } = act.object;
  // The target may have been scaled while its metrics were read, perhaps to 0: the patch then fails.
  const body = [
    { op: 'test', path: '/spec/replicas', value: change.from },
    { op: 'replace', path: '/spec/replicas', value: change.to },
  ];
  const patch = { type: 'json', body } as const;
  const { namespace = '' } = metadata;
  const name = spec?.scaleTargetRef.name ?? '';
  try {
    await act.write([{ verb: 'patch', resource, namespace, name, subresource: 'scale', patch }]);
    return undefined;
  } catch (error) {
    if (isWriteFencedError(error)) throw error;
    return errorMessageOf(error);
  }
}

interface Replicated extends KubeObject {
  spec?: { replicas?: number };
}

async function targetOf(
  { client }: ControllerContext,
  { metadata, spec }: HorizontalPodAutoscaler,
): Promise<(TargetScale & { resource: ResourceRef }) | { error: string }> {
  const { apiVersion = 'v1', kind = '', name = '' } = spec?.scaleTargetRef ?? {};
  const group = apiVersion.includes('/') ? (apiVersion.split('/')[0] ?? '') : '';
  const found = client.kinds().filter((one) => one.kind === kind && one.group === group);
  const resource = found.find((one) => one.apiVersion === apiVersion) ?? found[0];
  if (resource === undefined) return { error: `no matches for kind "${kind}" in group "${group}"` };
  if (!resource.subresources.some((one) => one.name === 'scale'))
    return { error: 'the server could not find the requested resource' };
  try {
    const scale = (await client.getScale(resource, name, { namespace: metadata.namespace ?? '' })) as {
      spec?: { replicas?: number };
      status?: { replicas?: number; selector?: string };
    };
    const { replicas: present = 0, selector = '' } = scale.status ?? {};
    const replicas = scale.spec?.replicas ?? 0;
    // A federation distributes replicas only for the kinds of the `apps` group.
    if (group !== 'apps') return { resource, replicas, present, selector };
    const object = await client.get<Replicated>(resource, name, { namespace: metadata.namespace ?? '' });
    const home = object.metadata?.labels?.[OWNER_CLUSTER_LABEL];
    if (home !== undefined) {
      return { error: `${kind} ${name} is a copy from cluster ${home}, and only an autoscaler there can scale it` };
    }
    const here = localClusterView(object).spec?.replicas ?? 0;
    const everywhere = isLocalClusterView(localClusterView(object)) && here > 0 ? { everywhere: replicas / here } : {};
    return { resource, replicas, present, selector, ...everywhere };
  } catch (error) {
    return { error: errorMessageOf(error) };
  }
}

function podsOf({ informers }: ControllerContext, namespace: string, selector: string): Pod[] {
  if (selector === '') return [];
  const wanted = parseLabelSelector(selector);
  return informers.pods
    .byIndex(BY_NAMESPACE_INDEX, namespace)
    .filter(({ metadata }) => wanted.matches(metadata.labels));
}

/** Returns all autoscalers, including the given autoscaler, whose scale targets select any of the given Pods. */
function rivalsOf(
  looks: AutoscalerSyncs,
  { key, namespace, pods }: { key: string; namespace: string; pods: readonly Pod[] },
): string[] {
  const others = [...looks.entries()].filter(([other, { selector }]) => {
    if (other === key || selector === '' || !other.startsWith(`${namespace}/`)) return false;
    const theirs = parseLabelSelector(selector);
    return pods.some(({ metadata }) => theirs.matches(metadata.labels));
  });
  return [key, ...others.map(([other]) => other)].toSorted();
}
