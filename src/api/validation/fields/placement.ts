/** Validation rules for taints, tolerations, affinity and topology spread, which the scheduler relies on. */
import { dns1123SubdomainErrors, labelValueErrors, qualifiedNameErrors } from '../../names.ts';
import type {
  NodeSelectorRequirement,
  NodeSelectorTerm,
  PodAffinityTerm,
  Toleration,
  TopologySpreadConstraint,
} from '../../objects/placement.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  CHECK_EMPTY_STRING,
  CHECK_EVEN_IF_EMPTY,
  checkDnsLabel,
  checkEachItem,
  checkEnumValue,
  checkLabelValue,
  checkQualifiedName,
  FIELD_REQUIRED,
  type FieldRuleTable,
  mustBeAtLeast,
  mustBeOneOf,
  mustBePositive,
  mustSatisfy,
  requiredWithDetail,
  SKIP_TYPE_RULES,
  type TypeRules,
} from './checks.ts';
import { checkSelectorOperator } from './selectors.ts';

const taintEffect = mustBeOneOf('NoSchedule', 'PreferNoSchedule', 'NoExecute');
const WEIGHTED: TypeRules = {
  always: {
    weight: [
      CHECK_EVEN_IF_EMPTY,
      mustSatisfy((weight: number) => weight >= 1 && weight <= 100, 'must be in the range 1-100'),
    ],
  },
};

export const PLACEMENT_FIELD_RULES: FieldRuleTable = {
  'core.v1.Taint': {
    always: {
      key: [CHECK_EVEN_IF_EMPTY, checkQualifiedName],
      value: [checkLabelValue],
      effect: [FIELD_REQUIRED, taintEffect],
    },
  },
  'core.v1.Toleration': {
    always: {
      key: [checkQualifiedName],
      // Stored templates may have Gt and Lt, and their Pods must still be created.
      operator: [CHECK_EMPTY_STRING, mustBeOneOf('Equal', 'Exists', 'Gt', 'Lt')],
      effect: [taintEffect],
      whole: [consistentToleration],
    },
    external: { operator: [mustBeOneOf('Equal', 'Exists')] },
  },
  'core.v1.NodeSelector': {
    always: { nodeSelectorTerms: [requiredWithDetail('must have at least one node selector term')] },
    external: { whole: [requiredValues] },
  },
  'core.v1.NodeSelectorTerm': {
    always: { matchFields: [SKIP_TYPE_RULES, checkEachItem(nodeFieldRequirement)] },
    external: { whole: [nodeNames] },
  },
  'core.v1.NodeSelectorRequirement': {
    always: { key: [CHECK_EVEN_IF_EMPTY, checkQualifiedName], whole: [nodeLabelOperator] },
  },
  'core.v1.PreferredSchedulingTerm': WEIGHTED,
  'core.v1.WeightedPodAffinityTerm': WEIGHTED,
  'core.v1.PodAffinityTerm': {
    always: { topologyKey: [CHECK_EVEN_IF_EMPTY, affinityTopologyKey] },
    external: {
      namespaces: [checkEachItem(checkDnsLabel)],
      'matchLabelKeys mismatchLabelKeys': [checkEachItem(checkQualifiedName)],
      whole: [keysNeedSelector, distinctLabelKeys],
    },
  },
  'core.v1.TopologySpreadConstraint': {
    always: {
      maxSkew: [CHECK_EVEN_IF_EMPTY, mustBePositive()],
      topologyKey: [requiredWithDetail('can not be empty')],
      whenUnsatisfiable: [CHECK_EVEN_IF_EMPTY, checkEnumValue],
    },
    external: {
      matchLabelKeys: [checkEachItem(checkQualifiedName)],
      minDomains: [mustBeAtLeast(1)],
      'nodeAffinityPolicy nodeTaintsPolicy': [checkEnumValue],
      whole: [keysNeedSelector, distinctLabelKeys, minDomainsNeedsDoNotSchedule],
    },
  },
};

function consistentToleration(causes: ValidationCauses, field: string, toleration: Toleration): void {
  const { key = '', operator = 'Equal', value = '', effect = '' } = toleration;
  const at = `${field}.operator`;
  if (key === '' && operator !== 'Exists')
    causes.invalid(
      at,
      operator,
      'operator must be Exists when `key` is empty, which means "match all values and all keys"',
    );
  if (operator === 'Equal') causes.invalidEach(at, value, labelValueErrors(value));
  if (operator === 'Exists' && value !== '')
    causes.invalid(at, toleration, "value must be empty when `operator` is 'Exists'");
  if (toleration.tolerationSeconds !== undefined && effect !== 'NoExecute')
    causes.invalid(`${field}.effect`, effect, "effect must be 'NoExecute' when `tolerationSeconds` is set");
}

