/** Validation rules for Jobs and CronJobs. Source: Kubernetes 1.36 pkg/apis/batch/validation/validation.go. */
import { isKontikiError } from '#src/base/errors.ts';
import { isTimeZone } from '../../cron-times.ts';
import { parseCron } from '../../cron.ts';
import { dns1123LabelErrors, domainPrefixedPathErrors } from '../../names.ts';
import { deepCopy, isConditionTrue, type ObjectMeta } from '../../object.ts';
import type { CronJob, Job, JobSpec, PodFailurePolicyRule } from '../../objects/jobs.ts';
import type { Affinity } from '../../objects/placement.ts';
import type { PodTemplateSpec } from '../../objects/pod.ts';
import { labelSelectorMatcher } from '../../selectors.ts';
import { JOB_NAME_LABEL, JOB_UID_LABEL } from '../../well-known.ts';
import type { ValidationCauses } from '../causes.ts';
import { isSelectorOperator } from '../vocabulary.ts';
import {
  boundedList,
  CHECK_EVEN_IF_EMPTY,
  type CheckContext,
  checkEnumValue,
  checkIf,
  checkNonNegative,
  checkQualifiedName,
  checkUrlPath,
  FIELD_REQUIRED,
  type FieldRules,
  type FieldRuleTable,
  invalidIf,
  makeStringFieldCheck,
  mustBeOneOf,
  mustHaveAtMostBytes,
  mustHaveAtMostItems,
  mustNotChange,
  mustSatisfy,
  onlyIf,
  requiredIf,
  requiredWithDetail,
} from './checks.ts';
import { checkJobStatus } from './status.ts';
import { checkTemplateLabels } from './workloads.ts';

/** The maximum length of a CronJob's name. The names of its Jobs are eleven characters longer. */
const CRON_JOB_NAME_LENGTH_MAX = 52;
const INDEXED_PARALLELISM_MAX = 100_000;
/** The number of completions from which a Job must limit its number of failed indexes. */
const LARGE_JOB_COMPLETIONS = 100_000;
const LARGE_JOB_INDEXES_MAX = 10_000;
const POLICY_RULES_MAX = 20;
const EXIT_CODES_MAX = 255;

const NEEDS_INDEXES = 'requires indexed completion mode';

const isIndexed = ({ completionMode }: JobSpec): boolean => completionMode === 'Indexed';
const isInJob = (_spec: JobSpec, { kind }: CheckContext): boolean => kind === 'Job';

