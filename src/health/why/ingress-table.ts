/** Builds the proxies' routing table for one Ingress, with their own code, from the objects that it refers to. */
import { isApiError } from '#src/api/api-error.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ConfigMap, Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import type { IngressAnnotationProblem } from '#src/network/ingress/problem.ts';
import { TRAEFIK_RESOURCES, type TraefikObject } from '#src/network/ingress/migration/traefik.ts';
import type { RoutingTable } from '#src/network/ingress/route.ts';
import { buildRoutingTable, certificateProblemIn } from '#src/network/ingress/table.ts';
import { type ExplainerObjectReader, unlessForbidden } from './read-objects.ts';

/** A Service can lead to another one, which has slices: no reference is deeper than this. */
const PASSES_MAX = 5;
/** Rules of one host that are in more Ingresses than this are compared only with the oldest. */
const RIVALS_MAX = 50;

const hostsOf = ({ spec }: Ingress): string[] => (spec?.rules ?? []).map(({ host = '' }) => host);

async function listTraefikObjects(system: ExplainerObjectReader): Promise<TraefikObject[]> {
  const lists = TRAEFIK_RESOURCES.map(({ resource, group }) =>
    system.list<TraefikObject>(`${resource}.${group}`, '').catch((error: unknown) => {
      // Most clusters do not have these kinds.
      if (isApiError(error, 'BadRequest') || isApiError(error, 'Forbidden')) return [];
      throw error;
    }),
  );
  return (await Promise.all(lists)).flat();
}

/**
 * `system` may read more than the user. The problems are those that the Events of the Ingress have too, except that they
 * do not name an Ingress that `look` may not read.
 */
export async function buildTableForIngress(
  ingress: Ingress,
  classes: readonly IngressClass[],
  { look, system }: { look: ExplainerObjectReader; system: ExplainerObjectReader },
): Promise<{ table: RoutingTable; problems: IngressAnnotationProblem[] }> {
  const { namespace = '', uid } = ingress.metadata;
  const hosts = new Set(hostsOf(ingress));
  const all =
    (await unlessForbidden(system.list<Ingress>('ingresses', ''))) ??
    (await look.list<Ingress>('ingresses', namespace));
  const rivals = all
    .filter((other) => other.metadata.uid !== uid && hostsOf(other).some((host) => hosts.has(host)))
    .toSorted((a, b) => (a.metadata.creationTimestamp ?? '').localeCompare(b.metadata.creationTimestamp ?? ''))
    .slice(0, RIVALS_MAX);
  // The builder cannot wait for a read, so it runs again with what it has asked for.
  const known = new Map<string, unknown>();
  const asked = new Map<string, () => Promise<unknown>>();
  const lazily = <T>(key: string, read: () => Promise<T>): T | undefined => {
    if (!known.has(key)) asked.set(key, read);
    return known.get(key) as T | undefined;
  };
  const object = <T extends KubeObject>(type: string, home: string, name: string): T | undefined =>
    lazily(`${type}/${home}/${name}`, async () => (await system.find(type, name, home))?.object as T | undefined);
  const build = () =>
    buildRoutingTable({
      ingresses: [ingress, ...rivals],
      classes,
      service: (home, name) => object<Service>('services', home, name),
      slices: (home, name) =>
        (lazily(`slices/${home}`, () => system.list<EndpointSlice>('endpointslices', home)) ?? []).filter(
          ({ metadata }) => metadata.labels?.[SERVICE_NAME_LABEL] === name,
        ),
      secret: (home, name) => object<Secret>('secrets', home, name),
      configMap: (home, name) => object<ConfigMap>('configmaps', home, name),
      traefikObjects: () => lazily('traefik', () => listTraefikObjects(system)) ?? [],
      spoiled: (home, name) => certificateProblemIn(object<Secret>('secrets', home, name)),
    });
  let built = build();
  for (let pass = 1; pass < PASSES_MAX && asked.size > 0; pass += 1) {
    for (const [key, read] of asked) known.set(key, await read());
    asked.clear();
    built = build();
  }
  let problems = built.reports.find((one) => one.ingress.metadata.uid === uid)?.problems ?? [];
  for (const { namespace: home = '', name = '' } of problems.length > 0 ? rivals.map((one) => one.metadata) : []) {
    if (await look.mayGet({ group: 'networking.k8s.io', resource: 'ingresses', namespace: home, name })) continue;
    const hide = (message: string): string => message.replaceAll(`${home}/${name}`, 'of another namespace');
    problems = problems.map((problem) => ({ ...problem, message: hide(problem.message) }));
  }
  return { table: built.table, problems };
}
