/** Indexes the devices that drivers publish in ResourceSlices by the nodes that can use them. Pure. */
import { ruleTaintsOf } from '#src/api/device-taints.ts';
import { matchesNodeSelectorTerm } from '#src/api/node-fit.ts';
import type { Device, DeviceTaint, DeviceTaintRule, ResourceSlice } from '#src/api/objects/devices.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { NodeSelector } from '#src/api/objects/placement.ts';
import { parseQuantity, quantityWholeValue } from '#src/api/quantity.ts';

export interface PooledDevice {
  /** The device's id, as `driver/pool/name`. */
  readonly id: string;
  readonly driver: string;
  readonly pool: string;
  readonly device: Device;
  /** The device's own taints, and those of DeviceTaintRules. */
  readonly taints: readonly DeviceTaint[];
  readonly place: Place;
  /** The amounts of the pool's shared counters that the device uses, by `set/counter`. */
  readonly consumes: readonly (readonly [string, number])[];
}

/** The nodes on which a device can be used. */
interface Place {
  readonly nodeName?: string;
  readonly nodeSelector?: NodeSelector;
  readonly allNodes?: boolean;
}

interface Pool {
  readonly devices: PooledDevice[];
  /** True if all slices of the pool are present. A request for all devices needs a complete pool. */
  readonly isComplete: boolean;
  /** The amounts that the devices of the pool share, by `set/counter`. */
  readonly counters: ReadonlyMap<string, number>;
}

export const deviceId = (driver: string, pool: string, device: string): string => `${driver}/${pool}/${device}`;
const poolKey = (driver: string, pool: string): string => `${driver}/${pool}`;

export class DevicePools {
  readonly #pools = new Map<string, Pool>();
  readonly #byNode = new Map<string, PooledDevice[]>();
  /** Devices that several nodes can use. */
  readonly #shared: PooledDevice[] = [];

  constructor(slices: Iterable<ResourceSlice>, rules: readonly DeviceTaintRule[] = []) {
    const byPool = Map.groupBy(slices, ({ spec }) => poolKey(spec.driver, spec.pool.name));
    for (const [key, all] of byPool) {
      // A driver that changes a pool republishes it with a higher generation, and deletes the older slices later.
      const generation = Math.max(...all.map(({ spec }) => spec.pool.generation));
      const current = all.filter(({ spec }) => spec.pool.generation === generation);
      const devices = current.flatMap((slice) => devicesOf(slice, rules));
      const isComplete = current.length === current[0]?.spec.pool.resourceSliceCount;
      this.#pools.set(key, { devices, isComplete, counters: countersOf(current) });
      for (const device of devices) {
        const { nodeName } = device.place;
        if (nodeName === undefined || nodeName === '') this.#shared.push(device);
        else this.#byNode.set(nodeName, [...(this.#byNode.get(nodeName) ?? []), device]);
      }
    }
  }

  on(node: Node): readonly PooledDevice[] {
    const own = this.#byNode.get(node.metadata.name ?? '') ?? [];
    return this.#shared.length === 0 ? own : [...own, ...this.#shared.filter(({ place }) => isWithin(place, node))];
  }

  poolOf({ driver, pool }: PooledDevice): Pool | undefined {
    return this.#pools.get(poolKey(driver, pool));
  }

  all(): PooledDevice[] {
    return [...this.#pools.values()].flatMap(({ devices }) => devices);
  }
}

function devicesOf({ spec }: ResourceSlice, rules: readonly DeviceTaintRule[]): PooledDevice[] {
  const { driver, pool, devices = [], perDeviceNodeSelection } = spec;
  return devices
    .filter(({ bindingConditions = [] }) => bindingConditions.length === 0)
    .map((device) => ({
      id: deviceId(driver, pool.name, device.name),
      driver,
      pool: pool.name,
      device,
      taints: [...(device.taints ?? []), ...ruleTaintsOf(rules, { driver, pool: pool.name, device: device.name })],
      place: perDeviceNodeSelection === true ? device : spec,
      consumes: consumptionOf(device),
    }));
}

function countersOf(slices: readonly ResourceSlice[]): Map<string, number> {
  const counters = new Map<string, number>();
  for (const { spec } of slices)
    for (const set of spec.sharedCounters ?? [])
      for (const [name, { value }] of Object.entries(set.counters ?? {}))
        counters.set(`${set.name}/${name}`, quantityWholeValue(parseQuantity(value)));
  return counters;
}

function consumptionOf({ consumesCounters = [] }: Device): PooledDevice['consumes'] {
  return consumesCounters.flatMap(({ counterSet, counters = {} }) =>
    Object.entries(counters).map(([name, { value = '0' }]): [string, number] => [
      `${counterSet}/${name}`,
      quantityWholeValue(parseQuantity(value)),
    ]),
  );
}

function isWithin({ allNodes, nodeSelector }: Place, node: Node): boolean {
  return allNodes === true || (nodeSelector !== undefined && nodeMatchesSelector(nodeSelector, node));
}

export function nodeMatchesSelector({ nodeSelectorTerms }: NodeSelector, node: Node): boolean {
  return nodeSelectorTerms.some((term) => matchesNodeSelectorTerm(term, node));
}

/**
 * Returns a selector for the nodes on which all these devices can be used; undefined means all nodes. `node` is one
 * such node.
 */
export function commonNodeSelector(devices: readonly PooledDevice[], node: Node): NodeSelector | undefined {
  if (devices.some(({ place }) => (place.nodeName ?? '') !== ''))
    return {
      nodeSelectorTerms: [
        { matchFields: [{ key: 'metadata.name', operator: 'In', values: [node.metadata.name ?? ''] }] },
      ],
    };
  const terms = devices.flatMap(({ place }) =>
    (place.nodeSelector?.nodeSelectorTerms ?? []).filter((term) => matchesNodeSelectorTerm(term, node)).slice(0, 1),
  );
  if (terms.length === 0) return undefined;
  const fields = terms.flatMap(({ matchFields = [] }) => matchFields);
  const matchExpressions = terms.flatMap((term) => term.matchExpressions ?? []);
  return { nodeSelectorTerms: [{ matchExpressions, ...(fields.length === 0 ? {} : { matchFields: fields }) }] };
}
