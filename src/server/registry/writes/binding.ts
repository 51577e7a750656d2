/** POST pods/NAME/binding: assigns a Pod to a node. */
import type { ApiKind } from '#src/api/kinds.ts';
import { formatTime, type KubeObject, withCondition } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import type { StoredValue } from '#src/base/store/command.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { Write } from '#src/client/client.ts';
import { hasWebhooksOrPolicies, thenMaybeAsync } from '../admission/admission.ts';
import type { SubresourceBodyKind } from '../admission/attributes.ts';
import { topologyLabels } from '../admission/pod-topology.ts';
import { nodeNameOfIdentity } from '../auth/authorize.ts';
import { type SubresourceAdmissionInput, runAdmissionOnBody } from './body-admission.ts';
import type { RegistryCore } from '../core.ts';
import { objectStoreKey } from '../keys.ts';
import { managedFieldsWriterOf } from './managers.ts';
import { type ObjectUpdateSpec, planObjectUpdate } from './patch.ts';
import type { ApiWritePlanner, RegistryWriteRequest } from './plan.ts';
import type { FastPodBinding } from './quick-binding.ts';
import type { NamedObject } from '../reads/raw.ts';
import { conflictError } from '../refusals.ts';

const BINDING: SubresourceBodyKind = { group: '', version: 'v1', kind: 'Binding' };

type Binding = Extract<Write, { verb: 'bind' }>;

export function planPodBinding(core: RegistryCore, asked: RegistryWriteRequest, what: Binding): ApiWritePlanner {
  const { kind, options } = asked;
  const hasMore = what.annotations !== undefined || what.labels !== undefined || what.resourceVersion !== undefined;
  const isPlain = options.dryRun !== true && what.uid !== '' && what.node !== '' && !hasMore;
  return (view) => {
    const topology = topologyLabels(core, view, what.node);
    const labels = what.labels === undefined ? topology : { ...what.labels, ...topology };
    const quick = isPlain ? quickBindingOf(core, view, asked, { uid: what.uid, node: what.node, labels }) : undefined;
    const known = quick && core.bindings.plan(kind, quick.pod, quick.binding);
    if (known !== undefined) return known;
    const warnings: string[] = [];
    const object = bindingObject(what, labels);
    const body: SubresourceAdmissionInput = {
      operation: 'CREATE',
      body: BINDING,
      object,
      optionsKind: 'CreateOptions',
    };
    return thenMaybeAsync(runAdmissionOnBody(core, view, { asked, body, warnings }), () => {
      const admitted = admittedBinding(kind, what, object, core.clock.wallMs());
      const produce: ObjectUpdateSpec['produce'] = (current) => ({ object: bound(current, admitted), warnings });
      return thenMaybeAsync(planObjectUpdate(core, asked, { produce })(view), (plan) => {
        if (quick !== undefined) core.bindings.learn(quick.pod, quick.binding, plan);
        return plan;
      });
    });
  };
}

/**
 * Prepares the fast path for a binding. Returns undefined if the Pod does not exist, or if webhooks, policies or the
 * node restrictions must see the complete binding.
 */
function quickBindingOf(
  core: RegistryCore,
  view: StoreView,
  { kind, namespace, name, identity, options }: RegistryWriteRequest,
  { uid, node, labels }: Pick<FastPodBinding, 'uid' | 'node' | 'labels'>,
): { pod: StoredValue; binding: FastPodBinding } | undefined {
  if (nodeNameOfIdentity(identity) !== undefined || hasWebhooksOrPolicies(core, view)) return undefined;
  const key = objectStoreKey(kind, namespace, name);
  const pod = view.get(key);
  if (pod === undefined) return undefined;
  const { manager, time } = managedFieldsWriterOf(core, identity, options);
  return { pod, binding: { key, name, uid, node, labels, manager, time } };
}

