/** Reads one namespace from a backup: its objects, their volumes, and the cluster-scoped objects that they need. */
import { servedKindsOfCrd } from '#src/api/custom/custom-kinds.ts';
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ClusterRoleBinding, RoleBinding } from '#src/api/objects/access.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { LoadedImage } from '#src/client/loaded-images.ts';
import { getClusterRecord } from '#src/cluster/record-data.ts';
import { objectKeyRange } from '#src/server/registry/keys.ts';
import { decodeObjectAsKind } from '#src/server/registry/reads/raw.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';
import type { BackupHeader, VerifiedBackup } from '../format/backup.ts';
import { loadStoreFromBackup } from '../format/read-store.ts';
import { createBackupDecryptor } from '../format/encrypted-values.ts';
import { restorableKinds, type RestorableObject, type ObjectWithKind } from './namespace.ts';
import { LOADED_IMAGES_STORE_KEY, loadedImagesIn } from '../format/stored-image-list.ts';

const VOLUME_RECORDS = '/kontiki/volumes/';
const PASS_BYTES = 32 * 1024 * 1024;

interface BackupKey {
  crypto: Crypto;
  clusterKey: string;
}

export interface NamespaceBackup {
  header: Pick<BackupHeader, 'clusterId' | 'takenAtMs'>;
  name: string;
  namespace: KubeObject | undefined;
  objects: ObjectWithKind[];
  /** The cluster-scoped objects that the namespace's objects may need. */
  around: ObjectWithKind[];
  /** PersistentVolumes by name. */
  volumes: ReadonlyMap<string, PersistentVolume>;
  /** The number of copies of each replicated volume, by its id. */
  copies: ReadonlyMap<string, number>;
  /** The loaded images of the whole cluster. A saved state has none. */
  images?: LoadedImage[];
}

const AROUND = [
  'clusterroles',
  'clusterrolebindings',
  'priorityclasses',
  'ingressclasses',
  'storageclasses',
  'persistentvolumes',
  'customresourcedefinitions',
  'namespaces',
];

/**
 * Reads the entire backup, and keeps what concerns the namespace.
 * @throws RESTORE_NO_NAMESPACE, whose message lists the backup's namespaces.
 */
export async function readNamespaceBackup(
  file: VerifiedBackup,
  { name, ...key }: BackupKey & { name: string },
): Promise<NamespaceBackup> {
  return (await loadNamespaces(file, new Set([name]), key))(name);
}

/**
 * Yields those of the namespaces that the backup has. It reads the file once for each part of about PASS_BYTES, so that a
 * large cluster's objects are never all in memory a second time.
 */
export async function* readNamespaceBackups(
  file: VerifiedBackup,
  { names, bytes, ...key }: BackupKey & { names: readonly string[]; bytes: number },
): AsyncGenerator<NamespaceBackup> {
  const perPass = Math.ceil(names.length / Math.max(1, Math.ceil(bytes / PASS_BYTES)));
  for (let at = 0; at < names.length; at += perPass) {
    const some = new Set(names.slice(at, at + perPass));
    const namespaceOf = await loadNamespaces(file, some, key);
    for (const name of some)
      try {
        yield namespaceOf(name);
      } catch (error) {
        if (!isKontikiError(error, 'RESTORE_NO_NAMESPACE')) throw error;
      }
  }
}

