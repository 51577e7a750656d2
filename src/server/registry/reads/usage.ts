/**
 * Serves metrics.k8s.io: the resource usage of nodes and Pods. The nodes are queried on each request, and nothing is
 * stored. The store determines which objects exist. Objects that their node has not measured are omitted.
 */
import { type ApiKind, findKindByResource } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { buildNodeMetrics, buildPodMetrics } from '#src/api/usage.ts';
import type { ListOptions } from '#src/client/client.ts';
import type { RegistryCore } from '../core.ts';
import { computedRawObject, type NamedObject, type RawObject } from './raw.ts';
import { parseObjectSelection, type RawList, readList, readObject } from './read.ts';
import { notFoundError } from '../refusals.ts';

const GROUP = 'metrics.k8s.io';
const NODES = findKindByResource({ group: '', version: 'v1', resource: 'nodes' }) as ApiKind;
const PODS = findKindByResource({ group: '', version: 'v1', resource: 'pods' }) as ApiKind;

export function isMetricsKind({ group }: ApiKind): boolean {
  return group === GROUP;
}

export async function getMetrics(
  core: RegistryCore,
  kind: ApiKind,
  { namespace, name }: { namespace?: string | undefined; name: string },
): Promise<RawObject> {
  const object = (await readObject(core, measuredKind(kind), { namespace, name })).object();
  const [metrics] = await measure(core, kind, [object]);
  if (metrics !== undefined) return computedRawObject(kind, metrics);
  const shown = kind.namespaced ? `${namespace}/${name}` : name;
  throw notFoundError({ group: GROUP, version: kind.version, resource: kind.kind.toLowerCase() }, shown);
}

/**
 * Lists metrics. Selectors match the labels and names of the measured objects. As with metrics-server, there is no
 * pagination.
 */
export async function listMetrics(core: RegistryCore, kind: ApiKind, options: ListOptions): Promise<RawList> {
  // The selectors are parsed only to reject unsupported fields, since metrics have no other fields to select by.
  parseObjectSelection(kind, options);
  const { namespace, labelSelector, fieldSelector } = options;
  const found = await readList(core, measuredKind(kind), {
    ...(namespace === undefined ? {} : { namespace }),
    ...(labelSelector === undefined ? {} : { labelSelector }),
    ...(fieldSelector === undefined ? {} : { fieldSelector }),
  });
  const objects = await measure(
    core,
    kind,
    found.items.map((item) => item.object()),
  );
  const items = objects.map((object) => computedRawObject(kind, object));
  return { revision: found.revision, continue: undefined, remainingItemCount: undefined, items };
}

function measuredKind(kind: ApiKind): ApiKind {
  return kind.namespaced ? PODS : NODES;
}

/** Collects the usage of the objects, querying each node once and all nodes in parallel. */
async function measure(core: RegistryCore, kind: ApiKind, objects: NamedObject[]): Promise<KubeObject[]> {
  const nodeOf = (object: NamedObject): string =>
    (kind.namespaced ? (object as Pod).spec?.nodeName : object.metadata.name) ?? '';
  const nodes = [...new Set(objects.map(nodeOf))].filter((name) => name !== '');
  const answers = await Promise.all(nodes.map(async (name) => await core.measureNode?.(name)));
  const reports = new Map(nodes.map((name, i) => [name, answers[i]]));
  return objects.flatMap((object) => {
    const report = reports.get(nodeOf(object));
    const metrics = kind.namespaced ? buildPodMetrics(object as Pod, report) : buildNodeMetrics(object, report);
    return metrics === undefined ? [] : { ...metrics, apiVersion: kind.apiVersion };
  });
}
