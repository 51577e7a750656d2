/** The state in a backup, as a store to look at. */
import { createStore, SnapshotReader, type Store } from '#src/consensus/store/store.ts';

/** Read a store's snapshot whole, or only some keys, to look at them. A broken stream is refused by its hash before. */
export async function storeFrom(
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  isWanted?: (key: string) => boolean,
): Promise<Store> {
  const reader = new SnapshotReader(isWanted === undefined ? {} : { isWanted });
  for await (const chunk of chunks) reader.push(chunk);
  const store = createStore();
  store.install(reader);
  return store;
}
