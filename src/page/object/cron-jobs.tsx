/** The Jobs of a CronJob, including those that were started by hand, which its status does not list. */
import type { JSX } from 'preact';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { ObjectLink } from '../parts/dialog.tsx';
import { usePolledApiPath } from '../parts/polled.ts';
import { StatusBadge } from '../parts/state.tsx';
import { valueAtPath } from './facts.tsx';

const EVERY_MS = 3_000;

export function useJobsOfCronJob({
  metadata: { namespace = '', uid },
}: DashboardKubeObject): { name: string; state: string }[] | undefined {
  const { value } = usePolledApiPath<{ items: DashboardKubeObject[] }>(
    `/apis/batch/v1/namespaces/${namespace}/jobs`,
    EVERY_MS,
  );
  return value?.items
    .filter(({ metadata }) => metadata.ownerReferences?.some((owner) => owner.uid === uid))
    .map((job) => {
      const conditions = (valueAtPath(job, 'status', 'conditions') ?? []) as { type: string; status: string }[];
      const end = conditions.find(
        ({ type, status }) => status === 'True' && ['Complete', 'Failed', 'Suspended'].includes(type),
      );
      return { name: job.metadata.name, state: end?.type ?? 'Running' };
    });
}

export function JobsOfCronJob({ cronJob }: { cronJob: DashboardKubeObject }): JSX.Element | null {
  const jobs = useJobsOfCronJob(cronJob);
  if (jobs === undefined) return null;
  return (
    <section class="card">
      <h2>Jobs</h2>
      {jobs.length === 0 && <p class="soft">None.</p>}
      {jobs.map(({ name, state }) => (
        <p key={name}>
          <ObjectLink kind="Job" apiVersion="batch/v1" namespace={cronJob.metadata.namespace} name={name} />{' '}
          <StatusBadge state={state} />
        </p>
      ))}
    </section>
  );
}
