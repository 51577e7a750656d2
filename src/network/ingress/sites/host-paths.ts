/**
 * The claims of all Ingresses to hosts and paths. A change marks the hosts and paths that it touches, and `settle` writes
 * their routes again.
 * Read next: conflicts.ts (which claim wins), host-guards.ts, host-owners.ts.
 */
import { HostOwners } from '../host-owners.ts';
import type { HostWideAccessRestriction, IngressRouteDraft } from '../ingress-routes.ts';
import { wildcardOverHost } from '../listeners.ts';
import { type PutRoutingEntry, zeroPaddedSortKey } from '../parts.ts';
import type { IngressAnnotationProblem } from '../problem.ts';
import type { IngressRoute } from '../route.ts';
import { type Claim, type IndexedIngress, hostOfPlace, isChallenge, placeOf, rankOf, rootPlaceOf } from './claims.ts';
import { protectedInAnyCase, routesOfPlace, servingClaimsOf } from './conflicts.ts';
import { HostGuards } from './host-guards.ts';
import { SetIndex } from './set-index.ts';

/** The Ingress rules that compete for one host and path. */
interface HostPathClaims {
  /** The rules that claim this host and path, oldest Ingress first. */
  claims: Claim[];
  /** The routing table keys of the routes for this host and path. */
  keys: string[];
  /** Messages for the Ingresses that lose a conflict, keyed by Ingress. */
  overlaps: Map<string, string>;
  /** The Ingress that serves this host and path, if one does. */
  winner?: IndexedIngress | undefined;
  isPassedThrough?: boolean;
}

export class HostPaths {
  readonly #places = new Map<string, HostPathClaims>();
  /** The number of rules for each host, not counting fallback rules that apply only if the host has no other rule. */
  readonly #rules = new Map<string, number>();
  /** The number of rules for each host whose Ingress uses regular expressions. */
  readonly #regexRules = new Map<string, number>();
  readonly #placesOf = new SetIndex();
  readonly #guards = new HostGuards();
  readonly #owners = new HostOwners<IndexedIngress>();
  /** For each host that an Ingress wants client certificates for: the number of such rules, and the key in the table. */
  readonly #trusts = new Map<string, { rules: number; key?: string | undefined }>();
  readonly #touched = new Set<string>();
  readonly #put: PutRoutingEntry;
  readonly #onNews: (ingressKey: string) => void;

  /** `onNews` gets each Ingress whose Events may have changed. */
  constructor(put: PutRoutingEntry, onNews: (ingressKey: string) => void) {
    this.#put = put;
    this.#onNews = onNews;
  }

  add(entry: IndexedIngress): void {
    const { key, age, drafts } = entry;
    for (const draft of drafts) {
      const id = placeOf(draft);
      const place = this.#places.get(id) ?? { claims: [], keys: [], overlaps: new Map() };
      this.#places.set(id, place);
      // Most Ingresses arrive in order of creation, so the insertion point is searched from the end of the list.
      const at = place.claims.findLastIndex((one) => one.entry.age <= age);
      place.claims.splice(at + 1, 0, { entry, draft });
      this.#touched.add(id);
      this.#placesOf.add(draft.route.host, id);
      this.#countUse(entry, draft, 1);
      if (entry.guard !== undefined) this.#protect(draft.route, key, entry.guard);
    }
  }

  /** `now` is the entry that replaces this one, if any; it has been added before. */
  remove(entry: IndexedIngress, now: IndexedIngress | undefined): void {
    const { key, drafts } = entry;
    const hosts = new Set(now?.guard === undefined ? [] : now.drafts.map(({ route }) => route.host));
    for (const draft of drafts) {
      if (entry.guard !== undefined && !hosts.has(draft.route.host)) this.#protect(draft.route, key, undefined);
      const id = placeOf(draft);
      const claims = this.#places.get(id)?.claims ?? [];
      const at = claims.findIndex((one) => one.draft === draft);
      if (at >= 0) claims.splice(at, 1);
      this.#touched.add(id);
      this.#countUse(entry, draft, -1);
    }
  }

