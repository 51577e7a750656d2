/**
 * The routes of all Ingresses, updated one Ingress at a time, so that the cost of a change does not depend on the
 * number of Ingresses.
 * Owns: which of several conflicting routes wins, and which Ingresses use each Service and Secret.
 * Read next: ingress-routes.ts (what one Ingress becomes), parts.ts (the form of the result).
 */
import type { Ingress } from '#src/api/objects/networking.ts';
import { secretKeysOfIngress } from './annotations.ts';
import { splitCanaryRoutes } from './canary.ts';
import { listenersOfEntrance } from './class/entrance.ts';
import { HostOwners } from './host-owners.ts';
import {
  translateIngress,
  type IngressRouteDraft,
  type HostWideAccessRestriction,
  type TranslatedIngress,
  type IngressReferences,
} from './ingress-routes.ts';
import { wildcardOverHost } from './listeners.ts';
import { zeroPaddedSortKey, type RoutingEntryKind, type RoutingEntryTypes } from './parts.ts';
import { refreshPoolEndpoints, type ServiceBackendPool } from './pools.ts';
import type { IngressAnnotationProblem } from './problem.ts';
import { ACME_CHALLENGE_PATH, type IngressEntrance, type IngressRoute, restrictsAccess } from './route.ts';

export interface IngressProblemReport {
  ingress: Ingress;
  problems: IngressAnnotationProblem[];
  advice?: readonly string[];
  entrance?: IngressEntrance;
  /** Set if no controller serves the Ingress, because the IngressClass that it names does not exist. */
  isStray?: true;
}

/** An Ingress together with the routes, pools and certificates derived from it. */
interface Entry extends TranslatedIngress {
  key: string;
  namespace: string;
  ingress: Ingress;
  /**
   * A sort key by creation time. If two Ingresses have the same rule, the older one wins, so that a new Ingress cannot
   * take traffic from others.
   */
  age: string;
  services: Set<string>;
  secrets: readonly string[];
}

/** The Ingress rules that compete for one host and path. */
interface HostPathClaims {
  /** The rules that claim this host and path, oldest Ingress first. */
  claims: { entry: Entry; draft: IngressRouteDraft }[];
  /** The routing table keys of the routes for this host and path. */
  keys: string[];
  /** Messages for the Ingresses that lose a conflict, keyed by Ingress. */
  overlaps: Map<string, string>;
  /** The Ingress that serves this host and path, if one does. */
  winner?: Entry | undefined;
  isPassedThrough?: boolean;
}

/** Receives each changed entry of the routing table; undefined means that the entry was removed. */
export type PutRoutingEntry = <K extends RoutingEntryKind>(
  kind: K,
  key: string,
  part: RoutingEntryTypes[K] | undefined,
) => void;

export const ingressKeyOf = ({ metadata }: Ingress): string => `${metadata.namespace ?? ''}/${metadata.name ?? ''}`;

export class IngressRouteIndex {
  readonly #referred: IngressReferences;
  readonly #put: PutRoutingEntry;
  readonly #entries = new Map<string, Entry>();
  readonly #places = new Map<string, HostPathClaims>();
  /** The number of rules for each host, not counting fallback rules that apply only if the host has no other rule. */
  readonly #rules = new Map<string, number>();
  /** The number of rules for each host whose Ingress uses regular expressions. */
  readonly #regexRules = new Map<string, number>();
  readonly #pools = new Map<string, { found: ServiceBackendPool; users: Set<string> }>();
  readonly #poolsOf = new Index();
  readonly #placesOf = new Index();
  /** The host-wide access restrictions, keyed by namespace and host, then by Ingress. */
  readonly #guards = new Map<string, Map<string, HostWideAccessRestriction>>();
  readonly #usersOf = { services: new Index(), secrets: new Index() };
  /** The Ingresses with a rule for each host, and those of them with `server-alias`, keyed by namespace and host. */
  readonly #namers = { all: new Index(), aliasing: new Index() };
  /** The Ingresses that need each listener of a class. */
  readonly #listenerUsers = new Index();
  readonly #owners = new HostOwners<Entry>();
  /** For each host that an Ingress wants client certificates for: the number of such rules, and the key in the table. */
  readonly #trusts = new Map<string, { rules: number; key?: string | undefined }>();
  readonly #touched = new Set<string>();
  /** The Ingresses whose Events may have changed. */
  readonly #news = new Set<string>();

