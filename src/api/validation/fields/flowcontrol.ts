/** Validation rules for flow control. Source: Kubernetes 1.36 pkg/apis/flowcontrol/validation/validation.go. */
import { dns1123LabelErrors } from '../../names.ts';
import type { PolicyRulesWithSubjects, Subject } from '../../objects/flowcontrol.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkDnsSubdomain,
  checkEachItem,
  checkEnumValue,
  checkNonNegative,
  checkPathSegment,
  FIELD_REQUIRED,
  type FieldRules,
  type FieldRuleTable,
  incompleteIf,
  makeStringFieldCheck,
  mustBeAtMost,
  mustBeBetween,
  mustBeOneOf,
  mustBePositive,
  mustHaveWildcardAlone,
  mustSatisfy,
  onlyIf,
  requiredIf,
  requiredWithDetail,
} from './checks.ts';

const HAND_BITS_MAX = 60;

const VERBS = ['*', 'create', 'delete', 'deletecollection', 'get', 'list', 'patch', 'proxy', 'update', 'watch'];

const SUBJECT_FIELDS = { User: 'user', Group: 'group', ServiceAccount: 'serviceAccount' } as const;
const SHARES: FieldRules = { nominalConcurrencyShares: [checkNonNegative], lendablePercent: [mustBeBetween(0, 100)] };

const notAbove = (most: number) => mustBeAtMost(most, `must not be greater than ${most}`);
const valuesOrWildcard = (detail: string) => [requiredWithDetail(detail), mustHaveWildcardAlone('other values')];
const ifType = (wanted: string) => onlyIf(({ type }: { type?: string }) => type === wanted);
const ofSubjectKind = (wanted: keyof typeof SUBJECT_FIELDS) => [
  onlyIf(({ kind }: Subject) => kind === wanted),
  requiredWithDetail(`${SUBJECT_FIELDS[wanted]} is required when subject kind is '${wanted}'`),
];

export const FLOW_CONTROL_FIELD_RULES: FieldRuleTable = {
  'flowcontrol.v1.FlowSchemaSpec': {
    always: {
      matchingPrecedence: [
        CHECK_EVEN_IF_EMPTY,
        mustBePositive('must be a positive value'),
        notAbove(10_000),
        exemptComesFirst,
      ],
    },
  },
  'flowcontrol.v1.FlowDistinguisherMethod': {
    always: { type: [CHECK_EVEN_IF_EMPTY, mustBeOneOf('ByNamespace', 'ByUser')] },
  },
  'flowcontrol.v1.PriorityLevelConfigurationReference': {
    always: { name: [requiredWithDetail('must reference a priority level'), checkPathSegment] },
    external: { name: [checkDnsSubdomain] },
  },
  'flowcontrol.v1.PolicyRulesWithSubjects': {
    always: {
      subjects: [requiredWithDetail('subjects must contain at least one value')],
      whole: [
        incompleteIf(
          (rule: PolicyRulesWithSubjects) => !rule.resourceRules?.length && !rule.nonResourceRules?.length,
          'at least one of resourceRules and nonResourceRules has to be non-empty',
        ),
      ],
    },
  },
  'flowcontrol.v1.ResourcePolicyRule': {
    always: {
      verbs: valuesOrWildcard('verbs must contain at least one value'),
      apiGroups: valuesOrWildcard('resource rules must supply at least one api group'),
      resources: valuesOrWildcard('resource rules must supply at least one resource'),
      namespaces: [
        requiredIf(
          ({ clusterScope }: { clusterScope?: boolean }) => clusterScope !== true,
          'resource rules that are not cluster scoped must supply at least one namespace',
        ),
      ],
    },
    external: {
      verbs: [checkEachItem(mustBeOneOf(...VERBS))],
      namespaces: [
        mustHaveWildcardAlone('others'),
        checkEachItem(makeStringFieldCheck((name) => (name === '*' ? [] : dns1123LabelErrors(name)))),
      ],
    },
  },
  'flowcontrol.v1.NonResourcePolicyRule': {
    always: {
      verbs: valuesOrWildcard('verbs must contain at least one value'),
      nonResourceURLs: valuesOrWildcard('nonResourceURLs must contain at least one value'),
    },
    external: {
      verbs: [checkEachItem(mustBeOneOf(...VERBS))],
      nonResourceURLs: [
        checkEachItem(mustSatisfy((url: string) => url === '*' || url.startsWith('/'), 'must start with slash')),
      ],
    },
  },
  'flowcontrol.v1.Subject': {
    always: {
      kind: [CHECK_EVEN_IF_EMPTY, mustBeOneOf('Group', 'ServiceAccount', 'User')],
      user: ofSubjectKind('User'),
      group: ofSubjectKind('Group'),
      serviceAccount: ofSubjectKind('ServiceAccount'),
      whole: [noOtherSubject],
    },
  },
  'flowcontrol.v1.UserSubject': { always: { name: [FIELD_REQUIRED] } },
  'flowcontrol.v1.GroupSubject': { always: { name: [FIELD_REQUIRED] } },
  'flowcontrol.v1.ServiceAccountSubject': {
    always: { name: [FIELD_REQUIRED], namespace: [requiredWithDetail('must specify namespace for service account')] },
  },
  'flowcontrol.v1.PriorityLevelConfigurationSpec': {
    always: {
      type: [CHECK_EVEN_IF_EMPTY, checkEnumValue],
      limited: [ifType('Limited'), requiredWithDetail('must not be empty when type is Limited')],
      exempt: [ifType('Exempt')],
      whole: [exemptOrLimited],
    },
  },
  'flowcontrol.v1.ExemptPriorityLevelConfiguration': { always: SHARES },
  'flowcontrol.v1.LimitedPriorityLevelConfiguration': {
    always: { ...SHARES, borrowingLimitPercent: [checkNonNegative] },
  },
  'flowcontrol.v1.LimitResponse': {
    always: {
      type: [CHECK_EVEN_IF_EMPTY, checkEnumValue],
      queuing: [ifType('Queue'), requiredWithDetail('must not be empty if limited.limitResponse.type is Limited')],
      whole: [rejectsWithoutQueues],
    },
  },
  'flowcontrol.v1.QueuingConfiguration': {
    always: {
      'queues handSize queueLengthLimit': [CHECK_EVEN_IF_EMPTY, mustBePositive('must be positive')],
      queues: [notAbove(10_000_000)],
      handSize: [handFitsQueues],
    },
  },
};

