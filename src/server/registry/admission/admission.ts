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
import { refusingCauses } from '../ratchet.ts';
import { judgeKind, type AdmissionEffect, type AdmissionPlugin, type Attributes } from './attributes.ts';
import { claimResize } from './claim-resize.ts';
import { compiles } from './compiled-expressions.ts';
import { cordon } from './cordon.ts';
import { defaultIngressClass } from './default-ingress-class.ts';
import { defaultStorageClass } from './default-storage-class.ts';
import { defaultTolerations } from './default-tolerations.ts';
import { definitionNames } from './definition-names.ts';
import { endpointAddresses } from './endpoint-addresses.ts';
import { federation } from './federation.ts';
import { limitRanger } from './limit-ranger.ts';
import { mutateByPolicies } from './mutating-policies.ts';
import { nodeRestriction } from './node-restriction.ts';
import { ownSettings } from './own-settings.ts';
import { podResize } from './pod-resize.ts';
import { podSecurity } from './pod-security.ts';
import { podTopology } from './pod-topology.ts';
import { priority } from './priority.ts';
import { rbacEscalation } from './rbac-escalation.ts';
import { resourceQuota } from './resource-quota.ts';
import { runtimeClass } from './runtime-class.ts';
import { serviceAccount } from './service-account.ts';
import { signingRequests } from './signing-requests.ts';
import { storageProtection } from './storage-protection.ts';
import { taintNodes } from './taint-nodes.ts';
import { validatingPolicies } from './validating-policies.ts';
import { callMutating, callValidating } from './webhooks.ts';

/** The RecommendedPluginOrder of kube-apiserver; NamespaceLifecycle is a condition of every create (namespaces.ts). */
const PLUGINS: readonly AdmissionPlugin[] = [
  limitRanger,
  serviceAccount,
  nodeRestriction,
  taintNodes,
  podSecurity,
  podTopology,
  priority,
  defaultTolerations,
  runtimeClass,
  defaultStorageClass,
  storageProtection,
  defaultIngressClass,
  claimResize,
  podResize,
  rbacEscalation,
  signingRequests,
  endpointAddresses,
  compiles,
  definitionNames,
  ownSettings,
  cordon,
  federation,
  validatingPolicies,
];

export type { Attributes } from './attributes.ts';

/** The options of the verb as webhooks and policies see them. */
export function optionsOf(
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
].map(judgeKind);

/** Whether the cluster has any admission webhooks or policies. */
export function asksOthers({ lookups }: Pick<RegistryCore, 'lookups'>, view: StoreView): boolean {
  return ASKED.some((kind) => lookups.all(view, kind).length > 0);
}

/**
 * Runs mutating admission: plugins, policies and webhooks. Returns a promise only if a webhook is called. @throws
 * ApiError.
 */
export function mutate(attributes: Attributes): Promise<void> | undefined {
  const plugins = (): void => {
    for (const plugin of PLUGINS) plugin.mutate?.(attributes);
  };
  plugins();
  const policies = mutateByPolicies(attributes);
  return callMutating(attributes, policies.changed, () => {
    plugins();
    policies.again();
  });
}

/**
 * Runs validating admission, and adds to `effect` what the transaction must contain besides the object. Quotas are
 * charged last.
 * @throws ApiError.
 */
export function validate(attributes: Attributes, effect: AdmissionEffect): void | Promise<void> {
  const ask = (plugin: AdmissionPlugin): void => {
    const added = plugin === validatingPolicies ? plugin.validate?.(attributes) : ratcheted(plugin, attributes);
    if (added === undefined) return;
    effect.conditions.push(...added.conditions);
    effect.operations.push(...added.operations);
  };
  for (const plugin of PLUGINS) ask(plugin);
  return after(callValidating(attributes), () => ask(resourceQuota));
}

/**
 * Runs a built-in plugin with validation ratcheting: its 422 errors are treated like the kind's own rules, so an
 * already stored value is excused. @throws ApiError.
 */
function ratcheted(plugin: AdmissionPlugin, attributes: Attributes): AdmissionEffect | undefined {
  try {
    return plugin.validate?.(attributes);
  } catch (error) {
    const found = causesIn(error);
    if (found.length === 0) throw error;
    const causes = refusingCauses(attributes, found, (object, old) => {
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
export function after<A, T>(before: A | Promise<A>, next: (value: A) => T | Promise<T>): T | Promise<T> {
  return before instanceof Promise ? before.then(next) : next(before);
}
