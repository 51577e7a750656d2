/**
 * Admission for requests whose body is not the object itself: a binding, an eviction, a Scale, a token request, or the
 * options of exec, attach, port-forward and proxy. Only webhooks and policies run; the plugins handle whole objects.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { admissionOptionsOf, thenMaybeAsync } from '../admission/admission.ts';
import type { AdmissionAttributes, AdmissionOperation, SubresourceBodyKind } from '../admission/attributes.ts';
import { applyMutatingAdmissionPolicies } from '../admission/mutating-policies.ts';
import { runValidatingPolicies } from '../admission/validating-policies.ts';
import { callMutatingWebhooks, callValidatingWebhooks } from '../admission/webhooks.ts';
import { type RegistryCore, withConfirmedRejection } from '../core.ts';
import type { RegistryWriteRequest } from './plan.ts';
import type { NamedObject } from '../reads/raw.ts';

export interface SubresourceAdmissionInput {
  operation: AdmissionOperation;
  body: SubresourceBodyKind;
  /** Webhooks change this object in place. */
  object: KubeObject;
  old?: KubeObject;
  /** The kind of the request's options, such as `CreateOptions`; absent if it has none. */
  optionsKind?: string;
  /** Called between mutating and validating admission. */
  onMutated?: () => void;
}

/** Runs mutating and validating admission on a body. @throws ApiError. */
export function runAdmissionOnBody(
  core: RegistryCore,
  view: StoreView,
  { asked, body: sent, warnings }: { asked: RegistryWriteRequest; body: SubresourceAdmissionInput; warnings: string[] },
): void | Promise<void> {
  const { kind, namespace, name, subresource = '', identity } = asked;
  const { operation, body, object, old, optionsKind } = sent;
  const { dryRun } = asked.options;
  const attributes: AdmissionAttributes = {
    core,
    view,
    request: asked,
    kind,
    namespace,
    name,
    subresource,
    identity,
    operation,
    body,
    object: object as NamedObject,
    old: old as NamedObject | undefined,
    dryRun: dryRun === true,
    options: optionsKind === undefined ? {} : admissionOptionsOf(optionsKind, asked.options),
    warnings,
    annotations: core.annotations ?? {},
  };
  const policies = applyMutatingAdmissionPolicies(attributes);
  return thenMaybeAsync(callMutatingWebhooks(attributes, policies.changed, policies.again), () => {
    sent.onMutated?.();
    runValidatingPolicies(attributes);
    return callValidatingWebhooks(attributes);
  });
}

/** The result of admission for a connection. The connection uses these options, which webhooks may have changed. */
export interface ConnectAdmissionResult {
  options: KubeObject;
  warnings: string[];
}

/** Admission of exec, attach, portforward and proxy, before anything is connected. @throws ApiError. */
export async function admitConnect(
  core: RegistryCore,
  asked: RegistryWriteRequest,
  options: KubeObject,
): Promise<ConnectAdmissionResult> {
  let connected: ConnectAdmissionResult = { options, warnings: [] };
  const body = { group: '', version: 'v1', kind: options.kind ?? '' };
  await withConfirmedRejection(core, (view) => {
    // If admission runs again, it starts from the options as they were sent.
    connected = { options: { ...options }, warnings: [] };
    const sent: SubresourceAdmissionInput = { operation: 'CONNECT', body, object: connected.options };
    return runAdmissionOnBody(core, view, { asked, body: sent, warnings: connected.warnings });
  });
  return connected;
}
