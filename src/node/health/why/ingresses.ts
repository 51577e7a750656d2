/**
 * Explains why an Ingress serves no traffic, by checking its class, the Services that it names, and the Pods behind
 * them.
 */
import { isApiError } from '#src/api/api-error.ts';
import { isConditionTrue } from '#src/api/object.ts';
import type { ConfigMap, Namespace, Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass, NetworkPolicy } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { explainBlockedIngressProxies } from '#src/network/explain-flow.ts';
import { ACME_ANNOTATION, requestsAcmeCertificate } from '#src/network/ingress/acme/wanted.ts';
import { customHeadersKeyOf } from '#src/network/ingress/annotations.ts';
import { INGRESS_CLASS_NAME, ingressClassNameOf, isOwnIngress } from '#src/network/ingress/classes.ts';
import { buildRoutingTable, certificateProblemIn } from '#src/network/ingress/table.ts';
import type { ActorReport, ExplanationSources, ObjectDiagnosis } from './finding.ts';
import type { ExplainerObjectReader } from './read-objects.ts';

const SERVICE_NAME_LABEL = 'kubernetes.io/service-name';

export async function explainIngress(
  ingress: Ingress,
  look: ExplainerObjectReader,
  _said: ActorReport | undefined,
  { refusal }: Pick<ExplanationSources, 'refusal'>,
): Promise<ObjectDiagnosis> {
  const classes = await classesFor(look);
  if (!isOwnIngress(ingress, classes)) return explainOthers(ingress, classes);
  const { namespace = '' } = ingress.metadata;
  const [services, slices, all] = await Promise.all([
    look.list<Service>('services', namespace),
    look.list<EndpointSlice>('endpointslices', namespace),
    look.list<Ingress>('ingresses', namespace),
  ]);
  const secrets = await secretsFor(ingress, look);
  const mapName = customHeadersKeyOf(ingress)?.split('/')[1];
  const headers = mapName === undefined ? undefined : await look.find('configmaps', mapName, namespace);
  const { table, reports } = buildRoutingTable({
    ingresses: all,
    classes,
    service: (_, name) => services.find(({ metadata }) => metadata.name === name),
    slices: (_, name) => slices.filter(({ metadata }) => metadata.labels?.[SERVICE_NAME_LABEL] === name),
    secret: (_, name) => secrets.get(name),
    configMap: () => headers?.object as ConfigMap | undefined,
    spoiled: (_, name) => certificateProblemIn(secrets.get(name)),
  });
  const problem = reports
    .find((one) => one.ingress.metadata.uid === ingress.metadata.uid)
    ?.problems.find(({ reason }) => reason !== 'UnsupportedAnnotation');
  if (problem !== undefined)
    return {
      state: 'not fully served',
      waitsFor: `a correction: ${problem.message}`,
      remedy: 'correct it with `kubectl edit`',
    };
  const mine = table.routes.filter(({ from }) => from.name === ingress.metadata.name);
  const empty = mine.flatMap(({ backends }) => backends).find(({ pool }) => table.pools[pool]?.endpoints.length === 0);
  const name = table.pools[empty?.pool ?? '']?.name.split(':', 1)[0];
  const service = services.find(({ metadata }) => metadata.name === name);
  if (service !== undefined) return await explainServiceWithoutPods(service, look);
  const pools = mine.flatMap(({ backends }) => backends).map(({ pool }) => table.pools[pool]);
  const blocked = await explainBlockingPolicies(
    namespace,
    pools.flatMap((pool) => pool?.endpoints ?? []),
    look,
  );
  if (typeof blocked === 'object') return blocked;
  const missing = requestsAcmeCertificate(ingress)
    ? (ingress.spec?.tls ?? []).find(({ secretName = '' }) => !secrets.has(secretName))
    : undefined;
  if (missing !== undefined)
    return {
      state: 'served without a certificate of its own',
      waitsFor: `Secret ${missing.secretName}, which has been requested from the ACME server`,
      remedy: '`kubectl describe ingress` shows the progress',
    };
  for (const { secretName = '' } of ingress.spec?.tls ?? []) {
    const why = refusal?.(atob(secrets.get(secretName)?.data?.['tls.crt'] ?? ''));
    if (why !== undefined)
      return {
        state: 'served, but not to browsers',
        waitsFor: `a new certificate in Secret ${secretName}; ${why}`,
        remedy: `put a new one into the Secret, or request one automatically with the annotation \`${ACME_ANNOTATION}: "true"\``,
      };
  }
  const places = (ingress.status?.loadBalancer?.ingress ?? []).map(({ ip, ports }) =>
    ports?.[0] ? `${ip?.includes(':') ? `[${ip}]` : ip}:${ports[0].port}` : ip,
  );
  if (places.length === 0) return { state: 'pending', waitsFor: 'a node whose proxy accepts external traffic' };
  return { state: `served at ${places.join(', ')}${blocked ?? ''}` };
}