  constructor(referred: IngressReferences, put: PutRoutingEntry) {
    this.#referred = referred;
    this.#put = put;
  }

  get size(): number {
    return this.#entries.size;
  }

  /** All Ingresses, in the order in which they were first seen. */
  *ingresses(): Generator<Ingress> {
    for (const { ingress } of this.#entries.values()) yield ingress;
  }

  /** The keys of the Ingresses that name this Service or Secret, `NAMESPACE/NAME`, whether it exists or not. */
  usersOf(kind: 'services' | 'secrets', key: string): Iterable<string> {
    return this.#usersOf[kind].get(key);
  }

  /** Whether any Ingress names this Service or Secret. */
  isUsed(kind: 'services' | 'secrets', key: string): boolean {
    return this.#usersOf[kind].has(key);
  }

  /** The Secrets that an Ingress referred to when it was last passed to `put`. */
  secretsOf(key: string): readonly string[] {
    return this.#entries.get(key)?.secrets ?? [];
  }

  /** Adds or updates an Ingress. */
  put(ingress: Ingress): void {
    const before = this.#entries.get(ingressKeyOf(ingress));
    this.#shareAliases(before, this.#translate(ingress));
  }

  #translate(ingress: Ingress): Entry {
    const key = ingressKeyOf(ingress);
    const services = new Set<string>();
    const aliasesOf = (host: string): string[] =>
      [...this.#namers.aliasing.get(`${ingress.metadata.namespace} ${host}`)]
        .toSorted()
        .flatMap((other) => (other === key ? [] : (this.#entries.get(other)?.aliases ?? [])));
    const made = translateIngress(
      ingress,
      {
        ...this.#referred,
        service: (namespace, name) => {
          services.add(`${namespace}/${name}`);
          return this.#referred.service(namespace, name);
        },
      },
      aliasesOf,
    );
    const age = `${ingress.metadata.creationTimestamp ?? ''} ${key}`;
    const entry: Entry = {
      ...made,
      key,
      namespace: ingress.metadata.namespace ?? '',
      ingress,
      age,
      services,
      secrets: secretKeysOfIngress(ingress, this.#referred.classes?.()),
    };
    const before = this.#entries.get(key);
    // The new entry is added before the old entry is removed, so that unchanged parts are not removed and added again.
    this.#entries.set(key, entry);
    this.#enter(entry);
    if (before !== undefined) this.#leave(before, entry);
    this.#news.add(key);
    return entry;
  }

  /**
   * An alias is another name for a host, so it leads to the paths of all Ingresses of the namespace. Otherwise an open `/`
   * would take, under that name, the requests of another Ingress's protected path.
   */
  #shareAliases(before: Entry | undefined, now: Entry | undefined): void {
    const due = new Set<string>();
    const sharedBy = (entry: Entry | undefined): string =>
      entry === undefined || entry.aliases.length === 0 ? '' : JSON.stringify([entry.aliases, namedHostsOf(entry)]);
    const isChanged = sharedBy(before) !== sharedBy(now);
    for (const [entry, action] of [
      [before, 'delete'],
      [now, 'add'],
    ] as const) {
      if (entry === undefined) continue;
      for (const host of namedHostsOf(entry)) {
        this.#namers.all[action](host, entry.key);
        if (entry.aliases.length > 0) this.#namers.aliasing[action](host, entry.key);
        if (isChanged) for (const other of this.#namers.all.get(host)) if (other !== entry.key) due.add(other);
      }
    }
    for (const key of due) {
      const other = this.#entries.get(key);
      if (other !== undefined) this.#translate(other.ingress);
    }
  }

  /** Removes an Ingress that was deleted or now belongs to another controller. */
  drop(key: string): void {
    const before = this.#entries.get(key);
    if (before === undefined) return;
    this.#entries.delete(key);
    this.#leave(before, undefined);
    this.#shareAliases(before, undefined);
    this.#news.add(key);
  }

  /** Updates the pools of a Service whose Pods have changed. */
  refresh(service: string): void {
    for (const id of this.#poolsOf.get(service)) {
      const known = this.#pools.get(id);
      if (known !== undefined) this.#put('pools', id, refreshPoolEndpoints(known.found, this.#referred));
    }
    for (const key of this.#usersOf.services.get(service)) {
      const entry = this.#entries.get(key);
      if (entry?.dependsOnPods === true) this.put(entry.ingress);
    }
  }

  /** Resolves the hosts and paths that have changed. Returns the Ingresses that may need an Event, with null for deleted ones. */
  settle(): Map<string, IngressProblemReport | null> {
    for (const id of this.#touched) this.#settlePlace(id);
    if (this.#trusts.size > 0) for (const host of new Set([...this.#touched].map(hostOfPlace))) this.#settleTrust(host);
    this.#touched.clear();
    const reports = new Map<string, IngressProblemReport | null>();
    for (const key of this.#news) {
      const entry = this.#entries.get(key);
      reports.set(key, entry === undefined ? null : this.#reportOf(entry));
    }
    this.#news.clear();
    return reports;
  }

  #reportOf(entry: Entry): IngressProblemReport {
    const { ingress, advice, entrance } = entry;
    return {
      ingress,
      problems: this.#problemsOf(entry),
      ...(advice.length > 0 && { advice }),
      ...(entrance && { entrance }),
    };
  }

  #problemsOf(entry: Entry): IngressAnnotationProblem[] {
    const overlaps = new Set(entry.drafts.map((draft) => this.#places.get(placeOf(draft))?.overlaps.get(entry.key)));
    for (const { route } of entry.drafts) {
      const root = this.#places.get(rootPlaceOf(route.host));
      if (root?.isPassedThrough === true && root.winner?.namespace !== entry.namespace && !isChallenge(route))
        overlaps.add(`TLS connections for ${route.host} go unread to the older Ingress ${root.winner?.key}`);
    }
    const guarded = entry.drafts.flatMap(({ route }) =>
      this.#guardsOf(route, entry.key).flatMap(({ message }) =>
        message === undefined ? [] : [`${route.host || 'any host'} ${message}`],
      ),
    );
    return [
      ...entry.problems,
      ...[...new Set(guarded)].map((message): IngressAnnotationProblem => ({ reason: 'NoProtection', message })),
      ...[...overlaps].flatMap((message): IngressAnnotationProblem[] =>
        message === undefined ? [] : [{ reason: 'Overlap', message }],
      ),
    ];
  }

  #enter(entry: Entry): void {
    const { key, age, drafts, pools, certificates, services, secrets } = entry;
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
    for (const found of pools.values()) {
      const users = this.#pools.get(found.id)?.users ?? new Set<string>();
      users.add(key);
      this.#pools.set(found.id, { found, users });
      this.#poolsOf.add(`${found.namespace}/${found.service}`, found.id);
      this.#put('pools', found.id, found.pool);
    }
    for (const [i, certificate] of certificates.entries()) this.#put('certificates', keyAt(entry, i), certificate);
    for (const listener of listenersOfEntrance(entry.entrance)) {
      this.#listenerUsers.add(listener.id, key);
      this.#put('listeners', listener.id, listener);
    }
    for (const service of services) this.#usersOf.services.add(service, key);
    for (const secret of secrets) this.#usersOf.secrets.add(secret, key);
  }

  /** Removes an entry. `now` is the entry that replaces it, if any. */
  #leave(entry: Entry, now: Entry | undefined): void {
    const { key, drafts, pools, services, secrets } = entry;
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
    for (const { id, namespace, service } of pools.values()) {
      const known = this.#pools.get(id);
      if (known === undefined || now?.pools.has(id) === true) continue;
      known.users.delete(key);
      if (known.users.size > 0) continue;
      this.#pools.delete(id);
      this.#poolsOf.delete(`${namespace}/${service}`, id);
      this.#put('pools', id, undefined);
    }
    for (const i of entry.certificates.keys())
      if (now?.age !== entry.age || i >= now.certificates.length) this.#put('certificates', keyAt(entry, i), undefined);
    for (const { id } of listenersOfEntrance(entry.entrance)) {
      if (!listenersOfEntrance(now?.entrance).some((kept) => kept.id === id)) this.#listenerUsers.delete(id, key);
      if (!this.#listenerUsers.has(id)) this.#put('listeners', id, undefined);
    }
    for (const service of services)
      if (now?.services.has(service) !== true) this.#usersOf.services.delete(service, key);
    for (const secret of secrets) if (now?.secrets.includes(secret) !== true) this.#usersOf.secrets.delete(secret, key);
  }

  /** Records the access restriction that an Ingress sets for its whole host; undefined removes it. */
  #protect({ from, host }: IngressRoute, key: string, guard: HostWideAccessRestriction | undefined): void {
    const place = `${from.namespace} ${host}`;
    const guards = this.#guards.get(place) ?? new Map<string, HostWideAccessRestriction>();
    if (guard === undefined) guards.delete(key);
    else guards.set(key, guard);
    if (guards.size === 0) this.#guards.delete(place);
    else this.#guards.set(place, guards);
    this.#touchHost(host);
  }

  #touchHost(host: string): void {
    for (const id of this.#placesOf.get(host)) {
      this.#touched.add(id);
      for (const { entry } of this.#places.get(id)?.claims ?? []) this.#news.add(entry.key);
    }
  }

  /** The access restrictions that other Ingresses in the namespace set for the route's host. */
  #guardsOf({ from, host }: IngressRoute, key: string): HostWideAccessRestriction[] {
    const guards = this.#guards.get(`${from.namespace} ${host}`);
    if (guards === undefined) return [];
    const others = [...guards].filter(([owner]) => owner !== key);
    return others.toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, guard]) => guard);
  }

  /** Returns the route with the access restrictions that other Ingresses in the namespace set for its host. */
  #protected(route: IngressRoute, key: string): IngressRoute {
    // ACME challenge routes are exempt, so that certificates can still be renewed.
    if (this.#guards.size === 0 || isChallenge(route)) return route;
    return this.#guardsOf(route, key).reduce((one, { handling }) => {
      const closedPaths = [...(handling.closedPaths ?? []), ...(one.handling.closedPaths ?? [])];
      const droppedHeaders = [...(handling.droppedHeaders ?? []), ...(one.handling.droppedHeaders ?? [])];
      const more = {
        ...(closedPaths.length > 0 && { closedPaths }),
        ...(droppedHeaders.length > 0 && { droppedHeaders }),
      };
      return { ...one, handling: { ...handling, ...one.handling, ...more } };
    }, route);
  }

  #countUse(entry: Entry, { route: { host }, isSpare }: IngressRouteDraft, more: 1 | -1): void {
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
    const serving = new Set(places.map(({ winner }) => winner?.namespace));
    const [asker] = places
      .flatMap(({ claims }) => claims.map(({ entry }) => entry))
      .filter(({ clientTrust, namespace }) => clientTrust !== undefined && serving.has(namespace))
      .toSorted((a, b) => (a.age < b.age ? -1 : 1));
    const key = asker && `${asker.age} ${host}`;
    if (trust.key !== undefined && trust.key !== key) this.#put('clientTrusts', trust.key, undefined);
    if (key !== undefined)
      this.#put('clientTrusts', key, asker?.clientTrust && { ...asker.clientTrust, names: [host] });
    trust.key = key;
    if (trust.rules === 0) this.#trusts.delete(host);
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
  #rivalOf(owner: Entry, host: string): Entry | undefined {
    const claims = [...this.#placesOf.get(host)].flatMap((id) => {
      const usable = this.#usableClaims(host, this.#places.get(id)?.claims ?? []);
      const mains = servingClaimsOf(usable);
      return usable.filter((one) => mains.includes(one) || one.draft.canary !== undefined);
    });
    return claims.find(
      ({ entry, draft }) =>
        entry !== owner && !isChallenge(draft.route) && (entry.namespace === owner.namespace || entry.age < owner.age),
    )?.entry;
  }

  /** Leaves out the claims of namespaces that the host is closed to, and redirects for a host that has rules. */
  #usableClaims(host: string, claims: HostPathClaims['claims']): HostPathClaims['claims'] {
    const namespace = this.#owners.reserverOf(host)?.namespace;
    if (namespace === undefined) return claims.filter(({ draft }) => draft.isSpare !== true || !this.#rules.has(host));
    const hasRule = (user: Entry): boolean =>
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
      for (const { key } of this.#owners.usersOf(host)) this.#news.add(key);
    Object.assign(place, { winner: main?.entry, isPassedThrough });
    const rank = main === undefined ? '' : `${rankOf(main.draft)} ${main.entry.age} ${id}`;
    const keys = routes.map((_, i) => `${rank} ${zeroPaddedSortKey(i, 3)}`);
    for (const key of place.keys) if (!keys.includes(key)) this.#put('routes', key, undefined);
    for (const [i, key] of keys.entries()) {
      const route = routes[i];
      this.#put('routes', key, route && this.#protected(route, `${route.from.namespace}/${route.from.name}`));
    }
    place.keys = keys;
    for (const key of new Set([...before.keys(), ...overlaps.keys()]))
      if (before.get(key) !== overlaps.get(key) && this.#entries.has(key)) this.#news.add(key);
    if (claims.length > 0) return;
    this.#places.delete(id);
    this.#placesOf.delete(host, id);
  }
}

type Claim = HostPathClaims['claims'][number];

const entranceKeyOf = ({ draft }: Claim): string => JSON.stringify(draft.route.handling.entrance) ?? '';

/**
 * Returns the claims that serve a host and path: the oldest, and for each other entrance the oldest of the same namespace.
 * So a site can be in a private and in a public class. The one that answers everywhere comes last.
 */
function servingClaimsOf(usable: readonly Claim[]): Claim[] {
  const mains = usable.filter(({ draft }) => draft.canary === undefined);
  if (mains.length < 2) return mains;
  const own = mains.filter(({ entry }) => entry.namespace === mains[0]?.entry.namespace);
  const firsts = [...Map.groupBy(own, entranceKeyOf).values()].flatMap((alike) => alike.slice(0, 1));
  return firsts.toSorted((a, b) => Number(entranceKeyOf(a) === '') - Number(entranceKeyOf(b) === ''));
}

/** Returns the routes of one host and path in the order in which they are tried, and notes the losers in `overlaps`. */
function routesOfPlace(usable: readonly Claim[], overlaps: Map<string, string>): IngressRoute[] {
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
function protectedInAnyCase(routes: IngressRoute[]): IngressRoute[] {
  const isDue = routes.some(
    (route) =>
      route.path.type !== 'regex' && route.path.value !== '' && !isChallenge(route) && restrictsAccess(route.handling),
  );
  return isDue ? routes.map((route) => ({ ...route, path: { ...route.path, ignoresCase: true } })) : routes;
}

/** The hosts of an Ingress's rules, each after its namespace. */
const namedHostsOf = ({ namespace, ingress }: Entry): string[] =>
  (ingress.spec?.rules ?? []).flatMap(({ host }) => (host ? `${namespace} ${host.toLowerCase()}` : []));

const keyAt = ({ age }: Entry, i: number): string => `${age} ${zeroPaddedSortKey(i)}`;

const rootPlaceOf = (host: string): string => `${host} prefix rule `;
const hostOfPlace = (id: string): string => id.slice(0, id.indexOf(' '));
const placeOf = ({ route: { host, path }, tier, writtenPath = path.value }: IngressRouteDraft): string =>
  `${host} ${path.type} ${tier} ${writtenPath}`;

/**
 * Whether a route serves an ACME challenge. cert-manager creates an Ingress for each challenge, and a long regular
 * expression in the user's Ingress must not capture its requests.
 */
const isChallenge = ({ path: { type, value } }: IngressRoute): boolean =>
  type !== 'regex' && value.startsWith(ACME_CHALLENGE_PATH);

const LENGTH_MAX = 99_999;
const TIERS = { rule: 2, default: 3, last: 4 };

/**
 * Returns a route's sort key: the longest path first, then exact before prefix, as the Ingress API requires. Hosts are
 * distinguished by the matcher.
 */
function rankOf({ route, tier, writtenPath = route.path.value }: IngressRouteDraft): string {
  const { path } = route;
  const shortness = zeroPaddedSortKey(LENGTH_MAX - Math.min(writtenPath.length, LENGTH_MAX));
  return `${tier === 'rule' && isChallenge(route) ? 1 : TIERS[tier]} ${shortness} ${path.type === 'exact' ? 0 : 1}`;
}

/** A map from a key to a set of values. */
class Index {
  readonly #values = new Map<string, Set<string>>();

  get(key: string): Iterable<string> {
    return this.#values.get(key) ?? [];
  }

  keys(): Iterable<string> {
    return this.#values.keys();
  }

  has(key: string): boolean {
    return this.#values.has(key);
  }

  add(key: string, value: string): void {
    const known = this.#values.get(key);
    if (known === undefined) this.#values.set(key, new Set([value]));
    else known.add(value);
  }

  delete(key: string, value: string): void {
    const known = this.#values.get(key);
    known?.delete(value);
    if (known?.size === 0) this.#values.delete(key);
  }
}