function exemptComesFirst(causes: ValidationCauses, field: string, precedence: number, { object }: CheckContext): void {
  if (precedence === 1 && object.metadata?.name !== 'exempt')
    causes.invalid(field, precedence, "only the schema named 'exempt' may have matchingPrecedence 1");
}

function noOtherSubject(causes: ValidationCauses, field: string, subject: Subject): void {
  if (!Object.hasOwn(SUBJECT_FIELDS, subject.kind)) return;
  for (const [kind, name] of Object.entries(SUBJECT_FIELDS))
    if (kind !== subject.kind && subject[name] !== undefined)
      causes.forbidden(`${field}.${name}`, `${name} is forbidden when subject kind is not '${kind}'`);
}

function exemptOrLimited(
  causes: ValidationCauses,
  field: string,
  { type = '', limited, exempt }: Record<string, unknown>,
  { object }: CheckContext,
): void {
  if ((object.metadata?.name === 'exempt') !== (type === 'Exempt'))
    causes.invalid(`${field}.type`, type, "type must be 'Exempt' if and only if name is 'exempt'");
  if (type === 'Limited' && exempt) causes.forbidden(`${field}.exempt`, 'must be nil if the type is Limited');
  if (type === 'Exempt' && limited) causes.forbidden(`${field}.limited`, 'must be nil if the type is not Limited');
}

function rejectsWithoutQueues(
  causes: ValidationCauses,
  field: string,
  { type, queuing }: Record<string, unknown>,
): void {
  if (type === 'Reject' && queuing)
    causes.forbidden(`${field}.queuing`, 'must be nil if limited.limitResponse.type is not Limited');
}

function handFitsQueues(causes: ValidationCauses, field: string, handSize: number, { parent }: CheckContext): void {
  const { queues = 0 } = parent as { queues?: number };
  if (handSize <= 0) return;
  if (handSize > queues) causes.invalid(field, handSize, `should not be greater than queues (${queues})`);
  else if (handSize * Math.log2(queues) > HAND_BITS_MAX)
    causes.invalid(
      field,
      handSize,
      `required entropy bits of deckSize ${queues} and handSize ${handSize} should not be greater than ${HAND_BITS_MAX}`,
    );
}
