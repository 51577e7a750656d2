/** Validation rules for roles and their bindings. Source: Kubernetes 1.36 pkg/apis/rbac/validation. */
import { deepEqual } from '../../object.ts';
import type { PolicyRule, RoleBinding, Subject } from '../../objects/access.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkDnsSubdomain,
  checkEachItem,
  checkIf,
  checkPathSegment,
  FIELD_REQUIRED,
  type FieldRuleTable,
  invalidIf,
  mustBeOneOf,
  onlyIf,
  requiredIf,
  requiredWithDetail,
  type TypeRules,
} from './checks.ts';
import { checkControllerSelector } from './selectors.ts';

const RBAC_GROUP = 'rbac.authorization.k8s.io';
const BINDING: TypeRules = { always: { roleRef: [] }, update: [sameRole] };

const isForResources = ({ nonResourceURLs }: PolicyRule): boolean => !nonResourceURLs?.length;

export const RBAC_FIELD_RULES: FieldRuleTable = {
  'rbac.v1.PolicyRule': {
    always: {
      verbs: [requiredWithDetail('verbs must contain at least one value')],
      apiGroups: [requiredIf(isForResources, 'resource rules must supply at least one api group')],
      resources: [requiredIf(isForResources, 'resource rules must supply at least one resource')],
      nonResourceURLs: [
        onlyIf((rule: PolicyRule) => !isForResources(rule)),
        invalidIf((_rule, { kind }) => kind === 'Role', 'namespaced rules cannot apply to non-resource URLs'),
        invalidIf(
          (rule: PolicyRule) => [rule.apiGroups, rule.resources, rule.resourceNames].some((list) => list?.length),
          'rules cannot apply to both regular resources and non-resource URLs',
        ),
      ],
    },
  },
  'rbac.v1.AggregationRule': {
    always: {
      clusterRoleSelectors: [
        requiredWithDetail('at least one clusterRoleSelector required if aggregationRule is non-nil'),
        checkEachItem(checkControllerSelector),
      ],
    },
  },
  'rbac.v1.RoleBinding': BINDING,
  'rbac.v1.ClusterRoleBinding': BINDING,
  'rbac.v1.RoleRef': {
    always: {
      apiGroup: [CHECK_EVEN_IF_EMPTY, mustBeOneOf(RBAC_GROUP)],
      kind: [CHECK_EVEN_IF_EMPTY, bindableKind],
      name: [FIELD_REQUIRED, checkPathSegment],
    },
  },
  'rbac.v1.Subject': {
    always: {
      kind: [CHECK_EVEN_IF_EMPTY, mustBeOneOf('ServiceAccount', 'User', 'Group')],
      apiGroup: [
        CHECK_EVEN_IF_EMPTY,
        checkIf(isServiceAccount, mustBeOneOf('')),
        checkIf(({ kind }: Subject) => kind === 'User' || kind === 'Group', mustBeOneOf(RBAC_GROUP)),
      ],
      name: [FIELD_REQUIRED, checkIf(isServiceAccount, checkDnsSubdomain)],
      namespace: [
        requiredIf((subject: Subject, { kind }) => isServiceAccount(subject) && kind === 'ClusterRoleBinding'),
      ],
    },
  },
};

function isServiceAccount({ kind }: Subject): boolean {
  return kind === 'ServiceAccount';
}

function bindableKind(causes: ValidationCauses, field: string, roleKind: string, { kind }: CheckContext): void {
  causes.oneOf(field, roleKind, kind === 'RoleBinding' ? ['ClusterRole', 'Role'] : ['ClusterRole']);
}

function sameRole(causes: ValidationCauses, { roleRef }: RoleBinding, current: RoleBinding): void {
  if (!deepEqual(roleRef, current.roleRef)) causes.invalid('roleRef', roleRef ?? null, 'cannot change roleRef');
}