function nodeLabelOperator(causes: ValidationCauses, field: string, requirement: NodeSelectorRequirement): void {
  if (requirement.operator !== 'Gt' && requirement.operator !== 'Lt') checkSelectorOperator(causes, field, requirement);
  else if (requirement.values?.length !== 1)
    causes.required(`${field}.values`, "must be specified single value when `operator` is 'Lt' or 'Gt'");
}

function nodeFieldRequirement(
  causes: ValidationCauses,
  field: string,
  requirement: Partial<NodeSelectorRequirement>,
): void {
  const { key = '', operator = '', values } = requirement;
  if (key !== 'metadata.name') causes.invalid(`${field}.key`, key, 'not a valid field selector key');
  if (operator !== 'In' && operator !== 'NotIn')
    causes.invalid(`${field}.operator`, operator, 'not a valid selector operator');
  else if (values?.length !== 1)
    causes.required(
      `${field}.values`,
      "must be only one value when `operator` is 'In' or 'NotIn' for node field selector",
    );
}

function affinityTopologyKey(causes: ValidationCauses, field: string, key: string): void {
  if (key === '') causes.required(field, 'can not be empty');
  causes.invalidEach(field, key, key === '' ? ['must be the key of a label'] : qualifiedNameErrors(key));
}

/** Rejects values in a required node selector term that no label can have, since the term would never match. */
function requiredValues(
  causes: ValidationCauses,
  field: string,
  { nodeSelectorTerms = [] }: { nodeSelectorTerms?: NodeSelectorTerm[] },
): void {
  for (const [index, { matchExpressions = [] }] of nodeSelectorTerms.entries())
    for (const [at, { values: given = [] }] of matchExpressions.entries())
      for (const [position, value] of given.entries())
        causes.invalidEach(
          `${field}.nodeSelectorTerms[${index}].matchExpressions[${at}].values[${position}]`,
          value,
          labelValueErrors(value),
        );
}

function nodeNames(causes: ValidationCauses, field: string, { matchFields = [] }: NodeSelectorTerm): void {
  for (const [index, { values: names = [] }] of matchFields.entries())
    for (const [at, name] of names.entries())
      causes.invalidEach(`${field}.matchFields[${index}].values[${at}]`, name, dns1123SubdomainErrors(name));
}

function keysNeedSelector(causes: ValidationCauses, field: string, term: Record<string, unknown>): void {
  for (const list of ['matchLabelKeys', 'mismatchLabelKeys'])
    if (term[list] !== undefined && term['labelSelector'] === undefined)
      causes.forbidden(`${field}.${list}`, 'must not be specified when labelSelector is not set');
}

/**
 * Checks that the user's selector does not also use a key of matchLabelKeys. One occurrence in the selector is allowed,
 * because a new Pod's keys have already been merged into it (match-label-keys.ts).
 */
function distinctLabelKeys(causes: ValidationCauses, field: string, term: Partial<PodAffinityTerm>): void {
  const { labelSelector: { matchLabels = {}, matchExpressions = [] } = {}, matchLabelKeys = [] } = term;
  for (const [index, key] of matchLabelKeys.entries()) {
    const at = `${field}.matchLabelKeys[${index}]`;
    if (term.mismatchLabelKeys?.includes(key))
      causes.invalid(at, key, 'exists in both matchLabelKeys and mismatchLabelKeys');
    const uses = [...Object.keys(matchLabels), ...matchExpressions.map((one) => one.key)].filter(
      (used) => used === key,
    );
    if (uses.length > 1) causes.invalid(at, key, 'exists in both matchLabelKeys and labelSelector');
  }
}

function minDomainsNeedsDoNotSchedule(
  causes: ValidationCauses,
  field: string,
  { minDomains, whenUnsatisfiable }: TopologySpreadConstraint,
): void {
  if (minDomains !== undefined && whenUnsatisfiable !== 'DoNotSchedule')
    causes.invalid(`${field}.minDomains`, minDomains, 'can only use minDomains if whenUnsatisfiable=DoNotSchedule');
}
