/** apiextensions.k8s.io/v1 CustomResourceDefinition: its shape, its defaults, and the acceptance of its names. */
import { withCondition, type ConditionLike, type KubeObject, type ObjectMeta } from '#src/api/object.ts';
import type { JsonSchema } from './prune.ts';
import type { ReviewVersion } from '#src/api/review-versions.ts';

export interface DefinitionNames {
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

export interface DefinitionVersion {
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

interface WebhookConversion {
  clientConfig?: {
    url?: string;
    service?: { namespace: string; name: string; path?: string; port?: number };
    caBundle?: string;
  };
  conversionReviewVersions: string[];
}

export interface DefinitionCondition extends ConditionLike {
  reason?: string;
  message?: string;
}

export interface Definition extends KubeObject {
  metadata: ObjectMeta;
  spec: {
    group: string;
    names: DefinitionNames;
    scope: string;
    versions: DefinitionVersion[];
    conversion?: { strategy: string; webhook?: WebhookConversion };
    preserveUnknownFields?: boolean;
  };
  status?: {
    conditions?: DefinitionCondition[];
    acceptedNames?: DefinitionNames;
    storedVersions?: string[];
  };
}

/** This finalizer stays until the objects of a deleted definition are gone. */
export const CLEANUP_FINALIZER = 'customresourcecleanup.apiextensions.k8s.io';

export function isDefinitionKind(kind: { group: string; resource: string }): boolean {
  return kind.group === 'apiextensions.k8s.io' && kind.resource === 'customresourcedefinitions';
}

/** Changes the definition in place. It adds the fields that are plain structs in Go, even if the user left them out. */
export function defaultDefinition(definition: Definition): void {
  const given = definition as Partial<Definition>;
  given.spec ??= {} as Definition['spec'];
  const { spec } = definition;
  const blank = spec as Partial<Definition['spec']>;
  blank.group ??= '';
  blank.scope ??= '';
  blank.versions ??= [];
  blank.names ??= {} as DefinitionNames;
  const { names } = spec;
  names.plural ??= '';
  names.kind ??= '';
  if ((names.singular ?? '') === '') names.singular = names.kind.toLowerCase();
  if ((names.listKind ?? '') === '' && names.kind !== '') names.listKind = `${names.kind}List`;
  spec.conversion ??= { strategy: 'None' };
  const { service } = spec.conversion.webhook?.clientConfig ?? {};
  if (service !== undefined) service.port ??= 443;
}

export function storageVersionOf({ spec }: Definition): string {
  return spec.versions.find((version) => version.storage)?.name ?? spec.versions[0]?.name ?? '';
}

export function isEstablished({ status }: Definition): boolean {
  return conditionOf(status?.conditions, 'Established') === 'True';
}

function conditionOf(conditions: readonly DefinitionCondition[] | undefined, type: string): string | undefined {
  return conditions?.find((condition) => condition.type === type)?.status;
}

/** Sets the status that the server gives a definition. `taken` has the names of the other definitions in its group. */
export function acceptDefinition(definition: Definition, others: readonly TakenNames[], now: string): void {
  const { spec, metadata } = definition;
  const status = { ...definition.status };
  const conflict = conflictOf(spec.names, others);
  const names: DefinitionCondition =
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
  if (metadata.deletionTimestamp === undefined && !(metadata.finalizers ?? []).includes(CLEANUP_FINALIZER)) {
    metadata.finalizers = [...(metadata.finalizers ?? []), CLEANUP_FINALIZER];
  }
}

/** The condition that a deleted definition has while its objects go. */
export function withTerminating(definition: Definition, now: string): void {
  const condition = {
    type: 'Terminating',
    status: 'True',
    reason: 'InstanceDeletionPending',
    message: 'CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon',
  };
  const conditions = withCondition(definition.status?.conditions, condition, now);
  definition.status = { ...definition.status, conditions };
}

export interface TakenNames {
  plural: string;
  singular: string;
  shortNames: readonly string[];
  kind: string;
  listKind: string;
}

/** A name must be unique in its group. Plural, singular and short names share one set, kinds and list kinds another. */
function conflictOf(
  names: DefinitionNames,
  others: readonly TakenNames[],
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
  // The condition shows the last conflict, as in Kubernetes.
  const shown = found.at(-1);
  return shown === undefined ? undefined : { reason: shown[0], message: shown[1] };
}

// Conversion of custom resources by a webhook: the question, the checks of its answer, and the results that are kept.

/** An object has another version and is not converted yet. The registry catches this and calls the webhook. */
export class ConversionNeeded extends Error {
  override readonly name = 'ConversionNeeded';
  readonly stored: KubeObject;
  readonly conversion: Conversion;
  /** The key under which the result will be looked up. */
  readonly key: string;

  constructor(stored: KubeObject, conversion: Conversion, key: string) {
    super(`${stored.metadata?.name ?? ''} is stored as ${stored.apiVersion ?? ''}, wanted as ${conversion.apiVersion}`);
    this.stored = stored;
    this.conversion = conversion;
    this.key = key;
  }
}

/** Conversions that are kept for writes that are planned again. Each may be large, and one write may need a few. */
export const CONVERTED_MAX = 64;

/** The results of the webhook for one version of one definition. */
export class Conversion {
  readonly webhook: WebhookConversion;
  /** The target version of the conversion. */
  readonly apiVersion: string;
  readonly storedVersion: string;
  readonly #converted = new Map<string, KubeObject>();

