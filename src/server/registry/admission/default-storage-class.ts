/** DefaultStorageClass: a claim that names no class gets the default one; if there are several defaults, the newest. */
import { findKind } from '#src/api/kinds.ts';
import { deepEqual } from '#src/api/object.ts';
import { NOT_READY_TAINT, UNREACHABLE_TAINT } from '#src/api/well-known.ts';
import { decodeValue } from '../bytes.ts';
import { objectRange, objectKey } from '../keys.ts';
import type { NamedObject } from '../raw.ts';
import { isPodKind, fixedKind, type AdmissionPlugin, type Attributes } from './attributes.ts';
import type { Toleration } from '#src/api/objects/placement.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { RuntimeClass } from '#src/api/objects/policy.ts';
import { forbidden } from '../refusals.ts';
import { defaultClassOf, namesNoClass } from '#src/api/default-class.ts';
import type { PersistentVolumeClaim } from '#src/api/objects/storage.ts';

export const defaultStorageClass: AdmissionPlugin = {
  name: 'DefaultStorageClass',
  mutate({ operation, kind, object, view }) {
    if (operation !== 'CREATE' || kind.group !== '' || kind.resource !== 'persistentvolumeclaims') return;
    const claim = object as PersistentVolumeClaim;
    if (claim.spec === undefined || !namesNoClass(claim)) return;
    const classes = findKind({ group: 'storage.k8s.io', version: 'v1', resource: 'storageclasses' });
    if (classes === undefined) return;
    const { items } = view.range({ ...objectRange(classes, undefined), limit: 0, uncounted: true });
    const name = defaultClassOf(items.map(({ value }) => decodeValue(value)));
    if (name !== undefined) claim.spec.storageClassName = name;
  },
};

const UNREACHABLE_TAINTS = [NOT_READY_TAINT, UNREACHABLE_TAINT];

/** DefaultTolerationSeconds: limits how long a Pod stays on a node that is not ready or unreachable. */
export const defaultTolerations: AdmissionPlugin = {
  name: 'DefaultTolerationSeconds',
  mutate({ kind, subresource, object, old, core }) {
    const spec = (object as Pod | undefined)?.spec;
    if (subresource !== '' || !isPodKind(kind) || spec === undefined) return;
    const seconds = core.config.evictionTolerationSeconds;
    const tolerations = spec.tolerations ?? [];
    // An update from a manifest lacks them, and tolerations cannot be removed.
    const had = (key: string): boolean =>
      old === undefined || (old as Pod).spec?.tolerations?.some((one) => one.key === key) === true;
    const missing = UNREACHABLE_TAINTS.filter((key) => had(key) && !tolerations.some((one) => tolerates(one, key)));
    if (missing.length === 0) return;
    spec.tolerations = [
      ...tolerations,
      ...missing.map((key) => ({ key, operator: 'Exists', effect: 'NoExecute', tolerationSeconds: seconds })),
    ];
  },
};

function tolerates(toleration: Toleration, key: string): boolean {
  const sameKey = toleration.key === key || toleration.key === undefined || toleration.key === '';
  const sameEffect = toleration.effect === undefined || toleration.effect === '' || toleration.effect === 'NoExecute';
  return sameKey && sameEffect;
}

/** RuntimeClass: a Pod that names one gets its overhead and its node selector; an unknown class is refused (KEP-585). */
export const runtimeClass: AdmissionPlugin = {
  name: 'RuntimeClass',
  mutate(attributes) {
    const { kind, operation, object } = attributes;
    const name = (object as Pod | undefined)?.spec?.runtimeClassName;
    if (operation === 'CREATE' && isPodKind(kind) && name) takeClass(attributes, name);
  },
};

