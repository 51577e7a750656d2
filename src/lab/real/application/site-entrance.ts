/** Waits until the Service or Ingress to which an experiment sends its HTTP load has an address. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { isPodReady, isPodTerminal } from '#src/api/pod-state.ts';
import { runEndError } from '#src/lab/application/run-control.ts';
import { CLIENT_POD } from '#src/lab/application/client-pod.ts';
import { INGRESS_CONTROLLER_NAME, ingressClassNameOf, isOwnIngress } from '#src/network/ingress/classes.ts';
import type { LabApiConnection } from '../api-connection.ts';
import { findVisitedObject, type ServiceAddress } from './service-address.ts';

const POLL_MS = 1000;
/** How often the Service is looked for while all Pods are ready. Until then an operator may still create it. */
const LOOKS_MAX = 5;
const NETWORKING = '/apis/networking.k8s.io/v1';

export interface SiteEntrance extends ServiceAddress {
  /** Something on the way may treat visitors by their address: an Ingress's limits and hashes, or a Service's affinity. */
  heedsAddresses: boolean;
}

/** @throws those of RUN_END_CODES; an AbortError when the run ends. */
export async function waitForEntrance(api: LabApiConnection, url: string, signal: AbortSignal): Promise<SiteEntrance> {
  for (let looks = 0; ; await sleep(POLL_MS, undefined, { signal })) {
    const found = await findEntrance(api, url);
    if (typeof found !== 'string') return found;
    if ((await api.list<Pod>('/api/v1/pods')).every((pod) => isPodReady(pod) || isPodTerminal(pod))) looks += 1;
    if (looks === LOOKS_MAX) throw runEndError('experiment', found);
  }
}

async function findEntrance(api: LabApiConnection, url: string): Promise<SiteEntrance | string> {
  const services = await api.list<Service>('/api/v1/services');
  const ingresses = await api.list<Ingress>(`${NETWORKING}/ingresses`);
  const found = findVisitedObject(url, { services, ingresses });
  if (typeof found === 'string') return found;
  if ('service' in found)
    return { ...found.service, heedsAddresses: services.some(({ spec }) => spec?.sessionAffinity === 'ClientIP') };
  await createMissingClasses(api, ingresses);
  const ingress = found.ingresses[0]!;
  const published = ingress.status?.loadBalancer?.ingress?.[0]?.ip;
  // Kontiki's proxy may publish an address of the user's computer. Pods reach it on their own node, which no fault hits.
  const address = isOwnIngress(ingress, await api.list<IngressClass>(`${NETWORKING}/ingressclasses`))
    ? (await api.require<Pod>('GET', `/api/v1/namespaces/default/pods/${CLIENT_POD}`)).status?.hostIP
    : published;
  if (address === undefined)
    return `the Ingress ${ingress.metadata.name} gets no address from its controller; give the URL of that controller's Service, and the site's name in visitors.headers.host`;
  return { address, ports: { 'http:': 80, 'https:': 443 }, hosts: found.hosts, heedsAddresses: true };
}

/** Manifests name the class of their home cluster, whose controller they do not bring along. Kontiki's proxy stands in for it. */
async function createMissingClasses(api: LabApiConnection, ingresses: readonly Ingress[]): Promise<void> {
  const present = (await api.list<IngressClass>(`${NETWORKING}/ingressclasses`)).map(({ metadata }) => metadata.name);
  for (const name of new Set(ingresses.map(ingressClassNameOf)).difference(new Set([undefined, ...present])))
    await api.require('POST', `${NETWORKING}/ingressclasses`, {
      metadata: { name },
      spec: { controller: INGRESS_CONTROLLER_NAME },
    });
}
