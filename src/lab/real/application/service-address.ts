/**
 * Finds the Service or Ingress behind the URL to which an experiment sends its HTTP load. The name is not left to DNS:
 * the host of an Ingress usually exists on the internet too, and the requests would go to the real site.
 */
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Service } from '#src/api/objects/service.ts';

export interface ServiceAddress {
  /** A cluster IP, a name in the cluster's DNS for a headless Service, or the address of an Ingress's proxy. */
  address: string;
  /** By the scheme of a URL. A scheme that is missing is served by the first. */
  ports: Partial<Record<'http:' | 'https:', number>>;
  /** The other names of the site, to which redirects are followed. */
  hosts: string[];
}

interface ClusterObjects {
  services: readonly Service[];
  ingresses: readonly Ingress[];
}

/** Returns the reason if there is neither. */
export function findVisitedObject(
  given: string,
  objects: ClusterObjects,
): { service: ServiceAddress } | { ingresses: Ingress[]; hosts: string[] } | string {
  const url = new URL(given);
  const services = objects.services.filter(({ spec }) => spec?.type !== 'ExternalName');
  const [name, namespace, ...more] = url.hostname.replace(/\.svc(\.cluster\.local\.?)?$/, '').split('.');
  const named = services.filter(({ metadata }) => metadata.name === name && more.length === 0);
  const service =
    named.find(({ metadata }) => metadata.namespace === (namespace ?? 'default')) ??
    (namespace === undefined && named.length === 1 ? named[0] : undefined);
  const ports = service?.spec?.ports?.map(({ port }) => port) ?? [];
  const usual = ports.length === 1 ? ports[0]! : url.protocol === 'https:' ? 443 : 80;
  const port = Number(url.port || usual);
  if (service !== undefined && (ports.includes(port) || service.spec?.clusterIP === 'None'))
    return { service: addressOf(service, url, port) };
  const hosts = objects.ingresses.flatMap(({ spec }) => spec?.rules?.flatMap(({ host }) => host ?? []) ?? []);
  const ingresses = service === undefined ? objects.ingresses.filter((one) => servesHost(one, url.hostname)) : [];
  if (ingresses.length > 0) return { ingresses, hosts };
  const known = services
    .filter(({ metadata }) => metadata.namespace !== 'kube-system' && metadata.name !== 'kubernetes')
    .flatMap(({ metadata, spec }) => {
      const host = `${metadata.name}${metadata.namespace === 'default' ? '' : `.${metadata.namespace}`}`;
      return (spec?.ports ?? []).map((one) => `http://${host}:${one.port}`);
    });
  const all = [...known, ...new Set(hosts.map((host) => `http://${host}`))];
  const isInDefault = service === undefined && named.some(({ metadata }) => metadata.namespace === 'default');
  const advice = isInDefault
    ? `. If the manifests belong into the namespace ${namespace}, give a kustomization that has 'namespace: ${namespace}'`
    : '';
  return `no Service or Ingress has ${url.host}; ${all.length === 0 ? 'add a Service to the manifests' : `there are ${all.join(', ')}`}${advice}`;
}

/** An Ingress without a host serves every name. */
const servesHost = ({ spec }: Ingress, name: string): boolean =>
  (spec?.rules?.length ? spec.rules : [{ host: undefined }]).some(({ host }) =>
    [undefined, name, name.replace(/^[^.]+/, '*')].includes(host),
  );

function addressOf({ metadata, spec }: Service, url: URL, port: number): ServiceAddress {
  const isHeadless = !spec?.clusterIP || spec.clusterIP === 'None';
  const reached = (wanted: number): number => {
    const target = spec?.ports?.find((one) => one.port === wanted)?.targetPort;
    return isHeadless && typeof target === 'number' ? target : wanted;
  };
  const hasTls = url.protocol === 'http:' && port !== 443 && spec?.ports?.some((one) => one.port === 443) === true;
  return {
    address: isHeadless ? `${metadata.name}.${metadata.namespace}.svc.cluster.local.` : spec.clusterIP!,
    ports: { [url.protocol]: reached(port), ...(hasTls && { 'https:': reached(443) }) },
    hosts: [],
  };
}
