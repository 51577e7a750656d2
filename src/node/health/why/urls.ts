/**
 * Explains what becomes of a request from outside for a URL: the rule that takes it, those that were passed over, its handling, and the
 * Pods behind it. Pure, over the table and the matcher of the proxies, so that it says what they do.
 * ./ingress/ways.ts (where clients come in), urls.ts (what a client is shown).
 */
import { isConditionTrue, formatTime } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service, EndpointSlice } from '#src/api/objects/service.ts';
import { CLASS_NAME, classNameOf, isOurs } from '#src/network/ingress/classes.ts';
import { createMatcher, createCertificateChooser, type Asked, type Pattern } from '#src/network/ingress/match.ts';
import { createPlaces, type Place } from '#src/network/ingress/places.ts';
import {
  CHALLENGE_PATH,
  isWholeUrl,
  type Route,
  type Table,
  type Handling,
  type Limits,
  type Certificate,
} from '#src/network/ingress/route.ts';
import type { Way } from '#src/network/ingress/ways.ts';
import { tryRegexp } from '#src/base/re2.ts';
import { isApiError } from '#src/api/api-error.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import { ACME_ANNOTATION, isAsking } from '#src/network/ingress/acme/wanted.ts';
import { spoiledIn, tableOf } from '#src/network/ingress/table.ts';
import type { ActorSaid, Finding, Sources, Look } from './finding.ts';

export interface UrlFacts {
  table: Table;
  services: readonly Service[];
  pods: readonly Pod[];
  ways: readonly Way[];
  /** What is wrong with the objects that routes are made of, by `KIND NAMESPACE/NAME`. */
  problems: Readonly<Record<string, readonly string[]>>;
  /** Objects for the host that are not served here, with the reason. */
  leftOut: readonly string[];
  describe: (certificatePem: string) => Described | undefined;
  nowMs: number;
}

export interface UrlVerdict {
  passes: boolean;
  /** From the client to the Pods, a sentence each. */
  steps: string[];
  /** What the answer depends on, in a few words. */
  decides: string;
}

/** Rules, or Pods, that one step lists. */
const LISTED_MAX = 5;

/** The proxies at one or several ways with the same table, and what they do with the request. */
interface Door {
  ways: readonly Way[];
  place: Place;
  /** The TLS connection is forwarded unopened. */
  isClosed: boolean;
}

export function explainUrl(url: URL, facts: UrlFacts): UrlVerdict {
  const steps = [...facts.leftOut];
  const ends = (passes: boolean, decides: string): UrlVerdict => ({ passes, steps, decides });
  const ways = waysFor(url, facts.ways);
  if (typeof ways === 'string') return ends(false, ways);
  const doors = doorsOf(url, ways, facts.table);
  const door = doors.find(({ place }) => place.route !== undefined) ?? doors.find(({ place }) => place.why) ?? doors[0];
  if (door === undefined) return ends(false, 'no proxy accepts it');
  const { route, why, listener } = door.place;
  const port = portOf(url);
  const isTaken = door.ways.some((way) => way.port === port);
  steps.push(`${whoTakes(door, doors)}${isTaken ? '' : `; none listens at port ${port}`}`);
  if (route === undefined)
    return ends(false, why === undefined ? `404: ${nearest(url, doors, facts.table)}` : `400: ${why}`);

  const rivals = facts.table.routes.filter((one) => one.listener === route.listener);
  steps.push(`${ruleOf(route)} decides`, ...(door.isClosed ? [] : passedOver(url, route, rivals)));
  for (const other of doors)
    if (other !== door && other.place.route !== undefined)
      steps.push(`at ${placesOf(other)} a different rule matches: ${ruleOf(other.place.route)}`);
  for (const problem of facts.problems[ownerOf(route)] ?? []) steps.push(`problem in ${ownerOf(route)}: ${problem}`);
  if (door.isClosed) steps.push('TLS is passed through: the Pod presents its own certificate');
  const handled = explainHandling(url, door.isClosed ? {} : route.handling);
  steps.push(...handled.steps);
  const isShown = !door.isClosed && (url.protocol === 'https:' || handled.isSentToTls);
  const [entrance] = door.ways;
  const shownAt = handled.isSentToTls || entrance === undefined ? { door: 443, isForIngresses: true } : entrance;
  const certificate = isShown ? explainCertificate(url.hostname, shownAt, facts) : undefined;
  if (certificate !== undefined) steps.push(certificate.step);
  if (handled.answer !== undefined) return ends(handled.passes, handled.answer);
  const behind = route.backends.map(({ pool, weight }) => explainPool(pool, weight, facts));
  steps.push(...behind.flatMap((one) => one.steps));
  if (behind.length === 0)
    return ends(false, listener === undefined ? '503: the rule has no Service' : '500: the rule has no backend');
  const empty = behind.find(({ trouble }) => trouble !== undefined);
  if (empty?.trouble !== undefined) return ends(false, empty.trouble);
  if (certificate?.trouble !== undefined) return ends(false, certificate.trouble);
  return ends(true, ruleOf(route));
}

