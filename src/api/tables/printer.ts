/** Columns and cells that the tables of many kinds share. */
import { ageOf } from '../human-duration.ts';
import type { KubeObject } from '../object.ts';
import type { PodSpec } from '../objects/pod.ts';
import type { LabelSelector } from '../objects/reference.ts';
import { formatLabelSelector } from '../selectors.ts';
import type { Cell, Column } from '../kind.ts';

/** The columns of a kind, and a function for the cells of its rows: as many as there are columns. */
export interface Printer {
  readonly columns: readonly Column[];
  readonly cells: (object: KubeObject, nowMs: number) => Cell[];
}

/** Defines the table of a kind whose objects have the type T. */
export function printer<T>(columns: readonly Column[], cells: (object: T, nowMs: number) => Cell[]): Printer {
  return { columns, cells: cells as Printer['cells'] };
}

export function column(name: string, description: string, type: Column['type'] = 'string'): Column {
  return { name, type, format: '', description, priority: 0 };
}

/** Defines a column that is shown only with `-o wide`. */
export function wide(name: string, description: string, type: Column['type'] = 'string'): Column {
  return { name, type, format: '', description, priority: 1 };
}

export const NAME: Column = { ...column('Name', 'Unique within the namespace; cannot be changed.'), format: 'name' };
export const AGE = column('Age', 'Time since the object was created.');
export const CONTAINERS = wide('Containers', 'Names of the containers in the template.');
export const IMAGES = wide('Images', 'Images of the containers in the template.');
export const SELECTOR = wide('Selector', 'Labels of the Pods that belong to it.');

export function nameOf(object: KubeObject): string {
  return object.metadata?.name ?? '';
}

export function age(object: KubeObject, nowMs: number): string {
  return ageOf(object.metadata?.creationTimestamp, nowMs);
}

/** The default table for kinds without their own columns: name and creation time, as in Kubernetes. */
export const plain: Printer = printer<KubeObject>(
  [NAME, { ...column('Created At', 'When the object was created.', 'date') }],
  (object) => [nameOf(object), object.metadata?.creationTimestamp ?? '<unknown>'],
);

export const nameAndAge: Printer = printer<KubeObject>([NAME, AGE], (object, nowMs) => [
  nameOf(object),
  age(object, nowMs),
]);

interface Template {
  spec?: Pick<PodSpec, 'containers'>;
}

/** Returns the cells for a template's container names and images. */
export function containerCells(template: Template | undefined): Cell[] {
  const containers = template?.spec?.containers ?? [];
  return [containers.map(({ name }) => name).join(','), containers.map(({ image }) => image ?? '').join(',')];
}

/** Returns the cells for a template's container names and images, and for the selector. */
export function templateCells(template: Template | undefined, selector: LabelSelector | undefined): Cell[] {
  return [...containerCells(template), selectorCell(selector)];
}

export function selectorCell(selector: LabelSelector | undefined): string {
  return formatLabelSelector(selector) || '<none>';
}

/** Formats the first few names, followed by the number of the others. */
export function firstOf(all: readonly string[], shownMax: number): string {
  const shown = all.slice(0, shownMax).join(',');
  return all.length > shownMax ? `${shown} + ${all.length - shownMax} more...` : shown;
}
