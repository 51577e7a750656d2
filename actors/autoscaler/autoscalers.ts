/**
 * HorizontalPodAutoscalers: every 15 seconds each looks at the scale of its target and at its metrics, and decides once
 * (actors/autoscaler/plan.ts). Between two looks there is nothing to do but to write down the last decision.
 */
import { concluded, decide, NO_MEMORY, type Decision, type TargetScale } from '#actors/autoscaler/plan.ts';
import type { Plan } from '#actors/plan.ts';
import type { StateTable } from '#actors/life.ts';
import { asHere, isAsHere } from '#src/api/local-share.ts';
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { HorizontalPodAutoscaler, MetricIdentifier, MetricSpec } from '#src/api/objects/autoscaling-v2.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { parseLabelSelector, formatLabelSelector } from '#src/api/selectors.ts';
import { type ResourceRef, AUTOSCALERS } from '#src/api/resources.ts';
import { HOME_LABEL } from '#src/api/well-known.ts';
import { messageOf } from '#src/base/fault.ts';
import { isFenced } from '#actors/controllers/actor-host.ts';
import type { ControllerContext } from '#actors/controllers/context.ts';
import { defineController, type Act, type Controller } from '#actors/controllers/define-controller.ts';
import { NAMESPACE } from '#actors/controllers/informers.ts';
import type { Reading } from './metrics.ts';
import type { PodReading } from './replicas.ts';
import { parseQuantity, quantityMilliValue } from '#src/api/quantity.ts';
import { objectKey } from '#src/client/object-copy.ts';

/** The interval of kube-controller-manager (--horizontal-pod-autoscaler-sync-period). */
export const LOOK_EVERY_MS = 15_000;
/** The age at which a memory is dropped: another node has led meanwhile, and this one begins anew like every new leader. */
const MEMORY_MS = 300_000;

interface Look {
  atMs: number;
  uid: string;
  generation: number;
  decision: Omit<Decision, 'rescale'>;
  /** The selector of its target's Pods. */
  selector: string;
}

interface Facts {
  autoscaler: HorizontalPodAutoscaler;
  last: Look | undefined;
  nowMs: number;
}

interface LookIntent {
  readonly kind: 'look';
}

export const autoscalers: Controller = {
  reads: [AUTOSCALERS],
  host(context) {
    const { informers, clock } = context;
    const looks = new Map<string, Look>();
    const all = informers.whole<HorizontalPodAutoscaler>(AUTOSCALERS);
    all.onChange((type, autoscaler) => {
      if (type === 'DELETED') looks.delete(objectKey(autoscaler));
    });
    return defineController<HorizontalPodAutoscaler, Facts, Plan<LookIntent>, LookIntent>({
      kind: 'HorizontalPodAutoscaler',
      apiVersion: 'autoscaling/v2',
      resource: AUTOSCALERS,
      component: 'horizontal-pod-autoscaler',
      wakes: [],
      observe: (autoscaler) => ({ autoscaler, last: looks.get(objectKey(autoscaler)), nowMs: clock.monotonicMs() }),
      plan: planLook,
      life: STATES,
      perform: {
        async look(_, act) {
          const look = await lookAt(context, looks, act);
          const { namespace, name = '', uid } = act.object.metadata;
          // The memory of a deleted autoscaler would compete with its successor for ever.
          if (all.get(namespace, name)?.metadata.uid === uid) looks.set(objectKey(act.object), look);
        },
      },
    }).host(context);
  },
};

const STATES = {
  looking: { waitsFor: 'its metrics' },
  waiting: { waitsFor: 'the next metrics check', isSettled: true },
} as const satisfies StateTable;

/** Pure. */
export function planLook({ autoscaler, last, nowMs }: Facts): Plan<LookIntent, keyof typeof STATES> {
  const { uid = '', generation = 0 } = autoscaler.metadata;
  // It came with its target, which the autoscaler in their home scales for all clusters.
  if (autoscaler.metadata.labels?.[HOME_LABEL] !== undefined) return { state: 'waiting', intents: [] };
  const isCurrent = last?.uid === uid && last.generation === generation;
  const leftMs = isCurrent ? last.atMs + LOOK_EVERY_MS - nowMs : 0;
  if (!isCurrent || leftMs <= 0) return { state: 'looking', intents: [{ kind: 'look' }], wakeAfterMs: LOOK_EVERY_MS };
  const { status } = last.decision;
  return {
    state: 'waiting',
    intents: [],
    wakeAfterMs: leftMs,
    ...(deepEqual(status, autoscaler.status) ? {} : { status }),
  };
}

