/** Reads the cluster's list of loaded images from the state in a backup. */
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { ConfigMap } from '#src/api/objects/namespace.ts';
import { LOADED_IMAGES_CONFIG_MAP } from '#src/api/well-known.ts';
import { type LoadedImage, parseLoadedImages } from '#src/client/loaded-images.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import { objectStoreKey } from '#src/server/registry/keys.ts';
import { decodeObjectAsKind } from '#src/server/registry/reads/raw.ts';
import type { StoreValueDecryptor } from './encrypted-values.ts';

const CONFIG_MAP = BUILT_IN_KINDS.find(({ kind }) => kind === 'ConfigMap')!;
export const LOADED_IMAGES_STORE_KEY = objectStoreKey(
  CONFIG_MAP,
  LOADED_IMAGES_CONFIG_MAP.namespace,
  LOADED_IMAGES_CONFIG_MAP.name,
);

export function loadedImagesIn(store: KeyValueStore, open: StoreValueDecryptor): LoadedImage[] {
  const stored = store.get(LOADED_IMAGES_STORE_KEY);
  if (stored === undefined) return [];
  try {
    return parseLoadedImages(decodeObjectAsKind(CONFIG_MAP, open(LOADED_IMAGES_STORE_KEY, stored)) as ConfigMap);
  } catch {
    return []; // A corrupt list gave no Pod an image, and must not prevent a restore.
  }
}
