/**
 * Tests every transition of the Pod and container state machines. Each pair of state and event is tried, so removing
 * any transition fails a test.
 */
import test from 'ava';
import { type AnyMachineSnapshot, type AnyStateMachine, transition } from 'xstate';
import { getShortestPaths } from 'xstate/graph';
import { containerMachine, deriveContainerState } from '#actors/container/container.ts';
import * as outcome from '#actors/container/outcome.ts';
import { podMachine } from '#actors/pod/pod.ts';
import { survivingMutants } from './guard-mutants.ts';

type Table = Record<string, Record<string, string>>;

const INTERRUPTIONS = { EXPIRED: 'expiring', DELETE: 'terminating' };
const POD: Table = {
  new: { 'TIMER.retry': 'preparing', DELETE: 'terminating' },
  preparing: { PREPARED: 'initializing', FAILED: 'retrying', ...INTERRUPTIONS },
  retrying: { 'TIMER.retry': 'preparing', ...INTERRUPTIONS },
  initializing: { INITIALIZED: 'running', SANDBOX_LOST: 'lost', ALL_DONE: 'finished', ...INTERRUPTIONS },
  running: { SANDBOX_LOST: 'lost', ALL_DONE: 'finished', ...INTERRUPTIONS },
  lost: { STOPPED: 'preparing', DELETE: 'terminating' },
  finished: { DELETE: 'terminating' },
  expiring: { STOPPED: 'expired', DELETE: 'terminating' },
  expired: { DELETE: 'terminating' },
  terminating: { STOPPED: 'cleaning' },
  cleaning: { CLEANED: 'gone', FAILED: 'cleaningLater' },
  cleaningLater: { 'TIMER.retry': 'cleaning' },
  gone: {},
};

/** The state that follows each exit code under the restart policy OnFailure. */
const EXITS = { 'EXITED 0': 'done', 'EXITED 1': 'backoff' };
const RETRIES = { 'TIMER.backoff': 'creating', CHANGED: 'creating', STOP: 'done' };
const CONTAINER: Table = {
  waiting: { START: 'creating', STOP: 'done' },
  creating: { STARTED: 'running', FAILED: 'failing', ...EXITS, STOP: 'stopping' },
  running: { ...EXITS, UNHEALTHY: 'killing', CHANGED: 'replacing', STOP: 'stopping' },
  killing: { ...EXITS, CHANGED: 'replacing', STOP: 'stopping' },
  replacing: { 'EXITED 0': 'creating', 'EXITED 1': 'creating', STOP: 'stopping' },
  backoff: RETRIES,
  failing: RETRIES,
  stopping: { 'EXITED 0': 'done', 'EXITED 1': 'done', FAILED: 'done' },
  done: {},
};

const MACHINES: [AnyStateMachine, Table, context: object][] = [
  [podMachine, POD, { sandboxAttempt: 0, failures: 0 }],
  [
    containerMachine,
    CONTAINER,
    deriveContainerState({ name: 'c', restartPolicy: 'OnFailure' }, { state: 'absent' }).context,
  ],
];

for (const [machine, table, context] of MACHINES) {
  const names = [...new Set(Object.values(table).flatMap((row) => Object.keys(row)))];
  const eventOf = (name: string) => {
    const [type = '', exitCode] = name.split(' ');
    return { type, exitCode: Number(exitCode), atMs: 0, reason: '', message: '' };
  };

  test(`${machine.id}: every event in every state leads to the state in the expected table, or changes nothing`, (t) => {
    const rows = Object.keys(machine.states).map((value) => {
      const targets = names.map((name) => {
        const [after] = transition(machine, machine.resolveState({ value, context }), eventOf(name));
        return [name, (after as AnyMachineSnapshot).value as string];
      });
      return [value, Object.fromEntries(targets.filter(([, target]) => target !== value)) as object];
    });
    t.deepEqual(Object.fromEntries(rows), table);
  });

  test(`${machine.id}: xstate finds a path to every state`, (t) => {
    const valueOf = ({ value }: AnyMachineSnapshot): string => value as string;
    const paths = getShortestPaths(machine, { input: context, events: names.map(eventOf), serializeState: valueOf });
    t.deepEqual(
      paths.map(({ state }) => valueOf(state as AnyMachineSnapshot)).toSorted(),
      Object.keys(machine.states).toSorted(),
    );
  });
}

/** The cases of `mayRestart`, the only guard of the two machines: after which of the exit codes 0, 1 and 2 it is true. */
const RESTARTS: [outcome.ExitedContainer, exitCodes: number[]][] = [
  [{ restartPolicy: 'Always' }, [0, 1, 2]],
  [{ restartPolicy: 'OnFailure' }, [1, 2]],
  [{ restartPolicy: 'Never' }, []],
  [{ restartPolicy: 'Never', rules: [{ operator: 'In', exitCodes: [1] }] }, [1]],
  [{ restartPolicy: 'Never', rules: [{ operator: 'NotIn', exitCodes: [1] }] }, [0, 2]],
];

test('container: policy, rules and exit code decide a restart, and no condition can be flipped or dropped', async (t) => {
  const wrongRows = ({ mayRestartContainer }: typeof outcome) =>
    RESTARTS.filter(([container, codes]) =>
      [0, 1, 2].some((code) => mayRestartContainer(container, code) !== codes.includes(code)),
    );
  t.deepEqual(wrongRows(outcome), []);
  const guard = { specifier: '#actors/container/outcome.ts', name: 'mayRestartContainer' };
  t.deepEqual(await survivingMutants(guard, (mutant: typeof outcome) => wrongRows(mutant).length === 0), []);
});
