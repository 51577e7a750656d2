/** The subresource `scale`: the replicas of an object as an autoscaling/v1 Scale, read and written. */
import type { ApiKind } from '#src/api/kinds.ts';
import { managedFieldsAfterUpdate, managersOfField, serverSideApply } from '#src/api/managed-fields/managed-fields.ts';
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import { formatLabelSelector } from '#src/api/selectors.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import { isRecord } from '#src/base/is-record.ts';
import { hasWebhooksOrPolicies, thenMaybeAsync } from '../admission/admission.ts';
import type { SubresourceBodyKind } from '../admission/attributes.ts';
import { type SubresourceAdmissionInput, runAdmissionOnBody } from './body-admission.ts';
import type { RegistryCore } from '../core.ts';
import { objectStoreKey } from '../keys.ts';
import { managedFieldsWriterOf } from './managers.ts';
import { withManagedFields } from './metadata.ts';
import type { ApiWritePlanner, RegistryWriteRequest } from './plan.ts';
import { decodeObjectAsKind, type NamedObject } from '../reads/raw.ts';
import { badRequest, notFoundError } from '../refusals.ts';
import { type ObjectUpdateSpec, planObjectUpdate } from './patch.ts';

const SCALE: SubresourceBodyKind = { group: 'autoscaling', version: 'v1', kind: 'Scale' };

export interface ScaleSubresource extends KubeObject {
  metadata: ObjectMeta;
  spec: { replicas?: number };
  status: { replicas: number; selector?: string };
}

interface Scalable {
  spec?: { replicas?: number; selector?: LabelSelector | Record<string, string> };
  status?: { replicas?: number };
}

/** autoscaling/v1 Scale of a Deployment, ReplicaSet, StatefulSet or ReplicationController, or of a custom resource. */
export function toScaleSubresource(object: NamedObject, kind?: ApiKind): ScaleSubresource {
  if (kind?.custom?.scale !== undefined) return customScaleOf(object, kind.custom.scale);
  const scalable = object as NamedObject & Scalable;
  const { name, namespace, uid, resourceVersion, creationTimestamp } = object.metadata;
  const selector = selectorText(scalable.spec?.selector);
  const metadata = { name, namespace, uid, resourceVersion, creationTimestamp };
  return {
    kind: 'Scale',
    apiVersion: 'autoscaling/v1',
    metadata: Object.fromEntries(Object.entries(metadata).filter(([, value]) => value !== undefined)),
    spec: scalable.spec?.replicas === undefined ? {} : { replicas: scalable.spec.replicas },
    status: { replicas: scalable.status?.replicas ?? 0, ...(selector === '' ? {} : { selector }) },
  };
}

type CustomScale = NonNullable<NonNullable<ApiKind['custom']>['scale']>;

function customScaleOf(object: NamedObject, paths: CustomScale): ScaleSubresource {
  const replicas = memberAt(object, paths.specReplicas);
  const current = memberAt(object, paths.statusReplicas);
  const selector = paths.labelSelector === undefined ? undefined : memberAt(object, paths.labelSelector);
  const scale = toScaleSubresource({ ...object, spec: undefined, status: undefined } as unknown as NamedObject);
  return {
    ...scale,
    spec: typeof replicas === 'number' ? { replicas } : {},
    status: {
      replicas: typeof current === 'number' ? current : 0,
      ...(typeof selector === 'string' && selector !== '' ? { selector } : {}),
    },
  };
}

function memberAt(value: unknown, path: readonly string[]): unknown {
  let found = value;
  for (const name of path) {
    if (typeof found !== 'object' || found === null || !Object.hasOwn(found, name)) return undefined;
    found = (found as Record<string, unknown>)[name];
  }
  return found;
}

/** A copy with another value at the path; missing members on the way are created. */
function withMember(value: unknown, [name, ...rest]: readonly string[], member: unknown): unknown {
  if (name === undefined) return member;
  const record = isRecord(value) ? value : {};
  return { ...record, [name]: withMember((record as Record<string, unknown>)[name], rest, member) };
}

function selectorText(selector: LabelSelector | Record<string, string> | undefined): string {
  if (selector === undefined) return '';
  const isLabelSelector = 'matchLabels' in selector || 'matchExpressions' in selector;
  return isLabelSelector
    ? formatLabelSelector(selector as LabelSelector)
    : formatLabelSelector({ matchLabels: selector as Record<string, string> });
}

