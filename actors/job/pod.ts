/** Builds the Pods of a Job. After kubernetes/pkg/controller/job (indexed_job_utils.go), 1.36. */
import { completionIndexFailureCount } from '#actors/job/accounting.ts';
import type { JobIndexSlot } from '#actors/job/facts.ts';
import {
  COMPLETION_INDEX_KEY,
  JOB_IGNORED_FAILURES_ANNOTATION,
  JOB_INDEX_FAILURES_ANNOTATION,
  JOB_TRACKING_FINALIZER,
  readCountAnnotation,
} from '#actors/job/pods.ts';
import type { EnvVar } from '#src/api/objects/container.ts';
import type { Job } from '#src/api/objects/jobs.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { podFromTemplate } from '#src/api/pod-template.ts';

const INDEX_VARIABLE = 'JOB_COMPLETION_INDEX';
/**
 * The maximum length of generateName. The API server appends five characters, and the Pod's name must be a valid host
 * name.
 */
const PREFIX_LENGTH_MAX = 58;

/** Builds a Pod for a Job. `place` gives the completion index if the Job is indexed. */
export function buildJobPod(job: Job, place: JobIndexSlot | undefined): Pod {
  const owner = { ...job, apiVersion: 'batch/v1', kind: 'Job' };
  const name = job.metadata.name ?? '';
  const template = job.spec?.template;
  const end = place === undefined ? '-' : `-${place.index}-`;
  const pod = podFromTemplate(owner, template, `${name.slice(0, PREFIX_LENGTH_MAX - end.length)}${end}`);
  pod.metadata.finalizers = [...new Set([...(pod.metadata.finalizers ?? []), JOB_TRACKING_FINALIZER])];
  if (place === undefined) return pod;
  const index = String(place.index);
  pod.metadata.annotations = { ...pod.metadata.annotations, [COMPLETION_INDEX_KEY]: index, ...historyOf(job, place) };
  pod.metadata.labels = { ...pod.metadata.labels, [COMPLETION_INDEX_KEY]: index };
  if (pod.spec === undefined) return pod;
  pod.spec.hostname = `${name}-${index}`;
  const variable: EnvVar = {
    name: INDEX_VARIABLE,
    valueFrom: { fieldRef: { fieldPath: `metadata.labels['${COMPLETION_INDEX_KEY}']` } },
  };
  for (const container of [...(pod.spec.initContainers ?? []), ...pod.spec.containers]) {
    if (container.env?.some((one) => one.name === INDEX_VARIABLE) !== true)
      container.env = [...(container.env ?? []), variable];
  }
  return pod;
}

/** Annotations with the number of earlier failures of the Pod's index. */
function historyOf(job: Job, { after }: JobIndexSlot): Record<string, string> {
  if (job.spec?.backoffLimitPerIndex === undefined) return {};
  if (after === undefined) return { [JOB_INDEX_FAILURES_ANNOTATION]: '0' };
  const failures = completionIndexFailureCount(job, after);
  const isIgnored = failures === readCountAnnotation(after, JOB_INDEX_FAILURES_ANNOTATION);
  const ignored = readCountAnnotation(after, JOB_IGNORED_FAILURES_ANNOTATION) + (isIgnored ? 1 : 0);
  return {
    [JOB_INDEX_FAILURES_ANNOTATION]: String(failures),
    ...(ignored > 0 ? { [JOB_IGNORED_FAILURES_ANNOTATION]: String(ignored) } : {}),
  };
}
