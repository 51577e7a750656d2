/** Columns and cells that the tables of many kinds share. */
import { formatObjectAge } from '../human-duration.ts';
import type { KubeObject } from '../object.ts';
import type { PodSpec } from '../objects/pod.ts';
import type { LabelSelector } from '../objects/reference.ts';
import { formatLabelSelector } from '../selectors.ts';
import type { TableCell, TableColumn } from '../kind.ts';

/** The columns of a kind, and a function for the cells of its rows: as many as there are columns. */
export interface TablePrinter {
  readonly columns: readonly TableColumn[];
  readonly cells: (object: KubeObject, nowMs: number) => TableCell[];
}

/** Defines the table of a kind whose objects have the type T. */
export function defineTablePrinter<T>(
  columns: readonly TableColumn[],
  cells: (object: T, nowMs: number) => TableCell[],
): TablePrinter {
  return { columns, cells: cells as TablePrinter['cells'] };
}

export function defineColumn(name: string, description: string, type: TableColumn['type'] = 'string'): TableColumn {
  return { name, type, format: '', description, priority: 0 };
}

/** Defines a column that is shown only with `-o wide`. */
export function defineWideColumn(name: string, description: string, type: TableColumn['type'] = 'string'): TableColumn {
  return { name, type, format: '', description, priority: 1 };
}

export const NAME_COLUMN: TableColumn = {
  ...defineColumn('Name', 'Unique within the namespace; cannot be changed.'),
  format: 'name',
};
export const AGE_COLUMN = defineColumn('Age', 'Time since the object was created.');
export const CONTAINERS_COLUMN = defineWideColumn('Containers', 'Names of the containers in the template.');
export const IMAGES_COLUMN = defineWideColumn('Images', 'Images of the containers in the template.');
export const SELECTOR_COLUMN = defineWideColumn('Selector', 'Labels of the Pods that belong to it.');

export function nameCell(object: KubeObject): string {
  return object.metadata?.name ?? '';
}

export function ageCell(object: KubeObject, nowMs: number): string {
  return formatObjectAge(object.metadata?.creationTimestamp, nowMs);
}

/** The default table for kinds without their own columns: name and creation time, as in Kubernetes. */
export const defaultTablePrinter: TablePrinter = defineTablePrinter<KubeObject>(
  [NAME_COLUMN, { ...defineColumn('Created At', 'When the object was created.', 'date') }],
  (object) => [nameCell(object), object.metadata?.creationTimestamp ?? '<unknown>'],
);

export const nameAndAgePrinter: TablePrinter = defineTablePrinter<KubeObject>(
  [NAME_COLUMN, AGE_COLUMN],
  (object, nowMs) => [nameCell(object), ageCell(object, nowMs)],
);

interface Template {
  spec?: Pick<PodSpec, 'containers'>;
}

/** Returns the cells for a template's container names and images. */
export function containerTableCells(template: Template | undefined): TableCell[] {
  const containers = template?.spec?.containers ?? [];
  return [containers.map(({ name }) => name).join(','), containers.map(({ image }) => image ?? '').join(',')];
}

/** Returns the cells for a template's container names and images, and for the selector. */
export function podTemplateTableCells(
  template: Template | undefined,
  selector: LabelSelector | undefined,
): TableCell[] {
  return [...containerTableCells(template), selectorCell(selector)];
}

export function selectorCell(selector: LabelSelector | undefined): string {
  return formatLabelSelector(selector) || '<none>';
}

/** Formats the first few names, followed by the number of the others. */
export function formatTruncatedList(all: readonly string[], shownMax: number): string {
  const shown = all.slice(0, shownMax).join(',');
  return all.length > shownMax ? `${shown} + ${all.length - shownMax} more...` : shown;
}