export const JOB_FIELD_RULES: FieldRuleTable = {
  'batch.v1.Job': {
    always: { spec: [CHECK_EVEN_IF_EMPTY, checkTemplateLabels], whole: [indexedHostnames, selectsOwnPods] },
    external: { whole: [generatedSelector, checkJobStatus] },
    create: [validatePrefixedJobLabels],
    update: [
      mustNotChange('spec.selector spec.completionMode spec.podFailurePolicy'),
      mustNotChange('spec.backoffLimitPerIndex spec.managedBy spec.successPolicy'),
      validateJobUpdate,
    ],
  },
  'batch.v1.JobSpec': {
    always: {
      'parallelism completions activeDeadlineSeconds backoffLimit ttlSecondsAfterFinished': [checkNonNegative],
      'maxFailedIndexes backoffLimitPerIndex': [
        checkNonNegative,
        invalidIf(({ completionMode = 'NonIndexed' }: JobSpec) => completionMode === 'NonIndexed', NEEDS_INDEXES),
      ],
      backoffLimitPerIndex: [
        requiredIf((spec: JobSpec) => spec.maxFailedIndexes !== undefined, 'when maxFailedIndexes is specified'),
      ],
      completionMode: [mustBeOneOf('Indexed', 'NonIndexed')],
      podReplacementPolicy: [mustBeOneOf('Failed', 'TerminatingOrFailed')],
      managedBy: [(causes, field, name: string) => causes.requiredAndValid(field, name, domainPrefixedPathErrors)],
      selector: [onlyIf(isInJob), FIELD_REQUIRED],
      successPolicy: [onlyIf((spec: JobSpec) => isIndexed(spec) && spec.completions !== undefined)],
      whole: [checkIf(isIndexed, validateIndexed), compatiblePolicies],
    },
    external: { managedBy: [mustHaveAtMostBytes(63), checkUrlPath] },
  },
  'batch.v1.PodFailurePolicy': { always: { rules: boundedList(POLICY_RULES_MAX) } },
  'batch.v1.PodFailurePolicyRule': {
    always: {
      action: [
        ...requiredChoice('Count', 'FailIndex', 'FailJob', 'Ignore'),
        invalidIf(
          ({ action }: PodFailurePolicyRule, context) =>
            action === 'FailIndex' && jobSpecOf(context).backoffLimitPerIndex === undefined,
          'requires the backoffLimitPerIndex to be set',
        ),
      ],
      whole: [codesOrConditions],
    },
  },
  'batch.v1.PodFailurePolicyOnExitCodesRequirement': {
    always: {
      operator: requiredChoice('In', 'NotIn'),
      values: [CHECK_EVEN_IF_EMPTY, mustHaveAtMostItems(EXIT_CODES_MAX), exitCodes],
      containerName: [containerOfTemplate],
    },
  },
  'batch.v1.PodFailurePolicyOnPodConditionsPattern': {
    always: { type: [CHECK_EVEN_IF_EMPTY, checkQualifiedName], status: requiredChoice('False', 'True', 'Unknown') },
  },
  'batch.v1.SuccessPolicy': {
    always: {
      rules: [
        requiredWithDetail('at least one rules must be specified when the successPolicy is specified'),
        ...boundedList(POLICY_RULES_MAX),
      ],
    },
  },
  'batch.v1.SuccessPolicyRule': { always: { succeededCount: [checkNonNegative], whole: [reachableSuccess] } },
  'batch.v1.CronJob': { always: { metadata: [cronJobName] } },
  'batch.v1.CronJobSpec': {
    always: {
      schedule: [FIELD_REQUIRED, makeStringFieldCheck(scheduleErrors)],
      timeZone: [makeStringFieldCheck(timeZoneErrors)],
      'startingDeadlineSeconds successfulJobsHistoryLimit failedJobsHistoryLimit': [checkNonNegative],
      concurrencyPolicy: [FIELD_REQUIRED, checkEnumValue],
    },
    external: {
      timeZone: [mustSatisfy(hasExactCase, 'unknown time zone: capital letters matter, as in Europe/Berlin')],
    },
  },
  'batch.v1.JobTemplateSpec': { always: { spec: [noSelector] } },
};

function requiredChoice(...values: string[]): FieldRules[string] {
  return [requiredWithDetail(`valid values: ["${values.join('" "')}"]`), mustBeOneOf(...values)];
}

/** Returns the JobSpec that contains the value being checked. */
function jobSpecOf({ kind, object }: CheckContext): Partial<JobSpec> {
  return (kind === 'Job' ? (object as Job).spec : (object as CronJob).spec?.jobTemplate.spec) ?? {};
}

function compatiblePolicies(causes: ValidationCauses, field: string, spec: JobSpec): void {
  const at = `${field}.template.spec.restartPolicy`;
  const restart = spec.template?.spec?.restartPolicy ?? 'Always';
  if (restart === 'Always') causes.required(at, 'valid values: "OnFailure", "Never"');
  if (spec.successPolicy !== undefined && !isIndexed(spec))
    causes.invalid(`${field}.successPolicy`, spec.successPolicy, NEEDS_INDEXES);
  if (spec.podFailurePolicy === undefined) return;
  if (restart === 'OnFailure')
    causes.invalid(at, restart, 'only "Never" is supported when podFailurePolicy is specified');
  if (spec.podReplacementPolicy === 'TerminatingOrFailed')
    causes.notSupported(`${field}.podReplacementPolicy`, spec.podReplacementPolicy, ['Failed']);
}

function codesOrConditions(causes: ValidationCauses, field: string, rule: PodFailurePolicyRule): void {
  const given = [rule.onExitCodes, rule.onPodConditions?.length].filter(Boolean).length;
  if (given === 2) causes.invalidTogether(field, 'specifying both OnExitCodes and OnPodConditions is not supported');
  if (given === 0) causes.invalidTogether(field, 'specifying one of OnExitCodes and OnPodConditions is required');
}