const portOf = ({ port, protocol }: URL): number => Number(port || (protocol === 'https:' ? 443 : 80));

/** Returns the ways by which a client with this URL can come in, or why there are none. */
function waysFor(url: URL, all: readonly Way[]): readonly Way[] | string {
  if (all.length === 0) return 'no node accepts external traffic: no Ingress or Gateway is served here';
  const port = portOf(url);
  const isSecure = url.protocol === 'https:';
  // An address in the URL may be one of the proxies'; a name may lead to any of them.
  const named = all.filter(({ at }) => at.startsWith(`${url.hostname}:`));
  const ways = named.length > 0 ? named : all;
  const exact = ways.filter((way) => way.port === port);
  const fitting = exact.filter((way) => way.isSecure === isSecure);
  if (fitting.length > 0) return fitting;
  if (exact.length > 0) return `port ${port} speaks ${isSecure ? 'HTTP without TLS' : 'TLS'}`;
  // Nodes that may not open the usual ports have others.
  const usual = url.port === '' ? ways.filter((way) => way.isForIngresses && way.isSecure === isSecure) : [];
  return usual.length > 0 ? usual : `no proxy listens at port ${port}`;
}

function doorsOf(url: URL, ways: readonly Way[], table: Table): Door[] {
  const places = createPlaces(table, compile);
  const asked = askedFor(url);
  return [...Map.groupBy(ways, ({ door, of }) => `${door} ${of}`).values()].flatMap((those): Door[] => {
    const [way] = those;
    if (way === undefined) return [];
    const entrance = { ...way, serverName: url.hostname };
    const closed = way.isSecure ? places.findClosed(entrance, way.isForIngresses) : undefined;
    const place = closed ?? places.find(asked, entrance, way.isForIngresses);
    return [{ ways: those, place, isClosed: closed !== undefined }];
  });
}

const placesOf = ({ ways }: Door): string => some([...new Set(ways.map(({ at }) => at))]);

function whoTakes(door: Door, all: readonly Door[]): string {
  const owner = door.ways[0]?.of;
  if (owner === undefined) return `proxies accept it at ${placesOf(door)}`;
  const hint = all.length > 1 ? ', where DNS must point' : '';
  return `proxies accept it for ${owner} at ${placesOf(door)}${hint}`;
}

const compile = (pattern: string): Pattern => {
  const regexp = tryRegexp(`(?i)${pattern}`);
  return (text) => regexp?.groups(text);
};

const askedFor = ({ hostname, pathname, searchParams }: URL): Asked => ({
  ...{ host: hostname.replace(/^\[|\]$/g, ''), path: pathname, method: 'GET' },
  ...{ header: () => undefined, cookie: () => undefined, query: (name) => searchParams.get(name) ?? undefined },
});

function fits(url: URL, route: Route): boolean {
  const found = createMatcher({ routes: [route] }, compile).find(askedFor(url), route.listener);
  return found !== undefined && 'route' in found;
}

