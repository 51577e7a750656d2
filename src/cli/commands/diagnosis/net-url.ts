/**
 * `kontiki net why https://NAME/PATH`: reads the objects from which the ingress proxies build their routing table, and
 * explains how the URL is routed.
 */
import { X509Certificate } from 'node:crypto';
import type { KubeObject } from '#src/api/object.ts';
import type { ConfigMap, Namespace, Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass, NetworkPolicy } from '#src/api/objects/networking.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { SERVICE_NAME_LABEL } from '#src/api/well-known.ts';
import { isKontikiError } from '#src/base/errors.ts';
import { secretKeysOfIngress } from '#src/network/ingress/annotations.ts';
import { INGRESS_CONTROLLER_NAME, ingressClassNameOf, isOwnIngress } from '#src/network/ingress/classes.ts';
import { GATEWAY_API_GROUP } from '#src/network/ingress/gateway/objects.ts';
import { namesTraefikObjects } from '#src/network/ingress/migration/foreign-annotations.ts';
import { TRAEFIK_RESOURCES } from '#src/network/ingress/migration/traefik.ts';
import { mergeRoutingTables } from '#src/network/ingress/route.ts';
import { buildRoutingTable } from '#src/network/ingress/table.ts';
import {
  buildEntryPointTable,
  explainUnservedRoutes,
  type GatewayObjects,
  gatewayRouteProblems,
  type IngressEntryPoint,
  type IngressEntryPointInputs,
  listClassEntryPoints,
  listIngressEntryPoints,
  servedGateways,
} from '#src/network/ingress/entry-points.ts';
import type { CertificateSummary } from '#src/health/why/certificates.ts';
import { formatNodeProblems, nodeProblemsAffecting } from '#src/health/why/node-problems.ts';
import { explainServiceUrl } from '#src/health/why/service-urls.ts';
import { explainUrlRouting } from '#src/health/why/urls.ts';
import { UsageError } from '../../usage.ts';
import type { ApiGetter } from './net-clusterset.ts';
import { type DiagnosedVerdict, narrowingGetter, withDiagnosis } from './net-diagnosis.ts';

const NETWORKING = '/apis/networking.k8s.io/v1';
/**
 * A placeholder for a Secret that the user may not read. It has the keys that certificates and logins need, with dummy
 * values.
 */
const HIDDEN: Secret = {
  metadata: {},
  data: {
    'tls.crt': btoa('hidden'),
    'tls.key': btoa('hidden'),
    'ca.crt': btoa('-----BEGIN CERTIFICATE-----'),
    auth: btoa(`hidden:{SHA}${'A'.repeat(27)}=`),
  },
};

export const isUrl = (text: string): boolean => /^https?:\/\//i.test(text);

const list = async <T extends KubeObject>(get: ApiGetter, path: string): Promise<T[]> =>
  ((await get(path)) as { items: T[] }).items;