/** Returns the object with the replicas that the Scale requests. @throws ApiError 422. */
export function applyScaleToObject(kind: ApiKind, object: NamedObject, wanted: KubeObject): NamedObject {
  const scale = wanted as Partial<ScaleSubresource>;
  const replicas = scale.spec?.replicas ?? 0;
  const name = object.metadata.name ?? '';
  if ((scale.metadata?.name ?? name) !== name) {
    throw badRequest(
      `the name of the object (${scale.metadata?.name ?? ''}) does not match the name on the URL (${name})`,
    );
  }
  if (!Number.isInteger(replicas) || replicas < 0) {
    throw invalidObjectError({ group: 'autoscaling', kind: 'Scale' }, name, [
      {
        reason: 'FieldValueInvalid',
        field: 'spec.replicas',
        message: `Invalid value: ${replicas}: must be greater than or equal to 0`,
      },
    ]);
  }
  const scalable = object as NamedObject & Scalable;
  const metadata = { ...object.metadata };
  if (scale.metadata?.resourceVersion === undefined) delete metadata.resourceVersion;
  else metadata.resourceVersion = scale.metadata.resourceVersion;
  if (scale.metadata?.uid !== undefined) metadata.uid = scale.metadata.uid;
  const paths = kind.custom?.scale;
  if (paths !== undefined) {
    return { ...(withMember(object, paths.specReplicas, replicas) as NamedObject), metadata };
  }
  return { ...object, metadata, spec: { ...scalable.spec, replicas } } as NamedObject;
}

/** Returns a Scale's replicas as a partial object of the scaled kind. */
export function scaleAsPartialObject({ apiVersion, kind, custom }: ApiKind, scale: KubeObject): KubeObject {
  const { metadata, spec } = scale as ScaleSubresource;
  const path = custom?.scale?.specReplicas ?? ['spec', 'replicas'];
  return withMember({ apiVersion, kind, metadata: { name: metadata.name } }, path, spec.replicas) as KubeObject;
}

/** Plans a write of …/scale. `wanted` returns the Scale that was sent, or the result of patching the current one. */
export function planScaleWrite(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  wanted: (current: NamedObject) => { object: KubeObject; warnings: string[] },
  how: {
    isApply?: boolean;
    /** Puts the admitted Scale into the object; by default only the replicas change. */
    write?: (current: NamedObject, scale: KubeObject) => NamedObject;
  },
): ApiWritePlanner {
  const { kind, namespace, name } = asked;
  return (view) => {
    const value = view.get(objectStoreKey(kind, namespace, name));
    if (value === undefined) throw notFoundError(kind, name);
    const current = decodeObjectAsKind(kind, value);
    const { object: sent, warnings: found } = wanted(current);
    const warnings = [...found];
    const scale = toScaleSubresource(applyScaleToObject(kind, current, sent), kind);
    const old = toScaleSubresource(current, kind);
    scale.status = old.status;
    const body: SubresourceAdmissionInput = {
      operation: 'UPDATE',
      body: SCALE,
      object: scale,
      old,
      optionsKind: 'UpdateOptions',
    };
    if (hasWebhooksOrPolicies(core, view)) {
      showManagers(core, asked, { current, old, scale, isApply: how.isApply === true });
      body.onMutated = () => {
        for (const one of [old, scale]) delete one.metadata?.managedFields;
      };
    }
    return thenMaybeAsync(runAdmissionOnBody(core, view, { asked, body, warnings }), () => {
      const admitted = { ...sent, spec: scale.spec } as KubeObject;
      const write = how.write ?? ((now: NamedObject) => applyScaleToObject(kind, now, admitted));
      const produce: ObjectUpdateSpec['produce'] = (now) => ({ object: write(now, admitted), warnings });
      return planObjectUpdate(core, asked, { produce, from: value, isApply: how.isApply === true })(view);
    });
  };
}

/**
 * Adds managedFields to the Scales, so that mutating admission sees who manages the replicas before and after the
 * write.
 */
function showManagers(
  core: RegistryCore,
  { kind, identity, options }: RegistryWriteRequest,
  {
    current,
    old,
    scale,
    isApply,
  }: { current: NamedObject; old: ScaleSubresource; scale: ScaleSubresource; isApply: boolean },
): void {
  const shown = { apiVersion: 'autoscaling/v1', path: ['spec', 'replicas'] };
  const before = managersOfField(current, kind.custom?.scale?.specReplicas ?? shown.path, shown);
  old.metadata = withManagedFields(old.metadata, before);
  const writer = managedFieldsWriterOf(core, identity, { fieldManager: options.fieldManager, subresource: 'scale' });
  const config = { spec: scale.spec } as KubeObject;
  const entries = isApply
    ? serverSideApply(scaleKind(kind), old, config, { ...writer, force: true }).metadata?.managedFields
    : managedFieldsAfterUpdate(scaleKind(kind), old, scale, writer);
  scale.metadata = withManagedFields(scale.metadata, entries);
}

/** Returns the kind with its type replaced by Scale, since that is the type of the body. */
export function scaleKind(kind: ApiKind): ApiKind {
  const { custom: _other, ...rest } = kind;
  const group = 'autoscaling';
  const version = 'v1';
  const type = { kind: 'Scale', apiVersion: `${group}/${version}`, typeName: `io.k8s.api.${group}.${version}.Scale` };
  return { ...rest, ...type, group, version };
}
