/** The kinds that the cluster serves, custom resources among them (aggregated discovery, KEP-3352). */
import { ObservableValue } from '../parts/store.ts';
import { fetchClusterJson } from './request.ts';

export interface DiscoveredKind {
  group: string;
  version: string;
  resource: string;
  kind: string;
  isNamespaced: boolean;
  verbs: readonly string[];
  shortNames: readonly string[];
  subresources: readonly string[];
}

interface Discovery {
  items: {
    metadata?: { name?: string };
    versions: {
      version: string;
      resources?: {
        resource: string;
        responseKind?: { kind?: string };
        scope: string;
        verbs: string[];
        shortNames?: string[];
        subresources?: { subresource: string }[];
      }[];
    }[];
  }[];
}

const ACCEPT = 'application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList';

export const discoveredKinds = new ObservableValue<readonly DiscoveredKind[]>([]);

export async function loadDiscoveredKinds(): Promise<void> {
  const answers = await Promise.all(
    ['/api', '/apis'].map((path) => fetchClusterJson<Discovery>(path, { accept: ACCEPT })),
  );
  const found: DiscoveredKind[] = [];
  const known = new Set<string>();
  for (const { metadata, versions } of answers.flatMap(({ items }) => items))
    for (const { version, resources = [] } of versions)
      for (const { resource, responseKind, scope, verbs, shortNames = [], subresources = [] } of resources) {
        const group = metadata?.name ?? '';
        // The API lists the preferred version of each group first.
        if (known.has(`${group}/${resource}`)) continue;
        known.add(`${group}/${resource}`);
        found.push({
          group,
          version,
          resource,
          verbs,
          shortNames,
          kind: responseKind?.kind ?? resource,
          isNamespaced: scope === 'Namespaced',
          subresources: subresources.map((one) => one.subresource),
        });
      }
  discoveredKinds.set(found);
}

export const discoveredKindOf = (group: string, resource: string): DiscoveredKind | undefined =>
  discoveredKinds.value.find((kind) => kind.group === group && kind.resource === resource);

/**
 * Finds a kind by the name that objects use, for example in owner references. If no group is given, Kubernetes' own
 * kinds take precedence.
 */
export function discoveredKindNamed(name: string, apiVersion?: string): DiscoveredKind | undefined {
  const group = apiVersion === undefined ? undefined : apiVersion.includes('/') ? apiVersion.split('/')[0] : '';
  const fits = discoveredKinds.value.filter(
    (kind) => kind.kind === name && (group === undefined || kind.group === group),
  );
  return fits.find((kind) => !kind.group.includes('.') || kind.group.endsWith('.k8s.io')) ?? fits[0];
}

export function apiPathForKind(
  { group, version, resource }: DiscoveredKind,
  namespace?: string,
  name?: string,
): string {
  const root = group === '' ? `/api/${version}` : `/apis/${group}/${version}`;
  const place = namespace ? `/namespaces/${encodeURIComponent(namespace)}` : '';
  return `${root}${place}/${resource}${name === undefined ? '' : `/${encodeURIComponent(name)}`}`;
}
