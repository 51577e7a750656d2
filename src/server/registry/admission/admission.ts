/**
 * Admission in the order of Kubernetes: first the plugins that change a new object, then, after the rules of its kind, the
 * plugins that validate it; quotas are charged last. Plugins read one state of the store and are synchronous. They run again
 * when a write is replanned.
 * Owns: the order. Read next: attributes.ts (the interface of a plugin), then a file per plugin.
 */
import { isApiError, type StatusCause } from '#src/api/api-error.ts';
import { invalidObjectError } from '#src/api/validation.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { WriteOptions } from '#src/client/client.ts';
import type { RegistryCore } from '../core.ts';
import { causesAfterRatcheting } from '../writes/ratchet.ts';
import {
  admissionConfigKind,
  type AdmissionEffect,
  type AdmissionPlugin,
  type AdmissionAttributes,
} from './attributes.ts';
import { claimResizePlugin } from './claim-resize.ts';
import { compiledExpressionsPlugin } from './compiled-expressions.ts';
import { cordonWarningsPlugin } from './cordon.ts';
import { defaultIngressClassPlugin } from './default-ingress-class.ts';
import { defaultStorageClassPlugin } from './default-storage-class.ts';
import { defaultTolerationsPlugin } from './default-tolerations.ts';
import { crdNamesPlugin } from './definition-names.ts';
import { endpointAddressesPlugin } from './endpoint-addresses.ts';
import { federationAdmissionPlugin } from './federation.ts';
import { limitRangerPlugin } from './limit-ranger.ts';
import { applyMutatingAdmissionPolicies } from './mutating-policies.ts';
import { nodeRestrictionPlugin } from './node-restriction.ts';
import { clusterSettingsPlugin } from './own-settings.ts';
import { podResizePlugin } from './pod-resize.ts';
import { podSecurityPlugin } from './pod-security.ts';
import { podTopologyPlugin } from './pod-topology.ts';
import { priorityPlugin } from './priority.ts';
import { rbacEscalationPlugin } from './rbac-escalation.ts';
import { resourceQuotaPlugin } from './resource-quota.ts';
import { resourceClaimStatusPlugin } from './resource-claim-status.ts';
import { routingWarningsPlugin } from './routing-warnings.ts';
import { runtimeClassPlugin } from './runtime-class.ts';
import { serviceAccountPlugin } from './service-account.ts';
import { sharedVolumeWarningsPlugin } from './shared-volume-warnings.ts';
import { signingRequestsPlugin } from './signing-requests.ts';
import { storageProtectionPlugin } from './storage-protection.ts';
import { taintNodesPlugin } from './taint-nodes.ts';
import { unstartablePodWarningsPlugin } from './unstartable-pod-warnings.ts';
import { validatingPoliciesPlugin } from './validating-policies.ts';
import { callMutatingWebhooks, callValidatingWebhooks } from './webhooks.ts';

/** The RecommendedPluginOrder of kube-apiserver; NamespaceLifecycle is a condition of every create (namespaces.ts). */
const PLUGINS: readonly AdmissionPlugin[] = [
  limitRangerPlugin,
  serviceAccountPlugin,
  nodeRestrictionPlugin,
  taintNodesPlugin,
  podSecurityPlugin,
  podTopologyPlugin,
  priorityPlugin,
  defaultTolerationsPlugin,
  runtimeClassPlugin,
  defaultStorageClassPlugin,
  storageProtectionPlugin,
  defaultIngressClassPlugin,
  claimResizePlugin,
  podResizePlugin,
  rbacEscalationPlugin,
  signingRequestsPlugin,
  resourceClaimStatusPlugin,
  endpointAddressesPlugin,
  compiledExpressionsPlugin,
  crdNamesPlugin,
  clusterSettingsPlugin,
  cordonWarningsPlugin,
  routingWarningsPlugin,
  sharedVolumeWarningsPlugin,
  unstartablePodWarningsPlugin,
  federationAdmissionPlugin,
  validatingPoliciesPlugin,
];

