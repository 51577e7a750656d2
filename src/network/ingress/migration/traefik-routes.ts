/**
 * The routers that Traefik makes of Ingresses and IngressRoutes. test/network/ingress/like-traefik/ holds this model against a real
 * Traefik. Pure.
 * Read next: traefik-settings.ts, traefik-middlewares.ts, traefik-rule.ts.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Ingress, IngressBackend } from '#src/api/objects/networking.ts';
import type { Service } from '#src/api/objects/service.ts';
import { annotationKeyOf } from '../annotations.ts';
import { CLASS_ADDRESSES_ANNOTATION } from '../class/entrance.ts';
import * as Own from '../own-annotations.ts';
import { traefikProtocolOf } from '../pools.ts';
import { isWebPort } from './controller-addresses.ts';
import {
  type ClusterExport,
  commaListOf,
  type ExportedObject,
  exportedTitleOf,
  otherFieldsOf,
  recordOf,
  recordsOf,
  textOf,
  textsOf,
} from './export.ts';
import { allowlistOfAddresses } from './nginx-routes.ts';
import { annotationsOf, type OldBehavior, type OldPath, type OldRoute, type Scheme } from './old-routes.ts';
import { unclearReachMessage } from './reach.ts';
import { doubtsOfTraefikAnnotations, doubtsOfTraefikPath, doubtsOfTraefikRoute } from './traefik-accepted.ts';
import { routerAnnotationsOf, TRAEFIK_PREFIX } from './traefik-annotations.ts';
import { loginAfter } from './traefik-forward-auth.ts';
import {
  behaviorsOfMiddlewares,
  behaviorsOfTlsOption,
  httpsRedirectOf,
  isForbiddenLink,
  refusedByTraefik,
  SNIPPET,
} from './traefik-middlewares.ts';
import type { TraefikReach } from './traefik-reach.ts';
import { parseTraefikRule, whyTraefikRefusesRule } from './traefik-rule.ts';
import type { TraefikEntryPoint, TraefikSettings } from './traefik-settings.ts';
import { referenceOfLink } from './traefik.ts';

const way = (named: Record<string, string>, loss: string): OldBehavior => ({ annotations: annotationsOf(named), loss });

/** What Traefik does for every site, and a class does here. Traefik waits for a Pod without limit; an hour stands for that. */
export const TRAEFIK_WAYS: readonly OldBehavior[] = [
  way({ 'proxy-body-size': '0', 'proxy-request-buffering': 'off' }, 'uploads are buffered, and get 413 above 1 MiB'),
  way({ 'proxy-connect-timeout': '30', 'proxy-read-timeout': '3600' }, 'a Pod that is silent for 60 s gives 504'),
  way({ 'enable-underscores-in-headers': 'true' }, 'headers with an underscore are dropped'),
  way(
    { 'ssl-redirect': 'false', [Own.STRICT_TRANSPORT_ANNOTATION]: 'off' },
    'a host with a certificate redirects HTTP, and sends HSTS for a year',
  ),
  way({ [Own.BACKEND_SCHEME_ANNOTATION]: 'traefik' }, 'a Pod that speaks TLS gets plain HTTP, and gives 502'),
];

export interface TraefikSurroundings {
  cluster: ClusterExport;
  settings: TraefikSettings;
  className: string;
  reach: TraefikReach;
  /** The value for `kontiki/listen-addresses`. */
  privateAddresses: string;
}

/** What a router has besides its rule and its Service. */
interface RouterOptions {
  entryPoints: readonly string[];
  middlewares: readonly string[];
  hasTls: boolean;
  tlsOptions: string | undefined;
  certificateResolver: string | undefined;
}

type RouterParts = Pick<OldRoute, 'schemes' | 'isPrivate' | 'behaviors' | 'priority'>;

const unknown = (loss: string): OldBehavior => ({ loss, isUnknown: true });

const lostPort = (scheme: Scheme, port: number): OldBehavior => ({
  loss: `it answers at port ${scheme === 'https' ? 443 : 80} instead of ${port}`,
  mayLockOut: true,
});

