/**
 * The proxies' routing table as keyed parts. An update contains only the parts that differ, so its cost is proportional
 * to the change, however large the table is. If several routes or certificates match, the one whose key sorts first
 * wins. Pure.
 * Read next: route.ts (the parts).
 */
import type {
  BackendPool,
  IngressCertificate,
  IngressRoute,
  MutualTlsSettings,
  RoutingListener,
  RoutingTable,
} from './route.ts';

export interface RoutingEntryTypes {
  routes: IngressRoute;
  pools: BackendPool;
  certificates: IngressCertificate;
  listeners: RoutingListener;
  clientTrusts: MutualTlsSettings;
}

export type RoutingEntryKind = keyof RoutingEntryTypes;
export const ROUTING_ENTRY_KINDS: readonly RoutingEntryKind[] = [
  'routes',
  'pools',
  'certificates',
  'listeners',
  'clientTrusts',
];

/** The parts that differ from the previous table; null means that a part was removed. */
export type RoutingTableChange = { [K in RoutingEntryKind]?: Record<string, RoutingEntryTypes[K] | null> };

/** All parts of a table, by kind and key. */
export type KeyedRoutingTable = { readonly [K in RoutingEntryKind]: Map<string, RoutingEntryTypes[K]> };

export const emptyKeyedRoutingTable = (): KeyedRoutingTable => ({
  routes: new Map(),
  pools: new Map(),
  certificates: new Map(),
  listeners: new Map(),
  clientTrusts: new Map(),
});

export interface ReplacedRoutingEntry<T> {
  key: string;
  now: T | undefined;
  before: T | undefined;
}

/** Applies the changes of one kind of part, and returns each with its previous value. */
export function applyRoutingEntryChanges<T>(
  held: Map<string, T>,
  change: Readonly<Record<string, T | null>> = {},
): ReplacedRoutingEntry<T>[] {
  return Object.entries(change).map(([key, part]) => {
    const before = held.get(key);
    if (part === null) held.delete(key);
    else held.set(key, part);
    return { key, now: part ?? undefined, before };
  });
}

/** Returns all parts as one change, for a proxy that has no table yet. */
export const fullRoutingTableChange = (held: KeyedRoutingTable): RoutingTableChange => ({
  routes: Object.fromEntries(held.routes),
  pools: Object.fromEntries(held.pools),
  certificates: Object.fromEntries(held.certificates),
  listeners: Object.fromEntries(held.listeners),
  clientTrusts: Object.fromEntries(held.clientTrusts),
});

/** Pads a number with zeros, so that the text sorts like the number. */
export const zeroPaddedSortKey = (value: number, digits = 5): string => String(value).padStart(digits, '0');

/** Returns the change that replaces the current parts with a complete table. */
export function diffToRoutingTable(table: RoutingTable, held: KeyedRoutingTable): RoutingTableChange {
  const { routes, pools, certificates, listeners = [], clientTrusts = [] } = table;
  const listed = <T>(parts: readonly T[]): [string, T][] => parts.map((part, i) => [zeroPaddedSortKey(i, 7), part]);
  const over = <T>(parts: [string, T][], before: ReadonlyMap<string, T>): Record<string, T | null> =>
    Object.fromEntries<T | null>([...[...before.keys()].map((key) => [key, null] as const), ...parts]);
  return {
    routes: over(listed(routes), held.routes),
    pools: over(Object.entries(pools), held.pools),
    certificates: over(listed(certificates), held.certificates),
    listeners: over(listed(listeners), held.listeners),
    clientTrusts: over(listed(clientTrusts), held.clientTrusts),
  };
}

export const routingEntriesSortedByKey = <T>(parts: Iterable<readonly [string, T]>): T[] =>
  [...parts].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, part]) => part);

/** The whole table, in the order in which routes are tried. */
export const flattenRoutingTable = ({
  routes,
  pools,
  certificates,
  listeners,
  clientTrusts,
}: KeyedRoutingTable): Required<RoutingTable> => ({
  routes: routingEntriesSortedByKey(routes),
  pools: Object.fromEntries(pools),
  certificates: routingEntriesSortedByKey(certificates),
  listeners: routingEntriesSortedByKey(listeners),
  clientTrusts: routingEntriesSortedByKey(clientTrusts),
});

/** A list of parts, sorted by key. */
export class SortedRoutingEntries<T> {
  readonly list: { readonly key: string; readonly part: T }[] = [];

  put(key: string, part: T): void {
    const at = this.#placeOf(key);
    this.list.splice(at, this.list[at]?.key === key ? 1 : 0, { key, part });
  }

  drop(key: string): void {
    const at = this.#placeOf(key);
    if (this.list[at]?.key === key) this.list.splice(at, 1);
  }

  /** Returns the index of the first part whose key is not less than `key`. */
  #placeOf(key: string): number {
    // Fast path: the parts of a complete table arrive in order.
    if ((this.list.at(-1)?.key ?? '') < key) return this.list.length;
    let from = 0;
    let to = this.list.length;
    while (from < to) {
      const middle = (from + to) >> 1;
      if ((this.list[middle]?.key ?? '') < key) from = middle + 1;
      else to = middle;
    }
    return from;
  }
}

/** Receives each changed entry of the routing table; undefined means that the entry was removed. */
export type PutRoutingEntry = <K extends RoutingEntryKind>(
  kind: K,
  key: string,
  part: RoutingEntryTypes[K] | undefined,
) => void;