export type { AdmissionAttributes } from './attributes.ts';

/** The options of the verb as webhooks and policies see them. */
export function admissionOptionsOf(
  kind: string,
  { dryRun, fieldManager, askedValidation }: { [K in keyof WriteOptions]?: WriteOptions[K] | undefined },
): Record<string, unknown> {
  return {
    kind,
    apiVersion: 'meta.k8s.io/v1',
    ...(dryRun === true ? { dryRun: ['All'] } : {}),
    ...(fieldManager === undefined ? {} : { fieldManager }),
    ...(askedValidation === undefined ? {} : { fieldValidation: askedValidation }),
  };
}

const ASKED = [
  'mutatingwebhookconfigurations',
  'validatingwebhookconfigurations',
  'mutatingadmissionpolicies',
  'validatingadmissionpolicies',
].map(admissionConfigKind);

/** Whether the cluster has any admission webhooks or policies. */
export function hasWebhooksOrPolicies({ objectCache }: Pick<RegistryCore, 'objectCache'>, view: StoreView): boolean {
  return ASKED.some((kind) => objectCache.all(view, kind).length > 0);
}

/**
 * Runs mutating admission: plugins, policies and webhooks. Returns a promise only if a webhook is called. @throws
 * ApiError.
 */
export function runMutatingAdmission(attributes: AdmissionAttributes): Promise<void> | undefined {
  const plugins = (): void => {
    for (const plugin of PLUGINS) plugin.mutate?.(attributes);
  };
  plugins();
  const policies = applyMutatingAdmissionPolicies(attributes);
  return callMutatingWebhooks(attributes, policies.changed, () => {
    plugins();
    policies.again();
  });
}

/**
 * Runs validating admission, and adds to `effect` what the transaction must contain besides the object. Quotas are
 * charged last.
 * @throws ApiError.
 */
export function runValidatingAdmission(attributes: AdmissionAttributes, effect: AdmissionEffect): void | Promise<void> {
  const runPlugin = (plugin: AdmissionPlugin): void => {
    const added = plugin === validatingPoliciesPlugin ? plugin.validate?.(attributes) : ratcheted(plugin, attributes);
    if (added === undefined) return;
    effect.conditions.push(...added.conditions);
    effect.operations.push(...added.operations);
  };
  for (const plugin of PLUGINS) runPlugin(plugin);
  return thenMaybeAsync(callValidatingWebhooks(attributes), () => runPlugin(resourceQuotaPlugin));
}

/**
 * Runs a built-in plugin with validation ratcheting: its 422 errors are treated like the kind's own rules, so an
 * invalid value that is already stored is tolerated. @throws ApiError.
 */
function ratcheted(plugin: AdmissionPlugin, attributes: AdmissionAttributes): AdmissionEffect | undefined {
  try {
    return plugin.validate?.(attributes);
  } catch (error) {
    const found = causesIn(error);
    if (found.length === 0) throw error;
    const causes = causesAfterRatcheting(attributes, found, (object, old) => {
      try {
        plugin.validate?.({ ...attributes, object, old, warnings: [] });
        return [];
      } catch (again) {
        return causesIn(again);
      }
    });
    if (causes.length === 0) return undefined;
    throw causes.length === found.length ? error : invalidObjectError(attributes.kind, attributes.name, causes);
  }
}

const causesIn = (error: unknown): readonly StatusCause[] =>
  isApiError(error, 'Invalid') ? (error.details?.causes ?? []) : [];

/** Calls `next` at once when `before` is no promise, so that a write that waits for nothing stays synchronous. */
export function thenMaybeAsync<A, T>(before: A | Promise<A>, next: (value: A) => T | Promise<T>): T | Promise<T> {
  return before instanceof Promise ? before.then(next) : next(before);
}
