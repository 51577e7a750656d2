/** Measures the time that Pods take until they run, from their status. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { KubeletMetrics } from './kubelet-metrics.ts';

export interface PodStarts {
  /** A Pod that this node sees for the first time. */
  begin(podUid: string): void;
  /** A status that goes to the API. */
  look(pod: Pod): void;
  forget(podUid: string): void;
}

export function watchStarts(clock: Clock, metrics: Pick<KubeletMetrics, 'podStarted'>): PodStarts {
  const seenAtMs = new Map<string, number>();
  return {
    begin: (podUid) => void seenAtMs.set(podUid, clock.monotonicMs()),
    look({ metadata, status }) {
      const { uid = '', creationTimestamp = '' } = metadata;
      const fromMs = seenAtMs.get(uid);
      if (fromMs === undefined || status?.phase === 'Pending') return;
      seenAtMs.delete(uid);
      if (status?.phase !== 'Running') return;
      metrics.podStarted({
        sinceSeen: (clock.monotonicMs() - fromMs) / 1000,
        // Whole seconds, by the clock of another machine.
        sinceCreated: Math.max(0, (clock.wallMs() - Date.parse(creationTimestamp)) / 1000) || 0,
      });
    },
    forget: (podUid) => void seenAtMs.delete(podUid),
  };
}
