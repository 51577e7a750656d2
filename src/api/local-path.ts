/**
 * How a PersistentVolume names a local-path directory. There are two forms: a `local` source with the node in an
 * annotation, and a `csi` source for a driver that does not exist, which earlier releases wrote. Backup programs take the
 * second for a volume with snapshots. Read both through this file. Pure.
 */
import type { Node } from './objects/node.ts';
import type { PersistentVolume } from './objects/storage.ts';
import { LOCAL_PATH_DATA_DIRECTORY, LOCAL_PATH_DRIVER, LOCAL_PATH_NODE_ATTRIBUTE } from './volume-binding.ts';
import { HOSTNAME_LABEL, SERVER_NODE_LABEL } from './well-known.ts';

/** The annotation that makes a `local` volume a local-path volume. It names the node with the directory. */
export const LOCAL_PATH_NODE_ANNOTATION = `${LOCAL_PATH_DRIVER}/node`;

/** The annotation of a Node with the folder of its local-path volumes. Nodes of earlier releases do not have it. */
export const LOCAL_PATH_ROOT_ANNOTATION = 'kontiki/local-path-root';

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

/** Returns the driver that has a volume's data, and its id there. A local-path volume counts in both of its forms. */
export function volumeIdentityOf(volume: PersistentVolume | undefined): { driver?: string; volumeHandle?: string } {
  const directory = localPathOf(volume);
  return directory ? { driver: LOCAL_PATH_DRIVER, volumeHandle: directory.handle } : (volume?.spec?.csi ?? {});
}

/**
 * Returns the volume as a local-path directory on `node`. It gets the `csi` form while that node or a server among `nodes`
 * runs an earlier release, which would take a `local` volume for the user's own, and neither create it nor back it up.
 */
export function asLocalPathVolume(
  volume: PersistentVolume,
  { handle, node, nodes }: { handle: string; node: Node; nodes: readonly Node[] },
): PersistentVolume {
  const rootOf = ({ metadata }: Node): string | undefined => metadata.annotations?.[LOCAL_PATH_ROOT_ANNOTATION];
  const isOldServer = (one: Node): boolean =>
    SERVER_NODE_LABEL in (one.metadata.labels ?? {}) && rootOf(one) === undefined;
  const { name = '', labels } = node.metadata;
  const { csi: _csi, local: _local, ...rest } = volume.spec ?? {};
  const host = { key: HOSTNAME_LABEL, operator: 'In', values: [labels?.[HOSTNAME_LABEL] ?? name] };
  const spec = { ...rest, nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [host] }] } } };
  const root = rootOf(node);
  if (root === undefined || nodes.some(isOldServer)) {
    const csi = {
      driver: LOCAL_PATH_DRIVER,
      volumeHandle: handle,
      volumeAttributes: { [LOCAL_PATH_NODE_ATTRIBUTE]: name },
    };
    return { ...volume, spec: { ...spec, csi } };
  }
  return {
    ...volume,
    metadata: {
      ...volume.metadata,
      annotations: { ...volume.metadata.annotations, [LOCAL_PATH_NODE_ANNOTATION]: name },
    },
    spec: { ...spec, local: { path: `${root}/${handle}/${LOCAL_PATH_DATA_DIRECTORY}` } },
  };
}
