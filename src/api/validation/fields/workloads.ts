/** Validation rules for the fields of workloads and their autoscalers, apart from those of their Pods. */
import { isTimeZone } from '../../cron-times.ts';
import { dns1123LabelErrors } from '../../names.ts';
import type { CrossVersionObjectReference } from '../../objects/autoscaling-v2.ts';
import type { Job } from '../../objects/jobs.ts';
import type { ReplicationController, StatefulSet } from '../../objects/workloads.ts';
import { JOB_NAME_LABEL, JOB_UID_LABEL } from '../../well-known.ts';
import { validateGeneratedJobLabels } from '../batch.ts';
import type { ValidationCauses } from '../causes.ts';
import {
  mustHaveAtMostBytes,
  checkContainerResourceName,
  checkDnsLabel,
  checkNonNegativeQuantity,
  checkUrlPath,
  type FieldRuleTable,
  type TypeFieldRules,
  mustSatisfy,
} from './checks.ts';

const AUTOSCALER: TypeFieldRules = { fields: { scaleTargetRef: [targetGroup] } };

export const WORKLOAD_FIELD_RULES: FieldRuleTable = {
  'apps.v1.StatefulSet': { whole: [memberNames] },
  'apps.v1.ControllerRevision': { fields: { data: [revisionData] } },
  'batch.v1.Job': { whole: [generatedSelector] },
  'batch.v1.JobSpec': { fields: { managedBy: [mustHaveAtMostBytes(63), checkUrlPath] } },
  'batch.v1.CronJobSpec': {
    fields: { timeZone: [mustSatisfy(hasExactCase, 'unknown time zone: capital letters matter, as in Europe/Berlin')] },
  },
  'core.v1.ReplicationController': { whole: [noDeadline] },
  'autoscaling.v1.HorizontalPodAutoscalerSpec': AUTOSCALER,
  'autoscaling.v2.HorizontalPodAutoscalerSpec': AUTOSCALER,
  'autoscaling.v2.HPAScalingRules': { fields: { tolerance: [checkNonNegativeQuantity] } },
  'autoscaling.v2.ContainerResourceMetricSource': {
    fields: { container: [checkDnsLabel], name: [checkContainerResourceName] },
  },
};

/** Validates the names of a StatefulSet and its claim templates, which become Pod host names and volume names. */
function memberNames(causes: ValidationCauses, _root: string, { metadata, spec }: StatefulSet): void {
  if (metadata.name?.includes('.') === true) causes.invalid('metadata.name', metadata.name, 'must not contain dots');
  for (const [index, template] of (spec?.volumeClaimTemplates ?? []).entries()) {
    const name = template.metadata?.name ?? '';
    causes.invalidEach(`spec.volumeClaimTemplates[${index}].metadata.name`, name, dns1123LabelErrors(name));
  }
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
  if (!isTimeZone(zone)) return true; // The kind's own rules report an unknown zone.
  const { timeZone: known } = new Intl.DateTimeFormat('en', { timeZone: zone }).resolvedOptions();
  return known.toLowerCase() === zone.toLowerCase() ? known === zone : !/(?:^|\/)[a-z]/.test(zone);
}

function revisionData(causes: ValidationCauses, field: string, data: unknown): void {
  if (typeof data !== 'object' || Array.isArray(data)) causes.required(field, 'must be a valid JSON object');
}

function noDeadline(causes: ValidationCauses, _root: string, { spec }: ReplicationController): void {
  if (spec?.template?.spec?.activeDeadlineSeconds !== undefined)
    causes.forbidden(
      'spec.template.spec.activeDeadlineSeconds',
      'activeDeadlineSeconds in ReplicationController is not Supported',
    );
}

function targetGroup(
  causes: ValidationCauses,
  field: string,
  { apiVersion = '', kind }: CrossVersionObjectReference,
): void {
  if (!apiVersion.includes('/') && kind !== 'ReplicationController')
    causes.invalid(`${field}.apiVersion`, apiVersion, 'apiVersion must specify API group');
}
