/** Which of the Ingresses that claim one host and path serve it, and as which routes. Pure. */
import { splitCanaryRoutes } from '../canary.ts';
import { type IngressRoute, restrictsAccess } from '../route.ts';
import { type Claim, isChallenge } from './claims.ts';

const entranceKeyOf = ({ draft }: Claim): string => JSON.stringify(draft.route.handling.entrance) ?? '';

/**
 * Returns the claims that serve a host and path: the oldest, and for each other entrance the oldest of the same namespace.
 * So a site can be in a private and in a public class. The one that answers everywhere comes last.
 */
export function servingClaimsOf(usable: readonly Claim[]): Claim[] {
  const mains = usable.filter(({ draft }) => draft.canary === undefined);
  if (mains.length < 2) return mains;
  const own = mains.filter(({ entry }) => entry.namespace === mains[0]?.entry.namespace);
  const firsts = [...Map.groupBy(own, entranceKeyOf).values()].flatMap((alike) => alike.slice(0, 1));
  return firsts.toSorted((a, b) => Number(entranceKeyOf(a) === '') - Number(entranceKeyOf(b) === ''));
}

/** Returns the routes of one host and path in the order in which they are tried, and notes the losers in `overlaps`. */
export function routesOfPlace(usable: readonly Claim[], overlaps: Map<string, string>): IngressRoute[] {
  const mains = servingClaimsOf(usable);
  const routes = new Map(mains.map((main) => [main, [main.draft.route]]));
  const split = new Set<Claim>();
  for (const claim of usable) {
    const { entry, draft } = claim;
    const main = mains.find((one) => entranceKeyOf(one) === entranceKeyOf(claim)) ?? mains[0];
    if (draft.canary === undefined) {
      if (main === undefined || entry === main.entry || draft.route.handling.answer !== undefined) continue;
      const where = `${draft.route.host || 'any host'}${(draft.writtenPath ?? draft.route.path.value) || '/'}`;
      overlaps.set(entry.key, `${where} is served by the older Ingress ${main.entry.key}`);
    } else if (
      main?.entry.namespace !== entry.namespace ||
      split.has(main) ||
      entranceKeyOf(main) !== entranceKeyOf(claim)
    ) {
      const why =
        main === undefined ? 'no other Ingress has its host and path' : 'the path has a canary, or an owner elsewhere';
      overlaps.set(entry.key, `this canary does nothing: ${why}`);
    } else {
      split.add(main);
      routes.set(main, splitCanaryRoutes(main.draft.route, draft.route, draft.canary));
    }
  }
  return [...routes].flatMap(([main, those]) =>
    main === mains.at(-1)
      ? those
      : those.map((route): IngressRoute => ({ ...route, yields: { ...route.yields, atOtherEntrances: true } })),
  );
}

/**
 * Once an Ingress uses regular expressions, ingress-nginx ignores case in all paths of the host. Protected paths do so here
 * too, or `/ADMIN` would pass by the protection of `/admin`. `routes` are those of one host and path.
 */
export function protectedInAnyCase(routes: IngressRoute[]): IngressRoute[] {
  const isDue = routes.some(
    (route) =>
      route.path.type !== 'regex' && route.path.value !== '' && !isChallenge(route) && restrictsAccess(route.handling),
  );
  return isDue ? routes.map((route) => ({ ...route, path: { ...route.path, ignoresCase: true } })) : routes;
}
