/**
 * A rule that became stricter locks nobody out. Every rule of a write passes here, so a new one needs no exception of its own: a
 * cause does not count if the value was stored before. Only a write that would be refused pays for this.
 * Read next: write.ts (the rules of a kind), admission/admission.ts (those of plugins).
 */
import type { StatusCause } from '#src/api/api-error.ts';
import { controllerOf, deepCopy, deepEqual, equalBut } from '#src/api/object.ts';
import { validateCreate } from '#src/api/validation.ts';
import { CAUSES_MAX } from '#src/api/validation/causes.ts';
import { valueAtPath } from '#src/api/validation/field-path.ts';
import type { Attributes } from './admission/attributes.ts';
import type { Uses } from './core.ts';
import { objectKey } from './keys.ts';
import { objectOf, type NamedObject } from './raw.ts';

/** The causes of an object as a new one, or as a change of `old`. It may change `object`. */
export type Rules = (object: NamedObject, old: NamedObject | undefined) => readonly StatusCause[];

const CONTROLLERS = 'system:kube-controller-manager';
const METADATA: ReadonlySet<string> = new Set(['metadata']);

/** Those of `causes`, which `rules` found in the write, that refuse it. */
export function refusingCauses(
  attributes: Attributes<Uses<'kinds'>>,
  causes: readonly StatusCause[],
  rules: Rules,
): StatusCause[] {
  const { object, old, isRestored, identity, kind } = attributes;
  if (causes.length === 0 || object === undefined) return [...causes];
  if (isRestored === true) {
    // Only a change that is not allowed is refused, and a name that cannot be part of a key.
    if (!/^[^/%]+$/.test(attributes.name)) return [...causes];
    const own = faultsOf(attributes, object, rules).map((cause) => findingOf(cause, object));
    return unexcused(causes, object, own);
  }
  if (old === undefined) return identity.user === CONTROLLERS ? notInherited(attributes, object, causes) : [...causes];
  // A full list may hide new causes behind the stored ones.
  if (causes.length >= CAUSES_MAX && (!equalBut(object, old, METADATA) || isOfMetadata(causes[CAUSES_MAX - 1])))
    return [...causes];
  // A schema has its own ratchet, as in Kubernetes (check-value.ts, rules.ts).
  const faults = faultsOf(attributes, old, rules).filter((cause) => kind.custom === undefined || isOfMetadata(cause));
  const stored = faults.map((cause) => findingOf(cause, old));
  // Some rules have excused a fault themselves, which uses it up.
  const excused = rules(deepCopy(object), undefined).filter((cause) => !isAmong(causes, cause));
  unexcused(excused, object, stored);
  return unexcused(causes, object, stored);
}

const isAmong = (causes: readonly StatusCause[], cause: StatusCause): boolean =>
  causes.some(({ field, message }) => field === cause.field && message === cause.message);

const isOfMetadata = (cause: StatusCause | undefined): boolean => cause?.field?.startsWith('metadata.') === true;

/** What is wrong with the object itself: as a new one, or in an update that changes nothing. */
function faultsOf({ old }: Attributes<unknown>, object: NamedObject, rules: Rules): StatusCause[] {
  const asNew = rules(deepCopy(object), undefined);
  const unchanged = old === undefined ? [] : rules(deepCopy(object), object);
  return [...asNew, ...unchanged.filter((cause) => !isAmong(asNew, cause))];
}

interface Finding {
  /** Without positions, since an item moves when another is added before it. */
  field: string;
  message: string;
  /** Some messages do not name it. */
  value: unknown;
}

function findingOf({ field = '', message }: StatusCause, object: NamedObject): Finding {
  let value = field === '' ? { ...object, metadata: {} } : valueAtPath(object, field);
  // A wrong label is reported at its map, whose other entries may change.
  if (typeof value === 'object' && /^Invalid value: "[^"]/.test(message)) value = undefined;
  return { field: field.replace(/\[\d+\]/g, '[]'), message, value };
}

/** Each known fault excuses one cause, and is then removed from `known`: a second copy of a wrong item is new. */
function unexcused(causes: readonly StatusCause[], object: NamedObject, known: Finding[]): StatusCause[] {
  return causes.filter((cause) => {
    const finding = findingOf(cause, object);
    const at = known.findIndex((one) => deepEqual(one, finding));
    if (at >= 0) known.splice(at, 1);
    return at < 0;
  });
}

/** A controller makes Pods, ReplicaSets and Jobs from the template of a stored owner, with the faults that it has. */
function notInherited(
  attributes: Attributes<Uses<'kinds'>>,
  object: NamedObject,
  causes: readonly StatusCause[],
): StatusCause[] {
  const { core, view, namespace } = attributes;
  const reference = controllerOf(object);
  const kind = reference && core.kinds.of(reference.apiVersion, reference.kind);
  const value = kind?.namespaced === true ? view.get(objectKey(kind, namespace, reference?.name ?? '')) : undefined;
  if (kind === undefined || value === undefined) return [...causes];
  const shortly = ({ field = '', message }: StatusCause): string => `${field.split('.').at(-1)} ${message}`;
  const inherited = new Set(validateCreate(kind, objectOf(kind, value)).map(shortly));
  return causes.filter((cause) => !inherited.has(shortly(cause)));
}
