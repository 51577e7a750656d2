/**
 * How a PersistentVolume names a local-path directory. There are two forms: a `local` source with the node in an
 * annotation, and a `csi` source for a driver that does not exist, which earlier releases wrote. Backup programs take the
 * second for a volume with snapshots. Read both through this file. Pure.
 */
import type { PersistentVolume } from './objects/storage.ts';
import { LOCAL_PATH_DRIVER, LOCAL_PATH_NODE_ATTRIBUTE } from './volume-binding.ts';

/** The annotation that makes a `local` volume a local-path volume. It names the node with the directory. */
export const LOCAL_PATH_NODE_ANNOTATION = `${LOCAL_PATH_DRIVER}/node`;

export interface LocalPathLocation {
  node: string;
  /** The name of the volume's folder. The node finds the directory by it, wherever its data directory is now. */
  handle: string;
}

/** Returns where a local-path volume is; undefined for any other volume. */
export function localPathOf(volume: PersistentVolume | undefined): LocalPathLocation | undefined {
  const { csi, local } = volume?.spec ?? {};
  if (csi?.driver === LOCAL_PATH_DRIVER)
    return { node: csi.volumeAttributes?.[LOCAL_PATH_NODE_ATTRIBUTE] ?? '', handle: csi.volumeHandle };
  const node = volume?.metadata.annotations?.[LOCAL_PATH_NODE_ANNOTATION];
  return local === undefined || node === undefined ? undefined : { node, handle: local.path.split('/').at(-2) ?? '' };
}