/** Rules that would take the URL if the first one were not there, or if the client said more. */
function passedOver(url: URL, chosen: Route, routes: readonly Route[]): string[] {
  const lines = routes.flatMap((route) => {
    if (route === chosen) return [];
    const { conditions = [], ...plain } = route;
    if (conditions.length === 0) return fits(url, route) ? [`skipped: ${ruleOf(route)}, which is less specific`] : [];
    if (!fits(url, plain)) return [];
    const wanted = conditions
      .map(({ of, name, value }) => `${of} ${name === '' ? '' : `${name}: `}${value}`)
      .join(', ');
    const pools = route.backends.map(({ pool }) => pool.replace(/\/[^/]*$/, '')).join(', ');
    return [`only with ${wanted}: then it goes to ${pools || 'nobody'}`];
  });
  const more = lines.length - LISTED_MAX;
  return more > 0 ? [...lines.slice(0, LISTED_MAX), `skipped: ${more} more`] : lines;
}

function nearest({ hostname }: URL, doors: readonly Door[], table: Table): string {
  const ways = doors.flatMap((door) => door.ways);
  const listeners = (table.listeners ?? []).filter(({ port }) => ways.some(({ door }) => door === port));
  const routes = table.routes.filter(({ listener }) =>
    listener === undefined ? ways.some((way) => way.isForIngresses) : listeners.some(({ id }) => id === listener),
  );
  const paths = routes.filter(({ host }) => host === hostname).map(({ path }) => path.value || '/');
  if (paths.length > 0) return `${hostname} is served, but only ${some(paths)}`;
  const hosts = [...new Set(routes.map(({ host }) => host))].filter((host) => host !== '');
  return `no rule is for ${hostname}${hosts.length === 0 ? '' : `; there are rules for ${some(hosts)}`}`;
}

const ownerOf = ({ from: { kind, namespace, name } }: Route): string => `${kind} ${namespace}/${name}`;

function ruleOf(route: Route): string {
  const { host, path } = route;
  const type = { exact: 'exactly ', prefix: '', regex: 'the pattern ' }[path.type];
  return `${ownerOf(route)}, rule for ${host || 'any host'} and ${type}${path.value || '/'}`;
}

function some(all: readonly string[]): string {
  const more = all.length - LISTED_MAX;
  return `${all.slice(0, LISTED_MAX).join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}

/** `id`: `NAMESPACE/SERVICE:PORT/PROTOCOL`. */
function explainPool(id: string, weight: number, facts: UrlFacts): { steps: string[]; trouble?: string } {
  if (id === '') return { steps: [], trouble: '500: a backend of the rule cannot be used' };
  const [, namespace = '', name = ''] = /^([^/]+)\/([^:]+):/.exec(id) ?? [];
  const service = `Service ${namespace}/${name}`;
  const { endpoints = [], external } = facts.table.pools[id] ?? {};
  const podAt = (ip: string): Pod | undefined => facts.pods.find(({ status }) => status?.podIP === ip);
  const share = weight === 1 ? '' : `, weight ${weight}`;
  if (external !== undefined)
    return { steps: [`${service}${share}: ${external.host}:${external.port}, outside of the cluster`] };
  const shown = endpoints.map(({ host, port }) => {
    const pod = podAt(host);
    return `${pod === undefined ? '' : `Pod ${pod.metadata.name} `}${host}:${port}`;
  });
  if (shown.length > 0) return { steps: [`${service}${share}: ${some(shown)}`] };
  const selector = Object.entries(
    facts.services.find(({ metadata }) => metadata.name === name && metadata.namespace === namespace)?.spec?.selector ??
      {},
  );
  const selected = facts.pods.filter(
    ({ metadata }) =>
      metadata.namespace === namespace &&
      selector.length > 0 &&
      selector.every(([key, value]) => metadata.labels?.[key] === value),
  );
  const [waiting] = selected.filter(({ status }) => !isConditionTrue(status?.conditions, 'Ready'));
  const labels = selector.map((pair) => pair.join('=')).join(',') || 'none';
  const why =
    waiting === undefined
      ? `no Pod matches its selector: ${labels}`
      : `Pod ${waiting.metadata.name} is not ready; \`kontiki why pod/${waiting.metadata.name} -n ${namespace}\` shows why`;
  return { steps: [`${service}${share}: no Pod is ready; ${why}`], trouble: `503: no Pod behind ${service} is ready` };
}

interface Handled {
  steps: string[];
  /** The request ends here, with this answer. */
  answer?: string;
  /** Whether that answer is what the client wants. */
  passes: boolean;
  /** It comes back with TLS. */
  isSentToTls: boolean;
}

