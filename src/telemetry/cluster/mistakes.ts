/** Tells people of mistakes in their objects, by Events: again every half hour, since Events are kept for an hour. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { EventRecorder, Subject } from '#src/client/event-recorder.ts';

const AGAIN_MS = 30 * 60_000;
/** The most mistakes that are remembered; the oldest are forgotten, and may be told again sooner. */
const REMEMBERED_MAX = 1000;

export type TellMistake = (subject: Subject, reason: string, message: string) => void;

/** Tells people of mistakes in their objects, by Events: again every half hour, since Events are kept for an hour. */
export function createMistakes({ events, clock }: { events: EventRecorder; clock: Clock }): TellMistake {
  const told = new Map<string, number>();
  return (subject, reason, message) => {
    const { namespace, name } = subject.metadata ?? {};
    const key = JSON.stringify([subject.kind, namespace, name, reason, message]);
    const nowMs = clock.monotonicMs();
    if (nowMs - (told.get(key) ?? -Infinity) < AGAIN_MS) return;
    told.delete(key);
    told.set(key, nowMs);
    const [oldest] = told.keys();
    if (told.size > REMEMBERED_MAX && oldest !== undefined) told.delete(oldest);
    events.record(subject, { type: 'Warning', reason, message });
  };
}
