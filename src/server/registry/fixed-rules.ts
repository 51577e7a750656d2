/** The permissions of the cluster's own components, which no role changes. Pure. */
import type { ResourceRef } from '#src/api/resources.ts';

export interface FixedRule {
  group: string;
  /** `resource` or `resource/subresource`. */
  resources: readonly string[];
  verbs: readonly string[];
}

export const READ = ['get', 'list', 'watch'];
export const WRITE = ['create', 'update', 'patch', 'delete'];

export const rule = (group: string, resources: readonly string[], verbs: readonly string[]): FixedRule => ({
  group,
  resources,
  verbs,
});

export function fits(
  { group, resources, verbs }: FixedRule,
  { verb, resource, subresource }: { verb: string; resource: ResourceRef; subresource?: string | undefined },
): boolean {
  if (group !== resource.group || !verbs.includes(verb)) return false;
  return resources.includes(subresource === undefined ? resource.resource : `${resource.resource}/${subresource}`);
}

export const EVENTS = ['', 'events.k8s.io'].map((group) => rule(group, ['events'], ['create', 'update', 'patch']));

const GATEWAYS = 'gateway.networking.k8s.io';
const SLICES = (verbs: readonly string[]): FixedRule => rule('discovery.k8s.io', ['endpointslices'], verbs);
const SETTINGS = rule('kontiki.io', ['settings'], ['get']);

export const COMPONENTS: Readonly<Record<string, readonly FixedRule[]>> = {
  'system:kube-scheduler': [
    rule(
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
      READ,
    ),
    rule('', ['pods'], ['delete']),
    rule('', ['pods/binding', 'bindings'], ['create']),
    rule('', ['pods/status', 'persistentvolumeclaims'], ['update', 'patch']),
    rule('apps', ['replicasets', 'statefulsets'], READ),
    rule('storage.k8s.io', ['storageclasses', 'csinodes', 'volumeattachments'], READ),
    rule('resource.k8s.io', ['resourceclaims', 'resourceslices', 'deviceclasses'], READ),
    rule('resource.k8s.io', ['resourceclaims', 'resourceclaims/status'], ['update', 'patch']),
    rule('scheduling.k8s.io', ['priorityclasses', 'podgroups'], READ),
    rule('policy', ['poddisruptionbudgets'], READ),
    rule('coordination.k8s.io', ['leases'], [...READ, ...WRITE]),
    ...EVENTS,
  ],
  'system:kube-proxy': [rule('', ['services', 'endpoints', 'nodes'], READ), SLICES(READ), ...EVENTS],
  'system:ingress': [
    rule('', ['secrets', 'configmaps'], ['get']),
    rule('', ['nodes'], ['patch']),
    rule('apiextensions.k8s.io', ['customresourcedefinitions'], ['get']),
    rule('networking.k8s.io', ['ingresses'], ['get']),
    rule('networking.k8s.io', ['ingresses/status'], ['update']),
    rule(GATEWAYS, ['gatewayclasses'], ['patch']),
    rule(
      GATEWAYS,
      [
        ...['gatewayclasses', 'gateways', 'listenersets', 'backendtlspolicies'],
        ...['httproutes', 'grpcroutes', 'tlsroutes', 'tcproutes', 'udproutes'],
      ].map((resource) => `${resource}/status`),
      ['update'],
    ),
    // A Gateway with its own address has a Service that routes to the proxies.
    rule('', ['services'], ['create', 'update', 'delete']),
    SLICES(['create', 'update', 'delete']),
    ...EVENTS,
  ],
  /** The certificate issuer writes certificates into Secrets in any namespace. */
  'system:ingress-certificates': [
    rule('', ['secrets'], ['get', 'create', 'update', 'delete']),
    rule('', ['configmaps'], ['get']),
    SETTINGS,
    ...EVENTS,
  ],
  'system:telemetry': [
    rule(
      'monitoring.coreos.com',
      ['servicemonitors', 'podmonitors', 'probes', 'scrapeconfigs', 'prometheusrules', 'alertmanagerconfigs'],
      READ,
    ),
    rule('', ['configmaps', 'secrets', 'services'], ['get']),
    SETTINGS,
    ...EVENTS,
  ],
  'system:coredns': [rule('', ['services', 'endpoints', 'pods', 'namespaces', 'nodes'], READ), SLICES(READ)],
};
