/** Validation rules for Jobs and CronJobs. Source: Kubernetes 1.36 pkg/apis/batch/validation/validation.go. */
import { isFault } from '#src/base/fault.ts';
import { isTimeZone } from '../cron-times.ts';
import { parseCron } from '../cron.ts';
import { dns1123LabelErrors, domainPrefixedPathErrors, qualifiedNameErrors } from '../names.ts';
import { deepCopy, isConditionTrue } from '../object.ts';
import type { CronJob, Job, JobSpec, PodFailurePolicyRule } from '../objects/jobs.ts';
import type { Affinity } from '../objects/placement.ts';
import type { PodTemplateSpec } from '../objects/pod.ts';
import { labelSelectorMatcher } from '../selectors.ts';
import { JOB_NAME_LABEL, JOB_UID_LABEL } from '../well-known.ts';
import { validatePodTemplate, validateTemplateLabels } from './apps.ts';
import type { ValidationCauses } from './causes.ts';
import { validateLabelSelector } from './metadata.ts';
import { isSelectorOperator } from './vocabulary.ts';

/** The maximum length of a CronJob's name. The names of its Jobs are eleven characters longer. */
const CRON_JOB_NAME_LENGTH_MAX = 52;
const INDEXED_PARALLELISM_MAX = 100_000;
/** The number of completions from which a Job must limit its number of failed indexes. */
const COMPLETIONS_MANY = 100_000;
const OF_MANY_MAX = 10_000;
const FAILURE_RULES_MAX = 20;
const EXIT_CODES_MAX = 255;

export function validateJob(causes: ValidationCauses, job: Job): void {
  const spec = job.spec ?? ({} as Partial<JobSpec>);
  validateJobSpec(causes, 'spec', spec);
  validateHostnames(causes, job);
  validateTemplateLabels(causes, 'spec.template', spec.selector, spec.template);
  if (spec.selector === undefined) causes.required('spec.selector');
  else {
    validateLabelSelector(causes, 'spec.selector', spec.selector);
    if (spec.manualSelector !== true) validateGeneratedSelector(causes, job);
  }
}

/** Checks that the Pod host names of an indexed Job, which contain the index, are valid DNS labels. */
function validateHostnames(causes: ValidationCauses, { metadata, spec }: Job): void {
  const { completionMode, completions = 0 } = spec ?? ({} as Partial<JobSpec>);
  const name = metadata?.name ?? '';
  const longest = `${name}-${completions - 1}`;
  if (completionMode !== 'Indexed' || completions < 1 || name === '' || dns1123LabelErrors(longest).length === 0)
    return;
  causes.invalid('metadata.name', name, `will not able to create pod with invalid DNS label: ${longest}`);
}

