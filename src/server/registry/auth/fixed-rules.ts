/** The permissions of the cluster's own components, which no role changes. Pure. */
import type { ResourceRef } from '#src/api/resources.ts';

export interface BuiltInAccessRule {
  group: string;
  /** `resource` or `resource/subresource`. */
  resources: readonly string[];
  verbs: readonly string[];
}

export const BUILT_IN_READ_VERBS = ['get', 'list', 'watch'];
export const BUILT_IN_WRITE_VERBS = ['create', 'update', 'patch', 'delete'];

export const builtInAccessRule = (
  group: string,
  resources: readonly string[],
  verbs: readonly string[],
): BuiltInAccessRule => ({
  group,
  resources,
  verbs,
});

export function builtInRuleAllows(
  { group, resources, verbs }: BuiltInAccessRule,
  { verb, resource, subresource }: { verb: string; resource: ResourceRef; subresource?: string | undefined },
): boolean {
  if (group !== resource.group || !verbs.includes(verb)) return false;
  return resources.includes(subresource === undefined ? resource.resource : `${resource.resource}/${subresource}`);
}

export const EVENT_WRITER_RULES = ['', 'events.k8s.io'].map((group) =>
  builtInAccessRule(group, ['events'], ['create', 'update', 'patch']),
);

const GATEWAYS = 'gateway.networking.k8s.io';
const ROUTES = ['httproutes', 'grpcroutes', 'tlsroutes', 'tcproutes', 'udproutes'];
const SLICES = (verbs: readonly string[]): BuiltInAccessRule =>
  builtInAccessRule('discovery.k8s.io', ['endpointslices'], verbs);
const SETTINGS = builtInAccessRule('kontiki.io', ['settings'], ['get']);

export const COMPONENT_ACCESS_RULES: Readonly<Record<string, readonly BuiltInAccessRule[]>> = {
  'system:kube-scheduler': [
    builtInAccessRule(
      '',
      [
        'pods',
        'nodes',
        'namespaces',
        'services',
        'replicationcontrollers',
        'persistentvolumes',
        'persistentvolumeclaims',
      ],
      BUILT_IN_READ_VERBS,
    ),
    builtInAccessRule('', ['pods'], ['delete']),
    builtInAccessRule('', ['pods/binding', 'bindings'], ['create']),
    builtInAccessRule('', ['pods/status', 'persistentvolumeclaims'], ['update', 'patch']),
    builtInAccessRule('apps', ['replicasets', 'statefulsets'], BUILT_IN_READ_VERBS),
    builtInAccessRule(
      'storage.k8s.io',
      ['storageclasses', 'csinodes', 'csidrivers', 'volumeattachments'],
      BUILT_IN_READ_VERBS,
    ),
    builtInAccessRule(
      'resource.k8s.io',
      ['resourceclaims', 'resourceslices', 'deviceclasses', 'devicetaintrules'],
      BUILT_IN_READ_VERBS,
    ),
    builtInAccessRule(
      'resource.k8s.io',
      ['resourceclaims', 'resourceclaims/status', 'resourceclaims/binding'],
      ['update', 'patch'],
    ),
    builtInAccessRule('scheduling.k8s.io', ['priorityclasses', 'podgroups'], BUILT_IN_READ_VERBS),
    builtInAccessRule('policy', ['poddisruptionbudgets'], BUILT_IN_READ_VERBS),
    builtInAccessRule('coordination.k8s.io', ['leases'], [...BUILT_IN_READ_VERBS, ...BUILT_IN_WRITE_VERBS]),
    ...EVENT_WRITER_RULES,
  ],
  'system:kube-proxy': [
    builtInAccessRule('', ['services', 'endpoints', 'nodes'], BUILT_IN_READ_VERBS),
    SLICES(BUILT_IN_READ_VERBS),
    ...EVENT_WRITER_RULES,
  ],
  'system:ingress': [
    builtInAccessRule('', ['secrets', 'configmaps'], ['get']),
    builtInAccessRule('', ['nodes'], ['patch']),
    builtInAccessRule('apiextensions.k8s.io', ['customresourcedefinitions'], ['get']),
    builtInAccessRule('networking.k8s.io', ['ingresses'], ['get']),
    builtInAccessRule('networking.k8s.io', ['ingresses/status'], ['update']),
    builtInAccessRule(GATEWAYS, ['gatewayclasses'], ['patch']),
    builtInAccessRule(
      GATEWAYS,
      ['gatewayclasses', 'gateways', 'listenersets', 'backendtlspolicies', ...ROUTES].map((one) => `${one}/status`),
      ['update'],
    ),
    // After the last Gateway is deleted, routes are no longer cached, and their status must still be cleared.
    builtInAccessRule(GATEWAYS, ROUTES, ['list']),
    // A Gateway with its own address has a Service that routes to the proxies.
    builtInAccessRule('', ['services'], ['create', 'update', 'delete']),
    SLICES(['create', 'update', 'delete']),
    ...EVENT_WRITER_RULES,
  ],
  /** The certificate issuer writes certificates into Secrets in any namespace. */
  'system:ingress-certificates': [
    builtInAccessRule('', ['secrets'], ['get', 'create', 'update', 'delete']),
    builtInAccessRule('', ['configmaps'], ['get']),
    SETTINGS,
    ...EVENT_WRITER_RULES,
  ],
  'system:telemetry': [
    builtInAccessRule(
      'monitoring.coreos.com',
      ['servicemonitors', 'podmonitors', 'probes', 'scrapeconfigs', 'prometheusrules', 'alertmanagerconfigs'],
      BUILT_IN_READ_VERBS,
    ),
    builtInAccessRule('', ['configmaps', 'secrets', 'services'], ['get']),
    SETTINGS,
    ...EVENT_WRITER_RULES,
  ],
  'system:coredns': [
    builtInAccessRule('', ['services', 'endpoints', 'pods', 'namespaces', 'nodes'], BUILT_IN_READ_VERBS),
    SLICES(BUILT_IN_READ_VERBS),
  ],
};
