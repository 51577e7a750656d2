/**
 * The way of every write through the registry. create.ts, patch.ts and delete.ts say how their draft begins; the stages
 * below lead it to the plan that commit.ts proposes.
 * Owns: the order of the stages, which is that of kube-apiserver.
 * Read next: admission/admission.ts, strategy.ts, metadata.ts, commit.ts.
 */
import type { StatusCause } from '#src/api/api-error.ts';
import { applyDefaults } from '#src/api/defaults.ts';
import { deepEqual } from '#src/api/object.ts';
import { invalid, validateCreate, validateFields, validateNewMetadata, validateUpdate } from '#src/api/validation.ts';
import { mutate, validate } from './admission/admission.ts';
import { isPodKind, type Draft } from './admission/attributes.ts';
import { compareFields, likenessOfNew, recordManagers, countGeneration } from './metadata.ts';
import { judgeApiService } from './api-services.ts';
import { judgeDefinition } from './namespaces.ts';
import { encode, isWritten } from './commit.ts';
import type { Plan } from './plan.ts';
import { type NamedObject, objectOf } from './raw.ts';
import { allocateAddresses, isServiceKind } from './services.ts';
import { betweenStages, type RegistryCore } from './core.ts';
import { prepareForCreate, prepareForUpdate } from './strategy.ts';
import type { Kind } from '#src/api/kinds.ts';
import type {
  DeviceClass,
  DeviceSelector,
  ResourceClaim,
  ResourceClaimSpec,
  ResourceClaimTemplate,
} from '#src/api/objects/devices.ts';
import { Causes } from '#src/api/validation/causes.ts';
import { NAMESPACES } from '#src/api/resources.ts';
import { compileSelector, SELECTOR_LENGTH_MAX, compile, type CelType, type ObjectType } from '#src/api/cel/cel.ts';
import { requireKind, objectKey, type ServedKinds } from './keys.ts';
import { findType, typeOf, type FieldFacts } from '#src/api/facts/facts.ts';
import type { ExpressionWarning, ValidatingAdmissionPolicy, Variable } from '#src/api/objects/admission.ts';
import { celName } from '#src/api/custom/rules.ts';
import type { StoreView } from '#src/base/store/view.ts';

/**
 * Checks the expressions of a ValidatingAdmissionPolicy against the kinds that its rules name and writes the result into its
 * status, so that a misspelt field is found when the policy is written. Source: Kubernetes 1.36
 * policy/validating/typechecking.go.
 */

/** Kinds that are checked for one policy, as in Kubernetes. */
const KINDS_MAX = 10;

/** Scalars with one type in CEL. Others have another type there, or several: only evaluation can judge them. */
const SCALARS: Record<string, CelType> = {
  string: 'string',
  boolean: 'bool',
  int32: 'int',
  int64: 'int',
  double: 'double',
};

/** Sets status.observedGeneration and status.typeChecking in place. It leaves objects of other kinds alone. */
function checkPolicyTypes(kinds: ServedKinds, kind: Kind, object: NamedObject): void {
  if (kind.resource !== 'validatingadmissionpolicies' || kind.group !== 'admissionregistration.k8s.io') return;
  const policy = object as NamedObject & ValidatingAdmissionPolicy;
  const expressionWarnings = warningsOf(kinds, policy);
  policy.status = {
    ...policy.status,
    observedGeneration: policy.metadata.generation ?? 1,
    typeChecking: expressionWarnings.length === 0 ? {} : { expressionWarnings },
  };
}

function warningsOf(kinds: ServedKinds, { spec = {} }: ValidatingAdmissionPolicy): ExpressionWarning[] {
  const checked = checkedKinds(kinds, spec.matchConstraints?.resourceRules ?? []);
  const types = new Map<string, CelType>();
  const params = kinds.of(spec.paramKind?.apiVersion ?? '', spec.paramKind?.kind ?? '');
  const scopes = checked.map((kind) => {
    const object = typeOfStruct(kind.typeName, types);
    const known: Record<string, CelType> = {
      object,
      oldObject: object,
      params: params === undefined || params.custom !== undefined ? 'dyn' : typeOfStruct(params.typeName, types),
      request: 'dyn',
      namespaceObject: 'dyn',
      authorizer: 'dyn',
    };
    return { kind, variables: { ...known, variables: typeOfVariables(spec.variables ?? [], known) } };
  });
  const found = (spec.validations ?? []).flatMap(({ expression, messageExpression }, i): [string, string][] => [
    [`spec.validations[${i}].expression`, expression],
    [`spec.validations[${i}].messageExpression`, messageExpression ?? ''],
  ]);
  return found.flatMap(([fieldRef, expression]) => {
    if (expression.trim() === '') return [];
    const warnings = scopes.flatMap(({ kind, variables }) => {
      const compiled = compile(expression, { variables });
      if (compiled.ok) return [];
      const { apiVersion, group, kind: name } = kind;
      const shown = `${group === '' ? `/${apiVersion}` : apiVersion}, Kind=${name}`;
      return `${shown}: ${compiled.errors.map(({ text }) => text).join('\n')}\n`;
    });
    return warnings.length === 0 ? [] : [{ fieldRef, warning: warnings.join('\n') }];
  });
}

