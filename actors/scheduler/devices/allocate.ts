/**
 * Allocates a node's devices to the claims of a Pod by backtracking: it picks the first suitable devices, and undoes a
 * pick if the remaining requests cannot be satisfied. Pure.
 * Source: KEP-4381, KEP-4816 (prioritized alternatives), KEP-4815 (counters), KEP-5055 (taints).
 */
import {
  compileDeviceSelector,
  evaluateDeviceSelector,
  splitDeviceAttributeName,
} from '#src/api/cel/device-selector.ts';
import { toleratesTaint } from '#src/api/node-fit.ts';
import type {
  AllocationResult,
  DeviceAllocationConfiguration,
  DeviceClass,
  DeviceConstraint,
  DeviceRequest,
  DeviceSubRequest,
  ExactDeviceRequest,
  ResourceClaim,
} from '#src/api/objects/devices.ts';
import type { Node } from '#src/api/objects/node.ts';
import { compareQuantity, parseQuantity } from '#src/api/quantity.ts';
import { commonNodeSelector, type DevicePools, type PooledDevice } from './pools.ts';

/** The maximum number of devices per claim, as in Kubernetes. */
export const CLAIM_DEVICES_MAX = 32;
/**
 * The maximum number of devices re-examined after backtracking for one Pod on one node, which takes a few milliseconds.
 * Without the limit, an unsatisfiable claim could be searched for hours. The limit does not apply before the first
 * backtrack.
 */
export const DEVICE_SEARCH_TRIES_MAX = 10_000;

export interface DeviceInventory {
  readonly pools: DevicePools;
  deviceClass(name: string): DeviceClass | undefined;
  /** Returns true if the device is allocated to a claim, or is about to be. */
  isTaken(id: string): boolean;
}

export type DeviceAllocationOutcome =
  | { readonly results: readonly AllocationResult[] }
  /** `isGivenUp` is true if the search stopped at its limit before it had tried all combinations. */
  | { readonly why: string; readonly isGivenUp: boolean };

type Wish = ExactDeviceRequest | DeviceSubRequest;

/** A request, or one of the alternatives that it lists. */
interface Option {
  /** The name of the request, with that of the alternative: `gpu`, `gpu/large`. */
  readonly name: string;
  readonly wish: Wish;
  /** True for admin access, which can use devices that are already allocated and does not reserve them. */
  readonly isAdmin: boolean;
  /** The constraints of the claim that apply to this request. */
  readonly constraints: readonly Constraint[];
}

interface Pick {
  readonly claim: number;
  readonly option: Option;
  readonly device: PooledDevice;
}

/**
 * Allocates devices for the claims on a node. Returns one result per claim, in the same order, or the reason for the
 * failure (`why`, which follows a node count in the FailedScheduling message).
 */
export function allocateDevices(
  claims: readonly ResourceClaim[],
  node: Node,
  stock: DeviceInventory,
): DeviceAllocationOutcome {
  const search = new Search(claims, node, stock);
  return search.run() ? { results: search.results() } : { why: search.why, isGivenUp: search.isGivenUp };
}

class Search {
  why = 'cannot allocate all claims';
  readonly #claims: readonly ResourceClaim[];
  readonly #node: Node;
  readonly #stock: DeviceInventory;
  readonly #devices: readonly PooledDevice[];
  readonly #requests: readonly { claim: number; options: readonly Option[] }[];
  readonly #suitable = new Map<Wish, readonly PooledDevice[]>();
  readonly #picks: Pick[] = [];
  readonly #taken = new Set<string>();
  /** The remaining amounts of the shared counters, keyed by pool. */
  readonly #left = new Map<string, Map<string, number>>();
  #tries = 0;
  #hasGivenBack = false;

