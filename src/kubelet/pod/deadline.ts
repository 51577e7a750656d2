/** Enforces a Pod's activeDeadlineSeconds, counted from its startTime, which a restart of the node does not change. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';

/** A Pod that is losing its sandbox is checked again after this long. */
const AGAIN_MS = 1000;

export const DEADLINE_EXCEEDED = {
  reason: 'DeadlineExceeded',
  message: 'Pod was active on the node longer than the specified deadline',
};

export interface PodDeadlineWatch {
  /** Checks the deadline again, since the Pod may have been given a new one. */
  check(): void;
  stop(): void;
}

/**
 * Watches a Pod's activeDeadlineSeconds and calls `expire` when it passes. `expire` returns true if the Pod could be
 * terminated or has already ended by itself.
 */
export function watchPodDeadline(clock: Clock, pod: () => Pod, expire: () => boolean): PodDeadlineWatch {
  let timer: Timer | undefined;
  let dueMs: number | undefined;
  const fire = (): void => {
    timer = expire() ? undefined : clock.after(AGAIN_MS, fire);
  };
  return {
    check() {
      const { spec, status } = pod();
      const seconds = spec?.activeDeadlineSeconds;
      const next =
        seconds === undefined || status?.startTime === undefined
          ? undefined
          : Date.parse(status.startTime) + seconds * 1000;
      if (next === dueMs) return;
      dueMs = next;
      timer?.cancel();
      timer = next === undefined ? undefined : clock.after(Math.max(0, next - clock.wallMs()), fire);
    },
    stop: () => timer?.cancel(),
  };
}
