/** Fields that cannot change, beside those that the rules of their kinds name. */
import { deepEqual } from '../../object.ts';
import type { Causes } from '../causes.ts';

/** Paths from the root, by apiVersion and kind. With `?`, only a change from one value to another is refused. */
const IMMUTABLE: Readonly<Record<string, readonly string[]>> = {
  'v1 Pod': ['status.qosClass?'],
  'v1 Node': ['spec.podCIDR?'],
  'events.k8s.io/v1 Event':
    'action eventTime note reason regarding related reportingController reportingInstance type'.split(' '),
};

const valueAt = (object: unknown, path: string): unknown =>
  path.split('.').reduce((value, name) => (value as Record<string, unknown> | undefined)?.[name], object);

export function checkChanges(causes: Causes, kind: string, updated: object, current: object): void {
  for (const marked of IMMUTABLE[kind] ?? []) {
    const path = marked.replace('?', '');
    const [value, before] = [valueAt(updated, path), valueAt(current, path)];
    const isOpen = marked !== path && (before === undefined || value === undefined);
    if (!isOpen && !deepEqual(value ?? '', before ?? '')) causes.immutable(path, value);
  }
}