/** Traefik makes one router for each entry point. They are grouped by scheme, since that is all that a request shows here. */
function routerPartsOf(
  options: RouterOptions & { priority: number },
  namespace: string,
  around: TraefikSurroundings,
): RouterParts[] {
  const { cluster, settings, reach } = around;
  const { entryPoints: named, priority } = options;
  const defaults = settings.entryPoints.filter(({ isDefault }) => isDefault);
  const attached =
    named.length > 0
      ? settings.entryPoints.filter(({ exactName }) => named.includes(exactName))
      : (defaults.length > 0 ? defaults : settings.entryPoints).filter(({ name }) => name !== 'traefik');
  // A router with TLS ignores plain HTTP, and one without it ignores TLS.
  const answering = attached.filter(
    (one) => (options.hasTls || one.hasTls) === (one.scheme === 'https') || isOnOwnPort(one),
  );
  const unclear = answering.filter((one) => reach.of(one) === 'unclear');
  const open = unclear.length > 0 ? [] : answering.filter((one) => reach.of(one) === 'public');
  const waysTo = (those: readonly TraefikEntryPoint[]) =>
    reach.ways.filter(({ entryPoints }) => those.some((one) => entryPoints.includes(one)));
  const visited = answering.filter((one) => waysTo([one]).length > 0);
  const isPrivate =
    open.length === 0 &&
    (answering.length > 0 || named.some((name) => !attached.some((one) => one.exactName === name)));
  const schemeOf = (one: TraefikEntryPoint): Scheme => (options.hasTls || one.hasTls ? 'https' : 'http');
  const used = isPrivate ? (visited.length > 0 ? visited : answering) : open;
  const own = behaviorsOfMiddlewares(options.middlewares, namespace, around);
  const common = unclear.map((one) => unknown(unclearEntryPointMessage(one)));
  if (isPrivate) {
    const addresses = waysTo(used).map(({ address }) => address);
    common.push(way({ [CLASS_ADDRESSES_ANNOTATION]: around.privateAddresses }, ''));
    // The class has the list of the open addresses.
    if (!addresses.some((one) => reach.openAddresses.includes(one))) common.push(...allowlistOfAddresses(addresses));
  }
  // One Ingress treats all its visitors alike.
  const treatmentOf = (one: TraefikEntryPoint): string =>
    JSON.stringify([schemeOf(one), one.middlewares, one.tlsOptions, one.redirect]);
  for (const one of visited)
    if (!used.some((other) => treatmentOf(other) === treatmentOf(one)))
      common.push({
        loss: `visitors of the private entry point ${one.name} get the scheme and middlewares of the public ones`,
      });
  const router = { isPrivate, priority };
  if (isPrivate && used.length === 0) {
    const behaviors = [...common, unknown(`the entry point ${named.join()} was not found`), ...own];
    return [{ ...router, schemes: ['http', 'https'], behaviors }];
  }

  const byScheme = Map.groupBy(used, schemeOf);
  const nearby = isPrivate
    ? waysTo(used).flatMap(({ entryPoints }) => entryPoints)
    : settings.entryPoints.filter((one) => reach.of(one) === 'public');
  const redirect = nearby.find(({ publicPort }) => publicPort === 80)?.redirect;
  const redirecting = used.filter((one) => one.publicPort === 80 || one.redirect !== undefined);
  if (redirecting.some((one) => JSON.stringify(one.redirect) !== JSON.stringify(redirect)))
    common.push(unknown('its entry points have different redirects'));
  if (byScheme.has('http') && priority === redirect?.priority)
    common.push(unknown("whether plain HTTP was redirected: it has the priority of its entry point's redirect"));
  // The redirect of an entry point is a router for all hosts, so it also leads to those that are only for HTTPS.
  const isRedirected =
    redirect !== undefined && (byScheme.has('http') ? priority <= redirect.priority : byScheme.size > 0);
  const [only] = byScheme.keys();
  if (byScheme.size === 1 && only !== undefined && !(isRedirected && only === 'https'))
    common.push(way({ [Own.SCHEME_ANNOTATION]: only }, ''));
  const parts: RouterParts[] = [];
  if (isRedirected) {
    byScheme.delete('http');
    const behaviors = [...common, entryRedirectOf(redirect.isPermanent)];
    parts.push({ schemes: ['http'], isPrivate, priority: Math.min(priority, redirect.priority), behaviors });
  }
  for (const [scheme, [first, ...more]] of byScheme) {
    if (first === undefined) continue;
    const behaviors = [...common, ...(scheme === 'https' ? tlsBehaviorsOf(options, first, namespace, cluster) : [])];
    if (isOnOwnPort(first) && first.publicPort !== undefined && more.length === 0)
      behaviors.push(lostPort(scheme, first.publicPort));
    if (
      more.some(
        ({ middlewares, tlsOptions }) =>
          middlewares.join() !== first.middlewares.join() || tlsOptions !== first.tlsOptions,
      )
    )
      behaviors.push({
        ...unknown('its entry points have different middlewares or TLS options'),
        protection: 'unknown',
      });
    parts.push({
      ...router,
      schemes: [scheme],
      behaviors: [...behaviors, ...behaviorsOfMiddlewares(first.middlewares, namespace, around), ...own],
    });
  }
  return parts.map((part) => ({
    ...part,
    behaviors: inOneIngress(
      part.behaviors.filter(({ redirectsHttp }) => !redirectsHttp || part.schemes.includes('http')),
    ),
  }));
}

