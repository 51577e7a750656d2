/**
 * Plays the same requests through the model of the old controllers and through our routing table, and notes each difference at the
 * site that a visitor would blame. Pure.
 *
 * Objects cannot be judged alone. A path that is closed, left out or matched differently hands its requests to another rule, and
 * that rule may lack the login. So the requests are made from the hosts and paths of both sides. Rules differ only at their edges,
 * which is where `samplePathsOf` asks.
 * Read next: old-routes.ts, new-side.ts.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import { assert } from '#src/base/errors.ts';
import { annotationKeyOf } from '../annotations.ts';
import { wildcardOverHost } from '../listeners.ts';
import type { CompiledRoutePattern } from '../match.ts';
import type { IngressRoute } from '../route.ts';
import type { OldController } from './controllers.ts';
import { exportedKeyOf, exportedTitleOf } from './export.ts';
import type { SiteFindings } from './findings.ts';
import {
  admitsStrangers,
  type AskNewCluster,
  reachesPod,
  sampleHostOf,
  samplePathsOf,
  titleOfRoute,
  urlOfSample,
} from './new-side.ts';
import {
  type Annotations,
  createOldRouter,
  type OldBehavior,
  type OldRoute,
  type ProtectionKind,
  type SampleRequest,
} from './old-routes.ts';
import { hasProtectionOfKind } from './plan.ts';
import { SNIPPET } from './traefik-middlewares.ts';

/** An Ingress of the new cluster. */
export interface NewSite {
  /** The old object that it stands for. */
  site: KubeObject;
  ingress: Ingress;
  ofClass: Annotations;
}

export interface RequestComparison {
  controllers: readonly OldController[];
  routes: readonly IngressRoute[];
  ask: AskNewCluster;
  siteOf: (route: IngressRoute) => NewSite | undefined;
  compile: (pattern: string) => CompiledRoutePattern;
  findings: SiteFindings;
}

/** One request, with the old route that may have answered it. */
interface Played {
  request: SampleRequest;
  old: OldRoute;
  /** The behaviors that the request met. */
  met: readonly OldBehavior[];
  /** The protections that stood between the visitor and the Pod, also behind a redirect to HTTPS. */
  guards: readonly OldBehavior[];
  isOfTraefik: boolean;
}

/** Returns the routes of the new cluster that serve a request without a protection that it had, each with that request. */
export function compareRequests(given: RequestComparison): Map<IngressRoute, string> {
  const { controllers, ask, findings, compile } = given;
  const exposing = new Map<IngressRoute, string>();
  const entrances = controllers.flatMap(({ kind, routes }) =>
    Array.from(
      Map.groupBy(routes, ({ isPrivate }) => isPrivate),
      ([isPrivate, those]) => ({
        isPrivate,
        isOfTraefik: kind === 'traefik',
        find: createOldRouter({ routes: those, choosesHostFirst: kind === 'nginx' }, compile),
        findIfRefused: createOldRouter(
          { routes: those.filter((one) => !mayBeRefused(one)), choosesHostFirst: kind === 'nginx' },
          compile,
        ),
      }),
    ),
  );
  for (const request of sampleRequestsOf([...controllers.flatMap(({ routes }) => routes), ...given.routes])) {
    const answers = entrances.map((entrance) => ({ ...entrance, found: entrance.find(request) }));
    const forStranger = ask(request, 'stranger');
    const wasPublic = answers.some(
      ({ isPrivate, found }) => !isPrivate && found.some((old) => isRouteOf(forStranger, old)),
    );
    for (const { isPrivate, isOfTraefik, found, find } of answers)
      for (const old of found) {
        const now = isPrivate ? ask(request, 'insider') : forStranger;
        const isExposed = compareAnswers(
          { request, old, isOfTraefik, ...behaviorsMetBy(request, old, find) },
          now,
          given,
        );
        if (isExposed && now !== undefined) exposing.getOrInsert(now, urlOfSample(request));
        if (
          isPrivate &&
          !wasPublic &&
          forStranger !== undefined &&
          isRouteOf(forStranger, old) &&
          admitsStrangers(forStranger)
        ) {
          findings.add(old.site, 'exposed', 'it was private, and answers at every address of the nodes');
          exposing.getOrInsert(forStranger, urlOfSample(request));
        }
      }
    for (const { found, findIfRefused } of answers)
      for (const { site } of found.filter(mayBeRefused))
        for (const heir of findIfRefused(request))
          findings.add(
            heir.site,
            'unknown',
            `whether it got ${urlOfSample(request)}, or ${exportedTitleOf(site)} did`,
            'heir',
          );
    // What went to another rule is noted above. ingress-nginx made the redirect of `from-to-www-redirect` too.
    const taker = forStranger?.handling.redirectTo === undefined ? forStranger && given.siteOf(forStranger) : undefined;
    const wasAnswered = answers.some(({ isPrivate, found }) =>
      found.some((old) => !isPrivate || isRouteOf(forStranger, old)),
    );
    if (taker !== undefined && !wasAnswered)
      findings.add(taker.site, 'changed', `it also answers ${urlOfSample(request)}, which got 404`, 'takes');
  }
  return exposing;
}

