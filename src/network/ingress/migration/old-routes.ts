/**
 * What the old cluster did with requests, in a form that is the same for all controllers. Pure.
 * Read next: traefik-routes.ts and nginx-routes.ts (which build it), requests.ts (which compares it with our routing table).
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress, IngressBackend } from '#src/api/objects/networking.ts';
import { tryCompileRegexp } from '#src/base/re2.ts';
import { annotationKeyOf } from '../annotations.ts';
import { wildcardOverHost } from '../listeners.ts';
import type { CompiledRoutePattern } from '../match.ts';

export type Annotations = Readonly<Record<string, string>>;
export type Scheme = 'http' | 'https';
export type ProtectionKind = 'login' | 'allowlist' | 'denylist' | 'clientCertificates' | 'confinement' | 'unknown';

/** One thing that the old controller does to the requests of a route. */
export interface OldBehavior {
  /** What a visitor or the Pod notices if it is lost, as a sentence; '' if the requests show that by themselves. */
  loss: string;
  /** The annotations that do the same here. Without them, it cannot be translated. */
  annotations?: Annotations;
  /** The Secret that those annotations name, for the namespace of the Ingress. */
  secret?: Secret;
  /** What differs even with them. */
  remains?: string;
  protection?: ProtectionKind;
  /** Set if visitors may no longer get their pages when it is lost. */
  mayLockOut?: true;
  /** Set if its annotations belong on the class. */
  isOfClass?: true;
  /** Set if it is not known what it does. It may be a protection. */
  isUnknown?: true;
  /** A field or value for which the old controller may have refused the whole route (doubts.ts). */
  doubt?: string;
  /** Set if the old controller is known to have refused the route, so that another rule got its requests. */
  isRefused?: true;
  /** Set if the route may never have been served, so that it is written closed, whatever protection it has of its own. */
  closes?: true;
  /** Set if it redirects plain HTTP to HTTPS, so that later behaviors never see such a request. */
  redirectsHttp?: true;
  /** What it means to a login later in its chain: that sees another path, or its 401 is replaced by a page. */
  role?: 'pathChange' | 'pageFor401';
  /** Set if it removes or replaces the header Authorization, which a later login reads. */
  changesAuthorization?: true;
  /** Set for a login whose page came from another middleware, which has no translation. */
  needsSignIn?: true;
}

export interface OldPath {
  /** `text` is a prefix of the plain text, and `prefix` one of whole segments. */
  type: 'exact' | 'prefix' | 'text' | 'regex';
  value: string;
}

export interface OldRoute {
  /** The object that gets the verdict. */
  site: KubeObject;
  /** The Ingress that stands for it here: the site itself, or one that is written for an IngressRoute. */
  ingress: Ingress;
  host: string;
  path: OldPath;
  /** Set if it has further conditions, which are not modelled. It may or may not get a request that it matches. */
  isConditional?: true;
  /** The highest wins. Among equals, any may. */
  priority: number;
  schemes: readonly Scheme[];
  /** Set if only clients at a private address reached it. */
  isPrivate: boolean;
  /** Absent if it leads to something else than one Service. */
  backend: IngressBackend | undefined;
  behaviors: readonly OldBehavior[];
}

/** The routes that one address of one controller had. */
export interface OldEntrance {
  routes: readonly OldRoute[];
  /** As in nginx: a request goes to the most specific host that has any rule, and never on to a wider one. */
  choosesHostFirst: boolean;
}

export interface SampleRequest {
  scheme: Scheme;
  host: string;
  path: string;
}

/** Gives names without a `/` the prefix of ingress-nginx. */
export const annotationsOf = (named: Annotations): Record<string, string> =>
  Object.fromEntries(Object.entries(named).map(([name, value]) => [annotationKeyOf(name), value]));

/** Compiles patterns as the proxy does, each once. */
export function createPatternCompiler(): (pattern: string) => CompiledRoutePattern {
  const known = new Map<string, CompiledRoutePattern>();
  return (pattern) =>
    known.getOrInsertComputed(pattern, () => {
      const regexp = tryCompileRegexp(`(?i)${pattern}`);
      return (text) => regexp?.groups(text);
    });
}

/** Returns the function that finds the routes which may have answered a request, the likeliest first. None means 404. */
export function createOldRouter(
  { routes, choosesHostFirst }: OldEntrance,
  compile: (pattern: string) => CompiledRoutePattern,
): (request: SampleRequest) => OldRoute[] {
  const byHost = Map.groupBy(routes, ({ host }) => host);
  const isPath = ({ type, value }: OldPath, path: string): boolean => {
    if (type === 'regex') return compile(value)(path) !== undefined;
    if (type === 'prefix') return `${path}/`.startsWith(`${value.replace(/\/+$/, '')}/`);
    return type === 'exact' ? path === value : path.startsWith(value);
  };
  return ({ scheme, host, path }) => {
    const lists = [...new Set([host, wildcardOverHost(host) ?? host, ''])].map((one) => byHost.get(one) ?? []);
    const matching = (choosesHostFirst ? (lists.find((list) => list.length > 0) ?? []) : lists.flat())
      .filter((route) => route.schemes.includes(scheme) && isPath(route.path, path))
      .toSorted((a, b) => b.priority - a.priority);
    const sure = matching.find(({ isConditional }) => isConditional !== true);
    const rivals = matching.filter((route) => route !== sure && route.priority >= (sure?.priority ?? -Infinity));
    return sure === undefined ? rivals : [sure, ...rivals];
  };
}
