/**
 * Reports configuration errors in users' objects as Events. Each is repeated every half hour, because Events expire
 * after an hour.
 */
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { EventRecorder, EventSubject } from '#src/client/event-recorder.ts';

const AGAIN_MS = 30 * 60_000;

export type ReportConfigError = (subject: EventSubject, reason: string, message: string) => void;

export function createConfigErrorReporter({
  events,
  clock,
}: {
  events: EventRecorder;
  clock: Clock;
}): ReportConfigError {
  const reported = new BoundedCache<string, number>({ bytesMax: 2 * MIB, idle: { clock, ms: AGAIN_MS } });
  return (subject, reason, message) => {
    const { namespace, name } = subject.metadata ?? {};
    const key = JSON.stringify([subject.kind, namespace, name, reason, message]);
    const nowMs = clock.monotonicMs();
    if (nowMs - (reported.get(key) ?? -Infinity) < AGAIN_MS) return;
    reported.set(key, nowMs);
    events.record(subject, { type: 'Warning', reason, message });
  };
}
