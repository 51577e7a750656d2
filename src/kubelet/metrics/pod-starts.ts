/** Measures how long Pods take to start running, from their status. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { KubeletMetrics } from './kubelet-metrics.ts';

export interface PodStartTimer {
  /** Called when this node sees a Pod for the first time. */
  begin(podUid: string): void;
  /** Called with each status that is sent to the API. */
  observe(pod: Pod): void;
  forget(podUid: string): void;
}

export function createPodStartTimer(clock: Clock, metrics: Pick<KubeletMetrics, 'podStarted'>): PodStartTimer {
  const seenAtMs = new Map<string, number>();
  return {
    begin: (podUid) => void seenAtMs.set(podUid, clock.monotonicMs()),
    observe({ metadata, status }) {
      const { uid = '', creationTimestamp = '' } = metadata;
      const fromMs = seenAtMs.get(uid);
      if (fromMs === undefined || status?.phase === 'Pending') return;
      seenAtMs.delete(uid);
      if (status?.phase !== 'Running') return;
      metrics.podStarted({
        sinceSeen: (clock.monotonicMs() - fromMs) / 1000,
        // The creation time has whole-second precision, and comes from another machine's clock.
        sinceCreated: Math.max(0, (clock.wallMs() - Date.parse(creationTimestamp)) / 1000) || 0,
      });
    },
    forget: (podUid) => void seenAtMs.delete(podUid),
  };
}