async function lookAt(
  context: ControllerContext,
  looks: ReadonlyMap<string, Look>,
  act: Act<HorizontalPodAutoscaler>,
): Promise<Look> {
  const { clock } = context;
  const { object: autoscaler } = act;
  const { namespace = '', uid = '', generation = 0 } = autoscaler.metadata;
  const key = objectKey(autoscaler);
  const last = looks.get(key);
  const isRecent = last?.uid === uid && clock.monotonicMs() - last.atMs < MEMORY_MS;
  const target = await targetOf(context, autoscaler);
  const selector = 'error' in target ? '' : target.selector;
  const pods = podsOf(context, namespace, selector);
  const read = createReadings(context, { namespace, selector });
  const wanted = selector === '' ? [] : (autoscaler.spec?.metrics ?? []);
  const decision = decide({
    autoscaler,
    scale: target,
    pods,
    readings: await Promise.all(wanted.map(read)),
    rivals: rivalsOf(looks, { key, namespace, pods }),
    memory: isRecent ? last.decision.memory : NO_MEMORY,
    nowMs: clock.wallMs(),
  });
  const refusal = 'error' in target ? undefined : await rescale(act, target.resource, decision);
  const done = concluded(decision, clock.wallMs(), refusal);
  for (const note of done.notes) act.note(note);
  return { atMs: clock.monotonicMs(), uid, generation, decision: done, selector };
}

/** Changes the scale of the target. Returns the reason if the write was refused. */
async function rescale(
  act: Act<HorizontalPodAutoscaler>,
  resource: ResourceRef,
  { rescale: change }: Decision,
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
    if (isFenced(error)) throw error;
    return messageOf(error);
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
    // A federation spreads no scale of other kinds.
    if (group !== 'apps') return { resource, replicas, present, selector };
    const object = await client.get<Replicated>(resource, name, { namespace: metadata.namespace ?? '' });
    const home = object.metadata?.labels?.[HOME_LABEL];
    if (home !== undefined) {
      return { error: `${kind} ${name} is a copy from cluster ${home}, and only an autoscaler there can scale it` };
    }
    const here = asHere(object).spec?.replicas ?? 0;
    const everywhere = isAsHere(asHere(object)) && here > 0 ? { everywhere: replicas / here } : {};
    return { resource, replicas, present, selector, ...everywhere };
  } catch (error) {
    return { error: messageOf(error) };
  }
}

function podsOf({ informers }: ControllerContext, namespace: string, selector: string): Pod[] {
  if (selector === '') return [];
  const wanted = parseLabelSelector(selector);
  return informers.pods.byIndex(NAMESPACE, namespace).filter(({ metadata }) => wanted.matches(metadata.labels));
}

/** Autoscalers whose targets have Pods among these, itself included. */
function rivalsOf(
  looks: ReadonlyMap<string, Look>,
  { key, namespace, pods }: { key: string; namespace: string; pods: readonly Pod[] },
): string[] {
  const others = [...looks].filter(([other, { selector }]) => {
    if (other === key || selector === '' || !other.startsWith(`${namespace}/`)) return false;
    const theirs = parseLabelSelector(selector);
    return pods.some(({ metadata }) => theirs.matches(metadata.labels));
  });
  return [key, ...others.map(([other]) => other)].toSorted();
}

/**
 * Reads the metrics of autoscalers: CPU and memory from the nodes (metrics.k8s.io), the others from custom.metrics.k8s.io and
 * external.metrics.k8s.io, which an adapter or the metrics history answers. A metric that cannot be read yields Kubernetes' message.
 */

const POD_METRICS = { group: 'metrics.k8s.io', version: 'v1beta1', resource: 'pods' };
const CUSTOM = { group: 'custom.metrics.k8s.io', versions: ['v1beta2', 'v1beta1'] };
const EXTERNAL = { group: 'external.metrics.k8s.io', versions: ['v1beta1'] };
/** The window of a metric that names none. */
const WINDOW_MS = 60_000;

interface PodMetrics extends KubeObject {
  timestamp?: string;
  window?: string;
  containers?: { name: string; usage?: Record<string, string> }[];
}

interface MetricValue {
  describedObject?: { name?: string };
  timestamp?: string;
  windowSeconds?: number;
  value?: string;
}

interface Selected {
  namespace: string;
  selector: string;
}

