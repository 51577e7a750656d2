/**
 * Tracks the nftables elements and chains that the Services need from one update to the next, so that the cost of an
 * update depends only on what changed. Unchanged Services, even 10,000, cost one reference comparison each. It has
 * state but does no I/O.
 */
import type { DataplaneServicePort, ServiceEndpoint } from '#src/base/ports/dataplane.ts';
import { runToCompletion } from '#src/base/slices.ts';
import {
  computeServiceAddressClaims,
  type PodIpPredicate,
  type ServiceAddressClaim,
  type ServiceAddressClaims,
} from './service-elements.ts';

export interface ServiceNftTableChange {
  /** The removed and added elements, keyed by map or set. */
  removed: Map<string, string[]>;
  added: Map<string, string[]>;
  newChains: string[];
  unusedChains: string[];
}

/** A Service that claims an address, with the rank of its claim. */
interface Claimant {
  service: DataplaneServicePort;
  rank: ServiceAddressClaim['rank'];
}

/**
 * The number of elements that are joined into one string at a time. Many small long-lived strings are expensive for the
 * garbage collector.
 */
const JOINED = 100;
/** Matches the keys of elements that are identical for all Services with the same Pods. */
const SHARED = /^(?:hairpin|host) /;

export class ServiceNftTable {
  /** The Services by id, as they were given. */
  readonly #services = new Map<string, DataplaneServicePort>();
  /** The Services whose endpoints were reordered to keep their earlier positions, keyed by id. */
  readonly #arranged = new Map<string, DataplaneServicePort>();
  #before: readonly DataplaneServicePort[];
  /** Claims by the key of their element. */
  readonly #claims = new Map<string, Claimant[]>();
  /** The number of Services that use each chain. */
  readonly #chains = new Map<string, number>();
  /** The elements of the initial Services, kept until they are first read. */
  #first: Map<string, string[]> | undefined;
  readonly #claimsOf: (service: DataplaneServicePort) => ServiceAddressClaims;