const isOnOwnPort = ({ publicPort }: TraefikEntryPoint): boolean => !isWebPort(publicPort);

function unclearEntryPointMessage({ name, reachedAt }: TraefikEntryPoint): string {
  const where = reachedAt.map(({ address, port }) => `${address.name}:${port}`).join(', ');
  return `${unclearReachMessage('entry point', name)} (it is at ${where})`;
}

/** Returns the entry points that an Ingress or IngressRoute names, in lower case. */
export const entryPointsNamedBy = ({ metadata, spec }: ExportedObject): string[] =>
  [
    ...commaListOf(routerAnnotationsOf(metadata?.annotations)[`${TRAEFIK_PREFIX}router.entrypoints`]),
    ...textsOf(recordOf(spec)['entryPoints']),
  ].map((name) => name.toLowerCase());

function entryRedirectOf(isPermanent: boolean): OldBehavior {
  const { annotations = {} } = httpsRedirectOf(isPermanent);
  return {
    ...way(annotations, 'plain HTTP is no longer redirected to HTTPS, as its entry point did'),
    redirectsHttp: true,
  };
}

function tlsBehaviorsOf(
  options: RouterOptions,
  entryPoint: TraefikEntryPoint,
  namespace: string,
  cluster: ClusterExport,
): OldBehavior[] {
  // A router with TLS settings of its own gets none of the entry point's.
  const { tlsOptions, certificateResolver } = options.hasTls ? options : entryPoint;
  const loss = `browsers warn of the certificate until it has one in spec.tls: Traefik's resolver ${certificateResolver} obtained it, and kontiki/acme can`;
  return [
    ...behaviorsOfTlsOption(tlsOptions, namespace, cluster),
    ...(certificateResolver === undefined ? [] : [{ loss }]),
  ];
}

const PATH_KEYS = [annotationKeyOf('rewrite-target'), Own.STRIP_PREFIX_ANNOTATION];

/**
 * Takes the translation from those middlewares of a chain that one Ingress cannot have together, and notes where their order matters.
 * Traefik runs a chain as it is written. The proxy has one order: redirect, address list, login, path. An annotation also has only one
 * value, so of two address lists the second would silently replace the first.
 */
