/** PATCH application/apply-patch+yaml: server-side apply (KEP-555), which also creates. */
import { ApiError } from '#src/api/api-error.ts';
import { decodeObjectOfKind } from '#src/api/decode.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { type FieldManagerIdentity, serverSideApply } from '#src/api/managed-fields/managed-fields.ts';
import { validateApplyConfiguration } from '#src/api/managed-fields/typed.ts';
import type { KubeObject } from '#src/api/object.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import type { Patch } from '#src/client/client.ts';
import type { RegistryCore } from '../core.ts';
import { planObjectCreate } from './create.ts';
import { plannerFromSteps } from './large-writes.ts';
import { managedFieldsWriterOf } from './managers.ts';
import { withManagedFields } from './metadata.ts';
import { planObjectUpdate } from './patch.ts';
import type { ApiWritePlanner, RegistryWriteRequest } from './plan.ts';
import type { NamedObject } from '../reads/raw.ts';
import { badRequest, conflictError } from '../refusals.ts';
import { applyScaleToObject, planScaleWrite, scaleAsPartialObject, scaleKind, type ScaleSubresource } from './scale.ts';

/** Wraps the planner for an update or apply that finds no object, so that it also requires the verb `create`. */
export type WithCreatePermission = (planner: ApiWritePlanner) => ApiWritePlanner;

/** Plans a PUT or an apply that finds no object. `sent` is the body as it was received. */
export function planCreateOnMissingObject(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  object: KubeObject,
  { sent, isApply }: { sent: KubeObject; isApply: boolean },
): ApiWritePlanner {
  const { kind, name } = asked;
  const { resourceVersion: _ofAnother, ...metadata } = object.metadata ?? {};
  const create = planObjectCreate(core, asked, { ...object, metadata }, { isApply });
  return (view) => {
    // Controllers send the uid so that an object which was deleted in the meantime is not recreated.
    const uid = sent.metadata?.uid ?? '';
    if (uid !== '')
      throw conflictError(
        kind,
        name,
        `uid mismatch: the provided object specified uid ${uid}, and no existing object was found`,
      );
    if ((sent.metadata?.name ?? '') === '')
      throw badRequest(`the name of the object (${name} based on URL) was undeterminable: name must be provided`);
    return create(view);
  };
}

/** Requires the name in the body to match the name in the URL. @throws ApiError 400. */
export function requireBodyNameMatchesUrl(sent: string, asked: string): void {
  if (sent !== '' && sent !== asked)
    throw badRequest(`the name of the object (${sent}) does not match the name on the URL (${asked})`);
}

/**
 * Plans a server-side apply. @throws ApiError 409 for fields that others manage, 400 and 422 for a configuration that
 * cannot be read.
 */
export function planServerSideApply(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  patch: Patch,
  creating: WithCreatePermission,
): ApiWritePlanner {
  const { subresource = '', identity, options } = asked;
  const { fieldManager, force = false } = options;
  if ((fieldManager ?? '') === '')
    throw invalidObjectError({ group: 'meta.k8s.io', kind: 'PatchOptions' }, '', [
      {
        reason: 'FieldValueRequired',
        field: 'fieldManager',
        message: 'Required value: is required for apply patch',
      },
    ]);
  const writer = { ...managedFieldsWriterOf(core, identity, { fieldManager, subresource }), force };
  if (subresource === 'scale') return planApplyScale(core, asked, patch, writer);
  return plannerFromSteps(core.clock, options.bodyBytes, prepareApply(core, asked, { patch, writer, creating }));
}