/** The kinds that the rules name; a rule with `*` names none. */
function checkedKinds(
  kinds: ServedKinds,
  rules: readonly { apiGroups?: string[]; apiVersions?: string[]; resources?: string[] }[],
): Kind[] {
  const found = new Set<Kind>();
  for (const { apiGroups = [], apiVersions = [], resources = [] } of rules) {
    if ([...apiGroups, ...apiVersions].some((name) => name.includes('*'))) continue;
    for (const kind of kinds.all()) {
      const isNamed = apiGroups.includes(kind.group) && apiVersions.includes(kind.version);
      if (isNamed && resources.includes(kind.resource) && kind.custom === undefined) found.add(kind);
    }
  }
  return [...found].slice(0, KINDS_MAX);
}

/** A variable may use the variables before it. */
function typeOfVariables(variables: readonly Variable[], known: Readonly<Record<string, CelType>>): ObjectType {
  const fields = new Map<string, { type: CelType; property: string }>();
  const type = { typeName: 'kubernetes.variables', fields };
  for (const { name, expression } of variables) {
    const compiled = compile(expression, { variables: { ...known, variables: type } });
    fields.set(name, { type: compiled.ok ? compiled.program.resultType : 'dyn', property: name });
  }
  return type;
}

function typeOfStruct(name: string, known: Map<string, CelType>): CelType {
  const ready = known.get(name);
  if (ready !== undefined) return ready;
  // A type that contains itself is expanded once.
  known.set(name, 'dyn');
  const fields = new Map<string, { type: CelType; property: string }>();
  for (const field of typeOf(name).fields) {
    const entry = { type: typeOfField(field, known), property: field.name };
    // At evaluation the object has no declared type, and a reserved word such as `namespace` needs no escaping.
    for (const called of [celName(field.name), field.name]) if (called !== undefined) fields.set(called, entry);
  }
  const type = { typeName: name, fields };
  known.set(name, type);
  return type;
}

function typeOfField({ type, shape }: FieldFacts, known: Map<string, CelType>): CelType {
  const one = findType(type) === undefined ? (SCALARS[type] ?? 'dyn') : typeOfStruct(type, known);
  if (shape === 'list') return { list: one };
  if (shape === 'map') return { map: ['string', one] };
  return shape === 'mapOfLists' ? { map: ['string', { list: one }] } : one;
}

/**
 * Rules of resource.k8s.io beyond those of the type table: CEL selectors must compile, and adminAccess needs a permitted
 * namespace.
 */

/** The label of a namespace whose claims may have `adminAccess` (KEP-5018). */
const ADMIN_ACCESS = 'resource.kubernetes.io/admin-access';

/** Judges only the changed fields, and nothing for other kinds. */
function judgeDevices(
  { core, view, kind }: { core: RegistryCore; view: StoreView; kind: Kind },
  object: NamedObject,
  current: NamedObject | undefined,
): StatusCause[] {
  if (kind.group !== 'resource.k8s.io' || kind.custom !== undefined) return [];
  const specOf = (one: NamedObject | undefined): unknown => (one as { spec?: unknown } | undefined)?.spec;
  if (deepEqual(specOf(object), specOf(current))) return [];
  const causes = new Causes();
  if (kind.kind === 'DeviceClass') judgeSelectors(causes, 'spec.selectors', (object as DeviceClass).spec?.selectors);
  const claim =
    kind.kind === 'ResourceClaim'
      ? { field: 'spec', spec: (object as ResourceClaim).spec }
      : kind.kind === 'ResourceClaimTemplate'
        ? { field: 'spec.spec', spec: (object as ResourceClaimTemplate).spec?.spec }
        : undefined;
  if (claim?.spec !== undefined) {
    const isAdmin = (): boolean => {
      const namespaces = requireKind(core, NAMESPACES);
      const value = view.get(objectKey(namespaces, undefined, object.metadata.namespace ?? ''));
      return value !== undefined && objectOf(namespaces, value).metadata.labels?.[ADMIN_ACCESS] === 'true';
    };
    judgeClaim(causes, claim.field, claim.spec, isAdmin);
  }
  return causes.list;
}

function judgeClaim(causes: Causes, field: string, spec: ResourceClaimSpec, isAdmin: () => boolean): void {
  for (const [index, { exactly, firstAvailable = [] }] of (spec.devices?.requests ?? []).entries()) {
    const at = `${field}.devices.requests[${index}]`;
    judgeSelectors(causes, `${at}.exactly.selectors`, exactly?.selectors);
    if (exactly?.adminAccess === true && !isAdmin())
      causes.forbidden(
        `${at}.exactly.adminAccess`,
        `admin access to devices requires the \`${ADMIN_ACCESS}: true\` label on the containing namespace`,
      );
    for (const [place, { selectors }] of firstAvailable.entries())
      judgeSelectors(causes, `${at}.firstAvailable[${place}].selectors`, selectors);
  }
}

