/** Compares the store's read results with the model. */
import { FIRST_KEY, WHOLE_RANGE } from '#src/base/store/view.ts';
import { keyValueStateBytes } from '#src/base/store/command.ts';
import { isFault } from '#src/base/fault.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import type { Prng } from '../../random.ts';
import { demand, demandEqual, pick } from '../modelled.ts';
import type { Model, ModelValue } from './model.ts';
import { ALL_KEYS, type TransactionDraw } from './transactions.ts';

const RULE = 'Reads';
const decoder = new TextDecoder();

export const textOf = ({ bytes }: StoredValue): string => decoder.decode(bytes);

/** The code of the fault that `act` throws. */
export function refusalOf(act: () => unknown): string | undefined {
  try {
    act();
    return undefined;
  } catch (error) {
    if (!isFault(error)) throw error;
    return error.code;
  }
}

function demandValue(key: string, found: StoredValue | undefined, wanted: ModelValue | undefined): void {
  const isSame =
    found === undefined || wanted === undefined
      ? found === wanted
      : found.modRevision === wanted.modRevision &&
        found.createRevision === wanted.createRevision &&
        textOf(found) === wanted.text &&
        wanted.text.slice(found.revisionAt, found.revisionAt + found.revisionLength) === String(wanted.modRevision);
  demand(isSame, RULE, () => `${key} of revision ${found?.modRevision} is not the value of ${wanted?.modRevision}`);
}

/** Checks that all keys of the store have the model's values at this revision. */
export function checkAllValues(store: KeyValueStore, model: Model, revision = store.revision): void {
  const { items } = store.range({ ...ALL_KEYS, ...WHOLE_RANGE });
  const wanted = model.keys(ALL_KEYS.from, ALL_KEYS.to, revision);
  demandEqual(RULE, 'the list of all keys', { found: items.map(({ key }) => key), wanted });
  for (const { key, value } of items) demandValue(key, value, model.valueAt(key, revision));
  demandEqual(RULE, 'the number of keys', {
    found: store.range({ ...ALL_KEYS, ...FIRST_KEY }).count,
    wanted: wanted.length,
  });
  const bytes = items.reduce((sum, { key, value }) => sum + keyValueStateBytes(key, value.bytes.length), 0);
  demandEqual(RULE, 'the size of the state', {
    found: [store.storedBytes, store.storedBytesIn(ALL_KEYS)],
    wanted: [bytes, bytes],
  });
}

/** Checks a read of a key and of a range, at a revision that may be compacted or in the future. */
export function checkRead(
  store: KeyValueStore,
  { model, draw, prng }: { model: Model; draw: TransactionDraw; prng: Prng },
): void {
  const { revision, compactedRevision } = store;
  const retained = compactedRevision + prng.below(revision - compactedRevision + 1);
  const atRevision = pick(
    [undefined, retained, retained, compactedRevision, compactedRevision - 1, revision + 1],
    prng,
  );
  const at = atRevision ?? revision;
  const key = draw.key();
  const range = draw.range();
  const limit = pick([0, 1, 2, 10], prng);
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
      demandEqual(RULE, `the refusal of a read at revision ${at}`, { found: refusalOf(read), wanted });
    return;
  }
  demandValue(key, store.getAt(key, at), model.valueAt(key, at));
  const keys = model.keys(range.from, range.to, at);
  const page = limit === 0 ? keys : keys.slice(0, limit);
  const result = store.range(options);
  demandEqual(RULE, `the range ${JSON.stringify(options)}`, {
    found: [result.count, result.more, result.revision, result.items.map((item) => item.key)],
    wanted: [uncounted ? 0 : keys.length, page.length < keys.length, at, page],
  });
  for (const item of result.items) demandValue(item.key, item.value, model.valueAt(item.key, at));
}
