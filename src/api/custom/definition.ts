/** apiextensions.k8s.io/v1 CustomResourceDefinition: its shape, its defaults, and the acceptance of its names. */
import { type ConditionLike, type KubeObject, type ObjectMeta, withCondition } from '#src/api/object.ts';
import type { JsonSchema } from './schema.ts';

export interface CrdNames {
  plural: string;
  singular?: string;
  shortNames?: string[];
  kind: string;
  listKind?: string;
  categories?: string[];
}

export interface PrinterColumn {
  name: string;
  type: string;
  format?: string;
  description?: string;
  priority?: number;
  jsonPath: string;
}

export interface CrdVersion {
  name: string;
  served: boolean;
  storage: boolean;
  deprecated?: boolean;
  deprecationWarning?: string;
  schema?: { openAPIV3Schema?: JsonSchema };
  subresources?: {
    status?: object;
    scale?: { specReplicasPath: string; statusReplicasPath: string; labelSelectorPath?: string };
  };
  additionalPrinterColumns?: PrinterColumn[];
  selectableFields?: { jsonPath: string }[];
}

export interface WebhookConversion {
  clientConfig?: {
    url?: string;
    service?: { namespace: string; name: string; path?: string; port?: number };
    caBundle?: string;
  };
  conversionReviewVersions: string[];
}

export interface CrdCondition extends ConditionLike {
  reason?: string;
  message?: string;
}

export interface CustomResourceDefinition extends KubeObject {
  metadata: ObjectMeta;
  spec: {
    group: string;
    names: CrdNames;
    scope: string;
    versions: CrdVersion[];
    conversion?: { strategy: string; webhook?: WebhookConversion };
    preserveUnknownFields?: boolean;
  };
  status?: {
    conditions?: CrdCondition[];
    acceptedNames?: CrdNames;
    storedVersions?: string[];
  };
}

/** This finalizer stays until the objects of a deleted definition are gone. */
export const DEFINITION_CLEANUP_FINALIZER = 'customresourcecleanup.apiextensions.k8s.io';

export function isCrdKind(kind: { group: string; resource: string }): boolean {
  return kind.group === 'apiextensions.k8s.io' && kind.resource === 'customresourcedefinitions';
}

/**
 * Applies a definition's defaults in place. It adds the fields that are plain structs in Go, even if the user left them
 * out.
 */
export function applyCrdDefaults(definition: CustomResourceDefinition): void {
  const given = definition as Partial<CustomResourceDefinition>;
  given.spec ??= {} as CustomResourceDefinition['spec'];
  const { spec } = definition;
  const blank = spec as Partial<CustomResourceDefinition['spec']>;
  blank.group ??= '';
  blank.scope ??= '';
  blank.versions ??= [];
  blank.names ??= {} as CrdNames;
  const { names } = spec;
  names.plural ??= '';
  names.kind ??= '';
  if ((names.singular ?? '') === '') names.singular = names.kind.toLowerCase();
  if ((names.listKind ?? '') === '' && names.kind !== '') names.listKind = `${names.kind}List`;
  spec.conversion ??= { strategy: 'None' };
  const { service } = spec.conversion.webhook?.clientConfig ?? {};
  if (service !== undefined) service.port ??= 443;
}

export function storageVersionOf({ spec }: CustomResourceDefinition): string {
  return spec.versions.find((version) => version.storage)?.name ?? spec.versions[0]?.name ?? '';
}

export function isCrdEstablished({ status }: CustomResourceDefinition): boolean {
  return conditionOf(status?.conditions, 'Established') === 'True';
}

function conditionOf(conditions: readonly CrdCondition[] | undefined, type: string): string | undefined {
  return conditions?.find((condition) => condition.type === type)?.status;
}

/** Sets the status that the server gives a definition. `others` has the names of the other definitions in its group. */
export function acceptCrdNames(
  definition: CustomResourceDefinition,
  others: readonly TakenCrdNames[],
  now: string,
): void {
  const { spec } = definition;
  const status = { ...definition.status };
  const conflict = conflictOf(spec.names, others);
  const names: CrdCondition =
    conflict === undefined
      ? { type: 'NamesAccepted', status: 'True', reason: 'NoConflicts', message: 'no conflicts found' }
      : { type: 'NamesAccepted', status: 'False', reason: conflict.reason, message: conflict.message };
  let conditions = withCondition(status.conditions, names, now);
  const wasEstablished = conditionOf(status.conditions, 'Established') === 'True';
  if (conflict === undefined) {
    status.acceptedNames = { ...spec.names };
    const established = {
      type: 'Established',
      status: 'True',
      reason: 'InitialNamesAccepted',
      message: 'the initial names have been accepted',
    };
    conditions = withCondition(conditions, established, now);
  } else if (!wasEstablished) {
    status.acceptedNames ??= { plural: '', kind: '' };
    const refused = {
      type: 'Established',
      status: 'False',
      reason: 'NotAccepted',
      message: 'not all names are accepted',
    };
    conditions = withCondition(conditions, refused, now);
  }
  const storage = storageVersionOf(definition);
  const stored = status.storedVersions ?? [];
  status.storedVersions = stored.includes(storage) ? stored : [...stored, storage];
  status.conditions = conditions;
  definition.status = status;
}

/** Adds the cleanup finalizer and the Terminating condition to a deleted definition. */
export function markCrdTerminating(definition: CustomResourceDefinition, now: string): void {
  const { finalizers = [] } = definition.metadata;
  if (!finalizers.includes(DEFINITION_CLEANUP_FINALIZER))
    definition.metadata.finalizers = [...finalizers, DEFINITION_CLEANUP_FINALIZER];
  const condition = {
    type: 'Terminating',
    status: 'True',
    reason: 'InstanceDeletionPending',
    message: 'CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon',
  };
  const conditions = withCondition(definition.status?.conditions, condition, now);
  definition.status = { ...definition.status, conditions };
}

export interface TakenCrdNames {
  plural: string;
  singular: string;
  shortNames: readonly string[];
  kind: string;
  listKind: string;
}

/**
 * Finds a name conflict within the group. Plural, singular and short names share one namespace; kinds and list kinds
 * share another.
 */
function conflictOf(
  names: CrdNames,
  others: readonly TakenCrdNames[],
): { reason: string; message: string } | undefined {
  const resources = new Set(others.flatMap((other) => [other.plural, other.singular, ...other.shortNames]));
  const kinds = new Set(others.flatMap((other) => [other.kind, other.listKind]));
  const found: [string, string][] = [];
  const check = (reason: string, name: string | undefined, taken: ReadonlySet<string>): void => {
    if (name !== undefined && name !== '' && taken.has(name)) found.push([reason, `"${name}" is already in use`]);
  };
  check('PluralConflict', names.plural, resources);
  check('SingularConflict', names.singular, resources);
  for (const short of names.shortNames ?? []) check('ShortNamesConflict', short, resources);
  check('KindConflict', names.kind, kinds);
  check('ListKindConflict', names.listKind, kinds);
  // If there are several name conflicts, the condition reports only the last, as in Kubernetes.
  const shown = found.at(-1);
  return shown === undefined ? undefined : { reason: shown[0], message: shown[1] };
}
