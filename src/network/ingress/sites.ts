/**
 * The routes of all Ingresses, updated one Ingress at a time, so that the cost of a change does not depend on the
 * number of Ingresses.
 * Owns: which Ingresses use each Service, Secret, pool and listener, and the aliases that they share.
 * Read next: ingress-routes.ts (what one Ingress becomes), sites/host-paths.ts (which of several routes wins), parts.ts
 * (the form of the result).
 */
import type { Ingress } from '#src/api/objects/networking.ts';
import { secretKeysOfIngress } from './annotations.ts';
import { listenersOfEntrance } from './class/entrance.ts';
import { translateIngress, type IngressReferences } from './ingress-routes.ts';
import { type PutRoutingEntry, zeroPaddedSortKey } from './parts.ts';
import { refreshPoolEndpoints, type ServiceBackendPool } from './pools.ts';
import type { IngressAnnotationProblem } from './problem.ts';
import type { IngressEntrance } from './route.ts';
import type { IndexedIngress } from './sites/claims.ts';
import { HostPaths } from './sites/host-paths.ts';
import { SetIndex } from './sites/set-index.ts';

export interface IngressProblemReport {
  ingress: Ingress;
  problems: IngressAnnotationProblem[];
  advice?: readonly string[];
  entrance?: IngressEntrance;
  /** Set if no controller serves the Ingress, because the IngressClass that it names does not exist. */
  isStray?: true;
}

export const ingressKeyOf = ({ metadata }: Ingress): string => `${metadata.namespace ?? ''}/${metadata.name ?? ''}`;

export class IngressRouteIndex {
  readonly #referred: IngressReferences;
  readonly #put: PutRoutingEntry;
  readonly #entries = new Map<string, IndexedIngress>();
  readonly #pools = new Map<string, { found: ServiceBackendPool; users: Set<string> }>();
  readonly #poolsOf = new SetIndex();
  readonly #usersOf = { services: new SetIndex(), secrets: new SetIndex() };
  /** The Ingresses with a rule for each host, and those of them with `server-alias`, keyed by namespace and host. */
  readonly #namers = { all: new SetIndex(), aliasing: new SetIndex() };
  /** The Ingresses that need each listener of a class. */
  readonly #listenerUsers = new SetIndex();
  /** The Ingresses whose Events may have changed. */
  readonly #news = new Set<string>();
  readonly #hostPaths: HostPaths;

  constructor(referred: IngressReferences, put: PutRoutingEntry) {
    this.#referred = referred;
    this.#put = put;
    this.#hostPaths = new HostPaths(put, (key) => this.#news.add(key));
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

  #translate(ingress: Ingress): IndexedIngress {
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
    const entry: IndexedIngress = {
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
  #shareAliases(before: IndexedIngress | undefined, now: IndexedIngress | undefined): void {
    const due = new Set<string>();
    const sharedBy = (entry: IndexedIngress | undefined): string =>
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
    this.#hostPaths.settle();
    const reports = new Map<string, IngressProblemReport | null>();
    for (const key of this.#news) {
      const entry = this.#entries.get(key);
      reports.set(key, entry === undefined ? null : this.#reportOf(entry));
    }
    this.#news.clear();
    return reports;
  }

  #reportOf(entry: IndexedIngress): IngressProblemReport {
    const { ingress, advice, entrance } = entry;
    return {
      ingress,
      problems: [...entry.problems, ...this.#hostPaths.problemsOf(entry)],
      ...(advice.length > 0 && { advice }),
      ...(entrance && { entrance }),
    };
  }

  #enter(entry: IndexedIngress): void {
    const { key, pools, certificates, services, secrets } = entry;
    this.#hostPaths.add(entry);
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
  #leave(entry: IndexedIngress, now: IndexedIngress | undefined): void {
    const { key, pools, services, secrets } = entry;
    this.#hostPaths.remove(entry, now);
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
}

/** The hosts of an Ingress's rules, each after its namespace. */
const namedHostsOf = ({ namespace, ingress }: IndexedIngress): string[] =>
  (ingress.spec?.rules ?? []).flatMap(({ host }) => (host ? `${namespace} ${host.toLowerCase()}` : []));

const keyAt = ({ age }: IndexedIngress, i: number): string => `${age} ${zeroPaddedSortKey(i)}`;
