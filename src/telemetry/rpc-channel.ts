/**
 * Questions and their answers, both ways over one channel of messages: the node asks its process, and the process asks the node.
 * Read next: process/parts.ts (the questions that the process answers).
 */
import { PendingCalls } from '#src/base/pending-calls.ts';
import { Fault, isFault, messageOf } from '#src/base/fault.ts';
import type { Clock } from '#src/base/ports/clock.ts';

/** The most questions that wait for an answer at one time. */
export const ASKED_MAX = 1000;

export type Spoken =
  | { type: 'ask'; id: number; question: string; body: unknown }
  | { type: 'answer'; id: number; answer: unknown }
  | { type: 'fault'; id: number; code: string; message: string; retry: Fault['retry'] };

/** Answers one question. A Fault that it throws reaches the side that asked. */
export type Handler = (body: unknown) => unknown;
export type Questions = Readonly<Record<string, Handler>>;

export interface Dialogue {
  /** Faults: TELEMETRY_TIMEOUT, TELEMETRY_BUSY, TELEMETRY_QUESTION (the other side does not know it), TELEMETRY_LOST, the other side's. */
  ask(question: string, body: unknown, options: { timeoutMs: number }): Promise<unknown>;
  take(message: Spoken): void;
  /** Call it when the other side has gone: all open questions fail. */
  lost(why: string): void;
}

/** Finds the handler of a question. Faults: TELEMETRY_QUESTION. */
export function answerOf(questions: Questions, question: string): Handler {
  const handler = Object.hasOwn(questions, question) ? questions[question] : undefined;
  if (handler !== undefined) return handler;
  throw new Fault('TELEMETRY_QUESTION', `the telemetry of this node does not know '${question}'`, 'elsewhere');
}

export function createDialogue(options: {
  clock: Clock;
  send: (message: Spoken) => void;
  /** The questions that this side answers. */
  questions: () => Questions;
}): Dialogue {
  const { clock, send, questions } = options;
  const pending = new PendingCalls({
    clock,
    errorOf: ({ method, timeoutMs }) =>
      new Fault('TELEMETRY_TIMEOUT', `telemetry did not answer '${method}' within ${timeoutMs / 1000} s`, 'later'),
  });

  async function answer({ id, question, body }: Extract<Spoken, { type: 'ask' }>): Promise<void> {
    try {
      send({ type: 'answer', id, answer: await answerOf(questions(), question)(body) });
    } catch (error) {
      const { code, retry } = isFault(error) ? error : { code: 'TELEMETRY_FAILED', retry: 'later' as const };
      send({ type: 'fault', id, code, message: messageOf(error), retry });
    }
  }

  return {
    ask(question, body, { timeoutMs }) {
      if (pending.size >= ASKED_MAX)
        return Promise.reject(
          new Fault('TELEMETRY_BUSY', `${ASKED_MAX} questions to telemetry wait for an answer`, 'later'),
        );
      return pending.call((id) => send({ type: 'ask', id, question, body }), { method: question, timeoutMs });
    },
    take(message) {
      if (message.type === 'ask') void answer(message);
      else if (message.type === 'answer') pending.resolve(message.id, message.answer);
      else pending.reject(message.id, new Fault(message.code, message.message, message.retry));
    },
    lost: (why) => pending.rejectAll(new Fault('TELEMETRY_LOST', why, 'later')),
  };
}
