/** Compares the store's read results with the model. */
import { FIRST_KEY_RANGE_READ, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { storeEntrySizeBytes } from '#src/base/store/command.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import type { Prng } from '#src/sim/random.ts';
import { assertEqualToModel, assertGuarantee, pickWithPrng } from '../../modelled.ts';
import type { StoreModel, StoreModelValue } from './model.ts';
import { ALL_KEYS_RANGE, type TransactionGenerator } from './transactions.ts';

const RULE = 'Reads';
const decoder = new TextDecoder();

export const storeValueText = ({ bytes }: StoredValue): string => decoder.decode(bytes);

/** The code of the fault that `act` throws. */
export function thrownFaultCode(act: () => unknown): string | undefined {
  try {
    act();
    return undefined;
  } catch (error) {
    if (!isKontikiError(error)) throw error;
    return error.code;
  }
}

function demandValue(key: string, found: StoredValue | undefined, wanted: StoreModelValue | undefined): void {
  const isSame =
    found === undefined || wanted === undefined
      ? found === wanted
      : found.modRevision === wanted.modRevision &&
        found.createRevision === wanted.createRevision &&
        storeValueText(found) === wanted.text &&
        wanted.text.slice(found.revisionAt, found.revisionAt + found.revisionLength) === String(wanted.modRevision);
  assertGuarantee(
    isSame,
    RULE,
    () => `${key} of revision ${found?.modRevision} is not the value of ${wanted?.modRevision}`,
  );
}

/** Checks that all keys of the store have the model's values at this revision. */
export function checkAllStoreValues(store: KeyValueStore, model: StoreModel, revision = store.revision): void {
  const { items } = store.range({ ...ALL_KEYS_RANGE, ...UNLIMITED_RANGE_READ });
  const wanted = model.keys(ALL_KEYS_RANGE.from, ALL_KEYS_RANGE.to, revision);
  assertEqualToModel(RULE, 'the list of all keys', { found: items.map(({ key }) => key), wanted });
  for (const { key, value } of items) demandValue(key, value, model.valueAt(key, revision));
  assertEqualToModel(RULE, 'the number of keys', {
    found: store.range({ ...ALL_KEYS_RANGE, ...FIRST_KEY_RANGE_READ }).count,
    wanted: wanted.length,
  });
  const bytes = items.reduce((sum, { key, value }) => sum + storeEntrySizeBytes(key, value.bytes.length), 0);
  assertEqualToModel(RULE, 'the size of the state', {
    found: [store.storedBytes, store.storedBytesIn(ALL_KEYS_RANGE)],
    wanted: [bytes, bytes],
  });
}

/** Checks a read of a key and of a range, at a revision that may be compacted or in the future. */
export function checkStoreRead(
  store: KeyValueStore,
  { model, draw, prng }: { model: StoreModel; draw: TransactionGenerator; prng: Prng },
): void {
  const { revision, compactedRevision } = store;
  const retained = compactedRevision + prng.below(revision - compactedRevision + 1);
  const atRevision = pickWithPrng(
    [undefined, retained, retained, compactedRevision, compactedRevision - 1, revision + 1],
    prng,
  );
  const at = atRevision ?? revision;
  const key = draw.key();
  const range = draw.range();
  const limit = pickWithPrng([0, 1, 2, 10], prng);
  const uncounted = prng.chance(0.3);
  const options = {
    ...range,
    limit,
    bytesMax: Infinity,
    uncounted,
    ...(atRevision === undefined ? {} : { atRevision }),
  };
  demandValue(key, store.get(key), model.valueAt(key, revision));
  if (at < compactedRevision || at > revision) {
    const wanted = at > revision ? 'STORE_FUTURE_REVISION' : 'STORE_COMPACTED';
    for (const read of [() => store.range(options), () => store.getAt(key, at)])
      assertEqualToModel(RULE, `the refusal of a read at revision ${at}`, { found: thrownFaultCode(read), wanted });
    return;
  }
  demandValue(key, store.getAt(key, at), model.valueAt(key, at));
  const keys = model.keys(range.from, range.to, at);
  const page = limit === 0 ? keys : keys.slice(0, limit);
  const result = store.range(options);
  assertEqualToModel(RULE, `the range ${JSON.stringify(options)}`, {
    found: [result.count, result.more, result.revision, result.items.map((item) => item.key)],
    wanted: [uncounted ? 0 : keys.length, page.length < keys.length, at, page],
  });
  for (const item of result.items) demandValue(item.key, item.value, model.valueAt(item.key, at));
}