function inOneIngress(chain: readonly OldBehavior[]): OldBehavior[] {
  const taken = new Map<string, string>();
  const slotOf = (key: string): string => (PATH_KEYS.includes(key) ? 'path' : key);
  return withOutermostResponseHeaders(chain).map((given, at) => {
    const earlier = chain.slice(0, at);
    const behavior = given.protection === 'login' ? loginAfter(earlier, given) : given;
    const { annotations, ...rest } = behavior;
    const pairs = Object.entries(annotations ?? {}).filter(([key]) => key !== annotationKeyOf(SNIPPET));
    if (
      pairs.some(([key, value]) => (slotOf(key) === 'path' ? taken.has('path') : (taken.get(key) ?? value) !== value))
    )
      return {
        ...rest,
        loss: `${behavior.loss}, and an Ingress cannot have it beside an earlier middleware of its kind`,
      };
    const isLate =
      (behavior.redirectsHttp === true &&
        (taken.has('path') || earlier.some(({ protection }) => protection !== undefined))) ||
      (behavior.protection === 'allowlist' && earlier.some(({ protection }) => protection === 'login'));
    for (const [key, value] of pairs) taken.set(slotOf(key), value);
    return isLate
      ? { ...behavior, remains: 'its middlewares apply in another order: redirect, address list, login, path' }
      : behavior;
  });
}

/** A response passes a chain backwards, so its first middleware has the last word on a header. In a snippet the last line has. */
function withOutermostResponseHeaders(chain: readonly OldBehavior[]): OldBehavior[] {
  const key = annotationKeyOf(SNIPPET);
  const setBy = new Map<string, OldBehavior>();
  return chain.map((behavior) => {
    const lines = behavior.annotations?.[key]?.split('\n').filter((line) => {
      const name = /^more_set_headers "([^:]+):/.exec(line)?.[1]?.toLowerCase();
      return name === undefined || setBy.getOrInsert(name, behavior) === behavior;
    });
    return lines === undefined
      ? behavior
      : { ...behavior, annotations: { ...behavior.annotations, [key]: lines.join('\n') } };
  });
}

const SERVER_NAME_RULE = /^HostSNI\(`([a-z\d.-]+)`\)$/i;

/**
 * An IngressRouteTCP can take a connection before any HTTP router sees it, and its Pod may be what kept strangers out. Which of the two
 * wins depends on the release and on TLS, so a route stays closed unless each such rule at its entry points plainly names other hosts.
 */
function behaviorsOfRivalStreams(
  host: string,
  { entryPoints }: RouterOptions,
  { cluster, settings }: TraefikSurroundings,
): OldBehavior[] {
  // A route without entry points is also at those of databases and the like, where none of its visitors arrives.
  const own =
    entryPoints.length > 0
      ? entryPoints
      : settings.entryPoints.flatMap((one) => (isOnOwnPort(one) ? [] : one.exactName));
  const mayTakeHost = (rule: string): boolean =>
    rule.split('||').some((term) => (SERVER_NAME_RULE.exec(term.trim())?.[1]?.toLowerCase() ?? host) === host);
  const rival = cluster.ofKind('IngressRouteTCP').find(({ spec }) => {
    const named = textsOf(recordOf(spec)['entryPoints']);
    return (
      (named.length === 0 || named.some((name) => own.includes(name))) &&
      recordsOf(recordOf(spec)['routes']).some(({ match }) => mayTakeHost(textOf(match) ?? ''))
    );
  });
  if (rival === undefined) return [];
  return [{ ...unknown(`whether it was served: ${exportedTitleOf(rival)} may have taken its host`), closes: true }];
}

const SERVICE_ANNOTATIONS = /\/service\.(?:serversscheme|nativelb|nodeportlb)$/;

