/** Turns Gateway routes, and the listeners that accept them, into routes of the table, sorted by precedence. Pure. */
import { tryCompileRegexp } from '#src/base/re2.ts';
import { zeroPaddedSortKey } from '../parts.ts';
import type { IngressRoute, RouteBackend, RouteProxySettings } from '../route.ts';
import type { RouteAttachment } from './attach.ts';
import type { BackendReferenceContext, GatewayBackendPools } from './backends.ts';
import type { GatewayRejection } from './facts.ts';
import {
  backendHeaderChanges,
  proxySettingsFromRouteRule,
  unknownRouteFilter,
  unsupportedRouteRuleFeature,
} from './filters.ts';
import { type GatewayListenerState, isListenerServed } from './listeners.ts';
import { type RankedRouteMatch, rankGrpcMatch, rankHttpMatch } from './matches.ts';
import { type AnyGatewayRoute, gatewayObjectKey, type RouteRule } from './objects.ts';

/** A route of the table with its precedence. */
export interface GatewayRouteDraft {
  route: IngressRoute;
  rank: readonly number[];
  of: AnyGatewayRoute;
}

export interface TranslatedRouteRules {
  drafts: GatewayRouteDraft[];
  /** The reasons why references cannot be used. */
  unresolved: GatewayRejection[];
  /** The reason for each rule that is not served. */
  dropped: string[];
  /** Set if one of those rules has a filter that cannot be read. */
  hasUnknownFilter?: true;
}

/** Translates one Gateway API route into routing table entries, for all its parents. */
export function translateRouteRules(
  route: AnyGatewayRoute,
  attachments: readonly RouteAttachment[],
  backends: GatewayBackendPools,
): TranslatedRouteRules {
  const ruled: TranslatedRouteRules = { drafts: [], unresolved: [], dropped: [] };
  const refuse = (refusal: GatewayRejection): void => {
    if (!ruled.unresolved.some(({ message }) => message === refusal.message)) ruled.unresolved.push(refusal);
  };
  const places = attachments.flatMap(({ listeners }) => listeners).filter(({ state }) => isListenerServed(state));
  const gateways = [
    ...new Set(attachments.flatMap(({ listeners }) => listeners.map(({ state }) => gatewayObjectKey(state.gateway)))),
  ];
  for (const [i, rule] of (route.spec.rules ?? []).entries()) {
    // References are checked even for routes that no Gateway accepts, because their status reports the result.
    const asked = (gateways.length === 0 ? [''] : gateways).map((gateway) => {
      const asking: BackendReferenceContext = { route, gateway, refuse };
      return [gateway, partsOf(rule, asking, backends)] as const;
    });
    const made = new Map(asked);
    const unknown = unknownRouteFilter(rule);
    if (unknown !== undefined) ruled.hasUnknownFilter = true;
    const problem =
      unknown ?? unsupportedRouteRuleFeature(rule) ?? patternProblem(made.values().next().value?.matches ?? []);
    if (problem !== undefined) ruled.dropped.push(`rule ${rule.name ?? i}: ${problem}`);
    for (const place of places) {
      const parts = made.get(gatewayObjectKey(place.state.gateway));
      if (parts !== undefined)
        ruled.drafts.push(...draftsOf(route, place, { ...parts, isBroken: problem !== undefined }));
    }
  }
  return ruled;
}

interface Parts {
  matches: RankedRouteMatch[];
  backends: RouteBackend[];
  handlingFor: (match: RankedRouteMatch) => RouteProxySettings;
}

function partsOf(rule: RouteRule<unknown>, asking: BackendReferenceContext, backends: GatewayBackendPools): Parts {
  const mirrors = new Map(
    (rule.filters ?? []).flatMap(({ requestMirror }) =>
      requestMirror === undefined
        ? []
        : [[requestMirror.backendRef, backends.poolFor(requestMirror.backendRef, asking)] as const],
    ),
  );
  const all = (rule.backendRefs ?? []).map((reference) => ({
    pool: backends.poolFor(reference, asking),
    weight: reference.weight ?? 1,
    ...backendHeaderChanges(reference),
  }));
  return {
    matches: matchesOf(asking.route, rule),
    backends: all.filter(({ weight }) => weight > 0),
    handlingFor: ({ path }) => ({
      ...proxySettingsFromRouteRule(rule, {
        prefix: path.type === 'prefix' ? path.value : '',
        mirrorTo: (reference) => mirrors.get(reference) ?? '',
      }),
      ...(asking.route.kind === 'GRPCRoute' ? { isGrpc: true } : {}),
    }),
  };
}

const ANYTHING: RankedRouteMatch = { path: { type: 'prefix', value: '' }, conditions: [], rank: [0, 0, 0, 0, 0, 0] };

function matchesOf({ kind }: AnyGatewayRoute, { matches = [] }: RouteRule<unknown>): RankedRouteMatch[] {
  // Only HTTPRoutes and GRPCRoutes have matches.
  if ((kind !== 'HTTPRoute' && kind !== 'GRPCRoute') || matches.length === 0) return [ANYTHING];
  return matches.map((match) =>
    kind === 'GRPCRoute' ? rankGrpcMatch(match as object) : rankHttpMatch(match as object),
  );
}

function patternProblem(matches: readonly RankedRouteMatch[]): string | undefined {
  const patterns = matches.flatMap(({ path, conditions }) =>
    [path, ...conditions].flatMap(({ type, value }) => (type === 'regex' ? [value] : [])),
  );
  const bad = patterns.find((pattern) => tryCompileRegexp(pattern) === undefined);
  return bad && `${bad.slice('(?-i:'.length, -')$'.length)} is no regular expression`;
}

function draftsOf(
  route: AnyGatewayRoute,
  { state, hosts }: { state: GatewayListenerState; hosts: readonly string[] },
  { matches, backends, handlingFor, isBroken }: Parts & { isBroken: boolean },
): GatewayRouteDraft[] {
  const { namespace = '', name = '' } = route.metadata;
  return matches
    .filter(({ path }) => path.type !== 'regex' || tryCompileRegexp(path.value) !== undefined)
    .flatMap((match) => {
      const handling = isBroken ? {} : handlingFor(match);
      return hosts.map((host): GatewayRouteDraft => ({
        of: route,
        rank: match.rank,
        route: {
          from: { kind: route.kind, namespace, name },
          listener: state.id,
          host,
          path: match.path,
          handling,
          ...(match.conditions.length === 0 ? {} : { conditions: match.conditions }),
          // An unsupported filter may be protecting something, so the rule forwards no request without it.
          backends: isBroken ? [] : backends,
        },
      }));
    });
}

const RANK_MAX = 99_999;

/**
 * Returns the sort key of a route's `i`th routing table entry: the most specific match comes first, then the older
 * route, then the earlier rule. Hosts are handled separately by the matcher.
 */
export function gatewayDraftSortKey({ rank, of }: GatewayRouteDraft, i: number): string {
  const exactness = rank.map((one) => zeroPaddedSortKey(RANK_MAX - Math.min(one, RANK_MAX))).join('');
  return `${exactness} ${of.metadata.creationTimestamp ?? ''} ${of.kind} ${gatewayObjectKey(of)} ${zeroPaddedSortKey(i)}`;
}