  /**
   * Starts with these Services, without computing a difference. `isPod` checks whether an address is in the Pod range.
   */
  constructor(services: readonly DataplaneServicePort[] = [], isPod: PodIpPredicate = () => true) {
    this.#claimsOf = (service) => computeServiceAddressClaims(service, isPod);
    this.#before = services;
    runToCompletion(this.#load(services));
  }

  /** Builds a table one Service per step, so that the caller can do other work in between. */
  static *steps(
    services: readonly DataplaneServicePort[],
    isPod: PodIpPredicate,
  ): Generator<undefined, ServiceNftTable> {
    const table = new ServiceNftTable([], isPod);
    table.#before = services;
    yield* table.#load(services);
    return table;
  }

  *#load(services: readonly DataplaneServicePort[]): Generator<undefined, void> {
    let first = new Map<string, string[]>();
    let few = new Map<string, string[]>();
    const emit = (container: string, element: string): void => {
      put(few, container, element);
      const list = few.get(container)!;
      if (list.length === JOINED) put(first, container, list.splice(0).join());
    };
    const take = (claim: ServiceAddressClaim): void => {
      claim.elements(emit);
      for (const chain of claim.chains) this.#chains.set(chain, (this.#chains.get(chain) ?? 0) + 1);
    };
    let isContested = false;
    for (const service of services) {
      const claims = this.#claimsOf(service);
      this.#services.set(service.id, service);
      this.#add(service, claims);
      for (const [key, claim] of claims) {
        if (this.#claims.get(key)!.length === 1) take(claim);
        else isContested ||= !SHARED.test(key);
      }
      yield;
    }
    if (isContested) {
      // Several Services claim the same address, and the first claim may not be the winner, so collect the elements
      // again from the winning claims.
      this.#chains.clear();
      [first, few] = [new Map(), new Map()];
      yield* this.#eachHeld(take);
    }
    for (const [container, list] of few) if (list.length > 0) put(first, container, list.join());
    this.#first = first;
  }

  /** Computes the change to `services`. Unchanged Services must be the same objects as before. */
  update(services: readonly DataplaneServicePort[]): ServiceNftTableChange {
    return runToCompletion(this.updateSteps(services));
  }

  /**
   * Like `update`, but processes one Service per step. Until all steps are done, the table is in an intermediate state.
   */
  *updateSteps(services: readonly DataplaneServicePort[]): Generator<undefined, ServiceNftTableChange> {
    const before = new Map<string, Claimant | undefined>();
    const touch = (claims: ServiceAddressClaims): void => {
      for (const key of claims.keys()) if (!before.has(key)) before.set(key, this.#holder(key));
    };
    /** Memoize each Service's address claims, because with thousands of endpoints they take milliseconds to compute. */
    const known = new Map<DataplaneServicePort, ServiceAddressClaims>();
    const claimsOf = (service: DataplaneServicePort): ServiceAddressClaims => {
      const claims = known.get(service) ?? this.#claimsOf(service);
      known.set(service, claims);
      return claims;
    };
    const replace = (old: DataplaneServicePort | undefined, now: DataplaneServicePort | undefined): void => {
      if (old) {
        const claims = claimsOf(old);
        touch(claims);
        this.#remove(old, claims);
      }
      if (now) {
        const claims = claimsOf(now);
        touch(claims);
        this.#add(now, claims);
      }
    };
    for (const service of this.#changed(services)) {
      const old = this.#held(service.id);
      const now = old ? arranged(old, service) : service;
      replace(old, now);
      this.#services.set(service.id, service);
      if (now === service) this.#arranged.delete(service.id);
      else this.#arranged.set(service.id, now);
      yield;
    }
    if (this.#services.size > services.length) {
      const left = new Set(services.map(({ id }) => id));
      for (const id of this.#services.keys()) {
        if (left.has(id)) continue;
        replace(this.#held(id), undefined);
        this.#services.delete(id);
        this.#arranged.delete(id);
        yield;
      }
    }
    this.#before = services;
    this.#first = undefined;
    return yield* this.#changeSince(before, claimsOf);
  }

  #held(id: string): DataplaneServicePort | undefined {
    return this.#arranged.get(id) ?? this.#services.get(id);
  }

  /** The Services that have changed. Most are at the same index as before. */
  #changed(services: readonly DataplaneServicePort[]): DataplaneServicePort[] {
    const moved = services.filter((service, i) => service !== this.#before[i]);
    return moved.filter((service) => this.#services.get(service.id) !== service);
  }

  /** All elements, keyed by map or set. An entry may hold several elements joined by commas. */
  elements(): Map<string, string[]> {
    const all = this.#first ?? new Map<string, string[]>();
    const emit = (container: string, element: string): void => put(all, container, element);
    if (!this.#first) runToCompletion(this.#eachHeld(({ elements }) => elements(emit)));
    this.#first = undefined;
    return all;
  }

  chains(): string[] {
    return [...this.#chains.keys()].toSorted();
  }

  *#eachHeld(visit: (claim: ServiceAddressClaim) => void): Generator<undefined, void> {
    for (const [id, given] of this.#services) {
      const service = this.#arranged.get(id) ?? given;
      for (const [key, claim] of this.#claimsOf(service)) if (this.#holder(key)?.service === service) visit(claim);
      yield;
    }
  }

  #add(service: DataplaneServicePort, claims: ServiceAddressClaims): void {
    for (const [key, { rank }] of claims) {
      const others = this.#claims.get(key);
      if (others) others.push({ service, rank });
      else this.#claims.set(key, [{ service, rank }]);
    }
  }

  #remove(service: DataplaneServicePort, claims: ServiceAddressClaims): void {
    for (const key of claims.keys()) {
      const others = (this.#claims.get(key) ?? []).filter((one) => one.service !== service);
      if (others.length === 0) this.#claims.delete(key);
      else this.#claims.set(key, others);
    }
  }

  #holder(key: string): Claimant | undefined {
    const claimants = this.#claims.get(key);
    if (claimants?.length === 1) return claimants[0];
    let found: Claimant | undefined;
    for (const one of claimants ?? [])
      if (!found || one.rank < found.rank || (one.rank === found.rank && one.service.id < found.service.id))
        found = one;
    return found;
  }

  *#changeSince(
    before: ReadonlyMap<string, Claimant | undefined>,
    claimsOf: (service: DataplaneServicePort) => ServiceAddressClaims,
  ): Generator<undefined, ServiceNftTableChange> {
    const change: ServiceNftTableChange = { removed: new Map(), added: new Map(), newChains: [], unusedChains: [] };
    const uses = new Map<string, number>();
    const use = (claim: ServiceAddressClaim | undefined, by: number): void => {
      for (const chain of claim?.chains ?? []) uses.set(chain, (uses.get(chain) ?? 0) + by);
    };
    const claimOf = (key: string, by: Claimant | undefined): ServiceAddressClaim | undefined =>
      by && claimsOf(by.service).get(key);
    for (const [key, then] of before) {
      const holder = this.#holder(key);
      if (holder === then) continue;
      const old = claimOf(key, then);
      const now = claimOf(key, holder);
      use(old, -1);
      use(now, 1);
      const was = elementsOf(old);
      const is = elementsOf(now);
      for (const container of new Set([...was.keys(), ...is.keys()])) {
        const [before = [], after = []] = [was.get(container), is.get(container)];
        for (const element of missing(before, after)) put(change.removed, container, element);
        for (const element of missing(after, before)) put(change.added, container, element);
      }
      yield;
    }
    for (const [chain, more] of uses) {
      const count = this.#chains.get(chain) ?? 0;
      if (count === 0 && more > 0) change.newChains.push(chain);
      if (count > 0 && count + more === 0) change.unusedChains.push(chain);
      if (count + more === 0) this.#chains.delete(chain);
      else this.#chains.set(chain, count + more);
    }
    return change;
  }
}

/**
 * Reorders the endpoints of `now` so that endpoints that are also in `old` keep their positions where possible. The
 * nftables elements are numbered, so removing an endpoint would otherwise renumber all that follow.
 */
function arranged(old: DataplaneServicePort, now: DataplaneServicePort): DataplaneServicePort {
  const endpoints = inPlace(old.endpoints, now.endpoints);
  return endpoints === now.endpoints ? now : { ...now, endpoints };
}

function inPlace(old: readonly ServiceEndpoint[], now: ServiceEndpoint[]): ServiceEndpoint[] {
  const isSame = (i: number): boolean => old[i]?.ip === now[i]?.ip && old[i]?.port === now[i]?.port;
  if (now.every((_, i) => isSame(i))) return now;
  const left = new Map(now.map((one) => [`${one.ip} ${one.port}`, one]));
  const kept = now.map((_, i) => {
    const key = `${old[i]?.ip} ${old[i]?.port}`;
    const one = left.get(key);
    left.delete(key);
    return one;
  });
  const others = left.values();
  return kept.flatMap((one) => one ?? others.next().value ?? []);
}

function elementsOf(claim: ServiceAddressClaim | undefined): Map<string, string[]> {
  const all = new Map<string, string[]>();
  claim?.elements((container, element) => put(all, container, element));
  return all;
}

/** The elements of `some` that are not in `others`. Most are at the same index in both. */
function missing(some: readonly string[], others: readonly string[]): string[] {
  const moved = some.filter((element, i) => element !== others[i]);
  if (moved.length === 0) return moved;
  const there = new Set(others.filter((element, i) => element !== some[i]));
  return moved.filter((element) => !there.has(element));
}

function put(into: Map<string, string[]>, container: string, element: string): void {
  const list = into.get(container);
  if (list) list.push(element);
  else into.set(container, [element]);
}
