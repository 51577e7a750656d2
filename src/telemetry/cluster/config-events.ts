/** Tells users of mistakes in their objects, by Events: again every half hour, since Events are kept for an hour. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { EventRecorder, Subject } from '#src/client/event-recorder.ts';

const AGAIN_MS = 30 * 60_000;
/** The most mistakes that are remembered; the oldest are forgotten, and may be reported again sooner. */
const REMEMBERED_MAX = 1000;

export type ReportMistake = (subject: Subject, reason: string, message: string) => void;

export function createMistakes({ events, clock }: { events: EventRecorder; clock: Clock }): ReportMistake {
  const reported = new Map<string, number>();
  return (subject, reason, message) => {
    const { namespace, name } = subject.metadata ?? {};
    const key = JSON.stringify([subject.kind, namespace, name, reason, message]);
    const nowMs = clock.monotonicMs();
    if (nowMs - (reported.get(key) ?? -Infinity) < AGAIN_MS) return;
    reported.delete(key);
    reported.set(key, nowMs);
    const [oldest] = reported.keys();
    if (reported.size > REMEMBERED_MAX && oldest !== undefined) reported.delete(oldest);
    events.record(subject, { type: 'Warning', reason, message });
  };
}