  /** Writes the routes of the hosts and paths that have changed. */
  settle(): void {
    for (const id of this.#touched) this.#settlePlace(id);
    if (this.#trusts.size > 0) for (const host of new Set([...this.#touched].map(hostOfPlace))) this.#settleTrust(host);
    this.#touched.clear();
  }

  /** What other Ingresses do to the rules of this one. Call `settle` first. */
  problemsOf(entry: IndexedIngress): IngressAnnotationProblem[] {
    const overlaps = new Set(entry.drafts.map((draft) => this.#places.get(placeOf(draft))?.overlaps.get(entry.key)));
    // A spare route yields to any rule for its host, so it loses nothing to one that is passed through.
    for (const { route } of entry.drafts.filter(({ isSpare }) => isSpare !== true)) {
      const root = this.#places.get(rootPlaceOf(route.host));
      if (root?.isPassedThrough === true && root.winner?.namespace !== entry.namespace && !isChallenge(route))
        overlaps.add(`TLS connections for ${route.host} go unread to the older Ingress ${root.winner?.key}`);
    }
    const guarded = entry.drafts.flatMap(({ route }) =>
      this.#guards
        .ofOthers(route, entry.key)
        .flatMap(({ message }) => (message === undefined ? [] : [`${route.host || 'any host'} ${message}`])),
    );
    return [
      ...[...new Set(guarded)].map((message): IngressAnnotationProblem => ({ reason: 'NoProtection', message })),
      ...[...overlaps].flatMap((message): IngressAnnotationProblem[] =>
        message === undefined ? [] : [{ reason: 'Overlap', message }],
      ),
    ];
  }

  #protect(route: IngressRoute, key: string, guard: HostWideAccessRestriction | undefined): void {
    this.#guards.set(route, key, guard);
    this.#touchHost(route.host);
  }

  #touchHost(host: string): void {
    for (const id of this.#placesOf.get(host)) {
      this.#touched.add(id);
      for (const { entry } of this.#places.get(id)?.claims ?? []) this.#onNews(entry.key);
    }
  }

  #countUse(entry: IndexedIngress, { route: { host }, isSpare }: IngressRouteDraft, more: 1 | -1): void {
    if (isSpare !== true) this.#countRule(host, more);
    if (isSpare !== true && entry.usesRegex === true) this.#countRegexRule(host, more);
    const isUse = host !== '' && (isSpare !== true || entry.isExclusive === true);
    if (isUse && this.#owners.set(host, entry, more === 1)) {
      const below = host.startsWith('*')
        ? [...this.#placesOf.keys()].filter((one) => wildcardOverHost(one) === host)
        : [];
      for (const changed of [host, ...below]) this.#touchHost(changed);
    }
    if (entry.clientTrust === undefined) return;
    const trust = this.#trusts.get(host) ?? { rules: 0 };
    trust.rules += more;
    this.#trusts.set(host, trust);
  }

  /** A host asks for the client certificates of its oldest Ingress that wants them, of the namespaces that serve a path. */
  #settleTrust(host: string): void {
    const trust = this.#trusts.get(host);
    if (trust === undefined) return;
    const places = [...this.#placesOf.get(host)].flatMap((id) => this.#places.get(id) ?? []);
    const serving = this.#namespacesServing(host, places);
    const [oldest] = places
      .flatMap(({ claims }) => claims.map(({ entry }) => entry))
      .filter(({ clientTrust, namespace }) => clientTrust !== undefined && serving.has(namespace))
      .toSorted((a, b) => (a.age < b.age ? -1 : 1));
    const key = oldest && `${oldest.age} ${host}`;
    if (trust.key !== undefined && trust.key !== key) this.#put('clientTrusts', trust.key, undefined);
    if (key !== undefined)
      this.#put('clientTrusts', key, oldest?.clientTrust && { ...oldest.clientTrust, names: [host] });
    trust.key = key;
    if (trust.rules === 0) this.#trusts.delete(host);
  }

  /** A route that only answers 404 counts if the host has no other, since it gives a namespace no say over another's site. */
  #namespacesServing(host: string, places: HostPathClaims[]): Set<string> {
    const won = places.flatMap(({ claims, winner }) => claims.find(({ entry }) => entry === winner) ?? []);
    const root = won.find(({ draft }) => placeOf(draft) === rootPlaceOf(host));
    // A rule for `/` leaves no request for a `defaultBackend`.
    const isRestTaken = root !== undefined && root.draft.route.conditions === undefined;
    const serving = won.filter(({ draft, entry }) =>
      draft.tier === 'default'
        ? !isRestTaken && entry.ingress.spec?.defaultBackend !== undefined
        : draft.tier === 'rule',
    );
    return new Set((serving.length > 0 ? serving : won).map(({ entry }) => entry.namespace));
  }

  #countRegexRule(host: string, more: 1 | -1): void {
    const count = (this.#regexRules.get(host) ?? 0) + more;
    if (count === 0) this.#regexRules.delete(host);
    else this.#regexRules.set(host, count);
    if (count === (more === 1 ? 1 : 0)) this.#touchHost(host);
  }

  #countRule(host: string, more: 1 | -1): void {
    const count = (this.#rules.get(host) ?? 0) + more;
    if (count === 0) this.#rules.delete(host);
    else this.#rules.set(host, count);
    // The host's first rule disables the redirect between `www.shop.example` and `shop.example`, and removing its last
    // rule enables it again.
    const root = rootPlaceOf(host);
    const isPassedThrough = this.#places.get(root)?.claims.some(({ draft }) => draft.route.handling.isTlsPassedThrough);
    if (count === (more === 1 ? 1 : 0) || isPassedThrough === true) this.#touched.add(root);
  }

  /**
   * Returns another Ingress that serves a path of the host, not counting ACME challenges, which come without TLS. A newer one
   * in another namespace is no rival, since it could otherwise end the owner's site.
   */
  #rivalOf(owner: IndexedIngress, host: string): IndexedIngress | undefined {
    const claims = [...this.#placesOf.get(host)].flatMap((id) => {
      const usable = this.#usableClaims(host, this.#places.get(id)?.claims ?? []);
      const mains = servingClaimsOf(usable);
      return usable.filter((one) => mains.includes(one) || one.draft.canary !== undefined);
    });
    const rivals = claims.filter(
      ({ entry, draft }) =>
        entry !== owner && !isChallenge(draft.route) && (entry.namespace === owner.namespace || entry.age < owner.age),
    );
    // The order of the places depends on the history of changes, and all nodes must name the same Ingress.
    return rivals.map(({ entry }) => entry).toSorted((a, b) => (a.age < b.age ? -1 : 1))[0];
  }