/** Checks that the generated selector still matches only this Job's Pods. */
function validateGeneratedSelector(causes: ValidationCauses, job: Job): void {
  const uid = job.metadata?.uid ?? '';
  // Skip the check for a Job without a uid, since the generated selector is compared with the uid.
  if (uid === '') return;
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

export function validateGeneratedJobLabels(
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
export function validatePrefixedJobLabels(causes: ValidationCauses, job: Job): void {
  if (job.spec?.manualSelector !== true && job.spec?.selector !== undefined && job.metadata?.uid)
    validateGeneratedJobLabels(causes, job, { uidKey: JOB_UID_LABEL, nameKey: JOB_NAME_LABEL });
}

function validateJobSpec(causes: ValidationCauses, field: string, spec: Partial<JobSpec>): void {
  for (const key of [
    'parallelism',
    'completions',
    'activeDeadlineSeconds',
    'backoffLimit',
    'ttlSecondsAfterFinished',
    'backoffLimitPerIndex',
    'maxFailedIndexes',
  ] as const) {
    causes.nonNegative(`${field}.${key}`, spec[key]);
  }
  causes.oneOf(`${field}.completionMode`, spec.completionMode, ['Indexed', 'NonIndexed']);
  if (spec.completionMode === 'Indexed') validateIndexed(causes, field, spec);
  for (const key of ['backoffLimitPerIndex', 'maxFailedIndexes'] as const)
    if ((spec.completionMode ?? 'NonIndexed') === 'NonIndexed' && spec[key] !== undefined)
      causes.invalid(`${field}.${key}`, spec[key], 'requires indexed completion mode');
  if (spec.maxFailedIndexes !== undefined && spec.backoffLimitPerIndex === undefined) {
    causes.required(`${field}.backoffLimitPerIndex`, 'when maxFailedIndexes is specified');
  }
  causes.oneOf(`${field}.podReplacementPolicy`, spec.podReplacementPolicy, ['Failed', 'TerminatingOrFailed']);
  if (spec.podFailurePolicy !== undefined && spec.podReplacementPolicy === 'TerminatingOrFailed') {
    causes.notSupported(`${field}.podReplacementPolicy`, spec.podReplacementPolicy, ['Failed']);
  }
  if (spec.managedBy === '') causes.required(`${field}.managedBy`);
  else if (spec.managedBy !== undefined)
    causes.invalidEach(`${field}.managedBy`, spec.managedBy, domainPrefixedPathErrors(spec.managedBy));
  validateFailurePolicy(causes, `${field}.podFailurePolicy`, spec);
  validateSuccessPolicy(causes, `${field}.successPolicy`, spec);
  validatePodTemplate(causes, `${field}.template`, spec.template);
  validateRestartPolicy(causes, `${field}.template.spec.restartPolicy`, spec);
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
  if ((spec.completions ?? 0) > COMPLETIONS_MANY && spec.backoffLimitPerIndex !== undefined)
    validateManyIndexes(causes, field, spec);
}

/** Limits the failed indexes of a very large Job, because the status records each of them. */
function validateManyIndexes(causes: ValidationCauses, field: string, spec: Partial<JobSpec>): void {
  const many = `completions are above ${COMPLETIONS_MANY} and used with backoff limit per index`;
  if (spec.maxFailedIndexes === undefined) {
    const text = `must be specified when completions is above ${COMPLETIONS_MANY}`;
    causes.required(`${field}.maxFailedIndexes`, text);
  }
  for (const key of ['parallelism', 'maxFailedIndexes'] as const)
    if ((spec[key] ?? 0) > OF_MANY_MAX)
      causes.invalid(`${field}.${key}`, spec[key], `must be less than or equal to ${OF_MANY_MAX} when ${many}`);
}

function validateRestartPolicy(causes: ValidationCauses, field: string, spec: Partial<JobSpec>): void {
  const policy = spec.template?.spec?.restartPolicy;
  if (policy === undefined || policy === 'Always') causes.required(field, 'valid values: "OnFailure", "Never"');
  else if (spec.podFailurePolicy !== undefined && policy === 'OnFailure') {
    causes.invalid(field, policy, 'only "Never" is supported when podFailurePolicy is specified');
  }
}

function validateFailurePolicy(causes: ValidationCauses, field: string, spec: Partial<JobSpec>): void {
  const rules = spec.podFailurePolicy?.rules ?? [];
  causes.atMostItems(`${field}.rules`, rules, FAILURE_RULES_MAX);
  for (const [index, rule] of rules.slice(0, FAILURE_RULES_MAX).entries()) {
    validateFailureRule(causes, `${field}.rules[${index}]`, rule, spec);
  }
}

function validateFailureRule(
  causes: ValidationCauses,
  field: string,
  rule: PodFailurePolicyRule,
  spec: Partial<JobSpec>,
): void {
  const { action, onExitCodes: codes, onPodConditions: conditions = [] } = rule;
  if (!action) causes.required(`${field}.action`, 'valid values: ["Count" "FailIndex" "FailJob" "Ignore"]');
  else causes.oneOf(`${field}.action`, action, ['Count', 'FailIndex', 'FailJob', 'Ignore']);
  if (action === 'FailIndex' && spec.backoffLimitPerIndex === undefined) {
    causes.invalid(`${field}.action`, action, 'requires the backoffLimitPerIndex to be set');
  }
  if (codes !== undefined && conditions.length > 0) {
    causes.invalidTogether(field, 'specifying both OnExitCodes and OnPodConditions is not supported');
  } else if (codes === undefined && conditions.length === 0) {
    causes.invalidTogether(field, 'specifying one of OnExitCodes and OnPodConditions is required');
  }
  if (codes !== undefined) {
    const path = `${field}.onExitCodes`;
    if (!codes.operator) causes.required(`${path}.operator`, 'valid values: ["In" "NotIn"]');
    else causes.oneOf(`${path}.operator`, codes.operator, ['In', 'NotIn']);
    const values = codes.values ?? [];
    if (values.length === 0) causes.invalid(`${path}.values`, values, 'at least one value is required');
    causes.atMostItems(`${path}.values`, values, EXIT_CODES_MAX);
    if (codes.operator === 'In' && values.includes(0)) {
      causes.invalid(`${path}.values[${values.indexOf(0)}]`, 0, 'must not be 0 for the In operator');
    }
    for (const [at, value] of values.slice(0, EXIT_CODES_MAX).entries())
      if (values.indexOf(value) < at) causes.duplicate(`${path}.values[${at}]`, value);
    if (values.some((value, at) => value < (values[at - 1] ?? value)))
      causes.invalid(`${path}.values`, values, 'must be ordered');
    const names = [...(spec.template?.spec?.containers ?? []), ...(spec.template?.spec?.initContainers ?? [])];
    const named = codes.containerName;
    if (named !== undefined && !names.some(({ name }) => name === named)) {
      causes.invalid(
        `${path}.containerName`,
        named,
        'must be one of the container or initContainer names in the pod template',
      );
    }
  }
  for (const [index, condition] of conditions.entries()) {
    const path = `${field}.onPodConditions[${index}]`;
    causes.invalidEach(`${path}.type`, condition.type ?? '', qualifiedNameErrors(condition.type ?? ''));
    if (!condition.status) causes.required(`${path}.status`, 'valid values: ["False" "True" "Unknown"]');
    else causes.oneOf(`${path}.status`, condition.status, ['False', 'True', 'Unknown']);
  }
}

function validateSuccessPolicy(causes: ValidationCauses, field: string, spec: Partial<JobSpec>): void {
  if (spec.successPolicy === undefined) return;
  if (spec.completionMode !== 'Indexed') {
    causes.invalid(field, spec.successPolicy, 'requires indexed completion mode');
    return;
  }
  const { completions } = spec;
  if (completions === undefined) return;
  const rules = spec.successPolicy.rules ?? [];
  if (rules.length === 0)
    causes.required(`${field}.rules`, 'at least one rules must be specified when the successPolicy is specified');
  causes.atMostItems(`${field}.rules`, rules, FAILURE_RULES_MAX);
  for (const [index, rule] of rules.slice(0, FAILURE_RULES_MAX).entries()) {
    const path = `${field}.rules[${index}]`;
    if (rule.succeededCount === undefined && rule.succeededIndexes === undefined) {
      causes.required(path, 'at least one of succeededCount or succeededIndexes must be specified');
    }
    const indexes = rule.succeededIndexes === undefined ? undefined : readIndexes(rule.succeededIndexes, completions);
    if (typeof indexes === 'string')
      causes.invalid(`${path}.succeededIndexes`, rule.succeededIndexes, `error parsing succeededIndexes: ${indexes}`);
    const { succeededCount: count } = rule;
    causes.nonNegative(`${path}.succeededCount`, count);
    for (const [most, what] of [
      [completions, 'the number of specified completions'],
      [indexes, 'the number of indexes in the specified succeededIndexes field'],
    ] as const)
      if (count !== undefined && typeof most === 'number' && count > most)
        causes.invalid(`${path}.succeededCount`, count, `must be less than or equal to ${most} (${what})`);
  }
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

const IMMUTABLE = [
  'selector',
  'completionMode',
  'podFailurePolicy',
  'backoffLimitPerIndex',
  'managedBy',
  'successPolicy',
] as const;

export function validateJobUpdate(causes: ValidationCauses, updated: Job, current: Job): void {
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
  for (const key of IMMUTABLE) {
    causes.unchanged(`spec.${key}`, after[key], before[key], null);
  }
  const settled: PodTemplateSpec | undefined = before.template;
  const wanted = isAtRest(current) && settled !== undefined ? withAdjustable(settled, after.template) : settled;
  causes.unchanged('spec.template', after.template, wanted, null);
}

/** Returns true for a suspended Job without Pods, whose Pod resources and scheduling fields may still be changed. */
function isAtRest({ spec, status }: Job): boolean {
  if (spec?.suspend !== true || (status?.active ?? 0) > 0) return false;
  return status?.startTime === undefined || isConditionTrue(status.conditions, 'Suspended');
}

/** Returns `template` with the labels, annotations, scheduling fields and resources of the template `from`. */
function withAdjustable(template: PodTemplateSpec, from: PodTemplateSpec | undefined): PodTemplateSpec {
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

export function validateCronJob(causes: ValidationCauses, cronJob: CronJob): void {
  const name = cronJob.metadata?.name ?? '';
  if (name.length > CRON_JOB_NAME_LENGTH_MAX) {
    causes.invalid('metadata.name', name, `must be no more than ${CRON_JOB_NAME_LENGTH_MAX} characters`);
  }
  const spec: Partial<NonNullable<CronJob['spec']>> = cronJob.spec ?? {};
  validateSchedule(causes, spec.schedule ?? '');
  validateTimeZone(causes, spec.timeZone);
  causes.nonNegative('spec.startingDeadlineSeconds', spec.startingDeadlineSeconds);
  causes.nonNegative('spec.successfulJobsHistoryLimit', spec.successfulJobsHistoryLimit);
  causes.nonNegative('spec.failedJobsHistoryLimit', spec.failedJobsHistoryLimit);
  if (!spec.concurrencyPolicy) causes.required('spec.concurrencyPolicy');
  else causes.oneOf('spec.concurrencyPolicy', spec.concurrencyPolicy, ['Allow', 'Forbid', 'Replace']);
  const field = 'spec.jobTemplate.spec';
  const jobSpec = spec.jobTemplate?.spec ?? {};
  validateJobSpec(causes, field, jobSpec);
  const { selector, manualSelector } = jobSpec as Partial<JobSpec>;
  if (selector !== undefined) causes.invalid(`${field}.selector`, selector, '`selector` will be auto-generated');
  if (manualSelector === true) causes.notSupported(`${field}.manualSelector`, true, ['nil', 'false']);
}

function validateSchedule(causes: ValidationCauses, schedule: string): void {
  if (schedule === '') {
    causes.required('spec.schedule');
    return;
  }
  if (schedule.includes('TZ')) {
    causes.invalid('spec.schedule', schedule, 'cannot use TZ or CRON_TZ in schedule, use timeZone field instead');
    return;
  }
  try {
    parseCron(schedule);
  } catch (error) {
    if (!isFault(error, 'CRON_SYNTAX')) throw error;
    causes.invalid('spec.schedule', schedule, error.message);
  }
}

function validateTimeZone(causes: ValidationCauses, zone: string | undefined): void {
  if (zone === undefined) return;
  if (zone === '') causes.invalid('spec.timeZone', zone, 'timeZone must be nil or non-empty string');
  else if (zone.toLowerCase() === 'local') {
    const text = 'timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones';
    causes.invalid('spec.timeZone', zone, text);
  } else if (!/^[A-Za-z][A-Za-z0-9+\-_]*(?:\/[A-Za-z0-9+\-_]+){0,2}$/.test(zone) || !isTimeZone(zone)) {
    causes.invalid('spec.timeZone', zone, `unknown time zone ${zone}`);
  }
}