/** What happens to a request on its way to a Pod, in the order of the proxy's gate. */
function explainHandling(url: URL, handling: Handling): Handled {
  const steps: string[] = [];
  const isSentToTls =
    handling.httpsOnly === true && url.protocol === 'http:' && !url.pathname.startsWith(CHALLENGE_PATH);
  const ends = (answer: string, passes = true): Handled => ({ steps, answer, passes, isSentToTls });
  if (handling.answer !== undefined)
    return ends(`${handling.answer.status} from the proxy itself: the challenge of a certificate authority`);
  if (handling.closed !== undefined)
    return ends(`503: the protection that annotation ${handling.closed} requires is unavailable`, false);
  if (isSentToTls) steps.push(`without TLS it is sent to https://${url.hostname}${url.pathname} (308)`);
  if (handling.limits !== undefined) steps.push(`limits per client: ${limitsOf(handling.limits)}`);
  if (handling.redirect !== undefined)
    return ends(`${handling.redirect.status}: sent to ${handling.redirect.location}`);
  if (handling.redirectTo !== undefined) {
    const { status, scheme, host, port, path } = handling.redirectTo;
    const parts = Object.entries({ scheme, host, port, path: path?.value }).filter(([, value]) => value !== undefined);
    return ends(`${status}: redirected with ${parts.map((part) => part.join(' ')).join(', ')}`);
  }
  if (handling.appRoot !== undefined && url.pathname === '/') return ends(`302: sent to ${handling.appRoot}`);
  if (handling.rewrite !== undefined && isWholeUrl(handling.rewrite.replacement))
    return ends(`302: sent to ${handling.rewrite.replacement}`);
  if (handling.deny !== undefined) steps.push(`refused (403) for addresses in ${handling.deny.join(', ')}`);
  if (handling.allow !== undefined && handling.allow.length > 0)
    steps.push(`only for addresses in ${handling.allow.join(', ')}; others get 403`);
  if (handling.basic !== undefined) steps.push(`asks for a login with a password (401): ${handling.basic.realm}`);
  if (handling.external !== undefined) steps.push(`asks ${handling.external.url} whether the client may pass`);
  if (handling.isAnyEnough === true) steps.push('the address or the login is enough');
  if (handling.rewrite !== undefined) steps.push(`the Pod sees another path: ${handling.rewrite.replacement}`);
  if (handling.pathChange !== undefined) steps.push(`the Pod sees another path: ${handling.pathChange.value}`);
  if (handling.upstreamHost !== undefined) steps.push(`the Pod sees the host ${handling.upstreamHost}`);
  return { steps, passes: true, isSentToTls };
}

function limitsOf({ perSecond, perMinute, connections, burstMultiplier, free }: Limits): string {
  const parts = [
    ...(perSecond === undefined ? [] : [`${perSecond} requests a second`]),
    ...(perMinute === undefined ? [] : [`${perMinute} requests a minute`]),
    ...(connections === undefined ? [] : [`${connections} requests at once`]),
  ];
  const exempt = free.length === 0 ? '' : `; none for ${free.join(', ')}`;
  return `${parts.join(', ')}, and ${burstMultiplier} times as many in a burst${exempt}`;
}

// Which certificate a client is shown for a name, and whether browsers take it.

export interface Described {
  dnsNames: string[];
  notBeforeMs: number;
  notAfterMs: number;
}

/** Why browsers refuse a certificate for any name; undefined: they do not. */
export function timeTrouble(
  { notBeforeMs, notAfterMs }: Pick<Described, 'notBeforeMs' | 'notAfterMs'>,
  nowMs: number,
): string | undefined {
  if (notAfterMs < nowMs) return 'browsers refuse it: the certificate has expired';
  return notBeforeMs > nowMs ? 'browsers refuse it: the certificate is not valid yet' : undefined;
}