function exitCodes(causes: ValidationCauses, field: string, codes: number[], { parent }: CheckContext): void {
  if (codes.length === 0) causes.invalid(field, codes, 'at least one value is required');
  if ((parent as { operator?: string }).operator === 'In' && codes.includes(0))
    causes.invalid(`${field}[${codes.indexOf(0)}]`, 0, 'must not be 0 for the In operator');
  for (const [at, code] of codes.slice(0, EXIT_CODES_MAX).entries())
    if (codes.indexOf(code) < at) causes.duplicate(`${field}[${at}]`, code);
  if (codes.some((code, at) => code < (codes[at - 1] ?? code))) causes.invalid(field, codes, 'must be ordered');
}

function containerOfTemplate(causes: ValidationCauses, field: string, name: string, context: CheckContext): void {
  const { containers = [], initContainers = [] } = jobSpecOf(context).template?.spec ?? {};
  if (![...containers, ...initContainers].some((container) => container.name === name))
    causes.invalid(field, name, 'must be one of the container or initContainer names in the pod template');
}

function reachableSuccess(
  causes: ValidationCauses,
  field: string,
  { succeededCount: count, succeededIndexes: text }: { succeededCount?: number; succeededIndexes?: string },
  context: CheckContext,
): void {
  const { completions = 0 } = jobSpecOf(context);
  if (count === undefined && text === undefined)
    causes.required(field, 'at least one of succeededCount or succeededIndexes must be specified');
  const indexes = text === undefined ? undefined : readIndexes(text, completions);
  if (typeof indexes === 'string')
    causes.invalid(`${field}.succeededIndexes`, text, `error parsing succeededIndexes: ${indexes}`);
  for (const [most, what] of [
    [completions, 'the number of specified completions'],
    [indexes, 'the number of indexes in the specified succeededIndexes field'],
  ] as const)
    if (count !== undefined && typeof most === 'number' && count > most)
      causes.invalid(`${field}.succeededCount`, count, `must be less than or equal to ${most} (${what})`);
}

function cronJobName(causes: ValidationCauses, field: string, { name = '' }: ObjectMeta): void {
  if (name.length > CRON_JOB_NAME_LENGTH_MAX)
    causes.invalid(`${field}.name`, name, `must be no more than ${CRON_JOB_NAME_LENGTH_MAX} characters`);
}

function noSelector(causes: ValidationCauses, field: string, { selector, manualSelector }: JobSpec): void {
  if (selector !== undefined) causes.invalid(`${field}.selector`, selector, '`selector` will be auto-generated');
  if (manualSelector === true) causes.notSupported(`${field}.manualSelector`, true, ['nil', 'false']);
}

function scheduleErrors(schedule: string): string[] {
  if (schedule.includes('TZ')) return ['cannot use TZ or CRON_TZ in schedule, use timeZone field instead'];
  try {
    parseCron(schedule);
    return [];
  } catch (error) {
    if (!isKontikiError(error, 'CRON_SYNTAX')) throw error;
    return [error.message];
  }
}

function timeZoneErrors(zone: string): string[] {
  if (zone === '') return ['timeZone must be nil or non-empty string'];
  if (zone.toLowerCase() === 'local')
    return ['timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones'];
  return /^[A-Za-z][\w+-]*(?:\/[\w+-]+){0,2}$/.test(zone) && isTimeZone(zone) ? [] : [`unknown time zone ${zone}`];
}

/** Checks that the Pod host names of an indexed Job, which contain the index, are valid DNS labels. */
function indexedHostnames(causes: ValidationCauses, _root: string, { metadata, spec }: Job): void {
  const { completionMode, completions = 0 } = spec ?? ({} as Partial<JobSpec>);
  const name = metadata?.name ?? '';
  const longest = `${name}-${completions - 1}`;
  if (completionMode !== 'Indexed' || completions < 1 || name === '' || dns1123LabelErrors(longest).length === 0)
    return;
  causes.invalid('metadata.name', name, `will not able to create pod with invalid DNS label: ${longest}`);
}

