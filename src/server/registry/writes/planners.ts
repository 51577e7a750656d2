/** Selects the planner for a `Write` by its verb and subresource, after checking the permission. */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { PODS } from '#src/api/resources.ts';
import type { Identity, Patch, Write, WriteOptions } from '#src/client/client.ts';
import { applyPatch, subresourceBodyType } from './apply-patch.ts';
import { planPodBinding } from './binding.ts';
import type { RegistryCore } from '../core.ts';
import { planObjectCreate } from './create.ts';
import { planObjectDelete } from './delete.ts';
import { planEviction } from './eviction.ts';
import { planObjectUpdate } from './patch.ts';
import type { ApiWritePlanner, ApiWriteTarget, RegistryWriteRequest } from './plan.ts';
import type { NamedObject } from '../reads/raw.ts';
import { badRequest } from '../refusals.ts';
import { planScaleWrite, toScaleSubresource } from './scale.ts';
import { requireKind, requireVerb } from '../served-kinds.ts';
import {
  planCreateOnMissingObject,
  planServerSideApply,
  requireBodyNameMatchesUrl,
  type WithCreatePermission,
} from './server-side-apply.ts';

/** Checks a permission. @throws ApiError 403 if the identity does not have it. */
export type RequirePermission = (
  kind: ApiKind,
  verb: string,
  place: {
    namespace?: string | undefined;
    name?: string | undefined;
    subresource?: string | undefined;
    selectedNode?: string | undefined;
  },
) => void;

/** Checks the permission for a write, and returns its planner. @throws ApiError. */
export type ApiWritePlannerFactory = (write: Write, options: WriteOptions) => ApiWritePlanner;

export function createApiWritePlannerFactory(
  core: RegistryCore,
  identity: Identity,
  require: RequirePermission,
): ApiWritePlannerFactory {
  return (write, options) => {
    const kind = requireKind(core, 'resource' in write ? write.resource : PODS);
    const { namespace, name, subresource } = placeOf(write);
    const asked: RegistryWriteRequest = { kind, namespace, name, subresource, identity, options };
    // The kind's verbs are checked only for the object itself; a subresource was already resolved earlier.
    if (subresource === '') requireVerb(kind, write.verb as 'create' | 'update' | 'patch' | 'delete');
    require(kind, write.verb === 'bind' || write.verb === 'evict' ? 'create' : write.verb, asked);
    const creating: WithCreatePermission = (planner) => (view) => {
      require(kind, 'create', asked);
      return planner(view);
    };
    switch (write.verb) {
      case 'create':
        // A kind without `get`, such as a review, is only answered and never stored.
        requireVerb(kind, 'get');
        return planObjectCreate(core, asked, write.object);
      case 'update':
        return planPut(core, asked, write.object, creating);
      case 'patch':
        return planPatch(core, asked, write.patch, creating);
      case 'delete':
        return planObjectDelete(core, { ...asked, options: { ...options, ...write.options } });
      case 'bind':
        return planPodBinding(core, asked, write);
      case 'evict':
        return planEviction(core, asked, write.eviction);
    }
  };
}

/** Returns the target of a write. The name of a new object is '' here, since it may be generated later. */
function placeOf(write: Write): ApiWriteTarget & { subresource: string } {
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

function planPut(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  object: KubeObject,
  creating: WithCreatePermission,
): ApiWritePlanner {
  const { kind, name, subresource } = asked;
  const wanted = { ...object, metadata: { ...object.metadata } } as NamedObject;
  // This check precedes the lookup, so that a body with a different name is rejected as such, even if the object in the
  // URL does not exist.
  requireBodyNameMatchesUrl(wanted.metadata.name ?? '', name);
  if (subresource === 'scale') return planScaleWrite(core, asked, () => ({ object, warnings: [] }), {});
  const mayCreate = subresource === '' && kind.allowCreateOnUpdate && (wanted.metadata.resourceVersion ?? '') === '';
  return planObjectUpdate(core, asked, {
    produce: () => ({ object: wanted, warnings: [] }),
    isPut: true,
    ...(mayCreate
      ? { createInstead: creating(planCreateOnMissingObject(core, asked, object, { sent: object, isApply: false })) }
      : {}),
  });
}

function planPatch(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  patch: Patch,
  creating: WithCreatePermission,
): ApiWritePlanner {
  if (patch.type === 'apply') return planServerSideApply(core, asked, patch, creating);
  const { kind, subresource = '' } = asked;
  const type = subresourceBodyType(kind, subresource);
  if (subresource === 'scale')
    return planScaleWrite(core, asked, (current) => applyPatch(type, toScaleSubresource(current, kind), patch), {});
  return planObjectUpdate(core, asked, { produce: (current) => applyPatch(type, current, patch) });
}
