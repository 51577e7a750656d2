/** Builders of Ingresses and IngressClasses for tests. An annotation without a `/` gets the prefix of ingress-nginx. */
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';

type Annotations = Readonly<Record<string, string>>;

export const withNginxPrefix = (annotations: Annotations): Record<string, string> =>
  Object.fromEntries(
    Object.entries(annotations).map(([key, text]) => [
      key.includes('/') ? key : `nginx.ingress.kubernetes.io/${key}`,
      text,
    ]),
  );

/** `key` is `NAME` in the namespace `web`, or `NAMESPACE/NAME`; `url` is a host and a path. Names sort by age. */
export function ingressAt(
  key: string,
  url: string,
  annotations: Annotations = {},
  { className = 'kontiki', service = 'app' } = {},
): Ingress {
  const [name = '', namespace = 'web'] = key.split('/').toReversed();
  const [, host = '', path = ''] = /^([^/]*)(.*)$/.exec(url) ?? [];
  const backend = { service: { name: service, port: { number: 80 } } };
  const pathType = /[(*+]/.test(path) ? 'ImplementationSpecific' : 'Prefix';
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata: { name, namespace, annotations: withNginxPrefix(annotations) },
    spec: {
      ingressClassName: className,
      rules: [{ host, ...(path !== '' && { http: { paths: [{ path, pathType, backend }] } }) }],
    },
  };
}

export const ingressClass = (
  name: string,
  annotations: Annotations = {},
  controller = 'kontiki/ingress',
): IngressClass => ({
  apiVersion: 'networking.k8s.io/v1',
  kind: 'IngressClass',
  metadata: { name, annotations: withNginxPrefix(annotations) },
  spec: { controller },
});
