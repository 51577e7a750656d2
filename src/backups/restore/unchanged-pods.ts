/** Names the Pods that do not follow what a restore writes. Pure. */
import { deepEqual } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, StatefulSet } from '#src/api/objects/workloads.ts';
import { formatStoredObjectTitle, type ObjectWithKind } from './namespace.ts';
import type { RestoreStep } from './restore-steps.ts';
import { activePodsByWorkload, isWorkloadItem, stoppedTitlesOf } from './workloads.ts';

/** Returns notes for the plan. */
export function describeUnchangedPods(steps: readonly RestoreStep[], live: readonly ObjectWithKind[]): string[] {
  const written = steps.flatMap((step) => (step.type === 'create' || step.type === 'update' ? step.item : []));
  const titles = new Set(written.map(({ title }) => title));
  const stopped = new Set(steps.flatMap(stoppedTitlesOf));
  const notes = written
    .filter((item) => isWorkloadItem(item) && (item.object as Deployment).spec?.paused === true)
    .map(
      ({ title }) => `${title} is paused, and gets Pods of the restored template only after 'kubectl rollout resume'`,
    );
  const before = new Map(
    live.filter(isWorkloadItem).map((one) => [formatStoredObjectTitle(one), one.object as StatefulSet]),
  );
  const after = new Map(before);
  for (const { title, object } of written.filter(isWorkloadItem)) after.set(title, object as StatefulSet);
  for (const [title, { spec }] of after) {
    const hasPartition = (spec?.updateStrategy?.rollingUpdate?.partition ?? 0) > 0;
    if (!hasPartition && spec?.updateStrategy?.type !== 'OnDelete') continue;
    if (stopped.has(title) || !before.has(title))
      notes.push(
        `all Pods of ${title} start with its template, also those that its update strategy had held at an older one`,
      );
    else if (!deepEqual(spec?.template, before.get(title)?.spec?.template))
      notes.push(
        `Pods of ${title} keep today's template until you ${hasPartition ? 'lower its partition' : 'delete them'}`,
      );
  }
  for (const [workload, pods] of activePodsByWorkload(live)) {
    const source = pods.flatMap(variableSourcesOf).find((title) => titles.has(title));
    if (source !== undefined && !stopped.has(workload))
      notes.push(`${workload} keeps today's variables from ${source} until its containers restart`);
  }
  return notes;
}

const variableSourcesOf = ({ spec }: Pod): string[] =>
  (spec?.containers ?? [])
    .flatMap(({ env = [], envFrom = [] }) => [
      ...envFrom,
      ...env.map(({ valueFrom }) => ({ configMapRef: valueFrom?.configMapKeyRef, secretRef: valueFrom?.secretKeyRef })),
    ])
    .flatMap(({ configMapRef, secretRef }) => [
      configMapRef && `ConfigMap ${configMapRef.name}`,
      secretRef && `Secret ${secretRef.name}`,
    ])
    .filter((title) => title !== undefined);
