/** Starts a Job from a CronJob, as `kubectl create job --from=cronjob/NAME` does. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { ApplyChangesDialog } from '../edit/change-dialog.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { useJobsOfCronJob } from './cron-jobs.tsx';
import { valueAtPath } from './facts.tsx';

/** The maximum length of the name's prefix, so that the Job's name with its suffix still fits into a label value. */
const PREFIX_CHARACTERS_MAX = 48;

export function RunCronJobNowDialog(props: {
  jobs: DiscoveredKind;
  cronJob: DashboardKubeObject;
  close: () => void;
}): JSX.Element {
  const { jobs, cronJob, close } = props;
  const [object] = useState(() => jobOf(cronJob));
  const { namespace, name } = object.metadata;
  const running = useJobsOfCronJob(cronJob)?.find((job) => job.state === 'Running' && job.name !== name);
  return (
    <ApplyChangesDialog
      title={`Run ${cronJob.metadata.name} now`}
      act="Run now"
      done="Started"
      steps={[{ kind: jobs, namespace, name, does: { by: 'create', object } }]}
      stays
      close={() => close()}
    >
      <p>Creates a Job from the template of this CronJob. The schedule does not change.</p>
      {running !== undefined && (
        <NoticeBox tone="wait">
          Job {running.name} is still running. The concurrency policy does not apply to a manual run, so both will run.
        </NoticeBox>
      )}
    </ApplyChangesDialog>
  );
}

function jobOf(cronJob: DashboardKubeObject): DashboardKubeObject {
  const { namespace, name, uid = '' } = cronJob.metadata;
  const { metadata, spec } = valueAtPath(cronJob, 'spec', 'jobTemplate') as Partial<DashboardKubeObject>;
  const suffix = crypto.getRandomValues(new Uint8Array(3)).toHex();
  return {
    apiVersion: 'batch/v1',
    kind: 'Job',
    spec,
    metadata: {
      name: `${name.slice(0, PREFIX_CHARACTERS_MAX).replace(/[.-]+$/, '')}-manual-${suffix}`,
      namespace,
      labels: metadata?.labels,
      annotations: { 'cronjob.kubernetes.io/instantiate': 'manual', ...metadata?.annotations },
      ownerReferences: [{ apiVersion: 'batch/v1', kind: 'CronJob', name, uid, controller: true }],
    },
  };
}
