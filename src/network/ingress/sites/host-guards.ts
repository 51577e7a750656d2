/** The access restrictions that an Ingress sets for a whole host, and that bind the other Ingresses of its namespace. Pure. */
import type { HostWideAccessRestriction } from '../ingress-routes.ts';
import type { IngressRoute } from '../route.ts';
import { isChallenge } from './claims.ts';

export class HostGuards {
  /** Keyed by namespace and host, then by Ingress. */
  readonly #guards = new Map<string, Map<string, HostWideAccessRestriction>>();

  /** Records the restriction that the Ingress `key` sets for the route's host; undefined removes it. */
  set({ from, host }: IngressRoute, key: string, guard: HostWideAccessRestriction | undefined): void {
    const place = `${from.namespace} ${host}`;
    const guards = this.#guards.get(place) ?? new Map<string, HostWideAccessRestriction>();
    if (guard === undefined) guards.delete(key);
    else guards.set(key, guard);
    if (guards.size === 0) this.#guards.delete(place);
    else this.#guards.set(place, guards);
  }

  /** The access restrictions that other Ingresses in the namespace set for the route's host. */
  ofOthers({ from, host }: IngressRoute, key: string): HostWideAccessRestriction[] {
    const guards = this.#guards.get(`${from.namespace} ${host}`);
    if (guards === undefined) return [];
    const others = [...guards].filter(([owner]) => owner !== key);
    return others.toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, guard]) => guard);
  }

  /** Returns the route with the access restrictions that other Ingresses in the namespace set for its host. */
  applyTo(route: IngressRoute, key: string): IngressRoute {
    // ACME challenge routes are exempt, so that certificates can still be renewed.
    if (this.#guards.size === 0 || isChallenge(route)) return route;
    return this.ofOthers(route, key).reduce((one, { handling }) => {
      const closedPaths = [...(handling.closedPaths ?? []), ...(one.handling.closedPaths ?? [])];
      const droppedHeaders = [...(handling.droppedHeaders ?? []), ...(one.handling.droppedHeaders ?? [])];
      const more = {
        ...(closedPaths.length > 0 && { closedPaths }),
        ...(droppedHeaders.length > 0 && { droppedHeaders }),
      };
      return { ...one, handling: { ...handling, ...one.handling, ...more } };
    }, route);
  }
}