  constructor(claims: readonly ResourceClaim[], node: Node, stock: DeviceInventory) {
    this.#claims = claims;
    this.#node = node;
    this.#stock = stock;
    this.#devices = stock.pools.on(node);
    this.#requests = claims.flatMap(({ spec: { devices = {} } }, claim) => {
      const constraints = (devices.constraints ?? []).map((one) => new Constraint(one));
      return (devices.requests ?? []).map((request) => ({ claim, options: optionsOf(request, constraints) }));
    });
  }

  run(): boolean {
    return this.#from(0);
  }

  get isGivenUp(): boolean {
    return this.#tries > DEVICE_SEARCH_TRIES_MAX;
  }

  results(): AllocationResult[] {
    return this.#claims.map((claim, index) => {
      const picks = this.#picks.filter((pick) => pick.claim === index);
      const config = configOf(claim, picks, this.#stock);
      const nodeSelector = commonNodeSelector(
        picks.map(({ device }) => device),
        this.#node,
      );
      return {
        devices: { results: picks.map(resultOf), ...(config.length === 0 ? {} : { config }) },
        ...(nodeSelector === undefined ? {} : { nodeSelector }),
      };
    });
  }

  /** Allocates devices for the request at this index and for all later requests. */
  #from(at: number): boolean {
    const next = this.#requests[at];
    if (next === undefined) return true;
    return next.options.some((option) => {
      const suitable = this.#suitableFor(option.wish);
      if (option.wish.allocationMode !== 'All') return this.#choose(at, option, suitable, option.wish.count ?? 1);
      const isWhole = suitable.every((device) => this.#stock.pools.poolOf(device)?.isComplete === true);
      return isWhole && suitable.length > 0 && this.#choose(at, option, suitable, suitable.length);
    });
  }

  #choose(at: number, option: Option, from: readonly PooledDevice[], count: number): boolean {
    if (count === 0) return this.#from(at + 1);
    const claim = this.#requests[at]?.claim ?? 0;
    if (this.#hasGivenBack) this.#tries += from.length;
    const has = this.#picks.reduce((sum, pick) => (pick.claim === claim ? sum + 1 : sum), 0);
    if (this.isGivenUp || has + count > CLAIM_DEVICES_MAX) return false;
    // A device that is unavailable now stays unavailable after more picks, so stop at once if too few remain.
    const left = from.filter((device) => this.#canTake(option, device));
    for (const [index, device] of left.entries()) {
      if (left.length - index < count || this.isGivenUp) return false;
      const pick = { claim, option, device };
      this.#take(pick);
      if (this.#choose(at, option, left.slice(index + 1), count - 1)) return true;
      this.#giveBack(pick);
    }
    return false;
  }

  #suitableFor(wish: Wish): readonly PooledDevice[] {
    const known = this.#suitable.get(wish);
    if (known !== undefined) return known;
    const selectors = [
      ...(this.#stock.deviceClass(wish.deviceClassName)?.spec.selectors ?? []),
      ...(wish.selectors ?? []),
    ];
    const suitable = this.#devices.filter(({ device, driver, taints }) => {
      if (!isTolerated(wish, taints) || !hasCapacity(wish, device.capacity)) return false;
      return selectors.every(({ cel }) => {
        const compiled = compileDeviceSelector(cel?.expression ?? '');
        const selected = compiled.ok
          ? evaluateDeviceSelector(compiled.program, device, driver)
          : { error: 'compilation failed' };
        if (selected.error !== undefined) this.why = `a selector of a device failed: ${selected.error}`;
        return selected.error === undefined && selected.matches;
      });
    });
    this.#suitable.set(wish, suitable);
    return suitable;
  }

  #canTake({ isAdmin, constraints }: Option, device: PooledDevice): boolean {
    if (!isAdmin) {
      if (this.#taken.has(device.id) || this.#stock.isTaken(device.id)) return false;
      const left = device.consumes.length === 0 ? undefined : this.#countersOf(device);
      if (left && !device.consumes.every(([name, amount]) => (left.get(name) ?? 0) >= amount)) return false;
    }
    return constraints.every((constraint) => constraint.allows(device));
  }

  #take(pick: Pick): void {
    const { option, device } = pick;
    this.#picks.push(pick);
    for (const constraint of option.constraints) constraint.add(device);
    if (!option.isAdmin) this.#count(device, -1);
  }

  #giveBack({ option, device }: Pick): void {
    this.#hasGivenBack = true;
    this.#picks.pop();
    for (const constraint of option.constraints) constraint.removeLast();
    if (!option.isAdmin) this.#count(device, 1);
  }

  #count(device: PooledDevice, by: 1 | -1): void {
    if (by < 0) this.#taken.add(device.id);
    else this.#taken.delete(device.id);
    if (device.consumes.length === 0) return;
    const left = this.#countersOf(device);
    for (const [name, amount] of device.consumes) left.set(name, (left.get(name) ?? 0) + by * amount);
  }

  #countersOf(device: PooledDevice): Map<string, number> {
    const key = `${device.driver}/${device.pool}`;
    const known = this.#left.get(key);
    if (known !== undefined) return known;
    const pool = this.#stock.pools.poolOf(device);
    const left = new Map(pool?.counters);
    if (left.size > 0)
      for (const other of pool?.devices ?? [])
        if (this.#stock.isTaken(other.id))
          for (const [name, amount] of other.consumes) left.set(name, (left.get(name) ?? 0) - amount);
    this.#left.set(key, left);
    return left;
  }
}

