/** Validation rules for the cluster's own records: Nodes, Namespaces, Leases, APIServices and Events. */
import { dns1035LabelErrors, qualifiedNameErrors } from '../../names.ts';
import { deepEqual } from '../../object.ts';
import type { Event } from '../../objects/event.ts';
import type { Namespace } from '../../objects/namespace.ts';
import type { Node } from '../../objects/node.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  checkDnsSubdomain,
  checkEachItem,
  checkNonNegative,
  checkNotEmpty,
  checkQualifiedName,
  FIELD_REQUIRED,
  type FieldRuleTable,
  makeStringFieldCheck,
  mustBeAtLeast,
  mustBePositive,
  mustSatisfy,
} from './checks.ts';
import { checkCidrSyntax, checkOnePerIpFamily, checkUnambiguousCidr } from './network.ts';

const finalizer = makeStringFieldCheck((name) =>
  name === 'kubernetes' || name.includes('/')
    ? qualifiedNameErrors(name)
    : ['name is neither a standard finalizer name nor is it fully qualified'],
);

const FIXED_IN_EVENT = 'action eventTime note reason regarding related reportingController reportingInstance type';

export const CLUSTER_FIELD_RULES: FieldRuleTable = {
  'core.v1.Node': { update: [validateNodeUpdate] },
  'core.v1.NodeSpec': {
    always: { taints: [uniqueTaints] },
    external: { podCIDRs: [checkEachItem(checkCidrSyntax), checkEachItem(checkUnambiguousCidr), checkOnePerIpFamily] },
  },
  'core.v1.Namespace': { external: { whole: [namespacePhase] } },
  'core.v1.NamespaceSpec': { external: { finalizers: [checkEachItem(finalizer)] } },
  'apiregistration.v1.APIServiceSpec': {
    external: { group: [checkDnsSubdomain], version: [makeStringFieldCheck(dns1035LabelErrors)], whole: [groupOfApi] },
  },
  'coordination.v1.LeaseSpec': {
    always: { leaseDurationSeconds: [mustBePositive('must be greater than 0')], leaseTransitions: [checkNonNegative] },
  },
  'core.v1.Event': { always: { whole: [involvesItsNamespace] } },
  'events.v1.Event': {
    external: {
      eventTime: [FIELD_REQUIRED],
      type: [
        CHECK_EVEN_IF_EMPTY,
        mustSatisfy((type: string) => type === 'Normal' || type === 'Warning', 'must be Normal or Warning'),
      ],
      reportingController: [CHECK_EVEN_IF_EMPTY, checkNotEmpty, checkQualifiedName],
      'reportingInstance action reason': [
        FIELD_REQUIRED,
        mustSatisfy((value: string) => value.length <= 128, 'can have at most 128 characters'),
      ],
      note: [mustSatisfy((note: string) => note.length <= 1024, 'can have at most 1024 characters')],
      'deprecatedCount deprecatedFirstTimestamp deprecatedLastTimestamp': [unset],
      whole: [regardsItsNamespace],
    },
    externalUpdate: [sameOccurrence],
  },
  'events.v1.EventSeries': { external: { count: [mustBeAtLeast(2)], lastObservedTime: [FIELD_REQUIRED] } },
};

function uniqueTaints(causes: ValidationCauses, field: string, taints: { key: string; effect: string }[]): void {
  const seen = new Set<string>();
  for (const [index, { key, effect }] of taints.entries())
    causes.unique(`${field}[${index}]`, `${key}:${effect}`, seen, { key, effect });
}

function sameOccurrence(causes: ValidationCauses, updated: Record<string, unknown>, current: typeof updated): void {
  for (const name of FIXED_IN_EVENT.split(' '))
    if (!deepEqual(updated[name] ?? '', current[name] ?? '')) causes.immutable(name, updated[name]);
}

function validateNodeUpdate(causes: ValidationCauses, updated: Node, current: Node): void {
  const before = current.spec?.podCIDR || current.spec?.podCIDRs?.[0];
  // Only the Node's first Pod CIDR is immutable. The CIDR of the second IP family depends on a node setting and may
  // change, since a Pod's primary address does not depend on it.
  if (before !== undefined && updated.spec?.podCIDRs?.[0] !== before) {
    if (!updated.spec?.podCIDRs?.length) causes.invalid('spec.podCIDRs', null, 'field cannot be cleared once set');
    else causes.forbidden('spec.podCIDRs', 'node updates may not change podCIDR except from "" to valid');
  }
  const provider = current.spec?.providerID;
  if (provider && updated.spec?.providerID !== provider) {
    causes.forbidden('spec.providerID', 'node updates may not change providerID except from "" to valid');
  }
}

function involvesItsNamespace(causes: ValidationCauses, _root: string, event: Event): void {
  const about = event.involvedObject?.namespace ?? '';
  // An Event about a cluster-scoped object must be in `default` or `kube-system`.
  const expected = about === '' ? ['default', 'kube-system'] : [about];
  if (!expected.includes(event.metadata?.namespace ?? '')) {
    causes.invalid('involvedObject.namespace', about, 'does not match event.namespace');
  }
}

function groupOfApi(
  causes: ValidationCauses,
  field: string,
  { group, version }: { group?: string; version?: string },
): void {
  if (!group && version !== 'v1') causes.required(`${field}.group`, 'only v1 may have an empty group');
}

function unset(causes: ValidationCauses, field: string, value: unknown): void {
  causes.invalid(field, value, 'needs to be unset');
}

/** Events about objects without a namespace are in `default` or `kube-system`. */
function regardsItsNamespace(
  causes: ValidationCauses,
  _root: string,
  event: Record<string, { namespace?: string } | undefined>,
): void {
  const isOfCluster = ['default', 'kube-system'].includes(event['metadata']?.namespace ?? '');
  if (!event['regarding']?.namespace && !isOfCluster)
    causes.invalid('regarding.namespace', '', 'does not match event.namespace');
}

function namespacePhase(causes: ValidationCauses, _root: string, { metadata, status }: Namespace): void {
  const phase = metadata.deletionTimestamp === undefined ? 'Active' : 'Terminating';
  if (status?.phase !== undefined && status.phase !== phase)
    causes.invalid('status.phase', status.phase, `must be ${phase}: it follows from deletionTimestamp`);
}
