/**
 * Remote procedure calls between two processes, in both directions over one ordered channel. Errors keep their class
 * and code.
 */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import { PendingCalls } from '#src/base/pending-calls.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';

type SentError = { message: string } & (
  | ({ is: 'ApiError' } & Pick<ApiError, 'status' | 'reason' | 'details'>)
  | ({ is: 'Fault' } & Pick<KontikiError, 'code' | 'retry'>)
  | { is: 'Error' }
);

export type ProcessRpcMessage =
  | { type: 'call'; id: number; method: string; args: unknown[] }
  | { type: 'result'; id: number; value: unknown }
  | { type: 'failure'; id: number; error: SentError };

type Methods<T> = Record<keyof T, (...args: never[]) => unknown>;

export interface ProcessRpc<Theirs extends Methods<Theirs>> {
  /** Returns a function that calls this method of the other side. */
  method<Name extends keyof Theirs & string>(
    name: Name,
  ): (...args: Parameters<Theirs[Name]>) => Promise<Awaited<ReturnType<Theirs[Name]>>>;
  take(message: ProcessRpcMessage): void;
  /**
   * Call this when the other process has exited. Pending and later calls fail with the given fault, and no more results
   * are sent.
   */
  end(fault: KontikiError): void;
}

export function createProcessRpc<Theirs extends Methods<Theirs>, Ours extends Methods<Ours>>(options: {
  clock: Clock;
  send: (message: ProcessRpcMessage) => void;
  /** Returns the methods that the other side may call. */
  methods: () => Ours;
  /** The timeout for calls. Absent if the other side's methods have their own deadlines. */
  timeout?: { ms: number; fault: () => KontikiError };
}): ProcessRpc<Theirs> {
  const { clock, send, timeout } = options;
  const pending = new PendingCalls(timeout && { clock, errorOf: timeout.fault });
  let ended: KontikiError | undefined;

  function call(method: string, args: unknown[]): Promise<unknown> {
    if (ended !== undefined) return Promise.reject(ended);
    return pending.call((id) => send({ type: 'call', id, method, args }), timeout && { method, timeoutMs: timeout.ms });
  }

  async function answer({ id, method, args }: Extract<ProcessRpcMessage, { type: 'call' }>): Promise<void> {
    try {
      const value = await options.methods()[method as keyof Ours](...(args as never[]));
      if (ended === undefined) send({ type: 'result', id, value });
    } catch (error) {
      if (ended === undefined) send({ type: 'failure', id, error: sentFormOf(error) });
    }
  }

  return {
    method:
      (name) =>
      (...args) =>
        call(name, args) as never,
    take(message) {
      if (ended !== undefined) return;
      if (message.type === 'call') void answer(message);
      else if (message.type === 'result') pending.resolve(message.id, message.value);
      else pending.reject(message.id, errorOf(message.error));
    },
    end(fault) {
      ended = fault;
      pending.rejectAll(fault);
    },
  };
}

export const isProcessRpcMessage = (message: { type: string }): message is ProcessRpcMessage =>
  message.type === 'call' || message.type === 'result' || message.type === 'failure';

function sentFormOf(error: unknown): SentError {
  const message = errorMessageOf(error);
  if (isApiError(error))
    return { is: 'ApiError', message, status: error.status, reason: error.reason, details: error.details };
  return isKontikiError(error)
    ? { is: 'Fault', message, code: error.code, retry: error.retry }
    : { is: 'Error', message };
}

function errorOf(sent: SentError): Error {
  if (sent.is === 'ApiError')
    return new ApiError(sent.status, sent.reason, sent.message, sent.details && { details: sent.details });
  return sent.is === 'Fault' ? new KontikiError(sent.code, sent.message, sent.retry) : new Error(sent.message);
}
