/**
 * Requests and responses in both directions over one message channel, between a node and its telemetry process.
 * Read next: process/parts.ts (the requests that the process handles).
 */
import { PendingCalls } from '#src/base/pending-calls.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';

/** The maximum number of requests that may await a response at once. */
export const PENDING_TELEMETRY_RPCS_MAX = 1000;

export type TelemetryRpcMessage =
  | { type: 'ask'; id: number; question: string; body: unknown }
  | { type: 'answer'; id: number; answer: unknown }
  | { type: 'fault'; id: number; code: string; message: string; retry: KontikiError['retry'] };

/** Handles one request. A KontikiError that it throws is passed to the requesting side. */
export type TelemetryRpcHandler = (body: unknown) => unknown;
export type TelemetryRpcHandlers = Readonly<Record<string, TelemetryRpcHandler>>;

export interface TelemetryRpcChannel {
  /**
   * Sends a request and waits for the response.
   * @throws TELEMETRY_TIMEOUT, TELEMETRY_BUSY, TELEMETRY_QUESTION (the
   * other side has no such handler), TELEMETRY_LOST, and those of the handler.
   */
  ask(question: string, body: unknown, options: { timeoutMs: number }): Promise<unknown>;
  take(message: TelemetryRpcMessage): void;
  /** Fails all pending requests. Call it when the other side has disconnected. */
  lost(why: string): void;
}

/** Finds the handler for a request name. @throws TELEMETRY_QUESTION. */
export function findTelemetryRpcHandler(questions: TelemetryRpcHandlers, question: string): TelemetryRpcHandler {
  const handler = Object.hasOwn(questions, question) ? questions[question] : undefined;
  if (handler !== undefined) return handler;
  throw new KontikiError('TELEMETRY_QUESTION', `the telemetry of this node does not know '${question}'`, 'elsewhere');
}

export function createTelemetryRpcChannel(options: {
  clock: Clock;
  send: (message: TelemetryRpcMessage) => void;
  /** Returns the request handlers of this side. */
  questions: () => TelemetryRpcHandlers;
}): TelemetryRpcChannel {
  const { clock, send, questions } = options;
  const pending = new PendingCalls({
    clock,
    errorOf: ({ method, timeoutMs }) =>
      new KontikiError(
        'TELEMETRY_TIMEOUT',
        `telemetry did not answer '${method}' within ${timeoutMs / 1000} s`,
        'later',
      ),
  });

  let answering = 0;

  async function answer({ id, question, body }: Extract<TelemetryRpcMessage, { type: 'ask' }>): Promise<void> {
    answering += 1;
    try {
      // The other side's own limit counts only the requests that have not timed out, and it may ignore that limit.
      if (answering > 2 * PENDING_TELEMETRY_RPCS_MAX)
        throw new KontikiError('TELEMETRY_BUSY', `${answering - 1} requests of telemetry are being answered`, 'later');
      send({ type: 'answer', id, answer: await findTelemetryRpcHandler(questions(), question)(body) });
    } catch (error) {
      const { code, retry } = isKontikiError(error) ? error : { code: 'TELEMETRY_FAILED', retry: 'later' as const };
      send({ type: 'fault', id, code, message: errorMessageOf(error), retry });
    } finally {
      answering -= 1;
    }
  }

  return {
    ask(question, body, { timeoutMs }) {
      if (pending.size >= PENDING_TELEMETRY_RPCS_MAX)
        return Promise.reject(
          new KontikiError(
            'TELEMETRY_BUSY',
            `${PENDING_TELEMETRY_RPCS_MAX} questions to telemetry wait for an answer`,
            'later',
          ),
        );
      return pending.call((id) => send({ type: 'ask', id, question, body }), { method: question, timeoutMs });
    },
    take(message) {
      if (message.type === 'ask') void answer(message);
      else if (message.type === 'answer') pending.resolve(message.id, message.answer);
      else pending.reject(message.id, new KontikiError(message.code, message.message, message.retry));
    },
    lost: (why) => pending.rejectAll(new KontikiError('TELEMETRY_LOST', why, 'later')),
  };
}
