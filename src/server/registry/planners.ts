/** The way from a `Write` to the plan of its transaction: permission, verb and subresource decide which one. */
import type { Kind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { PODS } from '#src/api/resources.ts';
import type { Identity, Patch, Write, WriteOptions } from '#src/client/client.ts';
import { applyPatch, bodyType } from './apply-patch.ts';
import { planBinding } from './binding.ts';
import type { RegistryCore } from './core.ts';
import { planCreate } from './create.ts';
import { planDelete } from './delete.ts';
import { planEviction } from './eviction.ts';
import { planUpdate } from './patch.ts';
import type { Asked, Place, Planner } from './plan.ts';
import type { NamedObject } from './raw.ts';
import { badRequest } from './refusals.ts';
import { planScale, scaleOf } from './scale.ts';
import { requireKind, requireVerb } from './served-kinds.ts';
import { type Creating, planApply, planCreateInstead, requireSameName } from './server-side-apply.ts';

/** @throws ApiError 403 when the identity has no permission. */
export type RequirePermission = (
  kind: Kind,
  verb: string,
  place: {
    namespace?: string | undefined;
    name?: string | undefined;
    subresource?: string | undefined;
    selectedNode?: string | undefined;
  },
) => void;

/** Checks the permission and says how the write is planned. @throws ApiError. */
export type PlannerOf = (write: Write, options: WriteOptions) => Planner;

export function plannerOf(core: RegistryCore, identity: Identity, require: RequirePermission): PlannerOf {
  return (write, options) => {
    const kind = requireKind(core, 'resource' in write ? write.resource : PODS);
    const { namespace, name, subresource } = placeOf(write);
    const asked: Asked = { kind, namespace, name, subresource, identity, options };
    // Only objects have verbs of their own; a subresource was found before.
    if (subresource === '') requireVerb(kind, write.verb as 'create' | 'update' | 'patch' | 'delete');
    require(kind, write.verb === 'bind' || write.verb === 'evict' ? 'create' : write.verb, asked);
    const creating: Creating = (planner) => (view) => {
      require(kind, 'create', asked);
      return planner(view);
    };
    switch (write.verb) {
      case 'create':
        // A kind without `get` is answered and never stored.
        requireVerb(kind, 'get');
        return planCreate(core, asked, write.object);
      case 'update':
        return planPut(core, asked, write.object, creating);
      case 'patch':
        return planPatch(core, asked, write.patch, creating);
      case 'delete':
        return planDelete(core, { ...asked, options: { ...options, ...write.options } });
      case 'bind':
        return planBinding(core, asked, write);
      case 'evict':
        return planEviction(core, asked, write.eviction);
    }
  };
}

/** A new object may get its name later: '' until then. */
function placeOf(write: Write): Place & { subresource: string } {
  switch (write.verb) {
    case 'create':
      return { namespace: write.namespace ?? write.object.metadata?.namespace, name: '', subresource: '' };
    case 'update': {
      const { namespace, name = '' } = write.name === undefined ? (write.object.metadata ?? {}) : write;
      if (name === '') throw badRequest('metadata.name is missing: an update names its object');
      return { namespace, name, subresource: write.subresource ?? '' };
    }
    case 'patch':
      return { namespace: write.namespace, name: write.name, subresource: write.subresource ?? '' };
    case 'delete':
      return { namespace: write.namespace, name: write.name, subresource: '' };
    case 'bind':
      return { namespace: write.namespace, name: write.name, subresource: 'binding' };
    case 'evict':
      return { namespace: write.namespace, name: write.name, subresource: 'eviction' };
  }
}

function planPut(core: RegistryCore, asked: Asked, object: KubeObject, creating: Creating): Planner {
  const { kind, name, subresource } = asked;
  const wanted = { ...object, metadata: { ...object.metadata } } as NamedObject;
  // This check comes before the lookup: a body with another name is refused as such, even if the object of the URL does not
  // exist.
  requireSameName(wanted.metadata.name ?? '', name);
  if (subresource === 'scale') return planScale(core, asked, () => ({ object, warnings: [] }), {});
  const mayCreate = subresource === '' && kind.allowCreateOnUpdate && (wanted.metadata.resourceVersion ?? '') === '';
  return planUpdate(core, asked, {
    produce: () => ({ object: wanted, warnings: [] }),
    isPut: true,
    ...(mayCreate
      ? { createInstead: creating(planCreateInstead(core, asked, object, { sent: object, isApply: false })) }
      : {}),
  });
}

function planPatch(core: RegistryCore, asked: Asked, patch: Patch, creating: Creating): Planner {
  if (patch.type === 'apply') return planApply(core, asked, patch, creating);
  const { kind, subresource = '' } = asked;
  const type = bodyType(kind, subresource);
  if (subresource === 'scale')
    return planScale(core, asked, (current) => applyPatch(type, scaleOf(current, kind), patch), {});
  return planUpdate(core, asked, { produce: (current) => applyPatch(type, current, patch) });
}
<<<<<<< HEAD
=======

/** PATCH application/apply-patch+yaml: server-side apply (KEP-555), which also creates. */

/** @throws ApiError 409 for fields that others manage, 400 and 422 for a configuration that cannot be read. */
function planApply(core: RegistryCore, asked: Asked, patch: Patch, creating: Creating): Planner {
  const { kind, name, subresource = '', identity, options } = asked;
  const { fieldManager, force = false } = options;
  if ((fieldManager ?? '') === '')
    throw invalid({ group: 'meta.k8s.io', kind: 'PatchOptions' }, '', [
      {
        reason: 'FieldValueRequired',
        field: 'fieldManager',
        message: 'Required value: is required for apply patch',
      },
    ]);
  const writer = { ...writerOf(core, identity, { fieldManager, subresource }), force };
  if (subresource === 'scale') return planApplyScale(core, asked, patch, writer);
  const { config, warnings } = configurationOf(asked, patch);
  requireSameName(config.metadata?.name ?? '', name);
  const created = subresource === '' ? applyConfiguration(kind, undefined, config, writer) : undefined;
  return planUpdate(core, asked, {
    isApply: true,
    produce: (current) => {
      const applied = applyConfiguration(kind, current, config, writer) as NamedObject;
      const { resourceVersion } = config.metadata ?? {};
      const object = canonical(applied, kind);
      const metadata = { ...object.metadata };
      // A configuration may require the version that it was made from.
      if (resourceVersion === undefined) delete metadata.resourceVersion;
      else metadata.resourceVersion = resourceVersion;
      return { object: { ...object, metadata }, warnings };
    },
    ...(created === undefined
      ? {}
      : {
          createInstead: creating(
            planCreateInstead(core, asked, canonical(created, kind), { sent: patch.body as KubeObject, isApply: true }),
          ),
        }),
  });
}

/** A Scale is a view of its object: its applier manages the replicas in the object. @throws ApiError. */
function planApplyScale(core: RegistryCore, asked: Asked, patch: Patch, writer: Writer & { force: boolean }): Planner {
  const { kind, name } = asked;
  const { config, warnings } = configurationOf({ ...asked, kind: scaleKind(kind) }, patch);
  requireSameName(config.metadata?.name ?? '', name);
  if ((config as Partial<Scale>).spec?.replicas === undefined)
    throw invalid({ group: 'autoscaling', kind: 'Scale' }, name, [
      { reason: 'FieldValueRequired', field: 'spec.replicas', message: 'Required value' },
    ]);
  return planScale(core, asked, () => ({ object: config, warnings }), {
    isApply: true,
    write: (current, scale) => {
      const { metadata } = withScale(kind, current, scale);
      const applied = applyConfiguration(kind, current, replicasOf(kind, scale), writer);
      const { managedFields } = applied.metadata ?? {};
      return { ...canonical(applied, kind), metadata: withManagedFields(metadata, managedFields) };
    },
  });
}

/** The kind with the type of a Scale, since that is the type of the body. */
function scaleKind(kind: Kind): Kind {
  const { custom: _other, ...rest } = kind;
  const [group, version] = ['autoscaling', 'v1'];
  const type = { kind: 'Scale', apiVersion: `${group}/${version}`, typeName: `io.k8s.api.${group}.${version}.Scale` };
  return { ...rest, ...type, group, version };
}

/** Brings the object into the form of a decoded body: a configuration may name empty fields that JSON leaves out. */
function canonical(object: KubeObject, kind: Kind): NamedObject {
  return decodeKind(object, kind, { fieldValidation: 'Ignore' }).object as unknown as NamedObject;
}

function configurationOf({ kind, name, namespace }: Asked, patch: Patch): { config: KubeObject; warnings: string[] } {
  requireTyped(kind, { name, namespace }, patch.body);
  const { object, warnings } = decodeKind(patch.body, kind, {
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

/** @throws ApiError 500 without a `reason`, as in Kubernetes. */
function requireTyped(kind: Kind, at: { name: string; namespace: string | undefined }, body: unknown): void {
  const problems = typedProblems(body, kind);
  if (problems.length === 0) return;
  const { group, version } = kind;
  const where = `${at.namespace === undefined ? '' : `${at.namespace}/`}${at.name}; ${group}/${version}, Kind=${kind.kind}`;
  const text =
    problems.length === 1 ? problems[0] : ['errors:', ...problems.map((problem) => `  ${problem}`)].join('\n');
  throw new ApiError(500, '', `failed to create typed patch object (${where}): ${text}`);
}
>>>>>>> 0b4365e6 (api: field ownership and webhook replies follow Kubernetes in more cases)
