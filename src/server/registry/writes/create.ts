/** POST: starts a draft from the sent object and sets the fields that belong to the system. */
import type { ApiKind } from '#src/api/kinds.ts';
import { deepCopy, formatTime, type KubeObject } from '#src/api/object.ts';
import { generateObjectName, GENERATED_NAME_SUFFIX_LENGTH } from '#src/api/names.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { admissionOptionsOf } from '../admission/admission.ts';
import type { RegistryCore } from '../core.ts';
import { isNamespaceKind, prepareNamespace, requireOpenNamespace } from '../namespaces.ts';
import { requireCrdNotTerminating } from '../extensions/definitions.ts';
import { objectStoreKey } from '../keys.ts';
import { FIELDS_SET_AT_CREATION } from './metadata.ts';
import type { ApiWritePlanner, RegistryWriteRequest } from './plan.ts';
import type { NamedObject } from '../reads/raw.ts';
import { badRequest } from '../refusals.ts';
import { isServiceKind } from '../services/services.ts';
import { planApiWrite } from './write.ts';
import type { ApiWriteDraft } from '../admission/attributes.ts';

/** The number of names tried for one generateName, as in Kubernetes since 1.30. */
const GENERATE_NAME_TRIES_MAX = 8;

/** Plans a create. `isApply` marks a server-side apply, whose object already has its managedFields. */
export function planObjectCreate(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  sent: KubeObject,
  { isApply = false } = {},
): ApiWritePlanner {
  let given: Given | undefined;
  return (view) => {
    given ??= { uid: core.random.uuid(), creationTimestamp: formatTime(core.clock.wallMs()), name: '' };
    const object = prepare(core, view, { asked, sent, given });
    return planApiWrite(begin(core, view, { asked, sent, object, isApply }));
  };
}

/**
 * The values that the server assigns to the new object. They are kept when the write is replanned, so that webhooks
 * need not be called again.
 */
interface Given {
  uid: string;
  creationTimestamp: string;
  /** The name generated for a generateName; '' until then. */
  name: string;
}

interface Started {
  asked: RegistryWriteRequest;
  sent: KubeObject;
  object: NamedObject;
  isApply: boolean;
}

function begin(core: RegistryCore, view: StoreView, { asked, sent, object, isApply }: Started): ApiWriteDraft {
  const { kind, identity, options } = asked;
  const { namespace, name = '' } = object.metadata;
  requireCrdNotTerminating(kind, name);
  const key = objectStoreKey(kind, namespace, name);
  return {
    core,
    request: asked,
    view,
    operation: 'CREATE',
    kind,
    subresource: '',
    namespace,
    name,
    object,
    old: undefined,
    identity,
    dryRun: options.dryRun === true,
    options: admissionOptionsOf('CreateOptions', options),
    warnings: [],
    annotations: core.annotations ?? {},
    unsent: FIELDS_SET_AT_CREATION,
    key,
    taken: view.get(key),
    result: object,
    revision: 0,
    bytes: options.bodyBytes ?? 0,
    fieldManager: options.fieldManager,
    sentManagers: sent.metadata?.managedFields,
    isApply,
    isChecked: options.isChecked === true,
    isRestored: options.isRestored === true,
    isGenerated: (sent.metadata?.name ?? '') === '',
    sentWarnings: [],
    conditions: kind.namespaced ? [requireOpenNamespace(view, kind, namespace ?? '', name)] : [],
    operations: [],
  };
}

/** Returns a copy of the sent object with the system fields set, whatever the client sent in them. */
function prepare(
  core: RegistryCore,
  view: StoreView,
  { asked, sent: whole, given }: { asked: RegistryWriteRequest; sent: KubeObject; given: Given },
): NamedObject {
  const { kind } = asked;
  const object = deepCopy(whole) as NamedObject & { status?: unknown };
  object.apiVersion = kind.apiVersion;
  object.kind = kind.kind;
  const sent = object.metadata ?? {};
  // Kubernetes checks this only when it stores the object, so programs try a dry run with an object that they have read.
  if (asked.options.dryRun !== true && !['', '0'].includes(sent.resourceVersion ?? ''))
    throw badRequest('resourceVersion should not be set on objects to be created');
  const namespace = namespaceOfRequest(kind, asked.namespace, sent.namespace);
  const {
    resourceVersion: _rv,
    deletionTimestamp: _dt,
    deletionGracePeriodSeconds: _dg,
    selfLink: _sl,
    managedFields: _mf,
    generation: _g,
    name: _name,
    generateName: _gn,
    namespace: _ns,
    uid: _uid,
    creationTimestamp: _ct,
    ...kept
  } = sent;
  object.metadata = {
    ...(sent.generateName === undefined ? {} : { generateName: sent.generateName }),
    name: nameFor(core, view, kind, { sent, namespace, given }),
    ...(namespace === undefined ? {} : { namespace }),
    uid: given.uid,
    ...(kind.generationFields.length > 0 || kind.custom !== undefined ? { generation: 1 } : {}),
    creationTimestamp: given.creationTimestamp,
    ...kept,
  };
  prepareStatus(kind, object);
  return object;
}

function namespaceOfRequest(kind: ApiKind, asked: string | undefined, sent: string | undefined): string | undefined {
  if (!kind.namespaced) return undefined;
  const given = sent ?? '';
  if (asked !== undefined && given !== '' && given !== asked) {
    throw badRequest(`the namespace of the provided object does not match the namespace sent on the request`);
  }
  const namespace = asked ?? given;
  if (namespace === '') throw badRequest('an empty namespace may not be set during creation');
  return namespace;
}

function nameFor(
  core: RegistryCore,
  view: StoreView,
  kind: ApiKind,
  from: { sent: { name?: string; generateName?: string }; namespace: string | undefined; given: Given },
): string {
  const { sent, namespace, given } = from;
  if ((sent.name ?? '') !== '') return sent.name ?? '';
  const base = sent.generateName ?? '';
  if (base === '') {
    throw invalidObjectError(kind, '', [
      {
        reason: 'FieldValueRequired',
        field: 'metadata.name',
        message: 'Required value: name or generateName is required',
      },
    ]);
  }
  const isFree = (name: string): boolean =>
    name !== '' && view.get(objectStoreKey(kind, namespace, name)) === undefined;
  for (let i = 0; i < GENERATE_NAME_TRIES_MAX && !isFree(given.name); i += 1)
    given.name = generateObjectName(base, core.random.bytes(GENERATED_NAME_SUFFIX_LENGTH));
  return given.name;
}

/** Sets the status of a new object, as Kubernetes' strategies do. */
function prepareStatus(kind: ApiKind, object: NamedObject & { status?: unknown }): void {
  if (isNamespaceKind(kind)) {
    prepareNamespace(object);
    return;
  }
  // The sent status is dropped, except for a Node, which registers with its status in the same request.
  if (kind.custom !== undefined && kind.hasStatus) delete object.status;
  if (kind.custom !== undefined || !kind.hasStatus || (kind.group === '' && kind.resource === 'nodes')) return;
  if (isServiceKind(kind)) object.status = { loadBalancer: {} };
  else if (object.status !== undefined) object.status = {};
}