  /** Leaves out the claims of namespaces that the host is closed to, and redirects for a host that has rules. */
  #usableClaims(host: string, claims: Claim[]): Claim[] {
    const namespace = this.#owners.reserverOf(host)?.namespace;
    if (namespace === undefined) return claims.filter(({ draft }) => draft.isSpare !== true || !this.#rules.has(host));
    const hasRule = (user: IndexedIngress): boolean =>
      user.namespace === namespace && user.drafts.some(({ route, isSpare }) => route.host === host && isSpare !== true);
    return claims.filter(
      ({ entry, draft }) =>
        entry.namespace === namespace && (draft.isSpare !== true || ![...this.#owners.usersOf(host)].some(hasRule)),
    );
  }

  #settlePlace(id: string): void {
    const place = this.#places.get(id);
    if (place === undefined) return;
    const { claims, overlaps } = place;
    const before = new Map(overlaps);
    overlaps.clear();
    const host = hostOfPlace(id);
    const usable = this.#usableClaims(host, claims);
    const reserver = this.#owners.reserverOf(host);
    for (const { entry } of reserver === undefined ? [] : claims)
      if (entry.namespace !== reserver?.namespace)
        overlaps.set(entry.key, `${host} is reserved by Ingress ${reserver?.key}`);
    const main = usable.find(({ draft }) => draft.canary === undefined);
    let routes = routesOfPlace(usable, overlaps);
    if (this.#regexRules.has(host)) routes = protectedInAnyCase(routes);
    // Passing a host through would take its paths from the other Ingresses, and bypass their protections.
    const rival =
      main?.draft.route.handling.isTlsPassedThrough === true && this.#rivalOf(main.entry, main.draft.route.host);
    if (main !== undefined && rival) {
      routes = routes.map((route) => ({ ...route, handling: { ...route.handling, isTlsPassedThrough: false } }));
      overlaps.set(
        main.entry.key,
        `ssl-passthrough has no effect: Ingress ${rival.key} also has rules for ${main.draft.route.host}`,
      );
    }
    const isPassedThrough = routes.some(({ handling }) => handling.isTlsPassedThrough === true);
    // The other Ingresses of a host are told which one takes its TLS connections.
    if (isPassedThrough || place.isPassedThrough === true)
      for (const { key } of this.#owners.usersOf(host)) this.#onNews(key);
    Object.assign(place, { winner: main?.entry, isPassedThrough });
    const rank = main === undefined ? '' : `${rankOf(main.draft)} ${main.entry.age} ${id}`;
    const keys = routes.map((_, i) => `${rank} ${zeroPaddedSortKey(i, 3)}`);
    for (const key of place.keys) if (!keys.includes(key)) this.#put('routes', key, undefined);
    for (const [i, key] of keys.entries()) {
      const route = routes[i];
      this.#put('routes', key, route && this.#guards.applyTo(route, `${route.from.namespace}/${route.from.name}`));
    }
    place.keys = keys;
    for (const key of new Set([...before.keys(), ...overlaps.keys()]))
      if (before.get(key) !== overlaps.get(key)) this.#onNews(key);
    if (claims.length > 0) return;
    this.#places.delete(id);
    this.#placesOf.delete(host, id);
  }
}