function judgeSelectors(causes: Causes, field: string, selectors: readonly DeviceSelector[] = []): void {
  for (const [index, { cel }] of selectors.entries()) {
    const at = `${field}[${index}].cel.expression`;
    const expression = cel?.expression ?? '';
    if (expression === '') continue;
    if (expression.length > SELECTOR_LENGTH_MAX) {
      causes.tooLong(at, SELECTOR_LENGTH_MAX);
      continue;
    }
    const compiled = compileSelector(expression);
    if (!compiled.ok)
      causes.invalid(at, expression, `compilation failed: ${compiled.errors.map(({ text }) => text).join('\n')}`);
  }
}

/** A stage returns a promise only when it must wait, so that most writes are planned synchronously. @throws ApiError. */
type Stage = (draft: Draft) => void | Promise<void>;

const STAGES: readonly Stage[] = [
  fillDefaults,
  mutate,
  applyStrategy,
  judge,
  // Two stages of about equal length.
  compareFields,
  recordManagers,
  admit,
];

/** A deletion has no new object that could be prepared, judged or managed. */
const DELETION_STAGES: readonly Stage[] = [mutate, admit];

/** The plan of a draft, from the stage `from` on. @throws ApiError. */
export function planWrite(draft: Draft, from = 0): Plan | Promise<Plan> {
  const stages = draft.operation === 'DELETE' ? DELETION_STAGES : STAGES;
  for (let at = from; at < stages.length; at += 1) {
    const waiting = stages[at]!(draft) ?? betweenStages(draft.core.clock, draft.bytes);
    if (waiting !== undefined) return waiting.then(() => planWrite(draft, at + 1));
  }
  return encode(draft);
}

function fillDefaults({ kind, result }: Draft): void {
  applyDefaults(kind, result);
}

/** After mutating admission: what a LimitRange gives a Pod counts for its quality of service. */
function applyStrategy(draft: Draft): void {
  const { core, view, kind, result, old, identity, subresource } = draft;
  const request = { identity, nowMs: core.clock.wallMs(), subresource };
  if (old === undefined) {
    prepareForCreate(kind, result, request);
    return;
  }
  prepareForUpdate(kind, result, old, request);
  if (isServiceKind(kind) && subresource === '')
    draft.allocation = allocateAddresses({ core, view, kind }, result, old);
  // The node is not something that the Pod's owner has asked for.
  if (subresource !== 'binding') countGeneration(kind, result, old);
}

/** The rules of the kind. @throws ApiError 422 with all that is wrong. */
function judge(draft: Draft): void {
  const { core, view, kind, result, old } = draft;
  const causes = [
    ...(old === undefined ? judgeNew(draft) : validateUpdate(kind, result, old, draft.subresource)),
    ...judgeDefinition({ core, view, kind, isChecked: draft.isChecked === true }, result, old),
    ...judgeApiService(core, kind, result),
    ...judgeDevices({ core, view, kind }, result, old),
  ];
  if (isFromOutside(draft))
    causes.push(...validateFields(kind, result, { current: old, subresource: draft.subresource, known: causes }));
  if (causes.length > 0) throw invalid(kind, draft.name, causes);
  if (draft.subresource === '') checkPolicyTypes(core.kinds, kind, result);
}

/** Controllers, nodes, the federation and the other parts of Kontiki. */
const OWN_WRITER = /^system:(?!serviceaccount:|anonymous$)/;

/**
 * The tables of field rules judge what enters the cluster. Its own parts make objects from stored ones, which a release with fewer
 * rules may have accepted: the Pods of an old template, the objects of a backup, the mirror of a Pod that runs already.
 */
function isFromOutside({ identity, isChecked }: Draft): boolean {
  return isChecked !== true && !OWN_WRITER.test(identity.user);
}

/** The rules of Pods look at the spec alone: they are not asked again about one that the last new Pod had. */
function judgeNew(draft: Draft): StatusCause[] {
  const { core, kind, result } = draft;
  if (draft.isChecked === true) return validateNewMetadata(kind, result);
  if (isPodKind(kind)) draft.likeness = likenessOfNew(draft);
  const isKnown = draft.likeness !== undefined && core.alike.isKnown(kind, draft.likeness);
  return isKnown ? validateNewMetadata(kind, result) : validateCreate(kind, result);
}

/** Validating admission; what its plugins want to hold or to count becomes part of the transaction. */
function admit(draft: Draft): void | Promise<void> {
  return validate(draft, draft, isWritten(draft));
}