/** `trouble`: why a browser refuses it. `way` is where the client comes in. */
function explainCertificate(
  host: string,
  way: { door: number; isForIngresses: boolean },
  facts: { table: Table; nowMs: number; describe: (certificatePem: string) => Described | undefined },
): { step: string; trouble?: string } {
  const { certificates, listeners } = facts.table;
  const held = ({ certificatePem }: Certificate): string[] => facts.describe(certificatePem)?.dnsNames ?? [];
  const choose = createCertificateChooser(certificates, listeners, held);
  const shown = choose({ port: way.door, isForIngresses: way.isForIngresses, name: host });
  if (shown === undefined) {
    const trouble = `browsers refuse it: no certificate is for ${host}`;
    return { step: `certificate: one that no browser trusts, since no Secret has one for ${host}`, trouble };
  }
  const found = facts.describe(shown.certificatePem);
  if (found === undefined) return { step: `certificate: Secret ${shown.secret}, which you may not read` };
  const { dnsNames, notAfterMs } = found;
  const step = `certificate: Secret ${shown.secret}, for ${dnsNames.join(', ') || 'no name'}, valid until ${formatTime(notAfterMs)}`;
  const covers = (name: string): boolean =>
    name === host || (name.startsWith('*.') && host.slice(host.indexOf('.')) === name.slice(1));
  const trouble = timeTrouble(found, facts.nowMs);
  if (trouble !== undefined) return { step, trouble };
  return dnsNames.some(covers) ? { step } : { step, trouble: `browsers refuse it: the certificate is not for ${host}` };
}

const SERVICE_NAME_LABEL = 'kubernetes.io/service-name';

/** Explains why an Ingress leads nowhere: its class, the Services that it names, the Pods behind them. */
export async function explainIngress(
  ingress: Ingress,
  look: Look,
  _said: ActorSaid | undefined,
  { refusal }: Pick<Sources, 'refusal'>,
): Promise<Finding> {
  const classes = await classesFor(look);
  if (!isOurs(ingress, classes)) return explainOthers(ingress, classes);
  const { namespace = '' } = ingress.metadata;
  const [services, slices, all] = await Promise.all([
    look.list<Service>('services', namespace),
    look.list<EndpointSlice>('endpointslices', namespace),
    look.list<Ingress>('ingresses', namespace),
  ]);
  const secrets = await secretsFor(ingress, look);
  const { table, told } = tableOf({
    ingresses: all,
    classes,
    service: (_, name) => services.find(({ metadata }) => metadata.name === name),
    slices: (_, name) => slices.filter(({ metadata }) => metadata.labels?.[SERVICE_NAME_LABEL] === name),
    secret: (_, name) => secrets.get(name),
    spoiled: (_, name) => spoiledIn(secrets.get(name)),
  });
  const problem = told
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
  if (service !== undefined) return await explainEmpty(service, look);
  const missing = isAsking(ingress)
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
    ports?.[0] ? `${ip}:${ports[0].port}` : ip,
  );
  if (places.length === 0) return { state: 'pending', waitsFor: 'a node whose proxy accepts external traffic' };
  return { state: `served at ${places.join(', ')}` };
}

function explainOthers(ingress: Ingress, classes: readonly IngressClass[]): Finding {
  const name = classNameOf(ingress);
  const remedy = `\`ingressClassName: ${CLASS_NAME}\` selects the built-in proxy`;
  if (name === undefined)
    return { state: 'not handled by Kontiki', waitsFor: 'the controller of the default IngressClass', remedy };
  const isThere = classes.some(({ metadata }) => metadata.name === name);
  const waitsFor = isThere ? `the controller of IngressClass ${name}` : `IngressClass ${name}, which does not exist`;
  return { state: 'not handled by Kontiki', waitsFor, remedy };
}

/** A Service without ready Pods. */
export async function explainEmpty(service: Service, look: Look): Promise<Finding> {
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

/** Users of one namespace may not list them: then only the name tells. */
async function classesFor(look: Look): Promise<IngressClass[]> {
  try {
    return await look.list<IngressClass>('ingressclasses', '');
  } catch (error) {
    if (isApiError(error) && error.status === 403) return [];
    throw error;
  }
}

async function secretsFor({ metadata, spec }: Ingress, look: Look): Promise<Map<string, Secret>> {
  const login = metadata.annotations?.['nginx.ingress.kubernetes.io/auth-secret'];
  const names = [...(spec?.tls ?? []).map(({ secretName }) => secretName), login?.split('/').at(-1)];
  const found = new Map<string, Secret>();
  for (const name of names) {
    const named = name ? await look.find('secrets', name, metadata.namespace ?? '') : undefined;
    if (name && named !== undefined) found.set(name, named.object as Secret);
  }
  return found;
}
