/** RuntimeClass: a Pod that names one gets its overhead and its node selector; an unknown class is refused (KEP-585). */
import { findKindByResource } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { RuntimeClass } from '#src/api/objects/policy.ts';
import { decodeStoredObject } from '../bytes.ts';
import { objectStoreKey } from '../keys.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError } from '../refusals.ts';
import { isPodKind, type AdmissionPlugin, type AdmissionAttributes, isExternalWrite } from './attributes.ts';

export const runtimeClassPlugin: AdmissionPlugin = {
  name: 'RuntimeClass',
  mutate(attributes) {
    const { kind, operation, object } = attributes;
    const name = (object as Pod | undefined)?.spec?.runtimeClassName;
    if (operation === 'CREATE' && isPodKind(kind) && name) takeClass(attributes, name);
  },
  validate(attributes) {
    const { kind, operation, object, name } = attributes;
    if (operation !== 'CREATE' || !isPodKind(kind)) return undefined;
    const { overhead, runtimeClassName } = (object as Pod).spec ?? {};
    if (overhead !== undefined && !runtimeClassName && isExternalWrite(attributes))
      throw forbiddenError(kind, name, 'pod rejected: spec.overhead is set without a RuntimeClass that defines it');
    return undefined;
  },
};

function takeClass({ view, kind, object }: AdmissionAttributes, className: string): void {
  const pod = object as NamedObject & Pod;
  const { spec } = pod;
  const refuse = (why: string): never => {
    throw forbiddenError(kind, pod.metadata.name ?? '', `pod rejected: ${why}`);
  };
  const classes = findKindByResource({ group: 'node.k8s.io', version: 'v1', resource: 'runtimeclasses' });
  const value = classes && view.get(objectStoreKey(classes, undefined, className));
  if (value === undefined || spec === undefined) return refuse(`RuntimeClass "${className}" not found`);
  const { overhead, scheduling } = decodeStoredObject(value) as RuntimeClass;
  if (overhead?.podFixed) {
    if (spec.overhead && !deepEqual(spec.overhead, overhead.podFixed))
      refuse("Pod's Overhead doesn't match RuntimeClass's defined Overhead");
    spec.overhead = overhead.podFixed;
  }
  for (const [key, wanted] of Object.entries(scheduling?.nodeSelector ?? {})) {
    if ((spec.nodeSelector?.[key] ?? wanted) !== wanted)
      refuse(
        `conflict: runtimeClass.scheduling.nodeSelector[${key}] = ${wanted}; pod.spec.nodeSelector[${key}] = ${spec.nodeSelector?.[key]}`,
      );
    spec.nodeSelector = { ...spec.nodeSelector, [key]: wanted };
  }
  const added = (scheduling?.tolerations ?? []).filter((one) => !spec.tolerations?.some((own) => deepEqual(own, one)));
  if (added.length > 0) spec.tolerations = [...(spec.tolerations ?? []), ...added];
}