const mayBeRefused = ({ behaviors }: OldRoute): boolean =>
  behaviors.some(({ closes, isRefused, doubt }) => (closes ?? isRefused ?? doubt) !== undefined);

function behaviorsMetBy(
  request: SampleRequest,
  { behaviors }: OldRoute,
  find: (request: SampleRequest) => OldRoute[],
): Pick<Played, 'met' | 'guards'> {
  const redirectAt = request.scheme === 'http' ? behaviors.findIndex(({ redirectsHttp }) => redirectsHttp) : -1;
  const met = redirectAt < 0 ? behaviors : behaviors.slice(0, redirectAt + 1);
  // If the redirect is lost, plain HTTP reaches the Pod without the login of the route to which it led.
  const behind = redirectAt < 0 ? [] : (find({ ...request, scheme: 'https' })[0]?.behaviors ?? []);
  return { met, guards: [...met, ...behind].filter(({ protection }) => protection !== undefined) };
}

const isRouteOf = (route: IngressRoute | undefined, { ingress }: OldRoute): boolean =>
  route?.from.kind === 'Ingress' && `${route.from.namespace}/${route.from.name}` === exportedKeyOf(ingress);

function* sampleRequestsOf(
  routes: readonly { host: string; path: { type: string; value: string } }[],
): Generator<SampleRequest> {
  const byHost = Map.groupBy(routes, ({ host }) => host);
  for (const pattern of byHost.keys()) {
    const around = [...new Set([pattern, wildcardOverHost(pattern) ?? '', ''])].flatMap((one) => byHost.get(one) ?? []);
    for (const path of new Set([...around.flatMap((route) => samplePathsOf(route.path)), '/', '/x']))
      for (const scheme of ['https', 'http'] as const) yield { scheme, host: sampleHostOf(pattern), path };
  }
}

/** Notes how the answer of the route `now` differs from the old one. Returns whether it lacks a protection. */
function compareAnswers(
  played: Played,
  now: IngressRoute | undefined,
  { findings, siteOf }: RequestComparison,
): boolean {
  const { request, old, met } = played;
  const url = urlOfSample(request);
  const note: NoteDifference = (is, text, topic) =>
    old.isConditional === true
      ? findings.add(old.site, 'unknown', `which rule got ${url}`, 'which')
      : findings.add(old.site, is, text, topic);
  for (const { isUnknown, loss } of met) if (isUnknown === true) findings.add(old.site, 'unknown', loss);
  if (now === undefined) {
    const isOwnPath = request.path === (old.path.type === 'regex' ? samplePathsOf(old.path)[0] : old.path.value || '/');
    note(isOwnPath ? 'down' : 'changed', `${url} gets 404`, '404');
    if (isOwnPath && old.isConditional !== true) findings.close(old.site, [`${old.host}${request.path}`]);
    return false;
  }
  const site = siteOf(now);
  const own = isRouteOf(now, old) ? site : undefined;
  assert(own !== undefined || !isRouteOf(now, old), `${titleOfRoute(now)} has a route, and was not applied`);
  if (site !== undefined && site.site !== old.site)
    findings.add(
      site.site,
      'changed',
      `it answers ${url}, which ${old.isConditional ? 'may have gone' : 'went'} to ${exportedTitleOf(old.site)}`,
      'takes',
    );
  if (now.handling.closed !== undefined) {
    // The review of its own Ingress says why that is closed.
    if (own === undefined) note('down', `${url} gets 503 from ${titleOfRoute(now)}`, 'taken');
    return false;
  }
  if (own === undefined) note('changed', `${url} goes to ${titleOfRoute(now)}`, 'taken');
  else noteChangesOfOwnRoute(played, { now, site: own }, note);
  if (isRedirectedToHttps(request, now) || !reachesPod(now)) return false;

  const added = addedProtectionOf(played, now);
  if (added !== undefined) note('down', `${url} is refused without ${added}, which it did not need`, 'stricter');
  const byFate = Map.groupBy(played.guards, (guard) => fateOfGuard(guard, { site, isOwn: own !== undefined }));
  for (const { loss } of byFate.get('replaced') ?? [])
    note('unknown', `whether its own annotations admit the same clients as before (without them, ${loss})`);
  for (const guard of byFate.get('lost') ?? []) findings.add(old.site, 'exposed', withRemedy(guard), guard.loss);
  for (const { loss } of byFate.get('bypassed') ?? [])
    findings.add(old.site, 'exposed', `${url} goes to ${titleOfRoute(now)}, so ${loss}`, loss);
  return byFate.keys().some((fate) => IS_EXPOSING[fate]);
}

