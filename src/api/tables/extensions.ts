/** Tables of the kinds that extend the API. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import type { KubeObject } from '../object.ts';
import type { StorageVersionMigration } from '../objects/storage.ts';
import { ageCell, AGE_COLUMN, defineColumn, NAME_COLUMN, nameCell, defineTablePrinter } from './printer.ts';

interface ApiService extends KubeObject {
  spec?: { service?: { namespace?: string; name?: string } };
  status?: { conditions?: { type: string; status: string; reason?: string }[] };
}

export const apiServicePrinter = defineTablePrinter<ApiService>(
  [
    NAME_COLUMN,
    defineColumn('Service', 'The Service in front of the server that has the group, or Local.'),
    defineColumn('Available', 'Whether that server answers, and why not.'),
    AGE_COLUMN,
  ],
  (object, nowMs) => {
    const { spec, status } = object;
    const at = spec?.service;
    const available = status?.conditions?.find(({ type }) => type === 'Available');
    const reason = available === undefined || available.status === 'True' ? '' : ` (${available.reason ?? ''})`;
    return [
      nameCell(object),
      at === undefined ? 'Local' : `${at.namespace ?? ''}/${at.name ?? ''}`,
      `${available?.status ?? 'Unknown'}${reason}`,
      ageCell(object, nowMs),
    ];
  },
);

interface Definition extends KubeObject {
  spec?: { scope?: string; versions?: { name: string; served: boolean; storage: boolean }[] };
}

export const customResourceDefinition = defineTablePrinter<Definition>(
  [
    NAME_COLUMN,
    defineColumn('Scope', 'Namespaced or Cluster.'),
    defineColumn('Versions', 'The served versions.'),
    defineColumn('Created At', 'When the object was created.', 'date'),
  ],
  (object) => {
    const served = (object.spec?.versions ?? []).filter((version) => version.served);
    const versions = served.map(({ name, storage }) => (storage ? `${name}(storage)` : name)).toSorted();
    const createdAt = object.metadata?.creationTimestamp ?? '<unknown>';
    return [nameCell(object), object.spec?.scope ?? '', versions.join(','), createdAt];
  },
);

export const storageVersionMigrationPrinter = defineTablePrinter<StorageVersionMigration>(
  [NAME_COLUMN, defineColumn('Resource', 'The resource whose objects are written again.')],
  (object) => {
    const { group = '', resource = '' } = object.spec?.resource ?? {};
    return [nameCell(object), group === '' ? resource : `${resource}.${group}`];
  },
);
