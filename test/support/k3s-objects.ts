/** Builders of what a k3s cluster has for its sites: Traefik as its chart installs it, and the objects of Traefik's kinds. */
import type { KubeObject } from '#src/api/object.ts';

export const ROUTER = 'traefik.ingress.kubernetes.io/router.';

/** The flags that the chart renders with k3s's values. */
export const K3S_TRAEFIK_FLAGS = [
  '--entryPoints.metrics.address=:9100/tcp',
  '--entryPoints.traefik.address=:8080/tcp',
  '--entryPoints.web.address=:8000/tcp',
  '--entryPoints.websecure.address=:8443/tcp',
  '--api.dashboard=true',
  '--ping=true',
  '--metrics.prometheus=true',
  '--metrics.prometheus.entrypoint=metrics',
  '--providers.kubernetescrd',
  '--providers.kubernetescrd.allowEmptyServices=true',
  '--providers.kubernetesingress',
  '--providers.kubernetesingress.allowEmptyServices=true',
  '--providers.kubernetesingress.ingressendpoint.publishedservice=kube-system/traefik',
  '--entryPoints.websecure.http.tls=true',
  '--log.level=INFO',
];

export const objectOf = (apiVersion: string, kind: string, key: string, fields: object = {}): KubeObject => {
  const [name = '', namespace] = key.split('/').toReversed();
  return { apiVersion, kind, metadata: { name, ...(namespace !== undefined && { namespace }) }, ...fields };
};

export const traefikObject = (kind: string, key: string, spec: object): KubeObject =>
  objectOf('traefik.io/v1alpha1', kind, key, { spec });

export const inFormerGroup = (object: KubeObject): KubeObject => ({
  ...object,
  apiVersion: 'traefik.containo.us/v1alpha1',
});

export const secretOf = (key: string, data: Record<string, string>): KubeObject =>
  objectOf('v1', 'Secret', key, {
    data: Object.fromEntries(Object.entries(data).map(([name, text]) => [name, btoa(text)])),
  });

export const serviceOf = (key: string, ports: object[] = [{ port: 80 }]): KubeObject =>
  objectOf('v1', 'Service', key, { spec: { ports } });

/** A controller's Deployment, and the Service that leads the ports 80 and 443 to 8000 and 8443. */
export function controllerWorkload(key: string, image: string, args: readonly string[]): KubeObject[] {
  const labels = { app: key.replace('/', '.') };
  const template = { metadata: { labels }, spec: { containers: [{ name: 'proxy', image, args }] } };
  const ports = [
    { name: 'web', port: 80, targetPort: 8000 },
    { name: 'websecure', port: 443, targetPort: 8443 },
  ];
  return [
    objectOf('apps/v1', 'Deployment', key, { spec: { selector: { matchLabels: labels }, template } }),
    objectOf('v1', 'Service', key, { spec: { type: 'LoadBalancer', selector: labels, ports } }),
  ];
}

/** ingress-nginx for the class `nginx`, with these settings. */
export const nginxController = (data: Record<string, string> = {}, tag = 'v1.15.1'): KubeObject[] => [
  objectOf('networking.k8s.io/v1', 'IngressClass', 'nginx', {
    metadata: { name: 'nginx' },
    spec: { controller: 'k8s.io/ingress-nginx' },
  }),
  ...controllerWorkload('network/nginx', `ingress-nginx/controller:${tag}`, ['--configmap=network/nginx']),
  objectOf('v1', 'ConfigMap', 'network/nginx', { data }),
];

export const k3sTraefik = (args: readonly string[] = K3S_TRAEFIK_FLAGS, tag = '3.7.1'): KubeObject[] => [
  objectOf('networking.k8s.io/v1', 'IngressClass', 'traefik', {
    metadata: { name: 'traefik', annotations: { 'ingressclass.kubernetes.io/is-default-class': 'true' } },
    spec: { controller: 'traefik.io/ingress-controller' },
  }),
  ...controllerWorkload('kube-system/traefik', `rancher/mirrored-library-traefik:${tag}`, args),
];

/** A further Service of k3s's Traefik. `ports` has the port of the container for each of its own. */
export const traefikService = (name: string, ports: Record<number, number>, spec: object = {}): KubeObject =>
  objectOf('v1', 'Service', `kube-system/${name}`, {
    spec: {
      type: 'LoadBalancer',
      selector: { app: 'kube-system.traefik' },
      ports: Object.entries(ports).map(([port, targetPort]) => ({ port: Number(port), targetPort })),
      ...spec,
    },
  });

/** Definitions without schemas for all the kinds that Traefik watches. */
export const traefikDefinitionsOf = (group: string): KubeObject[] =>
  [
    ...['IngressRoute', 'IngressRouteTCP', 'IngressRouteUDP', 'Middleware', 'MiddlewareTCP'],
    ...['ServersTransport', 'ServersTransportTCP', 'TLSOption', 'TLSStore', 'TraefikService'],
  ].map((kind) => {
    const plural = `${kind.toLowerCase()}s`;
    const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
    const versions = [{ name: 'v1alpha1', served: true, storage: true, schema }];
    return objectOf('apiextensions.k8s.io/v1', 'CustomResourceDefinition', `${plural}.${group}`, {
      spec: { group, scope: 'Namespaced', names: { kind, plural }, versions },
    });
  });

export const TRAEFIK_DEFINITIONS: readonly KubeObject[] = traefikDefinitionsOf('traefik.io');
