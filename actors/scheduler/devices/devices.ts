/**
 * Tracks which claim has which device: allocations on record, those just written that the watch has not delivered yet, and
 * those decided but not written.
 * Owns: the account of devices. Pure; copies.ts fills it.
 * Read next: allocate.ts (the devices that exist, the choice of devices), claim-writes.ts (the writes).
 */
import type { AllocationResult, DeviceClass, ResourceClaim, ResourceSlice } from '#src/api/objects/devices.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { PodInfo } from '../pod-info.ts';
import { allocate, type Stock } from './allocate.ts';
import { deviceId, DevicePools } from './pools.ts';

/** Pods that may have one claim at a time, as in Kubernetes. */
export const PODS_OF_CLAIM_MAX = 256;

export interface DeviceLists {
  claims: readonly ResourceClaim[];
  classes: readonly DeviceClass[];
  slices: readonly ResourceSlice[];
}

/** Decided for Pods that are not bound yet. */
interface Planned {
  allocation: AllocationResult;
  /** The uids of the Pods that share the allocation. */
  pods: Set<string>;
}

const keyOf = ({ metadata }: ResourceClaim): string => `${metadata.namespace ?? ''}/${metadata.name ?? ''}`;
const revisionOf = ({ metadata }: ResourceClaim): number => Number(metadata.resourceVersion ?? 0);

export class Devices implements Stock {
  readonly #claims = new Map<string, ResourceClaim>();
  readonly #classes = new Map<string, DeviceClass>();
  readonly #slices = new Map<string, ResourceSlice>();
  readonly #planned = new Map<string, Planned>();
  /** Pods whose claims are being written. Their devices stay theirs until the outcome is known. */
  readonly #sent = new Set<string>();
  #pools: DevicePools | undefined;
  #inUse: ReadonlySet<string> | undefined;
  /** The devices of the allocations in `#planned`; undefined: to be computed. */
  #promised: ReadonlySet<string> | undefined;

  setClaim(claim: ResourceClaim): void {
    const known = this.#claims.get(keyOf(claim));
    // The copy may be behind what we wrote.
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

  refill({ claims, classes, slices }: DeviceLists): void {
    this.#claims.clear();
    this.#classes.clear();
    this.#slices.clear();
    this.#claimsChanged();
    for (const claim of claims) this.setClaim(claim);
    for (const one of classes) this.setClass(one.metadata.name ?? '', one);
    for (const slice of slices) this.setSlice(slice.metadata.name ?? '', slice);
    this.#pools = undefined;
  }

  lists(): DeviceLists {
    return {
      claims: [...this.#claims.values()],
      classes: [...this.#classes.values()],
      slices: [...this.#slices.values()],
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
    this.#pools ??= new DevicePools(this.#slices.values());
    return this.#pools;
  }

  isTaken(id: string): boolean {
    this.#inUse ??= new Set([...this.#claims.values()].flatMap(({ status }) => idsOf(status?.allocation)));
    this.#promised ??= new Set(
      [...this.#planned].flatMap(([key, { allocation }]) => this.#promisedBy(key, allocation)),
    );
    return this.#inUse.has(id) || this.#promised.has(id);
  }

  /** The devices of a planned allocation. There are none once the claim's own status has an allocation. */
  #promisedBy(key: string, allocation: AllocationResult): string[] {
    return this.#claims.get(key)?.status?.allocation === undefined ? idsOf(allocation) : [];
  }

  /** The Pod goes there: what its claims get is taken from now on. */
  plan(pod: PodInfo, node: Node): void {
    const keys = pod.devices.flatMap(({ claim }) => claim ?? []);
    const open = keys.filter((key) => this.allocationOf(key) === undefined);
    const claims = open.flatMap((key) => this.#claims.get(key) ?? []);
    const allocated = claims.length === 0 ? undefined : allocate(claims, node, this);
    if (allocated !== undefined && 'results' in allocated)
      for (const [index, allocation] of allocated.results.entries())
        this.#planned.set(open[index] ?? '', { allocation, pods: new Set() });
    this.#promised = undefined;
    for (const key of keys) this.#planned.get(key)?.pods.add(pod.uid);
  }

  /** Ends the plan of a Pod that does not go to the node after all. A Pod whose claims are being written keeps its plan. */
  drop(podUid: string): void {
    if (!this.#sent.has(podUid)) this.#forget(podUid);
  }

  sending(podUid: string): void {
    this.#sent.add(podUid);
  }

  /** Ends the plan of a Pod whose claims are written or were refused; `setClaim` has recorded the written ones. */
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
