/** The most important fields of each kind, with links to the objects that they name. */
import type { ComponentChildren, JSX } from 'preact';
import type { KubeObject } from '../cluster/live-object.ts';
import { ObjectLink } from '../parts/dialog.tsx';
import { Age } from '../parts/time.tsx';

type Facts = readonly [name: string, value: ComponentChildren][];
type Fields = Record<string, unknown>;

/** Returns a field deep in an object; undefined if it does not exist. */
export function at(object: unknown, ...path: (string | number)[]): unknown {
  return path.reduce<unknown>(
    (value, key) => (typeof value === 'object' && value !== null ? (value as Fields)[key] : undefined),
    object,
  );
}

const text = (value: unknown): string | undefined =>
  typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean' ? String(value) : undefined;

const BY_KIND: Record<string, (object: KubeObject) => [string, ComponentChildren][]> = {
  Pod: (pod) => [
    ['Node', link('Node', pod, at(pod, 'spec', 'nodeName'))],
    ['Pod IP', text(at(pod, 'status', 'podIP'))],
    ['ServiceAccount', link('ServiceAccount', pod, at(pod, 'spec', 'serviceAccountName'))],
    ['QoS class', text(at(pod, 'status', 'qosClass'))],
    ['Priority class', link('PriorityClass', pod, at(pod, 'spec', 'priorityClassName'))],
    ['Started', age(at(pod, 'status', 'startTime'))],
  ],
  Deployment: (one) => [
    ['Replicas', text(at(one, 'spec', 'replicas'))],
    ['Available', text(at(one, 'status', 'availableReplicas') ?? 0)],
    ['Up to date', text(at(one, 'status', 'updatedReplicas') ?? 0)],
    ['Images', imagesOf(one)],
    ['Strategy', text(at(one, 'spec', 'strategy', 'type'))],
    ['Paused', at(one, 'spec', 'paused') === true ? 'yes' : undefined],
  ],
  StatefulSet: (one) => [
    ['Replicas', text(at(one, 'spec', 'replicas'))],
    ['Available', text(at(one, 'status', 'availableReplicas') ?? 0)],
    ['Images', imagesOf(one)],
    ['Service', link('Service', one, at(one, 'spec', 'serviceName'))],
  ],
  DaemonSet: (one) => [
    ['Desired Pods', text(at(one, 'status', 'desiredNumberScheduled'))],
    ['Available', text(at(one, 'status', 'numberAvailable') ?? 0)],
    ['Images', imagesOf(one)],
  ],
  Job: (one) => [
    ['Completions', text(at(one, 'spec', 'completions') ?? 1)],
    ['Succeeded', text(at(one, 'status', 'succeeded') ?? 0)],
    ['Failed', text(at(one, 'status', 'failed') ?? 0)],
    ['Images', imagesOf(one)],
  ],
  CronJob: (one) => [
    ['Schedule', text(at(one, 'spec', 'schedule'))],
    ['Concurrency policy', text(at(one, 'spec', 'concurrencyPolicy'))],
    ['Last run', age(at(one, 'status', 'lastScheduleTime'))],
    ['Suspended', at(one, 'spec', 'suspend') === true ? 'yes' : undefined],
  ],
  Service: (one) => [
    ['Type', text(at(one, 'spec', 'type'))],
    ['Cluster IP', text(at(one, 'spec', 'clusterIP'))],
    ['DNS name', `${one.metadata.name}.${one.metadata.namespace}.svc`],
  ],
  Ingress: (one) => [['Class', link('IngressClass', one, at(one, 'spec', 'ingressClassName'))]],
  Node: (node) => [
    ['Address', text(at(node, 'status', 'addresses', 0, 'address'))],
    ['OS', text(at(node, 'status', 'nodeInfo', 'osImage'))],
    ['Kernel', text(at(node, 'status', 'nodeInfo', 'kernelVersion'))],
    ['Runtime', text(at(node, 'status', 'nodeInfo', 'containerRuntimeVersion'))],
    ['Scheduling', at(node, 'spec', 'unschedulable') === true ? 'disabled (cordoned)' : 'enabled'],
  ],
  PersistentVolumeClaim: (claim) => [
    ['State', text(at(claim, 'status', 'phase'))],
    ['Size', text(at(claim, 'status', 'capacity', 'storage') ?? at(claim, 'spec', 'resources', 'requests', 'storage'))],
    ['Volume', link('PersistentVolume', claim, at(claim, 'spec', 'volumeName'))],
    ['Class', link('StorageClass', claim, at(claim, 'spec', 'storageClassName'))],
  ],
};

export function factsOf(object: KubeObject): Facts {
  const own = BY_KIND[object.kind ?? '']?.(object) ?? plainFacts(object);
  return own.filter(([, value]) => value !== undefined && value !== '');
}

const FACTS_MAX = 12;

/** Returns the plain fields of an object whose kind this page does not know, such as a custom resource. */
function plainFacts(object: KubeObject): [string, ComponentChildren][] {
  const fields = [object.status, object.spec].flatMap((part) => Object.entries(part ?? {}));
  return fields
    .flatMap(([name, value]): [string, string][] => {
      const plain = text(value);
      return plain === undefined ? [] : [[name, plain]];
    })
    .slice(0, FACTS_MAX);
}

function link(kind: string, { metadata: { namespace } }: KubeObject, name: unknown): JSX.Element | undefined {
  return typeof name === 'string' && name !== '' ? (
    <ObjectLink kind={kind} namespace={namespace} name={name} />
  ) : undefined;
}

const age = (time: unknown): JSX.Element | undefined => (typeof time === 'string' ? <Age since={time} /> : undefined);

function imagesOf(object: KubeObject): string {
  const containers = at(object, 'spec', 'template', 'spec', 'containers');
  return Array.isArray(containers) ? containers.map((one) => text(at(one, 'image')) ?? '').join(', ') : '';
}

export function FactList({ facts }: { facts: Facts }): JSX.Element {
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