function backendBehaviorsOf(
  backend: IngressBackend,
  namespace: string,
  { cluster, settings }: TraefikSurroundings,
  { provider, scheme }: { provider: 'ingress' | 'crd'; scheme?: string | undefined },
): OldBehavior[] {
  const key = `${namespace}/${backend.service?.name}`;
  const service = cluster.find<Service>('Service', key);
  if (service === undefined) return [unknown(`the Service ${key} was not found`)];
  const behaviors = doubtsOfTraefikAnnotations(`Service ${key}`, service.metadata.annotations);
  const others = Object.keys(service.metadata.annotations ?? {}).filter(
    (one) => one.startsWith(TRAEFIK_PREFIX) && !SERVICE_ANNOTATIONS.test(one),
  );
  if (others.length > 0) behaviors.push(unknown(`what ${others.join(', ')} of Service ${key} does`));
  const { name, number } = backend.service?.port ?? {};
  const hasPort = service.spec?.ports?.some((one) => (number === undefined ? one.name === name : one.port === number));
  if (hasPort !== true && (service.spec?.type !== 'ExternalName' || provider === 'ingress'))
    behaviors.push(refusedByTraefik(`the Service ${key} has no port ${number ?? name}`));
  const allowsNames = settings.isOn(`providers.kubernetes${provider}.allowexternalnameservices`);
  if (service.spec?.type === 'ExternalName' && !allowsNames)
    behaviors.push({ loss: `Traefik refused to lead to the ExternalName Service ${key}`, protection: 'unknown' });
  const isTls = (scheme ?? traefikProtocolOf(backend, namespace, { service: () => service })) === 'https';
  if (isTls && settings.flag('serverstransport.insecureskipverify') !== 'true')
    behaviors.push({ loss: `the certificate of the Pods of ${key} is no longer verified` });
  return behaviors;
}

const ROUTER_ANNOTATIONS =
  /\/router\.(?:entrypoints|middlewares|priority|tls(?:\.(?:options|certresolver|domains\..*))?|observability\..*)$/;
/** Traefik's priority for the default backend. */
const LAST_PRIORITY = -(2 ** 31);

export function routesOfTraefikIngress(ingress: Ingress, around: TraefikSurroundings): OldRoute[] {
  const { namespace = '' } = ingress.metadata;
  const annotations = routerAnnotationsOf(ingress.metadata.annotations);
  const router = (name: string): string | undefined => annotations[`${TRAEFIK_PREFIX}router.${name}`];
  const options: RouterOptions = {
    entryPoints: commaListOf(router('entrypoints')),
    middlewares: commaListOf(router('middlewares')),
    hasTls:
      router('tls') !== 'false' &&
      Object.keys(annotations).some((key) => key.startsWith(`${TRAEFIK_PREFIX}router.tls`)),
    tlsOptions: router('tls.options'),
    certificateResolver: router('tls.certresolver'),
  };
  const others = Object.keys(annotations).filter((key) => !ROUTER_ANNOTATIONS.test(key));
  const doubts = others.length === 0 ? [] : [unknown(`what ${others.join(', ')} does`)];
  if (!ROUTE_VALUES.priority.test(router('priority') ?? '0') || !/^(?:true|false)$/.test(router('tls') ?? 'true'))
    // Traefik may then have ignored the Ingress, or all its annotations, so it stays closed.
    doubts.push({
      ...unknown(
        'whether Traefik could read its annotations: router.priority must be a number of at most 15 digits, and router.tls true or false',
      ),
      protection: 'unknown',
    });
  const isStrict = around.settings.flag('providers.kubernetesingress.strictprefixmatching') === 'true';
  const routesOf = (host: string, path: OldPath, backend: IngressBackend, priority: number): OldRoute[] =>
    routerPartsOf({ ...options, priority: Number(router('priority')) || priority }, namespace, around).map((part) => ({
      ...part,
      site: ingress,
      ingress,
      host,
      path,
      backend,
      behaviors: [
        ...part.behaviors,
        ...doubts,
        ...doubtsOfTraefikAnnotations('its annotations', annotations),
        ...doubtsOfTraefikPath(path.value),
        ...behaviorsOfRivalStreams(host, options, around),
        ...backendBehaviorsOf(backend, namespace, around, { provider: 'ingress' }),
      ],
    }));
  const { rules = [], defaultBackend } = ingress.spec ?? {};
  return [
    ...rules.flatMap(({ host = '', http }) =>
      (http?.paths ?? []).flatMap(({ path: value = '', pathType, backend }) => {
        const type = pathType === 'Exact' ? 'exact' : isStrict && pathType === 'Prefix' ? 'prefix' : 'text';
        const priority = ruleOf(host, { type, value }).length;
        const routes = routesOf(host, { type, value }, backend, priority);
        // The text of a wildcard's rule, and so its priority, differs between releases of Traefik. Both orders are judged.
        if (!host.startsWith('*') || router('priority') !== undefined) return routes;
        const longer = routesOf(host, { type, value }, backend, priority + WILDCARD_EXTRA);
        return [...routes, ...longer.map((route) => ({ ...route, isConditional: true as const }))];
      }),
    ),
    ...(defaultBackend === undefined ? [] : routesOf('', { type: 'text', value: '/' }, defaultBackend, LAST_PRIORITY)),
  ];
}

