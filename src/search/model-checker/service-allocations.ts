/**
 * Refuses a node port or cluster IP that another Service already has. The model checker's API registry sees one object
 * at a time, and so cannot detect that clash.
 */
import { ApiError } from '#src/api/api-error.ts';
import type { Service } from '#src/api/objects/service.ts';
import type { ObjectSlot, ObjectVersion, PooledWrite } from './objects.ts';
import type { StateDraft } from './state.ts';

export class ServiceAllocations {
  /** The values that writes have asked for. A clash with a drawn one would be an accident of this world. */
  readonly #asked = new Map<ObjectSlot, Set<string>>();
  /** Equal answers must be identical. */
  readonly #refusals = new Map<string, Error>();

  isAsked(slot: ObjectSlot, value: number): boolean {
    return this.#asked.get(slot)?.has(String(value)) === true;
  }

  /** `to` is what the write would store. */
  refusalOf(draft: StateDraft, { write }: PooledWrite, to: ObjectVersion): Error | undefined {
    const { slot } = to;
    const words = new Set(JSON.stringify({ ...write, resource: undefined }).match(/[\d.]+/g));
    const held = allocationsOf(draft.stored(slot));
    for (const value of allocationsOf(to).filter((one) => words.has(one) && !held.includes(one))) {
      this.#asked.getOrInsert(slot, new Set()).add(value);
      const holder = draft.lanes[slot.lane]!.store.versions.find(
        (other) => this.#asked.get(other.slot)?.has(value) === true && allocationsOf(other).includes(value),
      );
      if (holder === undefined) continue;
      const message = `Service "${slot.name}" is invalid: ${value} is already allocated to ${holder.slot.title}`;
      return this.#refusals.getOrInsertComputed(message, () => new ApiError(422, 'Invalid', message));
    }
    return undefined;
  }
}

function allocationsOf(version: ObjectVersion | undefined): string[] {
  const { ports = [], healthCheckNodePort, clusterIP } = (version?.object as Service | undefined)?.spec ?? {};
  return [...ports.map(({ nodePort }) => nodePort), healthCheckNodePort, clusterIP].flatMap((one) =>
    one ? String(one) : [],
  );
}