/** Returns what a request must have now, if it met no protection of that kind. */
function addedProtectionOf({ guards, isOfTraefik }: Played, { handling }: IngressRoute): string | undefined {
  const lacked = (kind: ProtectionKind): boolean =>
    !guards.some(({ protection }) => protection === kind || protection === 'unknown');
  const rules = [handling, handling.ofClass ?? {}];
  if (lacked('login') && rules.some(({ basic, external }) => basic ?? external)) return 'a login';
  if (lacked('allowlist') && rules.some(({ allow }) => allow?.length)) return 'an address in the allowlist';
  if (lacked('denylist') && rules.some(({ deny }) => deny?.length)) return 'an address outside the denylist';
  // Under ingress-nginx too, one Ingress asks for the certificates of its whole host.
  return isOfTraefik && lacked('clientCertificates') && handling.clients?.mode === 'on'
    ? 'a client certificate'
    : undefined;
}

type NoteDifference = (is: 'down' | 'unknown' | 'changed', text: string, topic?: string) => void;

/** What can become of a protection on a request that now reaches a Pod, and whether `--write` must close the route for that. */
const IS_EXPOSING = {
  /** The route has the very annotations that translate it. */
  kept: false,
  /** Its own Ingress has another protection of that kind, which the administrator has put in its place. */
  replaced: false,
  /** Its own Ingress lacks it. */
  lost: true,
  /** Another route takes the request. A login of that route does not count, since it may admit other users. */
  bypassed: true,
  /** It was not understood, so the site is unknown. The plan closes its Ingress, unless that is protected by hand. */
  unknown: false,
  /** It was not understood, and another route takes the request. Nothing else would close that one. */
  unknownBypassed: true,
} as const;

function fateOfGuard(
  guard: OldBehavior,
  { site, isOwn }: { site: NewSite | undefined; isOwn: boolean },
): keyof typeof IS_EXPOSING {
  assert(guard.protection !== undefined, `'${guard.loss}' is no protection`);
  if (guard.isUnknown === true) return isOwn ? 'unknown' : 'unknownBypassed';
  if (site !== undefined && hasAnnotations(site, guard)) return 'kept';
  if (!isOwn) return 'bypassed';
  return hasProtectionOfKind(site?.ingress.metadata.annotations, guard.protection) ? 'replaced' : 'lost';
}

const isRedirectedToHttps = ({ scheme }: SampleRequest, { handling }: IngressRoute): boolean =>
  scheme === 'http' && handling.httpsOnly === true;

/** Notes what differs, apart from protections, for a request that stays with its Ingress. */
function noteChangesOfOwnRoute(
  { request, old, met, isOfTraefik }: Played,
  { now, site }: { now: IngressRoute; site: NewSite },
  note: NoteDifference,
): void {
  if (!isSameBackend(old, now, site)) note('changed', `${urlOfSample(request)} goes to another of its paths`, 'taken');
  if (isOfTraefik && isRedirectedToHttps(request, now) && met.at(-1)?.redirectsHttp !== true)
    note('changed', 'plain HTTP is redirected to HTTPS');
  for (const behavior of met) {
    const isKept = hasAnnotations(site, behavior);
    if (isKept && behavior.needsSignIn === true && now.handling.external?.signInUrl === undefined)
      note(
        'down',
        'nobody can log in where its errors middleware showed the login page: add auth-signin with the URL of that page',
      );
    if (isKept && behavior.remains !== undefined) note('changed', behavior.remains);
    if (isKept || behavior.loss === '' || (behavior.protection ?? behavior.isUnknown) !== undefined) continue;
    if (behavior.mayLockOut === true)
      note('unknown', `whether visitors still get their pages: ${withRemedy(behavior)}`);
    else note('changed', withRemedy(behavior));
  }
}

function isSameBackend({ backend }: OldRoute, now: IngressRoute, site: NewSite | undefined): boolean {
  const paths = site?.ingress.spec?.rules?.flatMap(({ http }) => http?.paths ?? []) ?? [];
  const bare = (path = '/'): string => path.replace(/\/+$/, '');
  const taken = paths.filter(
    ({ path, pathType }) =>
      bare(path) === bare(now.path.value) && (pathType === 'Exact') === (now.path.type === 'exact'),
  );
  return (
    backend === undefined ||
    taken.length === 0 ||
    taken.some((one) => JSON.stringify(one.backend) === JSON.stringify(backend))
  );
}

/** A class's value counts beside another one of the Ingress: that is reported as an annotation of its own. */
function hasAnnotations({ ingress, ofClass }: NewSite, { annotations }: OldBehavior): boolean {
  const own = ingress.metadata.annotations ?? {};
  return (
    annotations !== undefined &&
    Object.entries(annotations).every(([key, value]) =>
      key === annotationKeyOf(SNIPPET)
        ? own[key]?.includes(value) === true
        : own[key] === value || ofClass[key] === value,
    )
  );
}

function withRemedy({ loss, annotations }: OldBehavior): string {
  const pairs = Object.entries(annotations ?? {}).map(
    ([key, value]) =>
      `${key.replace(annotationKeyOf(''), '')}: ${value.includes('\n') || value.length > 60 ? '…' : value}`,
  );
  return pairs.length === 0 ? loss : `${loss}; it needs ${pairs.join(', ')}`;
}
