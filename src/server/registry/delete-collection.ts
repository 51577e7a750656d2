/** DELETE of a collection: lists what is selected and deletes it in lots. */
import { ApiError } from '#src/api/api-error.ts';
import type { Kind } from '#src/api/kinds.ts';
import { SharedSlices } from '#src/base/shared-slices.ts';
import type { DeleteOptions, Identity, ListOptions } from '#src/client/client.ts';
import { commitAll, DELETIONS_AT_ONCE } from './commit.ts';
import { listConverted } from './conversion.ts';
import type { RegistryCore } from './core.ts';
import { planDelete } from './delete.ts';
import type { NamedObject, RawObject } from './raw.ts';

/** Objects that one proposal of a deletecollection deletes. */
const DELETE_LOT_OBJECTS = 128;
const DELETE_LOTS_AT_ONCE = 3;

export interface Deleted {
  items: NamedObject[];
  /** Of the list that chose them. */
  revision: number;
}

export async function deleteCollection(
  core: RegistryCore,
  what: { kind: Kind; selection: ListOptions; identity: Identity; options: DeleteOptions },
): Promise<Deleted> {
  const { kind, identity, options } = what;
  const found = await listConverted(core, kind, what.selection);
  const deleteLot = async (raws: readonly RawObject[]): Promise<NamedObject[]> => {
    const lot = await objectsOf(core, raws);
    const planners = lot.map(({ metadata: { namespace, name = '', uid } }) =>
      // The uid protects a new object of the same name.
      planDelete(core, {
        kind,
        namespace,
        name,
        identity,
        options: { ...options, preconditions: { ...(uid === undefined ? {} : { uid }), ...options.preconditions } },
      }),
    );
    const results = await commitAll(core, planners, options, DELETIONS_AT_ONCE);
    return lot.filter((_, i) => {
      const result = results[i];
      if (result?.ok === false && !isGone(result.error)) throw result.error;
      return result?.ok === true;
    });
  };
  const deleted: NamedObject[] = [];
  // While one lot is committed, others are planned.
  for (let at = 0; at < found.items.length; at += DELETE_LOT_OBJECTS * DELETE_LOTS_AT_ONCE) {
    const lots = Array.from({ length: DELETE_LOTS_AT_ONCE }, (_, i) => {
      const from = at + i * DELETE_LOT_OBJECTS;
      return deleteLot(found.items.slice(from, from + DELETE_LOT_OBJECTS));
    });
    const outcomes = await Promise.allSettled(lots);
    for (const outcome of outcomes) {
      if (outcome.status === 'rejected') throw outcome.reason;
      deleted.push(...outcome.value);
    }
  }
  return { items: deleted, revision: found.revision };
}

async function objectsOf(core: RegistryCore, raws: readonly RawObject[]): Promise<NamedObject[]> {
  const slices = new SharedSlices(core.clock, DELETE_LOT_OBJECTS);
  const objects: NamedObject[] = [];
  for (const raw of raws) {
    objects.push(raw.object());
    if (slices.isOver(1)) await slices.next();
  }
  return objects;
}

function isGone(error: Error): boolean {
  return error instanceof ApiError && (error.reason === 'NotFound' || error.reason === 'Conflict');
}
