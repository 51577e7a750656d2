/** Finds what takes the room in the store: the kind and namespace with most bytes. It reads keys and sums, and no value. */
import type { Clock } from '#src/base/ports/clock.ts';
import { Slices } from '#src/base/slices.ts';
import { FIRST_KEY, type StoreView } from '#src/base/store/view.ts';

/** The objects of one resource in one namespace. */
export interface StoreShare {
  /** As kubectl takes it: `secrets`, `widgets.example.com`. */
  resource: string;
  /** Undefined for a resource without namespaces. */
  namespace: string | undefined;
  bytes: number;
}

const OBJECTS = { from: '/registry/', to: '/registry0' };
/** Shares that are summed before other work may run. */
const SLICE_SHARES = 256;

/** Undefined when there are no objects. `view` must be the store as it is: the registry's would decrypt. */
export async function largestShare(view: StoreView, clock: Clock): Promise<StoreShare | undefined> {
  const slices = new Slices(clock, SLICE_SHARES);
  let largest: StoreShare | undefined;
  for (let { from } = OBJECTS; ;) {
    const [first] = view.range({ from, to: OBJECTS.to, ...FIRST_KEY, uncounted: true }).items;
    if (first === undefined) return largest;
    const folder = first.key.slice(0, first.key.lastIndexOf('/'));
    // '0' is the code unit after '/'.
    from = `${folder}0`;
    const bytes = view.storedBytesIn({ from: `${folder}/`, to: from });
    const [, , group = '', plural = '', namespace] = folder.split('/');
    if (bytes > (largest?.bytes ?? 0))
      largest = { resource: group === 'core' ? plural : `${plural}.${group}`, namespace, bytes };
    if (slices.isOver(1)) await slices.next();
  }
}

export const mebibytes = (bytes: number): string => `${Math.round(bytes / 2 ** 20)} MiB`;