/** Checks that the generated selector still matches only this Job's Pods. */
function selectsOwnPods(causes: ValidationCauses, _root: string, job: Job): void {
  const uid = job.metadata?.uid ?? '';
  // Skip the check for a Job without a uid, since the generated selector is compared with the uid.
  if (uid === '' || job.spec?.manualSelector === true) return;
  const labels = job.spec?.template?.metadata?.labels ?? {};
  const expected = { [JOB_UID_LABEL]: uid, 'controller-uid': uid };
  const selector = job.spec?.selector;
  const known = selector?.matchExpressions?.every(({ operator }) => isSelectorOperator(operator));
  if (
    selector !== undefined &&
    known !== false &&
    !labelSelectorMatcher(selector).matches({ ...labels, ...expected })
  ) {
    causes.invalid('spec.selector', selector, '`selector` not auto-generated');
  }
}

function validateGeneratedJobLabels(
  causes: ValidationCauses,
  { metadata, spec }: Job,
  { uidKey, nameKey }: { uidKey: string; nameKey: string },
): void {
  const labels = spec?.template?.metadata?.labels ?? {};
  for (const [key, value] of Object.entries({ [uidKey]: metadata?.uid ?? '', [nameKey]: metadata?.name ?? '' })) {
    const field = `spec.template.metadata.labels[${key}]`;
    if (labels[key] === undefined) causes.required(field, `must be '${value}'`);
    else if (labels[key] !== value) causes.invalid(field, labels[key], `must be '${value}'`);
  }
}

/**
 * Validates the prefixed controller-uid and job-name labels. The check applies to a new Job, and to an updated Job that
 * had these labels.
 */
function validatePrefixedJobLabels(causes: ValidationCauses, job: Job): void {
  if (job.spec?.manualSelector !== true && job.spec?.selector !== undefined && job.metadata?.uid)
    validateGeneratedJobLabels(causes, job, { uidKey: JOB_UID_LABEL, nameKey: JOB_NAME_LABEL });
}

function validateIndexed(causes: ValidationCauses, field: string, spec: Partial<JobSpec>): void {
  if (spec.completions === undefined) {
    causes.required(`${field}.completions`, 'when completion mode is Indexed');
  } else if (spec.maxFailedIndexes !== undefined && spec.maxFailedIndexes > spec.completions) {
    const text = 'must be less than or equal to completions';
    causes.invalid(`${field}.maxFailedIndexes`, spec.maxFailedIndexes, text);
  }
  if ((spec.parallelism ?? 0) > INDEXED_PARALLELISM_MAX) {
    const text = `must be less than or equal to ${INDEXED_PARALLELISM_MAX} when completion mode is Indexed`;
    causes.invalid(`${field}.parallelism`, spec.parallelism, text);
  }
  if ((spec.completions ?? 0) > LARGE_JOB_COMPLETIONS && spec.backoffLimitPerIndex !== undefined)
    validateManyIndexes(causes, field, spec);
}

/** Limits the failed indexes of a very large Job, because the status records each of them. */
function validateManyIndexes(causes: ValidationCauses, field: string, spec: Partial<JobSpec>): void {
  const many = `completions are above ${LARGE_JOB_COMPLETIONS} and used with backoff limit per index`;
  if (spec.maxFailedIndexes === undefined) {
    const text = `must be specified when completions is above ${LARGE_JOB_COMPLETIONS}`;
    causes.required(`${field}.maxFailedIndexes`, text);
  }
  for (const key of ['parallelism', 'maxFailedIndexes'] as const)
    if ((spec[key] ?? 0) > LARGE_JOB_INDEXES_MAX)
      causes.invalid(
        `${field}.${key}`,
        spec[key],
        `must be less than or equal to ${LARGE_JOB_INDEXES_MAX} when ${many}`,
      );
}

/** The number of indexes in `0,2-4`, or the problem with the text. */
function readIndexes(text: string, completions: number): number | string {
  let last = -1;
  let count = 0;
  for (const interval of text === '' ? [] : text.split(',')) {
    const ends = interval.split('-');
    if (ends.length > 2)
      return `the fragment ${JSON.stringify(interval)} violates the requirement that an index interval can have at most two parts separated by '-'`;
    let from = last;
    for (const [at, end] of ends.entries()) {
      const index = Number(end);
      if (!/^\d+$/.test(end)) return `cannot convert string to integer for index: ${JSON.stringify(end)}`;
      if (index >= completions) return `too large index: ${JSON.stringify(end)}`;
      if (index <= last) return `non-increasing order, previous: ${last}, current: ${index}`;
      if (at === 0) from = index;
      last = index;
    }
    count += last - from + 1;
  }
  return count;
}

