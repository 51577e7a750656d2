/**
 * Tracks which device is allocated to which ResourceClaim. It includes stored allocations, allocations that are written
 * but not yet delivered by the watch, and allocations that are decided but not yet written.
 * Owns: the device accounting. Pure; device-informers.ts feeds it.
 * Read next: allocate.ts (the devices that exist, the choice of devices), claim-writes.ts (the writes).
 */
import type {
  AllocationResult,
  DeviceClass,
  DeviceTaintRule,
  ResourceClaim,
  ResourceSlice,
} from '#src/api/objects/devices.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { PodInfo } from '../pod-info.ts';
import { allocateDevices, type DeviceInventory } from './allocate.ts';
import { deviceId, DevicePools } from './pools.ts';

/** The maximum number of Pods that may use one claim at a time, as in Kubernetes. */
export const CLAIM_CONSUMERS_MAX = 256;

export interface SchedulerDeviceLists {
  claims: readonly ResourceClaim[];
  classes: readonly DeviceClass[];
  slices: readonly ResourceSlice[];
  taintRules?: readonly DeviceTaintRule[];
}

/** An allocation that is decided for Pods that are not bound yet. */
interface Planned {
  allocation: AllocationResult;
  /** The uids of the Pods that share the allocation. */
  pods: Set<string>;
}

const keyOf = ({ metadata }: ResourceClaim): string => `${metadata.namespace ?? ''}/${metadata.name ?? ''}`;
const revisionOf = ({ metadata }: ResourceClaim): number => Number(metadata.resourceVersion ?? 0);

export class DeviceTracker implements DeviceInventory {
  readonly #claims = new Map<string, ResourceClaim>();
  readonly #classes = new Map<string, DeviceClass>();
  readonly #slices = new Map<string, ResourceSlice>();
  readonly #planned = new Map<string, Planned>();
  /** The Pods whose claims are being written. Their devices stay reserved until the outcome is known. */
  readonly #sent = new Set<string>();
  #taintRules: readonly DeviceTaintRule[] = [];
  #pools: DevicePools | undefined;
  #inUse: ReadonlySet<string> | undefined;
  /** The ids of the devices in `#planned`; undefined if they must be recomputed. */
  #promised: ReadonlySet<string> | undefined;

  setClaim(claim: ResourceClaim): void {
    const known = this.#claims.get(keyOf(claim));
    // Ignore an older version: the informer may lag behind our own write.
    if (known?.metadata.uid === claim.metadata.uid && known !== undefined && revisionOf(known) > revisionOf(claim))
      return;
    this.#claims.set(keyOf(claim), claim);
    this.#claimsChanged();
  }

  removeClaim(claim: ResourceClaim): void {
    if (this.#claims.get(keyOf(claim))?.metadata.uid !== claim.metadata.uid) return;
    this.#claims.delete(keyOf(claim));
    this.#claimsChanged();
  }

  #claimsChanged(): void {
    this.#inUse = undefined;
    this.#promised = undefined;
  }

  setClass(name: string, deviceClass: DeviceClass | undefined): void {
    if (deviceClass === undefined) this.#classes.delete(name);
    else this.#classes.set(name, deviceClass);
  }

  setSlice(name: string, slice: ResourceSlice | undefined): void {
    if (slice === undefined) this.#slices.delete(name);
    else this.#slices.set(name, slice);
    this.#pools = undefined;
  }

  setTaintRules(rules: readonly DeviceTaintRule[]): void {
    this.#taintRules = rules;
    this.#pools = undefined;
  }

  refill({ claims, classes, slices, taintRules = [] }: SchedulerDeviceLists): void {
    this.#claims.clear();
    this.#classes.clear();
    this.#slices.clear();
    this.#claimsChanged();
    for (const claim of claims) this.setClaim(claim);
    for (const one of classes) this.setClass(one.metadata.name ?? '', one);
    for (const slice of slices) this.setSlice(slice.metadata.name ?? '', slice);
    this.setTaintRules(taintRules);
  }

  lists(): SchedulerDeviceLists {
    return {
      claims: [...this.#claims.values()],
      classes: [...this.#classes.values()],
      slices: [...this.#slices.values()],
      taintRules: this.#taintRules,
    };
  }

  claim(key: string): ResourceClaim | undefined {
    return this.#claims.get(key);
  }

  deviceClass(name: string): DeviceClass | undefined {
    return this.#classes.get(name);
  }

  /** The allocation of a claim, including one that is decided and not written yet. */
  allocationOf(key: string): AllocationResult | undefined {
    return this.#claims.get(key)?.status?.allocation ?? this.#planned.get(key)?.allocation;
  }

  get pools(): DevicePools {
    this.#pools ??= new DevicePools(this.#slices.values(), this.#taintRules);
    return this.#pools;
  }

  isTaken(id: string): boolean {
    this.#inUse ??= new Set([...this.#claims.values()].flatMap(({ status }) => idsOf(status?.allocation)));
    this.#promised ??= new Set(
      [...this.#planned].flatMap(([key, { allocation }]) => this.#promisedBy(key, allocation)),
    );
    return this.#inUse.has(id) || this.#promised.has(id);
  }

  /**
   * Returns the ids of the devices that a planned allocation reserves; none once the claim's status has an allocation.
   */
  #promisedBy(key: string, allocation: AllocationResult): string[] {
    return this.#claims.get(key)?.status?.allocation === undefined ? idsOf(allocation) : [];
  }

  /** Plans the allocation of a Pod's claims on the chosen node. The devices count as taken from now on. */
  plan(pod: PodInfo, node: Node): void {
    const keys = pod.devices.flatMap(({ claim }) => claim ?? []);
    const open = keys.filter((key) => this.allocationOf(key) === undefined);
    const claims = open.flatMap((key) => this.#claims.get(key) ?? []);
    const allocated = claims.length === 0 ? undefined : allocateDevices(claims, node, this);
    if (allocated !== undefined && 'results' in allocated)
      for (const [index, allocation] of allocated.results.entries())
        this.#planned.set(open[index] ?? '', { allocation, pods: new Set() });
    this.#promised = undefined;
    for (const key of keys) this.#planned.get(key)?.pods.add(pod.uid);
  }

  /**
   * Cancels the planned allocation of a Pod that is not placed after all. A Pod whose claims are being written keeps
   * its plan.
   */
  drop(podUid: string): void {
    if (!this.#sent.has(podUid)) this.#forget(podUid);
  }

  sending(podUid: string): void {
    this.#sent.add(podUid);
  }

  /**
   * Drops the planned device allocation of a Pod whose claim writes have succeeded or were rejected. `setClaim` has
   * already recorded the claims that were written.
   */
  settled(podUid: string): void {
    this.#sent.delete(podUid);
    this.#forget(podUid);
  }

  #forget(podUid: string): void {
    for (const [key, { pods }] of this.#planned) if (pods.delete(podUid) && pods.size === 0) this.#planned.delete(key);
    this.#promised = undefined;
  }
}

function idsOf(allocation: AllocationResult | undefined): string[] {
  return (allocation?.devices?.results ?? [])
    .filter(({ adminAccess }) => adminAccess !== true)
    .map(({ driver, pool, device }) => deviceId(driver, pool, device));
}