async function loadNamespaces(
  { header, body }: VerifiedBackup,
  names: ReadonlySet<string>,
  { crypto, clusterKey }: BackupKey,
): Promise<(name: string) => NamespaceBackup> {
  const around = BUILT_IN_KINDS.filter(({ resource, namespaced }) => !namespaced && AROUND.includes(resource));
  const prefixes = [
    '/kontiki/seal',
    VOLUME_RECORDS,
    LOADED_IMAGES_STORE_KEY,
    ...around.map((kind) => objectKeyRange(kind, undefined).from),
  ];
  const store = await loadStoreFromBackup(
    body(),
    (key) => key.split('/').some((part) => names.has(part)) || prefixes.some((prefix) => key.startsWith(prefix)),
  );
  const open = createBackupDecryptor(store, crypto, clusterKey);
  // List without a limit, because an in-place restore deletes every object that the list lacks.
  const listed = (kind: ApiKind, namespace?: string): ObjectWithKind[] =>
    store
      .range({ ...objectKeyRange(kind, namespace), ...UNLIMITED_RANGE_READ })
      .items.map(({ key, value }) => ({ kind, object: decodeObjectAsKind(kind, open(key, value)) }));
  const whole = around.flatMap((kind) => listed(kind));
  const all = <T extends KubeObject>(resource: string): T[] =>
    whole.filter(({ kind }) => kind.resource === resource).map(({ object }) => object as T);
  const custom = all<CustomResourceDefinition>('customresourcedefinitions').flatMap((one) => servedKindsOfCrd(one));
  const kinds = restorableKinds([...BUILT_IN_KINDS, ...custom]);
  const volumes = all<PersistentVolume>('persistentvolumes');
  const records = volumes.flatMap(
    ({ spec }) => getClusterRecord<VolumeRecord>(store, VOLUME_RECORDS + (spec?.csi?.volumeHandle ?? '')) ?? [],
  );
  const common = {
    header,
    around: whole.filter(({ kind }) => !['namespaces', 'persistentvolumes'].includes(kind.resource)),
    volumes: new Map(volumes.map((volume) => [volume.metadata.name ?? '', volume])),
    copies: new Map(records.map(({ id, wanted }) => [id, wanted])),
    images: loadedImagesIn(store, open),
  };
  const namespaces = all('namespaces');
  return (name) => ({
    ...common,
    name,
    namespace: requireNamespace(namespaces, name),
    objects: kinds.flatMap((kind) => listed(kind, name)),
  });
}

function requireNamespace(namespaces: readonly KubeObject[], name: string): KubeObject {
  const namespace = namespaces.find(({ metadata }) => metadata?.name === name);
  if (namespace === undefined) {
    const names = namespaces.map(({ metadata }) => metadata?.name).join(', ');
    throw new KontikiError('RESTORE_NO_NAMESPACE', `the backup has no namespace '${name}'; it has ${names}`, 'never');
  }
  // Its objects were being deleted too, so a restore would bring back an empty namespace.
  if (namespace.metadata?.deletionTimestamp !== undefined) {
    const message = `the namespace '${name}' was being deleted when this backup was taken`;
    throw new KontikiError(
      'RESTORE_NO_NAMESPACE',
      `${message}; choose an earlier one from 'kontiki backup list' with --backup`,
      'never',
    );
  }
  return namespace;
}

/**
 * Returns the CustomResourceDefinitions, roles, bindings and classes that the given objects need when they are restored
 * into the namespace `to`.
 */
export function neededClusterScopedObjects(
  backup: NamespaceBackup,
  wanted: readonly RestorableObject[],
  to: string,
): ObjectWithKind[] {
  const text = JSON.stringify(wanted.map(({ object }) => object));
  const definitions = new Set(
    wanted.map(({ kind }) => (kind.custom === undefined ? '' : `${kind.resource}.${kind.group}`)),
  );
  const roles = new Set(
    wanted.flatMap(({ kind, object }) =>
      kind.resource === 'rolebindings' ? [(object as unknown as RoleBinding).roleRef.name] : [],
    ),
  );
  const bindings = backup.around.flatMap(({ kind, object }) => {
    const { subjects = [], roleRef, metadata } = object as ClusterRoleBinding;
    const isOurs = ({ kind: type, namespace }: { kind: string; namespace?: string }): boolean =>
      type === 'ServiceAccount' && namespace === backup.name;
    if (kind.resource !== 'clusterrolebindings' || !subjects.some(isOurs)) return [];
    roles.add(roleRef.name);
    const name = to === backup.name ? metadata.name : `${metadata.name}-${to}`;
    const ours = subjects.filter(isOurs).map((subject) => ({ ...subject, namespace: to }));
    return [{ kind, object: { ...object, metadata: { ...metadata, name }, subjects: ours } as KubeObject }];
  });
  const isNeeded = ({ kind, object }: ObjectWithKind): boolean => {
    const name = object.metadata?.name ?? '';
    if (kind.resource === 'customresourcedefinitions') return definitions.has(name);
    if (kind.resource === 'clusterroles') return roles.has(name);
    if (kind.resource === 'clusterrolebindings') return false;
    return ['priorityClassName', 'ingressClassName', 'storageClassName'].some((field) =>
      text.includes(`"${field}":${JSON.stringify(name)}`),
    );
  };
  return [...backup.around.filter(isNeeded), ...bindings];
}
