/** Serves the requests that arrive on one peer link. */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { estimateEncodedBytes, type FrameOutbox } from './outbox.ts';

const HANDLER_FAILS: ExpiringProblemKind = {
  part: 'links',
  effect: 'Requests of other nodes to this one fail.',
  remedy: "This is a bug: please report it with 'kontiki report'.",
  expiresMs: 60_000,
};

interface AnswersOptions {
  outbox: FrameOutbox;
  log: Log;
  /** The name of the peer. */
  peer: string;
  onRequest: (method: string, payload: unknown) => Promise<unknown>;
  /** The maximum number of requests that are served concurrently. Further requests are rejected. */
  servesMax: number;
}

/** Returns the function that serves one request. */
export function createPeerRequestServer({
  outbox,
  log,
  peer,
  onRequest,
  servesMax,
}: AnswersOptions): (id: number, method: string, payload: unknown) => void {
  let serving = 0;

  function refuse(id: number, method: string, error: unknown): void {
    if (!isKontikiError(error))
      log.error('failed to handle an RPC from another node', { method, error: errorMessageOf(error) }, HANDLER_FAILS);
    const fault = isKontikiError(error)
      ? error
      : new KontikiError('WIRE_HANDLER', `${method} failed: ${errorMessageOf(error)}`, 'never');
    outbox.post(['f', id, fault.code, fault.message, fault.retry], 256);
  }

  return (id, method, payload) => {
    if (serving >= servesMax) {
      const why = `${servesMax} requests of ${peer} are under way; wait for answers`;
      refuse(id, method, new KontikiError('WIRE_OVERLOADED', why, 'later'));
      return;
    }
    let answer: Promise<unknown>;
    try {
      answer = onRequest(method, payload);
    } catch (error) {
      refuse(id, method, error);
      return;
    }
    serving += 1;
    answer.then(
      (result) => {
        serving -= 1;
        outbox.post(['r', id, result], estimateEncodedBytes(result));
      },
      (error: unknown) => {
        serving -= 1;
        refuse(id, method, error);
      },
    );
  };
}