/** How much longer Traefik 2's ``HostRegexp(`{subdomain:[a-zA-Z0-9-]+}.a.example`)`` is than ``Host(`*.a.example`)``. Other releases lie between. */
const WILDCARD_EXTRA = 30;

/** The rule that Traefik writes for a path of an Ingress. The longer rule wins, so `/` as a prefix beats the exact path `/api`. */
function ruleOf(host: string, { type, value }: OldPath): string {
  const bare = value.replace(/\/$/, '');
  const strict = bare === '' ? 'PathPrefix(`/`)' : `(Path(\`${bare}\`) || PathPrefix(\`${bare}/\`))`;
  const path = type === 'prefix' ? strict : `${type === 'exact' ? 'Path' : 'PathPrefix'}(\`${value}\`)`;
  return [...(host === '' ? [] : [`Host(\`${host}\`)`]), ...(value === '' ? [] : [path])].join(' && ');
}

const SERVICE_FIELDS = [
  'name',
  'port',
  'kind',
  'namespace',
  'scheme',
  'weight',
  'nativeLB',
  'strategy',
  'passHostHeader',
];

/** The values that every release accepts, and that mean the same here. */
const SERVICE_VALUES = { scheme: /^(?:https?|h2c)$/, strategy: /^RoundRobin$/, weight: /^[1-9]\d{0,8}$/ };
const ROUTE_VALUES = { priority: /^-?\d{1,15}$/, syntax: /^v[23]$/ };

/** A value that Traefik refuses takes the route with it, so a route with one that is not understood stays closed. */
const doubtsOfValues = (fields: Record<string, unknown>, understood: Record<string, RegExp>): OldBehavior[] =>
  Object.entries(understood)
    .filter(([name, pattern]) => (fields[name] ?? '') !== '' && !pattern.test(textOf(fields[name]) ?? ''))
    .map(([name]) => ({
      ...unknown(`whether Traefik accepted ${name}: ${JSON.stringify(fields[name])}`),
      protection: 'unknown',
    }));

/** Returns the backend of an IngressRoute's route, if an Ingress can have it, with what Traefik does on the way there. */
function backendOfRoute(
  services: unknown,
  namespace: string,
  around: TraefikSurroundings,
): Pick<OldRoute, 'backend' | 'behaviors'> {
  const [service = {}, second] = recordsOf(services);
  const { kind = 'Service', namespace: home = namespace, port, passHostHeader } = service;
  const name = textOf(service['name']) ?? '@';
  if (second !== undefined || kind !== 'Service' || home !== namespace || name.includes('@') || port === undefined)
    return { backend: undefined, behaviors: [] };
  const backend = {
    service: { name, port: /^\d+$/.test(textOf(port) ?? '') ? { number: Number(port) } : { name: textOf(port) ?? '' } },
  };
  const scheme = textOf(service['scheme']);
  const others = [...otherFieldsOf(service, SERVICE_FIELDS), ...(passHostHeader === false ? ['passHostHeader'] : [])];
  const behaviors = backendBehaviorsOf(backend, namespace, around, { provider: 'crd', scheme });
  if (others.length > 0) behaviors.push(unknown(`what ${others.join(', ')} of its Service does`));
  behaviors.push(...doubtsOfValues(service, SERVICE_VALUES));
  if (scheme !== undefined)
    behaviors.push(
      way({ 'backend-protocol': scheme === 'h2c' ? 'GRPC' : scheme.toUpperCase() }, `the Pod does not get ${scheme}`),
    );
  return { backend, behaviors };
}

