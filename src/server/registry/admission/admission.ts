/**
 * Admission in the order of Kubernetes: first the plugins that change a new object, then, after the rules of its kind, the
 * plugins that judge it; quotas are charged last. Plugins look at one state of the store and are synchronous. They run again
 * when a write is planned anew.
 * Owns: the order. Read next: attributes.ts (the interface of a plugin), then a file per plugin.
 */
import type { RegistryCore } from '../core.ts';
import {
  isPodKind,
  judgeKind,
  fixedKind,
  type AdmissionEffect,
  type AdmissionPlugin,
  type Attributes,
} from './attributes.ts';
import { compiles } from './expressions.ts';
import { defaultStorageClass, defaultTolerations, runtimeClass, priority } from './default-storage-class.ts';
import { endpointAddresses, serviceAccount, signingRequests } from './service-account.ts';
import { cordon } from './cordon.ts';
import { federation } from './federation.ts';
import { limitRanger } from './limit-ranger.ts';
import { mutateByPolicies } from './mutating-policies.ts';
import { nodeRestriction } from './node-restriction.ts';
import { ownSettings } from './own-settings.ts';
import { podResize } from './pod-resources.ts';
import { podSecurity } from './pod-security.ts';
import { rbacEscalation } from './rbac-escalation.ts';
import { resourceQuota } from './resource-quota.ts';
import { validatingPolicies } from './validating-policies.ts';
import { callMutating, callValidating } from './webhooks.ts';
import { deepEqual } from '#src/api/object.ts';
import { isDefinitionKind, type Definition } from '#src/api/custom/definition.ts';
import { markerBytes, decodeValue } from '../bytes.ts';
import { definitionNamesKey, objectKey } from '../keys.ts';
import { findKind } from '#src/api/kinds.ts';
import type { PersistentVolumeClaim, StorageClass } from '#src/api/objects/storage.ts';
import { compareQuantity, parseQuantity } from '#src/api/quantity.ts';
import { classOf, LOCAL_PATH } from '#src/api/volume-binding.ts';
import { forbidden } from '../refusals.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { REGION_LABEL, ZONE_LABEL } from '#src/api/well-known.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { defaultIngressClass } from './default-ingress-class.ts';

/**
 * The names of a custom resource are accepted if no other definition of the group has them (definitions.ts). Every write of a
 * definition also writes a key of its group. So two definitions that are written at the same time conflict, and the later one
 * is planned anew.
 */
const definitionNames: AdmissionPlugin = {
  name: 'DefinitionNames',
  validate({ kind, object, old, view }) {
    if (!isDefinitionKind(kind) || object === undefined) return undefined;
    const { spec } = object as unknown as Definition;
    if (old !== undefined && deepEqual((old as unknown as Definition).spec, spec)) return undefined;
    const key = definitionNamesKey(spec.group);
    const known = view.get(key);
    return {
      conditions: [
        known === undefined ? { type: 'absent', key } : { type: 'modRevision', key, revision: known.modRevision },
      ],
      operations: [{ type: 'put', key, ...markerBytes({ group: spec.group }) }],
    };
  },
};

const sizeOf = ({ spec }: PersistentVolumeClaim) => parseQuantity(spec?.resources?.requests?.['storage'] ?? '0');

/** PersistentVolumeClaimResize: a claim may grow only if its volume can. */
const claimResize: AdmissionPlugin = {
  name: 'PersistentVolumeClaimResize',
  validate(attributes) {
    const { operation, kind, subresource, object, old } = attributes;
    const isChange = operation === 'UPDATE' && subresource === '' && object !== undefined && old !== undefined;
    if (!isChange || kind.group !== '' || kind.resource !== 'persistentvolumeclaims') return undefined;
    const [claim, before] = [object as PersistentVolumeClaim, old as PersistentVolumeClaim];
    if (compareQuantity(sizeOf(claim), sizeOf(before)) <= 0) return undefined;
    const refuse = (why: string): never => {
      throw forbidden(kind, attributes.name, why);
    };
    if (before.status?.phase !== 'Bound') return refuse('only bound persistent volume claims can be expanded');
    const storageClass = classNamed(attributes, classOf(before));
    if (storageClass?.allowVolumeExpansion !== true)
      return refuse(
        'only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize',
      );
    if (storageClass.provisioner !== LOCAL_PATH) return undefined;
    return refuse(`a volume of ${LOCAL_PATH} has the room of its node's disk, whatever the claim says: leave its size`);
  },
};

