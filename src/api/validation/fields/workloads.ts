/** Rules of the fields of workloads and their autoscalers, beside those of their Pods. */
import { isDns1123Label } from '../../names.ts';
import type { CrossVersionObjectReference } from '../../objects/autoscaling-v2.ts';
import type { ReplicationController, StatefulSet } from '../../objects/workloads.ts';
import type { Causes } from '../causes.ts';
import { containerResource, jsonObject, label, nonNegativeQuantity, type RuleTable, type TypeRules } from './checks.ts';

const AUTOSCALER: TypeRules = { fields: { scaleTargetRef: [targetGroup] } };

export const WORKLOAD_RULES: RuleTable = {
  'apps.v1.StatefulSet': { whole: [memberNames] },
  'apps.v1.ControllerRevision': { fields: { data: [jsonObject] } },
  'core.v1.ReplicationController': { whole: [noDeadline] },
  'autoscaling.v1.HorizontalPodAutoscalerSpec': AUTOSCALER,
  'autoscaling.v2.HorizontalPodAutoscalerSpec': AUTOSCALER,
  'autoscaling.v2.HPAScalingRules': { fields: { tolerance: [nonNegativeQuantity] } },
  'autoscaling.v2.ContainerResourceMetricSource': { fields: { container: [label], name: [containerResource] } },
};

/** The name of the set becomes the hostname of its Pods, and that of a claim template the name of a volume. */
function memberNames(causes: Causes, _root: string, { metadata, spec }: StatefulSet): void {
  if (metadata.name?.includes('.') === true) causes.invalid('metadata.name', metadata.name, 'must not contain dots');
  for (const [index, template] of (spec?.volumeClaimTemplates ?? []).entries()) {
    const name = template.metadata?.name ?? '';
    causes.invalidEach(`spec.volumeClaimTemplates[${index}].metadata.name`, name, isDns1123Label(name));
  }
}

function noDeadline(causes: Causes, _root: string, { spec }: ReplicationController): void {
  if (spec?.template?.spec?.activeDeadlineSeconds !== undefined)
    causes.forbidden(
      'spec.template.spec.activeDeadlineSeconds',
      'activeDeadlineSeconds in ReplicationController is not Supported',
    );
}

function targetGroup(causes: Causes, field: string, { apiVersion = '', kind }: CrossVersionObjectReference): void {
  if (!apiVersion.includes('/') && kind !== 'ReplicationController')
    causes.invalid(`${field}.apiVersion`, apiVersion, 'apiVersion must specify API group');
}
