/**
 * Keeps a route that the old controller may have refused from opening a hole in a protection. Pure.
 *
 * A controller drops a route for more reasons than any list could have, and its requests then go to the next rule of the host, which
 * may ask for a login. So the lists are the other way round: they have the values that a controller is known to accept, and all else is
 * a doubt. A doubt has no consequence unless the route lacks a protection that another route of its host has.
 * Read next: traefik-accepted.ts and nginx-accepted.ts (the lists).
 */
import { isRecord } from '#src/base/is-record.ts';
import { wildcardOverHost } from '../listeners.ts';
import { exportedTitleOf } from './export.ts';
import type { OldBehavior, OldRoute } from './old-routes.ts';

export type ValueTest = (value: unknown) => boolean;
export type AcceptedFields = Readonly<Record<string, ValueTest>>;

export const textMatching =
  (pattern: RegExp): ValueTest =>
  (value) =>
    typeof value === 'string' && pattern.test(value);

const QUOTED_CHARS_MAX = 60;

export const doubtAbout = (what: string): OldBehavior => ({ loss: '', doubt: what });

/** Returns a doubt for each field that is not listed or fails its test, and for each of `required` that is absent. */
export function doubtsOfFields(
  owner: string,
  fields: unknown,
  accepted: AcceptedFields,
  required: readonly string[] = [],
): OldBehavior[] {
  if (!isRecord(fields)) return [doubtAbout(owner)];
  const given = Object.entries(fields).filter(([, value]) => value !== undefined && value !== null);
  return [
    ...given
      .filter(([name, value]) => !Object.hasOwn(accepted, name) || accepted[name]?.(value) !== true)
      .map(([name, value]) => `${name}: ${JSON.stringify(value).slice(0, QUOTED_CHARS_MAX)} of ${owner}`),
    ...required.filter((name) => !given.some(([one]) => one === name)).map((name) => `${owner} without ${name}`),
  ].map(doubtAbout);
}

/** `unread` is what is unknown about the controller's own settings. Those may have made it ignore any route. */
export function withDoubtfulHolesClosed(routes: readonly OldRoute[], unread: readonly string[]): OldRoute[] {
  const guarded = routes.filter((route) => route.isPrivate || guardsOf(route).length > 0);
  return routes.map((route) => {
    const doubt = route.behaviors.find((one) => one.doubt !== undefined)?.doubt;
    const unknown = route.behaviors.find(({ isUnknown }) => isUnknown === true)?.loss ?? unread[0];
    if ((doubt ?? unknown) === undefined) return route;
    const rival = guarded.find((other) => lacksProtectionOf(route, other));
    if (rival === undefined) return route;
    const why = doubt === undefined ? `this is unknown: ${unknown}` : `the controller may have refused ${doubt}`;
    const loss = `whether it was served: it lacks a protection of ${exportedTitleOf(rival.site)}, and ${why}`;
    return { ...route, behaviors: [{ loss, isUnknown: true, closes: true }, ...route.behaviors] };
  });
}

/** Two protections are the same if they translate alike. A login for other users is another one. */
const guardsOf = ({ behaviors }: OldRoute): string[] =>
  behaviors.flatMap(({ protection, annotations, loss }) =>
    protection === undefined ? [] : JSON.stringify(annotations ?? loss),
  );

const coversHostOf = (wide: OldRoute, { host }: OldRoute): boolean =>
  wide.host === '' || wide.host === host || wide.host === wildcardOverHost(host);

function lacksProtectionOf(route: OldRoute, other: OldRoute): boolean {
  if (!coversHostOf(route, other) && !coversHostOf(other, route)) return false;
  // A private rule for all hosts, such as that of a dashboard, does not make every host a private one.
  if (other.isPrivate && other.host !== route.host && !route.isPrivate) return false;
  const own = guardsOf(route);
  return (other.isPrivate && !route.isPrivate) || guardsOf(other).some((guard) => !own.includes(guard));
}