/** Returns why Traefik makes no router of an entry in an IngressRoute's `routes`. An unknown release is taken for the newest. */
export function whyRouteIsRefused(
  { kind, match, syntax }: Record<string, unknown>,
  settings: TraefikSettings,
): string | undefined {
  const isThird = (settings.release ?? '3') === '3';
  if (kind !== 'Rule' && (kind !== undefined || !isThird)) return 'its kind is not Rule';
  const isFormer = !isThird || (syntax ?? settings.flag('core.defaultrulesyntax')) === 'v2';
  return whyTraefikRefusesRule(textOf(match) ?? '', isFormer ? 'v2' : 'v3');
}

export function routesOfIngressRoute(site: ExportedObject, around: TraefikSurroundings): OldRoute[] {
  const { namespace = '', name = '' } = site.metadata ?? {};
  const spec = recordOf(site.spec);
  const tls = recordOf(spec['tls']);
  return recordsOf(spec['routes']).flatMap((route, i) => {
    if (whyRouteIsRefused(route, around.settings) !== undefined) return [];
    const links = recordsOf(route['middlewares']);
    const options: RouterOptions = {
      entryPoints: textsOf(spec['entryPoints']),
      middlewares: links.map((link) => referenceOfLink(link, namespace)),
      hasTls: spec['tls'] !== undefined && spec['tls'] !== null,
      tlsOptions: tls['options'] === undefined ? undefined : referenceOfLink(tls['options'], namespace),
      certificateResolver: textOf(tls['certResolver']),
    };
    const match = textOf(route['match']) ?? '';
    const terms = parseTraefikRule(match).map((term) => ({
      host: '',
      path: { type: 'text', value: '/' } as const,
      ...term,
    }));
    const { backend, behaviors } = backendOfRoute(route['services'], namespace, around);
    const others = [
      ...otherFieldsOf(spec, ['routes', 'entryPoints', 'tls', 'ingressClassName']),
      ...otherFieldsOf(route, ['kind', 'match', 'middlewares', 'services', 'priority', 'syntax', 'observability']),
    ];
    const more: OldBehavior[] = [
      ...behaviors,
      ...doubtsOfValues(route, ROUTE_VALUES),
      ...doubtsOfTraefikRoute(spec, route),
    ];
    if (others.length > 0) more.push({ ...unknown(`what ${others.join(', ')} does`), protection: 'unknown' });
    if ([...links, ...recordsOf(tls['options'])].some((link) => isForbiddenLink(link, namespace, around.settings)))
      more.push(refusedByTraefik('it names a Middleware or TLSOption of another namespace'));
    const ingress = ingressOfTerms({ namespace, name: `${name}-route-${i + 1}` }, terms, {
      backend: backend ?? { service: { name: 'none', port: { number: 80 } } },
      className: around.className,
      secretName: textOf(tls['secretName']),
    });
    const priority = Number(route['priority']) || match.length;
    return routerPartsOf({ ...options, priority }, namespace, around).flatMap((part) =>
      terms.map((term): OldRoute => ({
        ...part,
        ...term,
        site,
        ingress,
        backend,
        behaviors: [...part.behaviors, ...more, ...behaviorsOfRivalStreams(term.host, options, around)],
      })),
    );
  });
}

function ingressOfTerms(
  metadata: NonNullable<KubeObject['metadata']>,
  terms: readonly Pick<OldRoute, 'host' | 'path'>[],
  { backend, className, secretName }: { backend: IngressBackend; className: string; secretName: string | undefined },
): Ingress {
  const byHost = Map.groupBy(terms, ({ host }) => host);
  const rules = Array.from(byHost, ([host, those]) => ({
    ...(host !== '' && { host }),
    http: {
      paths: those.map(({ path }) => ({
        path: path.value,
        pathType: path.type === 'exact' ? 'Exact' : 'ImplementationSpecific',
        backend,
      })),
    },
  }));
  const hosts = [...byHost.keys()].filter((host) => host !== '');
  return {
    apiVersion: 'networking.k8s.io/v1',
    kind: 'Ingress',
    metadata,
    spec: { ingressClassName: className, rules, ...(secretName !== undefined && { tls: [{ hosts, secretName }] }) },
  };
}
