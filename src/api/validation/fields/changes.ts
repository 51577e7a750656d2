/** The immutable fields, in addition to those that each kind's own validation rules check. */
import { deepEqual } from '../../object.ts';
import type { ValidationCauses } from '../causes.ts';
import { valueAtPath } from '../field-path.ts';
import type { CSINode } from '../../objects/storage.ts';

/**
 * The immutable paths, keyed by apiVersion and kind. A path that ends with `?` may be set or removed; only a change
 * from one value to another is rejected.
 */
const IMMUTABLE: Readonly<Record<string, readonly string[]>> = {
  'v1 Pod': ['status.qosClass?'],
  'events.k8s.io/v1 Event':
    'action eventTime note reason regarding related reportingController reportingInstance type'.split(' '),
};

export function checkImmutableFields(causes: ValidationCauses, kind: string, updated: object, current: object): void {
  if (kind === 'storage.k8s.io/v1 CSINode') checkDrivers(causes, updated as CSINode, current as CSINode);
  for (const marked of IMMUTABLE[kind] ?? []) {
    const path = marked.replace('?', '');
    const value = valueAtPath(updated, path);
    const before = valueAtPath(current, path);
    const isOpen = marked !== path && (before === undefined || value === undefined);
    if (!isOpen && !deepEqual(value ?? '', before ?? '')) causes.immutable(path, value);
  }
}

/**
 * Checks that a CSINode driver's nodeID and topologyKeys are unchanged, because volumes are attached under them. To
 * change them, the driver must first be removed from the list.
 */
function checkDrivers(causes: ValidationCauses, updated: CSINode, current: CSINode): void {
  for (const driver of updated.spec?.drivers ?? []) {
    const before = current.spec?.drivers?.find(({ name }) => name === driver.name) ?? driver;
    if (driver.nodeID !== before.nodeID || !deepEqual(driver.topologyKeys ?? [], before.topologyKeys ?? []))
      causes.immutable('spec.drivers', driver);
  }
}
