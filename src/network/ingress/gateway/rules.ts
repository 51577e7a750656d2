/** Turns Gateway routes, and the listeners that accept them, into routes of the table, sorted by precedence. Pure. */
import { tryCompileRegexp } from '#src/base/re2.ts';
import { sorted } from '../parts.ts';
import type { Backend, Handling, Route } from '../route.ts';
import type { Attachment } from './attach.ts';
import type { Asking, Backends } from './backends.ts';
import type { Refusal } from './facts.ts';
import { changesOf, handlingOf, unsupportedIn } from './filters.ts';
import { isServed, type ListenerState } from './listeners.ts';
import { grpcMatch, httpMatch, type Match } from './matches.ts';
import { type AnyRoute, keyOf, type RouteRule } from './objects.ts';

/** A route of the table with its precedence. */
export interface Draft {
  route: Route;
  rank: readonly number[];
  of: AnyRoute;
}

export interface Ruled {
  drafts: Draft[];
  /** The reasons why references cannot be used. */
  unresolved: Refusal[];
  /** The reason for each rule that is not served. */
  dropped: string[];
}

/** Makes the drafts of one route, for all its parents. */
export function rulesOf(route: AnyRoute, attachments: readonly Attachment[], backends: Backends): Ruled {
  const ruled: Ruled = { drafts: [], unresolved: [], dropped: [] };
  const refuse = (refusal: Refusal): void => {
    if (!ruled.unresolved.some(({ message }) => message === refusal.message)) ruled.unresolved.push(refusal);
  };
  const places = attachments.flatMap(({ listeners }) => listeners).filter(({ state }) => isServed(state));
  const gateways = [
    ...new Set(attachments.flatMap(({ listeners }) => listeners.map(({ state }) => keyOf(state.gateway)))),
  ];
  for (const [i, rule] of (route.spec.rules ?? []).entries()) {
    // References are checked even for routes that no Gateway accepts, because their status reports the result.
    const asked = (gateways.length === 0 ? [''] : gateways).map((gateway) => {
      const asking: Asking = { route, gateway, refuse };
      return [gateway, partsOf(rule, asking, backends)] as const;
    });
    const made = new Map(asked);
    const problem = unsupportedIn(rule) ?? patternProblem(made.values().next().value?.matches ?? []);
    if (problem !== undefined) ruled.dropped.push(`rule ${rule.name ?? i}: ${problem}`);
    for (const place of places) {
      const parts = made.get(keyOf(place.state.gateway));
      if (parts !== undefined)
        ruled.drafts.push(...draftsOf(route, place, { ...parts, isBroken: problem !== undefined }));
    }
  }
  return ruled;
}

interface Parts {
  matches: Match[];
  backends: Backend[];
  handlingFor: (match: Match) => Handling;
}

function partsOf(rule: RouteRule<unknown>, asking: Asking, backends: Backends): Parts {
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
    ...changesOf(reference),
  }));
  return {
    matches: matchesOf(asking.route, rule),
    backends: all.filter(({ weight }) => weight > 0),
    handlingFor: ({ path }) => ({
      ...handlingOf(rule, {
        prefix: path.type === 'prefix' ? path.value : '',
        mirrorTo: (reference) => mirrors.get(reference) ?? '',
      }),
      ...(asking.route.kind === 'GRPCRoute' ? { isGrpc: true } : {}),
    }),
  };
}

const ANYTHING: Match = { path: { type: 'prefix', value: '' }, conditions: [], rank: [0, 0, 0, 0, 0, 0] };

function matchesOf({ kind }: AnyRoute, { matches = [] }: RouteRule<unknown>): Match[] {
  // The other kinds have no matches.
  if ((kind !== 'HTTPRoute' && kind !== 'GRPCRoute') || matches.length === 0) return [ANYTHING];
  return matches.map((match) => (kind === 'GRPCRoute' ? grpcMatch(match as object) : httpMatch(match as object)));
}

function patternProblem(matches: readonly Match[]): string | undefined {
  const patterns = matches.flatMap(({ path, conditions }) =>
    [path, ...conditions].flatMap(({ type, value }) => (type === 'regex' ? [value] : [])),
  );
  const bad = patterns.find((pattern) => tryCompileRegexp(pattern) === undefined);
  return bad && `${bad.slice('(?-i:'.length, -')$'.length)} is no regular expression`;
}

function draftsOf(
  route: AnyRoute,
  { state, hosts }: { state: ListenerState; hosts: readonly string[] },
  { matches, backends, handlingFor, isBroken }: Parts & { isBroken: boolean },
): Draft[] {
  const { namespace = '', name = '' } = route.metadata;
  return matches
    .filter(({ path }) => path.type !== 'regex' || tryCompileRegexp(path.value) !== undefined)
    .flatMap((match) => {
      const handling = isBroken ? {} : handlingFor(match);
      return hosts.map((host): Draft => ({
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
 * Returns the sort key of a route's `i`th draft: the most specific match comes first, then the older route, then the
 * earlier rule. Hosts are handled separately by the matcher.
 */
export function rankOf({ rank, of }: Draft, i: number): string {
  const exactness = rank.map((one) => sorted(RANK_MAX - Math.min(one, RANK_MAX))).join('');
  return `${exactness} ${of.metadata.creationTimestamp ?? ''} ${of.kind} ${keyOf(of)} ${sorted(i)}`;
}