/** The body as webhooks and policies see it. */
function bindingObject(
  { namespace, name, uid, resourceVersion, annotations, node }: Binding,
  labels: Record<string, string> | undefined,
): KubeObject {
  const metadata = {
    name,
    ...(namespace === undefined ? {} : { namespace }),
    ...(uid === '' ? {} : { uid }),
    ...(resourceVersion === undefined ? {} : { resourceVersion }),
    ...(labels === undefined ? {} : { labels }),
    ...(annotations === undefined ? {} : { annotations }),
  };
  return { kind: 'Binding', apiVersion: 'v1', metadata, target: { kind: 'Node', name: node } } as KubeObject;
}

/**
 * Reads the binding back after admission, since a webhook may have changed or removed the node, the labels and the
 * annotations.
 */
function admittedBinding(
  kind: ApiKind,
  { uid, resourceVersion }: Binding,
  object: KubeObject,
  nowMs: number,
): BindingRequest {
  const { target, metadata } = object as KubeObject & { target?: { name: string } };
  const { annotations, labels } = metadata ?? {};
  return {
    kind,
    node: target?.name ?? '',
    uid,
    resourceVersion,
    nowMs,
    ...(annotations === undefined ? {} : { annotations }),
    ...(labels === undefined ? {} : { labels }),
  };
}

interface BindingRequest {
  kind: ApiKind;
  node: string;
  /** The required uid of the Pod; '' accepts any. */
  uid: string;
  resourceVersion?: string | undefined;
  annotations?: Record<string, string>;
  labels?: Record<string, string>;
  nowMs: number;
}

/**
 * Returns the Pod with its node set. @throws ApiError 409 if it already has a node, is being deleted, or has a
 * different uid.
 */
function bound(object: NamedObject, request: BindingRequest): NamedObject {
  const pod = object as NamedObject & Pod;
  const name = pod.metadata.name ?? '';
  if (request.node === '') {
    throw invalidObjectError({ group: '', kind: 'Binding' }, name, [
      { reason: 'FieldValueRequired', field: 'target.name', message: 'Required value' },
    ]);
  }
  if (request.uid !== '' && request.uid !== pod.metadata.uid) {
    const why = `Precondition failed: UID in precondition: ${request.uid}, UID in object meta: ${pod.metadata.uid ?? ''}`;
    throw conflictError(request.kind, name, why);
  }
  const { resourceVersion: revision } = request;
  if (revision !== undefined && revision !== pod.metadata.resourceVersion) {
    const why = `Precondition failed: ResourceVersion in precondition: ${revision}, ResourceVersion in object meta: ${pod.metadata.resourceVersion ?? ''}`;
    throw conflictError(request.kind, name, why);
  }
  if (pod.metadata.deletionTimestamp !== undefined) {
    throw conflictError(request.kind, name, `pod ${name} is being deleted, cannot be assigned to a host`);
  }
  if ((pod.spec?.nodeName ?? '') !== '') {
    throw conflictError(
      request.kind,
      name,
      `pod ${name} is already assigned to node ${JSON.stringify(pod.spec?.nodeName)}`,
    );
  }
  if ((pod.spec?.schedulingGates ?? []).length > 0) {
    throw conflictError(request.kind, name, `pod ${name} has non-empty .spec.schedulingGates`);
  }
  const now = formatTime(request.nowMs);
  const conditions = withCondition(pod.status?.conditions, { type: 'PodScheduled', status: 'True' }, now);
  const withMore = (key: 'labels' | 'annotations'): object =>
    Object.keys(request[key] ?? {}).length === 0 ? {} : { [key]: { ...pod.metadata[key], ...request[key] } };
  // The nominated node has no meaning for a Pod that has a node.
  const { nominatedNodeName: _hint, ...status } = pod.status ?? {};
  return {
    ...pod,
    metadata: { ...pod.metadata, ...withMore('labels'), ...withMore('annotations') },
    spec: { ...pod.spec, containers: pod.spec?.containers ?? [], nodeName: request.node },
    status: { ...status, conditions },
  } as NamedObject;
}
