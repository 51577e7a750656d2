/**
 * Counts the writes to each object name while a user's reconciler is model-checked. An object's `resourceVersion` is
 * derived from that count.
 */
import type { ObjectSlot } from '../objects.ts';
import type { ActorsState } from '../state.ts';

/** The count goes on from a removed object to the next one of its name, as a resourceVersion must. */
export const writeCountOf = ({ lanes, reconciler }: ActorsState, slot: ObjectSlot): number =>
  (lanes[slot.lane]!.store.get(slot) ?? reconciler?.removed.findLast((one) => one.slot === slot))?.serial ??
  reconciler?.firstSerial ??
  0;

export function findMostWritten(from: ActorsState, to: ActorsState): { title: string; count: number } {
  let most = { title: '', count: 0 };
  for (const { store } of to.reconciler === undefined ? [] : to.lanes)
    for (const { slot, serial } of store.versions) {
      const count = serial - writeCountOf(from, slot);
      if (count > most.count) most = { title: slot.title, count };
    }
  return most;
}