function takeClass({ view, kind, object }: Attributes, className: string): void {
  const pod = object as NamedObject & Pod;
  const { spec } = pod;
  const refuse = (why: string): never => {
    throw forbidden(kind, pod.metadata.name ?? '', `pod rejected: ${why}`);
  };
  const classes = findKind({ group: 'node.k8s.io', version: 'v1', resource: 'runtimeclasses' });
  const value = classes && view.get(objectKey(classes, undefined, className));
  if (value === undefined || spec === undefined) return refuse(`RuntimeClass "${className}" not found`);
  const { overhead, scheduling } = decodeValue(value) as RuntimeClass;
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

const CLASSES = fixedKind('scheduling.k8s.io', 'v1', 'priorityclasses');
type PriorityClass = NamedObject & { value?: number; globalDefault?: boolean; preemptionPolicy?: string };

/** The two classes that every cluster has; others are stored objects. */
const SYSTEM_CLASSES: Record<string, number> = {
  'system-cluster-critical': 2_000_000_000,
  'system-node-critical': 2_000_001_000,
};

/** Priority: turns priorityClassName into a number and a preemption policy; at most one class is the default. */
export const priority: AdmissionPlugin = {
  name: 'Priority',
  mutate(attributes) {
    const { kind, operation } = attributes;
    if (isPodKind(kind) && operation === 'CREATE') setPriority(attributes);
  },
  validate(attributes) {
    if (attributes.kind.resource === 'priorityclasses') requireOneDefault(attributes);
    return undefined;
  },
};

function classesOf({ core, view }: Attributes): readonly PriorityClass[] {
  return core.lookups.all(view, CLASSES) as readonly PriorityClass[];
}

function setPriority(attributes: Attributes): void {
  const { kind, object } = attributes;
  const pod = object as NamedObject & Pod;
  const { spec } = pod;
  if (spec === undefined) return;
  const name = pod.metadata.name ?? '';
  const found = classOf(attributes, spec.priorityClassName ?? '');
  if (found === undefined) {
    throw forbidden(kind, name, `no PriorityClass with name ${spec.priorityClassName ?? ''} was found`);
  }
  if (found.name !== '') spec.priorityClassName = found.name;
  if (spec.priority !== undefined && spec.priority !== found.value) {
    const why = `the integer value of priority (${spec.priority}) must not be provided in pod spec; priority admission controller computed ${found.value} from the given PriorityClass name`;
    throw forbidden(kind, name, why);
  }
  spec.priority = found.value;
  if (spec.preemptionPolicy !== undefined && spec.preemptionPolicy !== found.preemptionPolicy) {
    const why = `the string value of PreemptionPolicy (${spec.preemptionPolicy}) must not be provided in pod spec; priority admission controller computed ${found.preemptionPolicy} from the given PriorityClass name`;
    throw forbidden(kind, name, why);
  }
  spec.preemptionPolicy = found.preemptionPolicy;
}

interface Found {
  name: string;
  value: number;
  preemptionPolicy: string;
}

/** The priority of a Pod that names no class: that of the lowest global default, or else zero. */
function classOf(attributes: Attributes, name: string): Found | undefined {
  const classes = classesOf(attributes);
  const found =
    name === ''
      ? classes.filter((one) => one.globalDefault === true).toSorted((a, b) => (a.value ?? 0) - (b.value ?? 0))[0]
      : classes.find((one) => one.metadata.name === name);
  const preemptionPolicy = found?.preemptionPolicy ?? 'PreemptLowerPriority';
  if (found !== undefined) return { name: found.metadata.name ?? '', value: found.value ?? 0, preemptionPolicy };
  if (name === '') return { name: '', value: 0, preemptionPolicy };
  const value = SYSTEM_CLASSES[name];
  return value === undefined ? undefined : { name, value, preemptionPolicy };
}

/** @throws ApiError 403. */
function requireOneDefault(attributes: Attributes): void {
  const { kind, object, name } = attributes;
  if ((object as PriorityClass | undefined)?.globalDefault !== true) return;
  const other = classesOf(attributes).find((one) => one.globalDefault === true && one.metadata.name !== name);
  if (other === undefined) return;
  const why = `PriorityClass ${other.metadata.name ?? ''} is already marked as default. Only one default can exist`;
  throw forbidden(kind, name, why);
}