/**
 * Explains which NetworkPolicy keeps the proxies from endpoints in a namespace. Returns undefined if none does, and a note
 * for the end of a state if the user may not read what decides that.
 */
export async function explainBlockingPolicies(
  namespace: string,
  endpoints: readonly { host: string; port: number }[],
  look: ExplainerObjectReader,
): Promise<ObjectDiagnosis | string | undefined> {
  try {
    const policies = await look.list<NetworkPolicy>('networkpolicies', namespace);
    if (policies.length === 0) return undefined;
    const [pods, nodes, namespaces] = await Promise.all([
      look.list<Pod>('pods', namespace),
      look.list<Node>('nodes', ''),
      look.list<Namespace>('namespaces', ''),
    ]);
    const blocked = explainBlockedIngressProxies({ policies, pods, nodes, namespaces }, endpoints);
    if (blocked === undefined) return undefined;
    return {
      state: 'answers 502',
      waitsFor: `a rule that admits the proxies; ${blocked.cause}`,
      remedy: blocked.remedy,
    };
  } catch (error) {
    if (isApiError(error) && error.status === 403) return ', unless a NetworkPolicy blocks it, which you may not check';
    throw error;
  }
}

function explainOthers(ingress: Ingress, classes: readonly IngressClass[]): ObjectDiagnosis {
  const name = ingressClassNameOf(ingress);
  const remedy = `\`ingressClassName: ${INGRESS_CLASS_NAME}\` selects the built-in proxy`;
  if (name === undefined)
    return { state: 'not handled by Kontiki', waitsFor: 'the controller of the default IngressClass', remedy };
  const isThere = classes.some(({ metadata }) => metadata.name === name);
  const waitsFor = isThere ? `the controller of IngressClass ${name}` : `IngressClass ${name}, which does not exist`;
  return { state: 'not handled by Kontiki', waitsFor, remedy };
}

/** Explains a Service that has no ready Pods. */
export async function explainServiceWithoutPods(
  service: Service,
  look: ExplainerObjectReader,
): Promise<ObjectDiagnosis> {
  const selector = Object.entries(service.spec?.selector ?? {});
  const pods = await look.list<Pod>('pods', service.metadata.namespace ?? '');
  const waiting = pods.find(
    ({ metadata, status }) =>
      selector.length > 0 &&
      selector.every(([key, value]) => metadata.labels?.[key] === value) &&
      !isConditionTrue(status?.conditions, 'Ready'),
  );
  const waitsFor = `a ready Pod behind Service ${service.metadata.name}`;
  if (waiting !== undefined) return { state: 'answers 503', waitsFor, next: look.named('pods', waiting) };
  const labels = selector.map(([key, value]) => `${key}=${value}`).join(',') || 'none';
  return { state: 'answers 503', waitsFor, remedy: `start Pods with the labels that the Service selects: ${labels}` };
}

/** Lists the IngressClasses. A user limited to one namespace may not list them; then only the class name is known. */
async function classesFor(look: ExplainerObjectReader): Promise<IngressClass[]> {
  try {
    return await look.list<IngressClass>('ingressclasses', '');
  } catch (error) {
    if (isApiError(error) && error.status === 403) return [];
    throw error;
  }
}

async function secretsFor({ metadata, spec }: Ingress, look: ExplainerObjectReader): Promise<Map<string, Secret>> {
  const login = metadata.annotations?.['nginx.ingress.kubernetes.io/auth-secret'];
  const names = [...(spec?.tls ?? []).map(({ secretName }) => secretName), login?.split('/').at(-1)];
  const found = new Map<string, Secret>();
  for (const name of names) {
    const named = name ? await look.find('secrets', name, metadata.namespace ?? '') : undefined;
    if (name && named !== undefined) found.set(name, named.object as Secret);
  }
  return found;
}