/** A user who may not list the objects of all namespaces gets what those of `namespace` tell. */
export async function fetchAndExplainUrl(given: ApiGetter, text: string, namespace: string): Promise<DiagnosedVerdict> {
  if (!URL.canParse(text)) throw new UsageError(`'${text}' is not a URL such as https://shop.example/cart`);
  const url = new URL(text);
  const narrowed = new Set<string>();
  const get = narrowingGetter(given, [namespace], narrowed);
  const [ingresses, listedClasses, services, slices, pods, nodes, objects, policies] = await Promise.all([
    list<Ingress>(get, `${NETWORKING}/ingresses`),
    list<IngressClass>(get, `${NETWORKING}/ingressclasses`),
    list<Service>(get, '/api/v1/services'),
    list<EndpointSlice>(get, '/apis/discovery.k8s.io/v1/endpointslices'),
    list<Pod>(get, '/api/v1/pods'),
    list<Node>(get, '/api/v1/nodes'),
    readGateways(get),
    listIfAllowed<NetworkPolicy>(get, `${NETWORKING}/networkpolicies`),
  ]);
  const classes = narrowed.has('ingressclasses') ? classesInUse(ingresses) : listedClasses;
  const ours = ingresses.filter((one) => isOwnIngress(one, classes));
  const secrets = await secretsFor(url.hostname, { ingresses: ours, classes }, get);
  const traefikObjects = ours.some(({ metadata }) => namesTraefikObjects(metadata))
    ? await listTraefikObjects(given)
    : [];
  const around: IngressEntryPointInputs = {
    services,
    nodes,
    service: (namespace, name) =>
      services.find(({ metadata }) => metadata.namespace === namespace && metadata.name === name),
    slices: (namespace, name) =>
      slices.filter(
        ({ metadata }) => metadata.namespace === namespace && metadata.labels?.[SERVICE_NAME_LABEL] === name,
      ),
  };
  const { table, reports } = buildRoutingTable({
    ...around,
    ingresses,
    classes,
    traefikObjects: () => traefikObjects,
    secret: (namespace, name) => secrets.get(`${namespace}/${name}`),
  });
  const made = buildEntryPointTable(objects, around);
  const problems = reports.map(({ ingress: { metadata }, problems: all }) => [
    `Ingress ${metadata.namespace}/${metadata.name}`,
    all.map(({ message }) => message),
  ]);
  const named = ingresses.filter(({ spec }) => spec?.rules?.some(({ host }) => host === url.hostname));
  const elsewhere = named
    .filter((one) => !ours.includes(one))
    .map(
      ({ metadata, ...one }) =>
        `left to another controller: Ingress ${metadata.namespace}/${metadata.name}, of class ${ingressClassNameOf({ metadata, ...one }) ?? 'none'}`,
    );
  const ways = narrowed.has('nodes')
    ? entryPointsInStatuses(ours)
    : [...listIngressEntryPoints(made, around), ...listClassEntryPoints(table, nodes)];
  const direct = explainServiceUrl(url, { ...around, ways });
  if (direct !== undefined)
    return await withDiagnosis(direct.verdict, direct.query, { get: given, isDecisive: () => true });
  const { route, ...verdict } = explainUrlRouting(url, {
    services,
    pods,
    network: policies && { policies, nodes, namespaces: objects.namespaces },
    describe,
    nowMs: Date.now(),
    table: mergeRoutingTables(table, made.part),
    ways,
    leftOut: [...elsewhere, ...explainUnservedRoutes(url.hostname, made, objects)],
    problems: { ...(Object.fromEntries(problems) as Record<string, string[]>), ...gatewayRouteProblems(made) },
  });
  if (policies === undefined) verdict.steps.push('NetworkPolicies were not checked, because you may not list them');
  // Node problems are listed but do not change the verdict, because another node may serve the request.
  verdict.steps.push(...formatNodeProblems(nodeProblemsAffecting('Ingress', nodes)));
  if (narrowed.has('ingresses'))
    verdict.steps.unshift(
      `only the namespace ${namespace} was read, because you may not list Ingresses in all; -n names another`,
    );
  // Without a rule, an Ingress that names the host may know why it has none.
  const { metadata } = named.find((one) => !ours.includes(one)) ?? named[0] ?? {};
  const from =
    route?.from ?? (metadata && { kind: 'Ingress', namespace: metadata.namespace ?? '', name: metadata.name ?? '' });
  if (route === undefined && narrowed.has('ingresses'))
    verdict.decides += '; unknown: whether another namespace has a rule';
  if (from === undefined) return verdict;
  const type = from.kind === 'Ingress' ? 'ingresses.networking.k8s.io' : `${from.kind}.${GATEWAY_API_GROUP}`;
  const query = {
    type,
    namespace: from.namespace,
    name: from.name,
    ...(route && { host: route.host, path: route.path.value }),
  };
  const isPlain = url.protocol === 'http:' && route?.handling.httpsOnly !== true;
  const isDecisive = ({ state }: { state: string }): boolean =>
    state !== 'BadAnnotation' && !(isPlain && CERTIFICATE_STATES.includes(state));
  return await withDiagnosis(verdict, query, { get: given, isDecisive });
}

