/** Tables of the kinds that extend the API. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import type { KubeObject } from '../object.ts';
import {
  ageCell,
  AGE_COLUMN,
  defineColumn,
  NAME_COLUMN,
  nameCell,
  defineTablePrinter,
  defaultTablePrinter,
} from './printer.ts';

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

export { defaultTablePrinter as customResourceDefinition };
