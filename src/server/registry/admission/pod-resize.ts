/**
 * PodResizeValidator: a Pod may not grow beyond the capacity of its node. The error's `causes` give a
 * VerticalPodAutoscaler the reason.
 */
import { findKindByResource } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { compareQuantity, parseQuantity, quantityMilliValue, quantityWholeValue } from '#src/api/quantity.ts';
import { decodeStoredObject } from '../bytes.ts';
import { objectStoreKey } from '../keys.ts';
import { forbiddenError } from '../refusals.ts';
import { type AdmissionAttributes, type AdmissionPlugin, isPodKind } from './attributes.ts';
import { totalPodQuantities } from './pod-resources.ts';

const NONE = parseQuantity('0');

export const podResizePlugin: AdmissionPlugin = {
  name: 'PodResizeValidator',
  validate(attributes) {
    const { operation, kind, subresource, name, object, old } = attributes;
    if (operation !== 'UPDATE' || subresource !== 'resize' || !isPodKind(kind)) return undefined;
    const { spec } = object as Pod;
    const nodeName = spec?.nodeName ?? '';
    if (spec === undefined || nodeName === '' || deepEqual(spec, (old as Pod).spec)) return undefined;
    const node = nodeNamed(attributes, nodeName);
    if (node === undefined) throw forbiddenError(kind, name, `node ${JSON.stringify(nodeName)} not found`);
    const lacking = lackingOn(node, spec);
    if (lacking.length === 0) return undefined;
    const why = `node didn't have enough allocatable resources: ${lacking.join('; ')}`;
    throw forbiddenError(kind, name, why, [{ reason: 'NodeCapacity', message: why }]);
  },
};

function lackingOn({ status }: Node, spec: PodSpec): string[] {
  const requests = totalPodQuantities(spec, 'requests');
  return (['cpu', 'memory'] as const).flatMap((name) => {
    const requested = requests.get(name) ?? NONE;
    const allocatable = parseQuantity((status?.allocatable ?? status?.capacity)?.[name] ?? '0');
    if (compareQuantity(requested, allocatable) <= 0) return [];
    const unitsOf = name === 'cpu' ? quantityMilliValue : quantityWholeValue;
    return [`${name}, requested: ${unitsOf(requested)}, allocatable: ${unitsOf(allocatable)}`];
  });
}

function nodeNamed({ view }: AdmissionAttributes, name: string): Node | undefined {
  const kind = findKindByResource({ group: '', version: 'v1', resource: 'nodes' });
  const stored = kind === undefined ? undefined : view.get(objectStoreKey(kind, undefined, name));
  return stored === undefined ? undefined : (decodeStoredObject(stored) as unknown as Node);
}