function classNamed({ view }: Attributes, name: string): StorageClass | undefined {
  const kind = findKind({ group: 'storage.k8s.io', version: 'v1', resource: 'storageclasses' });
  const stored = kind === undefined || name === '' ? undefined : view.get(objectKey(kind, undefined, name));
  return stored === undefined ? undefined : (decodeValue(stored) as unknown as StorageClass);
}

// PodTopologyLabels: a Pod gets the zone and region of its node as labels, so that its containers can read them (KEP-4742).

const NODES = fixedKind('', 'v1', 'nodes');
const KEYS = [REGION_LABEL, ZONE_LABEL] as const;

/** This covers Pods that are created with a node; other Pods get the labels with their binding. */
const podTopology: AdmissionPlugin = {
  name: 'PodTopologyLabels',
  mutate({ core, view, operation, kind, subresource, object }) {
    if (operation !== 'CREATE' || subresource !== '' || !isPodKind(kind)) return;
    const { metadata, spec } = object as Pod;
    const labels = topologyLabels(core, view, spec?.nodeName ?? '');
    if (labels !== undefined) metadata.labels = { ...metadata.labels, ...labels };
  },
};

/** Undefined: the node has no such labels, or does not exist (yet). */
export function topologyLabels(
  { lookups }: Pick<RegistryCore, 'lookups'>,
  view: StoreView,
  node: string,
): Record<string, string> | undefined {
  const all = node === '' ? undefined : lookups.one(view, NODES, undefined, node)?.metadata.labels;
  const found = KEYS.flatMap((key) => (all?.[key] === undefined ? [] : [[key, all[key]] as const]));
  return found.length === 0 ? undefined : Object.fromEntries(found);
}

/** The RecommendedPluginOrder of kube-apiserver; NamespaceLifecycle is a condition of every create (namespaces.ts). */
const PLUGINS: readonly AdmissionPlugin[] = [
  limitRanger,
  serviceAccount,
  nodeRestriction,
  podSecurity,
  podTopology,
  priority,
  defaultTolerations,
  runtimeClass,
  defaultStorageClass,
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

export type { AdmissionEffect, Attributes } from './attributes.ts';

/** The options of the verb as webhooks and policies see them. */
export function optionsOf(
  kind: string,
  { dryRun, fieldManager }: { dryRun?: boolean | undefined; fieldManager?: string | undefined },
): Record<string, unknown> {
  return {
    kind,
    apiVersion: 'meta.k8s.io/v1',
    ...(dryRun === true ? { dryRun: ['All'] } : {}),
    ...(fieldManager === undefined ? {} : { fieldManager }),
  };
}

const ASKED = [
  'mutatingwebhookconfigurations',
  'validatingwebhookconfigurations',
  'mutatingadmissionpolicies',
  'validatingadmissionpolicies',
].map(judgeKind);

/** Returns true if the cluster has any webhooks or policies. */
export function asksOthers({ lookups }: Pick<RegistryCore, 'lookups'>, view: StoreView): boolean {
  return ASKED.some((kind) => lookups.all(view, kind).length > 0);
}

/**
 * Lets plugins, policies and webhooks change the object. It returns a promise only when a webhook is called. @throws ApiError.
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
 * Adds what the transaction has to carry beside the object to `effect`; quotas are charged last. Webhooks are not asked about a write
 * that changes nothing. @throws ApiError.
 */
export function validate(attributes: Attributes, effect: AdmissionEffect, isWritten: boolean): void | Promise<void> {
  const ask = (plugin: AdmissionPlugin): void => {
    const added = plugin.validate?.(attributes);
    if (added === undefined) return;
    effect.conditions.push(...added.conditions);
    effect.operations.push(...added.operations);
  };
  for (const plugin of PLUGINS) ask(plugin);
  return after(isWritten ? callValidating(attributes) : undefined, () => ask(resourceQuota));
}

/** Calls `next` at once when `before` is no promise, so that a write that waits for nothing stays synchronous. */
export function after<A, T>(before: A | Promise<A>, next: (value: A) => T | Promise<T>): T | Promise<T> {
  return before instanceof Promise ? before.then(next) : next(before);
}