function validateJobUpdate(causes: ValidationCauses, updated: Job, current: Job): void {
  const after = updated.spec;
  const before = current.spec;
  if (after === undefined || before === undefined) return;
  if (before.template?.metadata?.labels?.[JOB_UID_LABEL] !== undefined) validatePrefixedJobLabels(causes, updated);
  const elastic = after.completionMode === 'Indexed' && after.completions === after.parallelism;
  if (after.completions !== before.completions) {
    if (after.completionMode !== 'Indexed') causes.immutable('spec.completions', after.completions ?? null);
    else if (!elastic) {
      const text = 'can only be modified in tandem with spec.parallelism';
      causes.invalid('spec.completions', after.completions ?? null, text);
    }
  }
  const settled: PodTemplateSpec | undefined = before.template;
  const wanted =
    isSuspendedWithoutPods(current) && settled !== undefined ? withMutableFields(settled, after.template) : settled;
  causes.unchanged('spec.template', after.template, wanted, null);
}

/** Returns true for a suspended Job without Pods, whose Pod resources and scheduling fields may still be changed. */
function isSuspendedWithoutPods({ spec, status }: Job): boolean {
  if (spec?.suspend !== true || (status?.active ?? 0) > 0) return false;
  return status?.startTime === undefined || isConditionTrue(status.conditions, 'Suspended');
}

/** Returns `template` with the labels, annotations, scheduling fields and resources of the template `from`. */
function withMutableFields(template: PodTemplateSpec, from: PodTemplateSpec | undefined): PodTemplateSpec {
  const mixed = deepCopy(template);
  if (mixed.spec === undefined || from?.spec === undefined) return mixed;
  const { labels, annotations } = from.metadata ?? {};
  if (mixed.metadata !== undefined || labels !== undefined || annotations !== undefined) {
    mixed.metadata = { ...mixed.metadata, labels, annotations } as NonNullable<PodTemplateSpec['metadata']>;
  }
  for (const key of ['nodeSelector', 'tolerations', 'schedulingGates'] as const) {
    Object.assign(mixed.spec, { [key]: from.spec[key] });
  }
  // Only the node affinity may change; Pod affinity and anti-affinity are immutable.
  if (from.spec.affinity !== undefined)
    mixed.spec.affinity = { ...mixed.spec.affinity, nodeAffinity: from.spec.affinity.nodeAffinity } as Affinity;
  else if (Object.keys(mixed.spec.affinity ?? {}).join() === 'nodeAffinity') delete mixed.spec.affinity;
  for (const list of ['containers', 'initContainers'] as const) {
    for (const [index, container] of (mixed.spec[list] ?? []).entries()) {
      const other = from.spec[list]?.[index];
      if (other?.name === container.name) Object.assign(container, { resources: other.resources });
    }
  }
  return mixed;
}

/** Checks that a Job's selector is the generated one, since any other label could select the Pods of another Job. */
function generatedSelector(causes: ValidationCauses, _root: string, job: Job): void {
  const { metadata, spec } = job;
  if (spec?.manualSelector !== true && spec?.selector !== undefined && metadata.uid)
    validateGeneratedJobLabels(causes, job, { uidKey: 'controller-uid', nameKey: 'job-name' });
  const generated = [JOB_UID_LABEL, JOB_NAME_LABEL, 'controller-uid', 'job-name'];
  if (
    spec?.manualSelector !== true &&
    Object.keys(spec?.selector?.matchLabels ?? {}).some((key) => !generated.includes(key))
  )
    causes.invalidTogether(
      'spec.selector',
      '`selector` not auto-generated: set manualSelector, or leave the selector out',
    );
}

/**
 * Returns true if a time zone name has the exact case. Intl ignores case, but the IANA database files that Go reads do
 * not.
 */
function hasExactCase(zone: string): boolean {
  if (!isTimeZone(zone)) return true; // timeZoneErrors reports an unknown zone.
  const { timeZone: known } = new Intl.DateTimeFormat('en', { timeZone: zone }).resolvedOptions();
  return known.toLowerCase() === zone.toLowerCase() ? known === zone : !/(?:^|\/)[a-z]/.test(zone);
}
