/** Priority: turns priorityClassName into a number and a preemption policy; at most one class is the default. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { NamedObject } from '../reads/raw.ts';
import { forbiddenError } from '../refusals.ts';
import { isPodKind, requireBuiltInKind, type AdmissionPlugin, type AdmissionAttributes } from './attributes.ts';

const CLASSES = requireBuiltInKind('scheduling.k8s.io', 'v1', 'priorityclasses');
type PriorityClass = NamedObject & { value?: number; globalDefault?: boolean; preemptionPolicy?: string };

/** The two classes that every cluster has; others are stored objects. */
const SYSTEM_CLASSES: Record<string, number> = {
  'system-cluster-critical': 2_000_000_000,
  'system-node-critical': 2_000_001_000,
};

export const priorityPlugin: AdmissionPlugin = {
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

function classesOf({ core, view }: AdmissionAttributes): readonly PriorityClass[] {
  return core.objectCache.all(view, CLASSES) as readonly PriorityClass[];
}

function setPriority(attributes: AdmissionAttributes): void {
  const { kind, object } = attributes;
  const pod = object as NamedObject & Pod;
  const { spec } = pod;
  if (spec === undefined) return;
  const name = pod.metadata.name ?? '';
  const found = classOf(attributes, spec.priorityClassName ?? '');
  if (found === undefined) {
    throw forbiddenError(kind, name, `no PriorityClass with name ${spec.priorityClassName ?? ''} was found`);
  }
  if (found.name !== '') spec.priorityClassName = found.name;
  if (spec.priority !== undefined && spec.priority !== found.value) {
    const why = `the integer value of priority (${spec.priority}) must not be provided in pod spec; priority admission controller computed ${found.value} from the given PriorityClass name`;
    throw forbiddenError(kind, name, why);
  }
  spec.priority = found.value;
  if (spec.preemptionPolicy !== undefined && spec.preemptionPolicy !== found.preemptionPolicy) {
    const why = `the string value of PreemptionPolicy (${spec.preemptionPolicy}) must not be provided in pod spec; priority admission controller computed ${found.preemptionPolicy} from the given PriorityClass name`;
    throw forbiddenError(kind, name, why);
  }
  spec.preemptionPolicy = found.preemptionPolicy;
}

interface Found {
  name: string;
  value: number;
  preemptionPolicy: string;
}

/** Resolves a PriorityClass by name. A Pod that names no class gets the lowest global default, or else zero. */
function classOf(attributes: AdmissionAttributes, name: string): Found | undefined {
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

/** Rejects a second global default class. @throws ApiError 403. */
function requireOneDefault(attributes: AdmissionAttributes): void {
  const { kind, object, name } = attributes;
  if ((object as PriorityClass | undefined)?.globalDefault !== true) return;
  const other = classesOf(attributes).find((one) => one.globalDefault === true && one.metadata.name !== name);
  if (other === undefined) return;
  const why = `PriorityClass ${other.metadata.name ?? ''} is already marked as default. Only one default can exist`;
  throw forbiddenError(kind, name, why);
}
