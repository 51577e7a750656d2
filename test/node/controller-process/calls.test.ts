import test from 'ava';
import { ApiError } from '#src/api/api-error.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createProcessRpc, type ProcessRpc } from '#src/node/controller-process/calls.ts';
import { byHand } from '#test/support/hand-clock.ts';

interface Methods {
  run(name: string): unknown;
}

function connected(outcomes: Record<string, () => unknown>): ProcessRpc<Methods> {
  const side = (other: () => ProcessRpc<Methods>): ProcessRpc<Methods> =>
    createProcessRpc<Methods, Methods>({
      clock: byHand().clock,
      methods: () => ({ run: (name) => outcomes[name]!() }),
      send(message) {
        const copy = structuredClone(message);
        queueMicrotask(() => other().take(copy));
      },
    });
  const caller: ProcessRpc<Methods> = side(() => callee);
  const callee = side(() => caller);
  return caller;
}

test('errors thrown across controller process calls keep their class, code and details', async (t) => {
  const errors = {
    api: new ApiError(429, 'TooManyRequests', 'later', { details: { retryAfterSeconds: 1 } }),
    fault: new KontikiError('REPLICA_OUTCOME_UNKNOWN', 'it may happen', 'later'),
    other: new Error('a bug'),
  };
  for (const error of Object.values(errors))
    t.deepEqual(await t.throwsAsync(connected({ it: () => Promise.reject(error) }).method('run')('it')), error);
});

test('a controller process call fails if its result cannot be serialized, and all calls fail once the other side has exited', async (t) => {
  const calls = connected({ function: () => () => undefined, never: () => new Promise(() => undefined) });
  const run = calls.method('run');
  await t.throwsAsync(run('function'), { message: /could not be cloned/ });
  const open = run('never');
  calls.end(new KontikiError('CONTROLLER_PROCESS', 'gone', 'later'));
  await t.throwsAsync(open, { code: 'CONTROLLER_PROCESS' });
  await t.throwsAsync(run('never'), { code: 'CONTROLLER_PROCESS' });
});
