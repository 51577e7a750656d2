/** Tables of namespaces and the core kinds in them. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import type { ConfigMap, Lease, Namespace, Secret, ServiceAccount } from '../objects/namespace.ts';
import { AGE_COLUMN, ageCell, defineColumn, defineTablePrinter, NAME_COLUMN, nameCell } from './printer.ts';

export const namespacePrinter = defineTablePrinter<Namespace>(
  [NAME_COLUMN, defineColumn('Status', 'Active, or Terminating.'), AGE_COLUMN],
  (namespace, nowMs) => [nameCell(namespace), namespace.status?.phase ?? '', ageCell(namespace, nowMs)],
);

export const configMapPrinter = defineTablePrinter<ConfigMap>(
  [NAME_COLUMN, defineColumn('Data', 'Number of its keys.'), AGE_COLUMN],
  (configMap, nowMs) => [
    nameCell(configMap),
    countKeys(configMap.data) + countKeys(configMap.binaryData),
    ageCell(configMap, nowMs),
  ],
);

export const secretPrinter = defineTablePrinter<Secret>(
  [
    NAME_COLUMN,
    defineColumn('Type', 'What programs may expect in it.'),
    defineColumn('Data', 'Number of its keys.'),
    AGE_COLUMN,
  ],
  (secret, nowMs) => [nameCell(secret), secret.type ?? '', countKeys(secret.data), ageCell(secret, nowMs)],
);

export const serviceAccountPrinter = defineTablePrinter<ServiceAccount>(
  [NAME_COLUMN, defineColumn('Secrets', 'Number of Secrets listed in it.'), AGE_COLUMN],
  (account, nowMs) => [nameCell(account), account.secrets?.length ?? 0, ageCell(account, nowMs)],
);

export const leasePrinter = defineTablePrinter<Lease>(
  [NAME_COLUMN, defineColumn('Holder', 'Who holds it.'), AGE_COLUMN],
  (lease, nowMs) => [nameCell(lease), lease.spec?.holderIdentity ?? '', ageCell(lease, nowMs)],
);

function countKeys(map: Record<string, string> | undefined): number {
  return Object.keys(map ?? {}).length;
}