/** Reads the configuration and builds its planner. It yields after each pass over the whole configuration. */
function* prepareApply(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  {
    patch,
    writer,
    creating,
  }: { patch: Patch; writer: FieldManagerIdentity & { force: boolean }; creating: WithCreatePermission },
): Generator<void, ApiWritePlanner> {
  const { kind, name, subresource = '' } = asked;
  requireTyped(asked, patch.body);
  yield;
  const { config, warnings } = configurationOf(asked, patch);
  requireBodyNameMatchesUrl(config.metadata?.name ?? '', name);
  yield;
  const applied = subresource === '' ? serverSideApply(kind, undefined, config, writer) : undefined;
  yield;
  const created = applied && canonical(applied, kind);
  yield;
  return planObjectUpdate(core, asked, {
    isApply: true,
    produce: (current) => {
      const merged = serverSideApply(kind, current, config, writer) as NamedObject;
      const { resourceVersion } = config.metadata ?? {};
      const object = canonical(merged, kind, current);
      const metadata = { ...object.metadata };
      // An apply configuration may include a resourceVersion as a precondition.
      if (resourceVersion === undefined) delete metadata.resourceVersion;
      else metadata.resourceVersion = resourceVersion;
      return { object: { ...object, metadata }, warnings };
    },
    ...(created === undefined
      ? {}
      : {
          createInstead: creating(
            planCreateOnMissingObject(core, asked, created, {
              sent: patch.body as KubeObject,
              isApply: true,
            }),
          ),
        }),
  });
}

/**
 * Plans an apply to …/scale. A Scale is a view of its object, so its applier manages the replicas in the object.
 * @throws ApiError.
 */
function planApplyScale(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  patch: Patch,
  writer: FieldManagerIdentity & { force: boolean },
): ApiWritePlanner {
  const { kind, name } = asked;
  const ofScale = { ...asked, kind: scaleKind(kind) };
  requireTyped(ofScale, patch.body);
  const { config, warnings } = configurationOf(ofScale, patch);
  requireBodyNameMatchesUrl(config.metadata?.name ?? '', name);
  if ((config as Partial<ScaleSubresource>).spec?.replicas === undefined)
    throw invalidObjectError({ group: 'autoscaling', kind: 'Scale' }, name, [
      { reason: 'FieldValueRequired', field: 'spec.replicas', message: 'Required value' },
    ]);
  return planScaleWrite(core, asked, () => ({ object: config, warnings }), {
    isApply: true,
    write: (current, scale) => {
      const { metadata } = applyScaleToObject(kind, current, scale);
      const applied = serverSideApply(kind, current, scaleAsPartialObject(kind, scale), writer);
      const { managedFields } = applied.metadata ?? {};
      return { ...canonical(applied, kind, current), metadata: withManagedFields(metadata, managedFields) };
    },
  });
}

/**
 * Normalizes the object to the form of a decoded body, since a configuration may include empty fields that JSON leaves
 * out.
 */
function canonical(object: KubeObject, kind: ApiKind, stored?: KubeObject): NamedObject {
  return decodeObjectOfKind(object, kind, { fieldValidation: 'Ignore', stored }).object as unknown as NamedObject;
}

function configurationOf(
  { kind, name, namespace }: RegistryWriteRequest,
  patch: Patch,
): { config: KubeObject; warnings: string[] } {
  const { object, warnings } = decodeObjectOfKind(patch.body, kind, {
    fieldValidation: patch.fieldValidation ?? 'Ignore',
    asGiven: true,
    ...(patch.duplicates === undefined ? {} : { duplicates: patch.duplicates }),
  });
  const config = object as KubeObject;
  if ((config.metadata?.managedFields ?? []).length > 0) throw badRequest('metadata.managedFields must be nil');
  if (config.apiVersion !== kind.apiVersion || config.kind !== kind.kind) {
    throw badRequest(
      `the configuration is ${String(config.apiVersion)} ${String(config.kind)}, the URL names ${kind.apiVersion} ${kind.kind}; apiVersion and kind are needed`,
    );
  }
  const metadata = { ...config.metadata, name: config.metadata?.name ?? name };
  if (kind.namespaced && metadata.namespace === undefined && namespace !== undefined) metadata.namespace = namespace;
  return { config: { ...config, metadata }, warnings };
}

/** Requires the body to match the kind's field types. @throws ApiError 500 without a `reason`, as in Kubernetes. */
function requireTyped({ kind, name, namespace }: RegistryWriteRequest, body: unknown): void {
  const problems = validateApplyConfiguration(body, kind);
  if (problems.length === 0) return;
  const { group, version } = kind;
  const where = `${namespace === undefined ? '' : `${namespace}/`}${name}; ${group}/${version}, Kind=${kind.kind}`;
  const text =
    problems.length === 1 ? problems[0] : ['errors:', ...problems.map((problem) => `  ${problem}`)].join('\n');
  throw new ApiError(500, '', `failed to create typed patch object (${where}): ${text}`);
}
