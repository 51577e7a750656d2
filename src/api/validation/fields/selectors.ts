/** Validation rules for label and field selectors. Source: apimachinery pkg/apis/meta/v1/validation 1.36. */
import type { LabelSelector } from '../../objects/reference.ts';
import { ValidationCauses } from '../causes.ts';
import { validateLabels } from '../metadata.ts';
import { isSelectorOperator } from '../vocabulary.ts';
import {
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkEachItem,
  checkLabelValue,
  checkQualifiedName,
  FIELD_REQUIRED,
  type FieldRuleTable,
  SKIP_TYPE_RULES,
} from './checks.ts';

const META = 'io.k8s.apimachinery.pkg.apis.meta.v1';

export const SELECTOR_FIELD_RULES: FieldRuleTable = {
  'meta.v1.LabelSelector': { always: { matchLabels: [validateLabels] } },
  'meta.v1.LabelSelectorRequirement': {
    always: {
      key: [CHECK_EVEN_IF_EMPTY, checkQualifiedName],
      values: [checkEachItem(checkLabelValue)],
      whole: [checkSelectorOperator],
    },
  },
  'authorization.v1.LabelSelectorAttributes': {
    always: { requirements: [SKIP_TYPE_RULES] },
    external: { requirements: [checkEachItem(reviewRequirement)], whole: [oneSelector] },
  },
  'authorization.v1.FieldSelectorAttributes': { external: { whole: [oneSelector] } },
  'meta.v1.FieldSelectorRequirement': { external: { key: [FIELD_REQUIRED] } },
};

/** Checks that a requirement has a known operator, and values only if the operator takes them. */
export function checkSelectorOperator(
  causes: ValidationCauses,
  field: string,
  { operator = '', values = [] }: { operator?: string; values?: string[] },
): void {
  if (operator === 'In' || operator === 'NotIn') {
    if (values.length === 0) causes.required(`${field}.values`, "must be specified when `operator` is 'In' or 'NotIn'");
  } else if (!isSelectorOperator(operator))
    causes.invalid(`${field}.operator`, operator, 'not a valid selector operator');
  else if (values.length > 0)
    causes.forbidden(`${field}.values`, "may not be specified when `operator` is 'Exists' or 'DoesNotExist'");
}

export function isValidLabelSelector(selector: LabelSelector, context: CheckContext): boolean {
  const causes = new ValidationCauses();
  context.checkAs(causes, '', selector, `${META}.LabelSelector`);
  return causes.list.length === 0;
}

/** Adds a cause for an invalid selector as a whole, as Kubernetes does where a controller must be able to use it. */
export function checkControllerSelector(
  causes: ValidationCauses,
  field: string,
  selector: LabelSelector,
  context: CheckContext,
): void {
  if (!isValidLabelSelector(selector, context)) causes.invalid(field, selector, 'invalid label selector');
}

/** Validates a requirement of an access review. An unknown operator is accepted, since a later release may support it. */
function reviewRequirement(
  causes: ValidationCauses,
  field: string,
  requirement: { key: string; operator: string },
  context: CheckContext,
): void {
  const known = isSelectorOperator(requirement.operator) ? requirement : { key: requirement.key, operator: 'Exists' };
  context.checkAs(causes, field, known, `${META}.LabelSelectorRequirement`);
}

function oneSelector(
  causes: ValidationCauses,
  field: string,
  { rawSelector, requirements: given }: Record<string, unknown>,
): void {
  if (rawSelector === undefined && given === undefined)
    causes.required(`${field}.requirements`, 'when there is no rawSelector');
  if (rawSelector !== undefined && given !== undefined)
    causes.invalid(`${field}.rawSelector`, rawSelector, 'may not be specified together with requirements');
}
