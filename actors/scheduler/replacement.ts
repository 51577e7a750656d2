/** Finds out whether the scheduler could place the replacement of a Pod, without creating it. */
import type { Pod } from '#src/api/objects/pod.ts';
import { formatFitError } from './fit-error.ts';
import { findBestNode } from './place.ts';
import { buildPodInfo } from './pod-info.ts';
import { profileOf } from './profiles.ts';
import type { SchedulerSnapshot } from './snapshot.ts';

/** Places a Pod's replacement in the snapshot, so that it takes room from the next. Returns why no node takes it. */
export function placeReplacementOf(pod: Pod, snapshot: SchedulerSnapshot): string | undefined {
  const profile = profileOf(pod.spec?.schedulerName);
  if (profile === undefined) return `only the scheduler ${pod.spec?.schedulerName} knows whether it would move`;
  const { nodeName: _, volumes = [], ...spec } = pod.spec ?? { containers: [] };
  const info = buildPodInfo({
    ...pod,
    status: {},
    spec: { ...spec, volumes: volumes.filter((one) => !one.ephemeral) },
  });
  const { node, diagnosis } = findBestNode(info, snapshot, profile);
  if (node === undefined) return formatFitError(diagnosis).replace(/\.$/, '');
  snapshot.place(info, node.name);
  return undefined;
}