function optionsOf({ name, exactly, firstAvailable = [] }: DeviceRequest, all: readonly Constraint[]): Option[] {
  const optionOf = (own: string, wish: Wish): Option => ({
    name: own,
    wish,
    isAdmin: 'adminAccess' in wish && wish.adminAccess === true,
    constraints: all.filter((constraint) => constraint.concerns(own)),
  });
  if (exactly !== undefined) return [optionOf(name, exactly)];
  return firstAvailable.map((wish) => optionOf(`${name}/${wish.name}`, wish));
}

function isTolerated({ tolerations = [] }: Wish, taints: PooledDevice['taints']): boolean {
  return taints.every(
    (taint) =>
      !['NoSchedule', 'NoExecute'].includes(taint.effect) ||
      tolerations.some((toleration) => toleratesTaint(toleration, taint)),
  );
}

/**
 * Returns true if the device has the requested capacity. Devices are allocated whole, so each request is compared with
 * the total.
 */
function hasCapacity({ capacity }: Wish, offered: PooledDevice['device']['capacity'] = {}): boolean {
  return Object.entries(capacity?.requests ?? {}).every(([name, wanted]) => {
    const value = offered[name]?.value;
    return value !== undefined && compareQuantity(parseQuantity(value), parseQuantity(wanted)) >= 0;
  });
}

function resultOf({ option, device }: Pick): NonNullable<NonNullable<AllocationResult['devices']>['results']>[number] {
  const { tolerations = [] } = option.wish;
  return {
    request: option.name,
    driver: device.driver,
    pool: device.pool,
    device: device.device.name,
    ...(option.isAdmin ? { adminAccess: true } : {}),
    ...(tolerations.length === 0 ? {} : { tolerations }),
  };
}

/**
 * Returns the device configuration of an allocation. The DeviceClasses' configuration comes first, so that the claim's
 * configuration overrides it.
 */
function configOf(
  { spec }: ResourceClaim,
  picks: readonly Pick[],
  stock: DeviceInventory,
): DeviceAllocationConfiguration[] {
  const options = new Map(picks.map(({ option }) => [option.name, option]));
  const fromClass = [...options.values()].flatMap(({ name, wish }) =>
    (stock.deviceClass(wish.deviceClassName)?.spec.config ?? []).map((config) => ({
      source: 'FromClass',
      requests: [name],
      ...config,
    })),
  );
  const isChosen = (name: string): boolean =>
    options.has(name) || [...options.keys()].some((one) => one.startsWith(`${name}/`));
  const fromClaim = (spec.devices?.config ?? [])
    .filter(({ requests = [] }) => requests.length === 0 || requests.some(isChosen))
    .map((config) => ({ source: 'FromClaim', ...config }));
  return [...fromClass, ...fromClaim];
}

/**
 * A constraint on the devices of one ResourceClaim: an attribute must be equal, or distinct, across them. It is checked
 * as devices are chosen one by one. Pure.
 */
class Constraint {
  readonly #requests: readonly string[];
  readonly #attribute: string;
  readonly #isMatch: boolean;
  /**
   * Caches each device's attribute value as text, since thousands of devices are examined for one claim. Undefined
   * means that the device lacks the attribute.
   */
  readonly #values = new Map<PooledDevice, string | undefined>();
  /** The attribute values of the chosen devices, in the order of choice. */
  readonly #chosen: (string | undefined)[] = [];

  constructor({ requests = [], matchAttribute, distinctAttribute = '' }: DeviceConstraint) {
    this.#requests = requests;
    this.#attribute = matchAttribute ?? distinctAttribute;
    this.#isMatch = matchAttribute !== undefined;
  }

  /** Returns true if the constraint applies to a request such as `gpu`, or to an alternative such as `gpu/large`. */
  concerns(request: string): boolean {
    const [whole = ''] = request.split('/');
    return this.#requests.length === 0 || this.#requests.includes(request) || this.#requests.includes(whole);
  }

  allows(device: PooledDevice): boolean {
    const value = this.#valueOf(device);
    if (value === undefined) return false;
    return this.#isMatch ? this.#chosen.length === 0 || this.#chosen[0] === value : !this.#chosen.includes(value);
  }

  add(device: PooledDevice): void {
    this.#chosen.push(this.#valueOf(device));
  }

  removeLast(): void {
    this.#chosen.pop();
  }

  #valueOf(device: PooledDevice): string | undefined {
    if (!this.#values.has(device)) this.#values.set(device, textOf(device, this.#attribute));
    return this.#values.get(device);
  }
}

function textOf({ device, driver }: PooledDevice, name: string): string | undefined {
  const { domain, id } = splitDeviceAttributeName(name, driver);
  const value = device.attributes?.[name] ?? (domain === driver ? device.attributes?.[id] : undefined);
  // An integer past 2^53 is a bigint.
  return value && JSON.stringify(value, (_key, member: unknown) => (typeof member === 'bigint' ? `${member}` : member));
}