  constructor(of: { webhook: WebhookConversion; apiVersion: string; storedVersion: string }) {
    this.webhook = of.webhook;
    this.apiVersion = of.apiVersion;
    this.storedVersion = of.storedVersion;
  }

  /** @throws ConversionNeeded */
  of(stored: KubeObject): KubeObject {
    if (stored.apiVersion === this.apiVersion) return stored;
    return this.#known(stored, keyOf(stored));
  }

  /** For an object that will be written: only its content identifies it. @throws ConversionNeeded */
  ofWritten(object: KubeObject): KubeObject {
    if (object.apiVersion === this.apiVersion) return object;
    const { labels, annotations } = object.metadata ?? {};
    const known = this.#known(object, JSON.stringify({ ...object, metadata: { labels, annotations } }));
    // A write that is planned again has another uid, and maybe another name.
    const { labels: _labels, annotations: _annotations, ...own } = object.metadata ?? {};
    const { labels: newLabels, annotations: newAnnotations } = known.metadata ?? {};
    const metadata = {
      ...own,
      ...(newLabels === undefined ? {} : { labels: newLabels }),
      ...(newAnnotations === undefined ? {} : { annotations: newAnnotations }),
    };
    return { ...known, metadata };
  }

  #known(object: KubeObject, key: string): KubeObject {
    const known = this.#converted.get(key);
    if (known === undefined) throw new ConversionNeeded(object, this, key);
    return known;
  }

  note(asked: KubeObject, converted: KubeObject, key = keyOf(asked)): void {
    this.#converted.set(key, converted);
    if (this.#converted.size > CONVERTED_MAX) this.#converted.delete(this.#converted.keys().next().value ?? '');
  }
}

function keyOf({ metadata }: KubeObject): string {
  return `${metadata?.uid ?? ''}/${metadata?.resourceVersion ?? ''}`;
}

/** A ConversionReview, the question. */
export function conversionReview(asked: Question): unknown {
  const { uid, apiVersion: desiredAPIVersion, objects } = asked;
  const head = { apiVersion: `apiextensions.k8s.io/${asked.version}`, kind: 'ConversionReview' };
  return { ...head, request: { uid, desiredAPIVersion, objects } };
}

export interface Question {
  /** The uid of the review. */
  version: ReviewVersion;
  uid: string;
  /** The version that the objects are to have. */
  apiVersion: string;
  objects: readonly KubeObject[];
}

interface Review {
  apiVersion?: unknown;
  kind?: unknown;
  response?: { uid?: unknown; convertedObjects?: unknown; result?: { status?: unknown; message?: unknown } };
}

/** The converted objects of an answer, or the problem with it. */
export function readConversionReview(
  answer: unknown,
  asked: Question,
): { objects: KubeObject[] } | { problem: string } {
  const review = (typeof answer === 'object' && answer !== null ? answer : {}) as Review;
  const { response } = review;
  // An answer in v1beta1 never had to contain these fields, and some leave them out.
  const isStrict = asked.version !== 'v1beta1';
  if (isStrict && (review.kind !== 'ConversionReview' || review.apiVersion !== 'apiextensions.k8s.io/v1')) {
    return { problem: `expected webhook response of apiextensions.k8s.io/v1, Kind=ConversionReview` };
  }
  if (response === undefined) return { problem: 'no response provided' };
  if (isStrict && response.uid !== asked.uid) return { problem: `expected response.uid="${asked.uid}"` };
  if (response.result?.status !== 'Success') {
    const message = response.result?.message;
    return {
      problem: typeof message === 'string' && message !== '' ? message : 'response.result.status is no Success',
    };
  }
  const given = Array.isArray(response.convertedObjects) ? (response.convertedObjects as unknown[]) : [];
  if (given.length !== asked.objects.length) {
    return { problem: `returned ${given.length} objects, expected ${asked.objects.length}` };
  }
  const objects: KubeObject[] = [];
  for (const [i, one] of given.entries()) {
    const before = asked.objects[i] as KubeObject;
    const judged = judgeConverted(one, before, asked.apiVersion);
    if ('problem' in judged) return { problem: `invalid converted object at index ${i}: ${judged.problem}` };
    objects.push(judged.object);
  }
  return { objects };
}

/** A webhook may change only the labels and annotations of the metadata. */
function judgeConverted(
  given: unknown,
  before: KubeObject,
  apiVersion: string,
): { object: KubeObject } | { problem: string } {
  const object = (typeof given === 'object' && given !== null ? given : {}) as KubeObject;
  if (object.apiVersion !== apiVersion) return { problem: `expected apiVersion ${apiVersion}` };
  if (object.kind !== before.kind) return { problem: `expected kind ${before.kind ?? ''}` };
  const [was, is] = [before.metadata ?? {}, object.metadata ?? {}];
  for (const field of ['name', 'namespace', 'uid'] as const) {
    if ((is[field] ?? was[field]) !== was[field]) return { problem: `metadata.${field} was changed` };
  }
  const { labels: _labels, annotations: _annotations, ...kept } = was;
  const metadata = {
    ...kept,
    ...(is.labels === undefined ? {} : { labels: is.labels }),
    ...(is.annotations === undefined ? {} : { annotations: is.annotations }),
  };
  return { object: { ...object, metadata } };
}
