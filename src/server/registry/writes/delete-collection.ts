/** DELETE of a collection: lists the selected objects and deletes them in batches. */
import { ApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { ObjectMeta } from '#src/api/object.ts';
import { SharedTimeSlicer } from '#src/base/shared-slices.ts';
import { storedValueByteLength } from '#src/base/store/command.ts';
import type { DeleteOptions, Identity, ListOptions } from '#src/client/client.ts';
import { commitWrites, CONCURRENT_DELETIONS_MAX } from './commit.ts';
import { listConvertedObjects } from '../extensions/conversion.ts';
import type { RegistryCore } from '../core.ts';
import { planObjectDelete } from './delete.ts';
import { decodeCoreMetadata, type RawObject } from '../reads/raw.ts';

/** The number of objects deleted in one proposal. */
const DELETE_LOT_OBJECTS = 128;
const DELETE_SLICE_BYTES = 256 * 1024;
const DELETE_LOTS_AT_ONCE = 3;

export interface DeleteCollectionResult {
  items: RawObject[];
  /** The revision of the list that selected the objects. */
  revision: number;
}

export async function deleteCollection(
  core: RegistryCore,
  what: { kind: ApiKind; selection: ListOptions; identity: Identity; options: DeleteOptions },
): Promise<DeleteCollectionResult> {
  const { kind, identity, options } = what;
  const found = await listConvertedObjects(core, kind, what.selection);
  const deleteLot = async (raws: readonly RawObject[]): Promise<RawObject[]> => {
    const lot = await metadataOf(core, kind, raws);
    const planners = lot.map(({ namespace, name = '', uid }) =>
      // The uid precondition protects a new object with the same name.
      planObjectDelete(core, {
        kind,
        namespace,
        name,
        identity,
        options: { ...options, preconditions: { ...(uid === undefined ? {} : { uid }), ...options.preconditions } },
      }),
    );
    const results = await commitWrites(core, planners, { ...options, identity }, CONCURRENT_DELETIONS_MAX);
    return raws.filter((_, i) => {
      const result = results[i];
      if (result?.ok === false && !isGone(result.error)) throw result.error;
      return result?.ok === true;
    });
  };
  const deleted: RawObject[] = [];
  // Several batches run at once, so that the next batches are planned while one is being committed.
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

async function metadataOf(core: RegistryCore, kind: ApiKind, raws: readonly RawObject[]): Promise<ObjectMeta[]> {
  const slices = new SharedTimeSlicer(core.clock, DELETE_SLICE_BYTES);
  const found: ObjectMeta[] = [];
  for (const raw of raws) {
    found.push(decodeCoreMetadata(kind, raw).metadata ?? {});
    if (slices.isOver(storedValueByteLength(raw.value))) await slices.next();
  }
  return found;
}

function isGone(error: Error): boolean {
  return error instanceof ApiError && (error.reason === 'NotFound' || error.reason === 'Conflict');
}