/** The same list serves all metrics of one look. */
function createReadings(context: Pick<ControllerContext, 'client' | 'readApi'>, { namespace, selector }: Selected) {
  let usage: Promise<readonly PodMetrics[]> | undefined;

  async function ofResource(resource: string, container: string | undefined): Promise<Reading> {
    usage ??= context.client
      .list<PodMetrics>(POD_METRICS, { namespace, labelSelector: selector })
      .then(({ items }) => items);
    const items = await usage;
    if (items.length === 0) return { error: 'no metrics returned from resource metrics API' };
    const pods = new Map<string, PodReading>();
    for (const { metadata, timestamp, window = '', containers = [] } of items) {
      const name = metadata?.name ?? '';
      const counted = containers.filter((one) => container === undefined || one.name === container);
      if (container !== undefined && counted.length === 0)
        return { error: `container ${container} not present in metrics for pod ${namespace}/${name}` };
      const values = counted.map((one) => one.usage?.[resource]);
      // A part of a Pod says nothing about the whole.
      if (values.includes(undefined)) continue;
      const value = values.reduce((sum, text = '0') => sum + milli(text), 0);
      pods.set(name, {
        value,
        atMs: Date.parse(timestamp ?? ''),
        windowMs: Number.parseFloat(window) * 1000 || WINDOW_MS,
      });
    }
    return { pods };
  }

  function pathOf(parts: readonly string[], selectors: Record<string, string>): string {
    const query = new URLSearchParams(Object.entries(selectors).filter(([, text]) => text !== '')).toString();
    return `/namespaces/${[namespace, ...parts].map(encodeURIComponent).join('/')}${query === '' ? '' : `?${query}`}`;
  }

  const labelsOf = ({ selector: wanted }: MetricIdentifier): string => formatLabelSelector(wanted);

  async function ofPods(metric: MetricIdentifier): Promise<Reading> {
    const path = pathOf(['pods', '*', metric.name], { labelSelector: selector, metricLabelSelector: labelsOf(metric) });
    const values = await valuesOf(context, CUSTOM, path);
    return {
      pods: new Map(
        values.map(({ describedObject, timestamp, windowSeconds, value }): [string, PodReading] => [
          describedObject?.name ?? '',
          {
            value: milli(value ?? '0'),
            atMs: Date.parse(timestamp ?? ''),
            windowMs: windowSeconds === undefined ? WINDOW_MS : windowSeconds * 1000,
          },
        ]),
      ),
    };
  }

  async function ofObject({ metric, describedObject }: NonNullable<MetricSpec['object']>): Promise<Reading> {
    const { kind, name, apiVersion = 'v1' } = describedObject;
    const group = apiVersion.includes('/') ? (apiVersion.split('/')[0] ?? '') : '';
    const found = context.client.kinds().find((one) => one.kind === kind && one.group === group);
    if (found === undefined) return { error: `no matches for kind "${kind}" in group "${group}"` };
    const resource = group === '' ? found.resource : `${found.resource}.${group}`;
    const parts = kind === 'Namespace' && group === '' ? ['metrics', metric.name] : [resource, name, metric.name];
    const [value] = await valuesOf(context, CUSTOM, pathOf(parts, { metricLabelSelector: labelsOf(metric) }));
    return { total: milli(value?.value ?? '0') };
  }

  async function ofExternal(metric: MetricIdentifier): Promise<Reading> {
    const values = await valuesOf(context, EXTERNAL, pathOf([metric.name], { labelSelector: labelsOf(metric) }));
    return { total: values.reduce((sum, { value = '0' }) => sum + milli(value), 0) };
  }

  return async ({ resource, containerResource, pods, object, external }: MetricSpec): Promise<Reading> => {
    try {
      if (resource) return await ofResource(resource.name, undefined);
      if (containerResource) return await ofResource(containerResource.name, containerResource.container);
      if (pods) return await ofPods(pods.metric);
      if (object) return await ofObject(object);
      if (external) return await ofExternal(external.metric);
      return { error: 'it names no source' };
    } catch (error) {
      const isResource = resource !== undefined || containerResource !== undefined;
      const from = isResource ? 'unable to fetch metrics from resource metrics API: ' : '';
      return { error: `${from}${messageOf(error)}` };
    }
  };
}

const milli = (text: string): number => quantityMilliValue(parseQuantity(text));

/** The values of one metric. Throws what Kubernetes would say. */
async function valuesOf(
  context: Pick<ControllerContext, 'readApi'>,
  api: typeof CUSTOM,
  path: string,
): Promise<readonly MetricValue[]> {
  const name = api === CUSTOM ? 'custom' : 'external';
  for (const version of api.versions) {
    let answer: unknown;
    try {
      answer = await context.readApi?.(api.group, version, path);
    } catch (error) {
      throw new Error(`unable to fetch metrics from ${name} metrics API: ${messageOf(error)}`, { cause: error });
    }
    if (answer === undefined) continue;
    const { items } = answer as { items?: unknown };
    if (!Array.isArray(items) || items.length === 0) throw new Error(`no metrics returned from ${name} metrics API`);
    return items as MetricValue[];
  }
  throw new Error(`unable to fetch metrics from ${name} metrics API: no ${name} metrics API (${api.group}) registered`);
}
