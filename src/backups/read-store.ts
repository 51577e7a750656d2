/** Loads the state in a backup into a store for reading. */
import { createStore, SnapshotReader, type Store } from '#src/consensus/store/store.ts';

/** Loads a store's snapshot, or only some of its keys. A damaged backup has already been rejected by its hash. */
export async function loadStoreFromBackup(
  chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  isWanted?: (key: string) => boolean,
): Promise<Store> {
  const reader = new SnapshotReader(isWanted === undefined ? {} : { isWanted });
  for await (const chunk of chunks) reader.push(chunk);
  const store = createStore();
  store.install(reader);
  return store;
}