const CERTIFICATE_STATES = ['Expired', 'NotValidYet', 'WrongName', 'NoCertificate', 'CertificateFailed'];

/** Stands in for the IngressClasses. An Ingress that has an address is served, and `kontiki why` says by whom. */
const classesInUse = (ingresses: readonly Ingress[]): IngressClass[] =>
  ingresses.flatMap((one) => {
    const name = ingressClassNameOf(one);
    const isServed = name !== undefined && (one.status?.loadBalancer?.ingress ?? []).length > 0;
    return isServed ? { metadata: { name }, spec: { controller: INGRESS_CONTROLLER_NAME } } : [];
  });

/** Reads where the proxies listen from the statuses of Ingresses, for a user who may not list Nodes. */
const entryPointsInStatuses = (ingresses: readonly Ingress[]): IngressEntryPoint[] =>
  ingresses
    .flatMap(({ status }) => status?.loadBalancer?.ingress ?? [])
    .flatMap(({ ip = '', ports }) =>
      (ports?.map(({ port }) => port) ?? [80, 443]).map((port, at) => ({
        at: `${ip.includes(':') ? `[${ip}]` : ip}:${port}`,
        port,
        listenPort: port,
        isSecure: at === 1,
        isForIngresses: true,
      })),
    );

/**
 * Reads the Secrets of the Ingresses that may apply to the host, because a missing login or certificate changes the
 * outcome.
 */
async function secretsFor(
  host: string,
  { ingresses, classes }: { ingresses: readonly Ingress[]; classes: readonly IngressClass[] },
  get: ApiGetter,
): Promise<Map<string, Secret>> {
  const concerns = ({ spec }: Ingress): boolean => {
    const hosts = [
      ...(spec?.rules ?? []).map((rule) => rule.host ?? ''),
      ...(spec?.tls ?? []).flatMap((entry) => entry.hosts ?? []),
    ];
    return spec?.defaultBackend !== undefined || hosts.some((one) => one === '' || one === host || one.startsWith('*'));
  };
  return await readObjectsByName<Secret>(
    get,
    'secrets',
    new Set(ingresses.filter(concerns).flatMap((one) => secretKeysOfIngress(one, classes))),
    HIDDEN,
  );
}

function describe(pem: string): CertificateSummary | undefined {
  if (pem === 'hidden' || pem === PLACEHOLDER_PEM) return undefined;
  try {
    const { subjectAltName = '', validFromDate, validToDate } = new X509Certificate(pem);
    const dnsNames = [...subjectAltName.matchAll(/DNS:([^,\s]+)/g)].map(([, name = '']) => name);
    return { dnsNames, notBeforeMs: validFromDate.getTime(), notAfterMs: validToDate.getTime() };
  } catch {
    // The certificate is unreadable, so the proxy cannot present it either.
    return { dnsNames: [], notBeforeMs: 0, notAfterMs: 0 };
  }
}

/** A dummy PEM block that replaces the certificate and key of a Secret that the user may not read. */
export const PLACEHOLDER_PEM = '-----BEGIN CERTIFICATE-----\nMAA=\n-----END CERTIFICATE-----\n';
const HIDDEN_KINDS: Secret = {
  metadata: {},
  data: { 'tls.crt': btoa(PLACEHOLDER_PEM), 'tls.key': btoa(PLACEHOLDER_PEM.replaceAll('CERTIFICATE', 'PRIVATE KEY')) },
};
const HIDDEN_MAP: ConfigMap = { metadata: {}, data: { 'ca.crt': PLACEHOLDER_PEM } };

/**
 * Reads the Gateway API objects for `kontiki net why URL`. Kinds that the cluster lacks or that the user may not read
 * are omitted.
 */
