/**
 * Finds the kind and namespace that use the most space in the store. It reads only keys and size totals, never values.
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import { FIRST_KEY_RANGE_READ, type StoreView } from '#src/base/store/view.ts';

/** The space used by the objects of one resource in one namespace. */
export interface ResourceStoreUsage {
  /** The resource name in kubectl's notation: `secrets`, `widgets.example.com`. */
  resource: string;
  /** The namespace, or undefined for a cluster-scoped resource. */
  namespace: string | undefined;
  bytes: number;
}

const OBJECTS = { from: '/registry/', to: '/registry0' };
/** The number of resource and namespace pairs whose sizes are summed before yielding to other work. */
const SLICE_SHARES = 256;

/**
 * Returns the resource and namespace that use the most space, or undefined if there are no objects. `view` must be the
 * raw store view, because the registry's view would decrypt values.
 */
export async function findLargestStoreUsage(view: StoreView, clock: Clock): Promise<ResourceStoreUsage | undefined> {
  const slices = new TimeSlicer(clock, SLICE_SHARES);
  let largest: ResourceStoreUsage | undefined;
  for (let { from } = OBJECTS; ;) {
    const [first] = view.range({ from, to: OBJECTS.to, ...FIRST_KEY_RANGE_READ, uncounted: true }).items;
    if (first === undefined) return largest;
    const folder = first.key.slice(0, first.key.lastIndexOf('/'));
    // The next range starts after this key prefix, since '0' is the code unit after '/'.
    from = `${folder}0`;
    const bytes = view.storedBytesIn({ from: `${folder}/`, to: from });
    const [, , group = '', plural = '', namespace] = folder.split('/');
    if (bytes > (largest?.bytes ?? 0))
      largest = { resource: group === 'core' ? plural : `${plural}.${group}`, namespace, bytes };
    if (slices.isOver(1)) await slices.next();
  }
}

export const formatWholeMebibytes = (bytes: number): string => `${Math.round(bytes / 2 ** 20)} MiB`;
