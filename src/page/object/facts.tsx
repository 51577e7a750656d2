/** The most important fields of each kind, with links to the objects that they name. */
import type { ComponentChildren, JSX } from 'preact';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { ObjectLink } from '../parts/dialog.tsx';
import { LiveAge } from '../parts/time.tsx';

type Facts = readonly [name: string, value: ComponentChildren][];
type Fields = Record<string, unknown>;

/** Returns a field deep in an object; undefined if it does not exist. */
export function valueAtPath(object: unknown, ...path: (string | number)[]): unknown {
  return path.reduce<unknown>(
    (value, key) => (typeof value === 'object' && value !== null ? (value as Fields)[key] : undefined),
    object,
  );
}

const text = (value: unknown): string | undefined =>
  typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean' ? String(value) : undefined;

const BY_KIND: Record<string, (object: DashboardKubeObject) => [string, ComponentChildren][]> = {
  Pod: (pod) => [
    ['Node', link('Node', pod, valueAtPath(pod, 'spec', 'nodeName'))],
    ['Pod IP', text(valueAtPath(pod, 'status', 'podIP'))],
    ['ServiceAccount', link('ServiceAccount', pod, valueAtPath(pod, 'spec', 'serviceAccountName'))],
    ['QoS class', text(valueAtPath(pod, 'status', 'qosClass'))],
    ['Priority class', link('PriorityClass', pod, valueAtPath(pod, 'spec', 'priorityClassName'))],
    ['Started', age(valueAtPath(pod, 'status', 'startTime'))],
  ],
  Deployment: (one) => [
    ['Replicas', text(valueAtPath(one, 'spec', 'replicas'))],
    ['Available', text(valueAtPath(one, 'status', 'availableReplicas') ?? 0)],
    ['Up to date', text(valueAtPath(one, 'status', 'updatedReplicas') ?? 0)],
    ['Images', imagesOf(one)],
    ['Strategy', text(valueAtPath(one, 'spec', 'strategy', 'type'))],
    ['Paused', valueAtPath(one, 'spec', 'paused') === true ? 'yes' : undefined],
  ],
  StatefulSet: (one) => [
    ['Replicas', text(valueAtPath(one, 'spec', 'replicas'))],
    ['Available', text(valueAtPath(one, 'status', 'availableReplicas') ?? 0)],
    ['Images', imagesOf(one)],
    ['Service', link('Service', one, valueAtPath(one, 'spec', 'serviceName'))],
  ],
  DaemonSet: (one) => [
    ['Desired Pods', text(valueAtPath(one, 'status', 'desiredNumberScheduled'))],
    ['Available', text(valueAtPath(one, 'status', 'numberAvailable') ?? 0)],
    ['Images', imagesOf(one)],
  ],
  Job: (one) => [
    ['Completions', text(valueAtPath(one, 'spec', 'completions') ?? 1)],
    ['Succeeded', text(valueAtPath(one, 'status', 'succeeded') ?? 0)],
    ['Failed', text(valueAtPath(one, 'status', 'failed') ?? 0)],
    ['Images', imagesOf(one)],
  ],
  CronJob: (one) => [
    ['Schedule', text(valueAtPath(one, 'spec', 'schedule'))],
    ['Concurrency policy', text(valueAtPath(one, 'spec', 'concurrencyPolicy'))],
    ['Last run', age(valueAtPath(one, 'status', 'lastScheduleTime'))],
    ['Suspended', valueAtPath(one, 'spec', 'suspend') === true ? 'yes' : undefined],
  ],
  Service: (one) => [
    ['Type', text(valueAtPath(one, 'spec', 'type'))],
    ['Cluster IP', text(valueAtPath(one, 'spec', 'clusterIP'))],
    ['DNS name', `${one.metadata.name}.${one.metadata.namespace}.svc`],
  ],
  Ingress: (one) => [['Class', link('IngressClass', one, valueAtPath(one, 'spec', 'ingressClassName'))]],
  Node: (node) => [
    ['Address', text(valueAtPath(node, 'status', 'addresses', 0, 'address'))],
    ['OS', text(valueAtPath(node, 'status', 'nodeInfo', 'osImage'))],
    ['Kernel', text(valueAtPath(node, 'status', 'nodeInfo', 'kernelVersion'))],
    ['Runtime', text(valueAtPath(node, 'status', 'nodeInfo', 'containerRuntimeVersion'))],
    ['Scheduling', valueAtPath(node, 'spec', 'unschedulable') === true ? 'disabled (cordoned)' : 'enabled'],
  ],
  PersistentVolumeClaim: (claim) => [
    ['State', text(valueAtPath(claim, 'status', 'phase'))],
    [
      'Size',
      text(
        valueAtPath(claim, 'status', 'capacity', 'storage') ??
          valueAtPath(claim, 'spec', 'resources', 'requests', 'storage'),
      ),
    ],
    ['Volume', link('PersistentVolume', claim, valueAtPath(claim, 'spec', 'volumeName'))],
    ['Class', link('StorageClass', claim, valueAtPath(claim, 'spec', 'storageClassName'))],
  ],
};

export function summarizeObjectFields(object: DashboardKubeObject): Facts {
  const own = BY_KIND[object.kind ?? '']?.(object) ?? plainFacts(object);
  return own.filter(([, value]) => value !== undefined && value !== '');
}

const FACTS_MAX = 12;

/** Returns the plain fields of an object whose kind this page does not know, such as a custom resource. */
function plainFacts(object: DashboardKubeObject): [string, ComponentChildren][] {
  const fields = [object.status, object.spec].flatMap((part) => Object.entries(part ?? {}));
  return fields
    .flatMap(([name, value]): [string, string][] => {
      const plain = text(value);
      return plain === undefined ? [] : [[name, plain]];
    })
    .slice(0, FACTS_MAX);
}

function link(kind: string, { metadata: { namespace } }: DashboardKubeObject, name: unknown): JSX.Element | undefined {
  return typeof name === 'string' && name !== '' ? (
    <ObjectLink kind={kind} namespace={namespace} name={name} />
  ) : undefined;
}

const age = (time: unknown): JSX.Element | undefined =>
  typeof time === 'string' ? <LiveAge since={time} /> : undefined;

function imagesOf(object: DashboardKubeObject): string {
  const containers = valueAtPath(object, 'spec', 'template', 'spec', 'containers');
  return Array.isArray(containers) ? containers.map((one) => text(valueAtPath(one, 'image')) ?? '').join(', ') : '';
}

export function FieldSummaryList({ facts }: { facts: Facts }): JSX.Element {
  if (facts.length === 0) return <p class="soft">See the YAML tab for all fields.</p>;
  return (
    <dl class="facts">
      {facts.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