export async function readGateways(get: ApiGetter): Promise<GatewayObjects> {
  const list = async <T extends KubeObject>(resource: string, kind: string, version = 'v1'): Promise<T[]> => {
    const items = await listOrNone<T>(get, `/apis/${GATEWAY_API_GROUP}/${version}/${resource}`);
    // List items do not name their kind, which is needed to distinguish routes.
    return items.map((one) => ({ ...one, kind }));
  };
  const [classes, gateways] = await Promise.all([
    list<GatewayObjects['classes'][number]>('gatewayclasses', 'GatewayClass'),
    list<GatewayObjects['gateways'][number]>('gateways', 'Gateway'),
  ]);
  const served = servedGateways({ classes, gateways });
  const [httpRoutes, grpcRoutes, tlsRoutes, policies, newGrants, oldGrants, namespaces] = await Promise.all([
    list<GatewayObjects['httpRoutes'][number]>('httproutes', 'HTTPRoute'),
    list<GatewayObjects['grpcRoutes'][number]>('grpcroutes', 'GRPCRoute'),
    list<GatewayObjects['tlsRoutes'][number]>('tlsroutes', 'TLSRoute'),
    list<GatewayObjects['policies'][number]>('backendtlspolicies', 'BackendTLSPolicy'),
    list<GatewayObjects['grants'][number]>('referencegrants', 'ReferenceGrant'),
    list<GatewayObjects['grants'][number]>('referencegrants', 'ReferenceGrant', 'v1beta1'),
    listOrNone<Namespace>(get, '/api/v1/namespaces'),
  ]);
  const secretNames = served.flatMap(({ metadata, spec }) =>
    spec.listeners
      .flatMap(({ tls }) => tls?.certificateRefs ?? [])
      .map(({ namespace = metadata.namespace, name }) => `${namespace}/${name}`),
  );
  const mapNames = policies.flatMap(({ metadata, spec }) =>
    (spec.validation.caCertificateRefs ?? []).map(({ name }) => `${metadata.namespace}/${name}`),
  );
  const secrets = await readObjectsByName(get, 'secrets', new Set(secretNames), HIDDEN_KINDS);
  const configMaps = await readObjectsByName(get, 'configmaps', new Set(mapNames), HIDDEN_MAP);
  return {
    classes,
    gateways,
    httpRoutes,
    grpcRoutes,
    tlsRoutes,
    policies,
    namespaces,
    grants: newGrants.length > 0 ? newGrants : oldGrants,
    secret: (namespace, name) => secrets.get(`${namespace}/${name}`),
    configMap: (namespace, name) => configMaps.get(`${namespace}/${name}`),
  };
}

async function listTraefikObjects(get: ApiGetter): Promise<KubeObject[]> {
  const lists = TRAEFIK_RESOURCES.map(({ group, version, resource }) =>
    listOrNone(get, `/apis/${group}/${version}/${resource}`),
  );
  return (await Promise.all(lists)).flat();
}

const listOrNone = async <T extends KubeObject>(get: ApiGetter, path: string): Promise<T[]> =>
  (await listIfAllowed<T>(get, path)) ?? [];

async function listIfAllowed<T extends KubeObject>(get: ApiGetter, path: string): Promise<T[] | undefined> {
  try {
    return ((await get(path)) as { items: T[] }).items;
  } catch (error) {
    if (isKontikiError(error, 'CLI_REFUSED')) return undefined;
    throw error;
  }
}

/**
 * Reads objects by `NAMESPACE/NAME`. Objects that the user may not read are replaced by `hidden`; missing objects are
 * omitted.
 */
export async function readObjectsByName<T extends KubeObject>(
  get: ApiGetter,
  resource: string,
  keys: ReadonlySet<string>,
  hidden: T,
): Promise<Map<string, T>> {
  const found = new Map<string, T>();
  for (const key of keys) {
    const [namespace = '', name = ''] = key.split('/');
    const selector = encodeURIComponent(`metadata.name=${name}`);
    try {
      // Use a list with a field selector: a missing object gives an empty list, whereas a GET would fail with an error
      // that is indistinguishable from others.
      const path = `/api/v1/namespaces/${namespace}/${resource}?fieldSelector=${selector}`;
      const [object] = ((await get(path)) as { items: T[] }).items;
      if (object !== undefined) found.set(key, object);
    } catch (error) {
      if (!isKontikiError(error, 'CLI_REFUSED')) throw error;
      found.set(key, hidden);
    }
  }
  return found;
}
