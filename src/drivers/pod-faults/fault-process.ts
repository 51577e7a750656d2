/**
 * Runs a process through which a Pod's traffic passes during a fault. The process prints a line of JSON when it is ready,
 * and another with its result when its standard input has closed.
 */
import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { type ChildProcessExit, onChildProcessExit } from '#src/base/child-process.ts';
import { KontikiError } from '#src/base/errors.ts';
import { LOW_MEMORY_V8_FLAGS } from '../companions.ts';

/** How long the process may take to start, and to pass on what it still holds. */
const STEP_MS = 30_000;
const ERROR_CHARACTERS_MAX = 500;

interface FaultProcess<Ready> {
  script: string;
  /** Its only argument, as JSON. */
  order: object;
  /** A command that runs it, such as nsenter. */
  through?: readonly string[];
  /** Completes "the process that …". */
  does: string;
  /** Leads the traffic to the process, and returns the function that undoes this. */
  divert: (ready: Ready) => Promise<() => Promise<unknown>>;
}

/** Returns the function that ends it. @throws POD_FAULT_REFUSED; from that function, POD_FAULT_NOT_UNDONE. */
export async function divertThroughProcess<Ready, Result>(
  options: FaultProcess<Ready>,
): Promise<() => Promise<Result>> {
  const { script, order, through = [], does, divert } = options;
  const env = { ...process.env, NOTIFY_SOCKET: undefined, NODE_OPTIONS: undefined };
  const [program, ...args] = [...through, process.execPath, ...LOW_MEMORY_V8_FLAGS, script, JSON.stringify(order)];
  const child = spawn(program, args, { cwd: '/', env });
  child.stdin.on('error', () => undefined); // The process has exited, which `exited` reports.
  const exited = new Promise<ChildProcessExit>((resolve) => onChildProcessExit(child, ERROR_CHARACTERS_MAX, resolve));
  const ready = Promise.withResolvers<string>();
  let lastLine = '';
  createInterface({ input: child.stdout }).on('line', (line) => ready.resolve((lastLine = line)));
  const inTime = async <T>(work: Promise<T>): Promise<T> => {
    const timer = setTimeout(() => child.kill('SIGKILL'), STEP_MS);
    return await work.finally(() => clearTimeout(timer));
  };
  const stop = (): Promise<ChildProcessExit> => {
    child.stdin.end();
    return inTime(exited);
  };
  const describe = ({ message, status }: ChildProcessExit): string =>
    `the process that ${does} ended with ${status}${message === '' ? '' : `: ${message}`}`;
  const first = await inTime(Promise.race([ready.promise, exited]));
  if (typeof first !== 'string') throw new KontikiError('POD_FAULT_REFUSED', describe(first), 'never');
  const restore = await divert(JSON.parse(first) as Ready).catch(async (error: unknown) => {
    await stop();
    throw error;
  });
  // Without the process the traffic would be lost, so the detour ends as soon as it exits.
  const due = Promise.withResolvers<void>();
  const restored = Promise.race([due.promise, exited]).then(restore);
  restored.catch(() => undefined); // The end reports it.
  return async () => {
    due.resolve();
    await Promise.allSettled([restored]);
    const exit = await stop();
    if (exit.status !== '0') throw new KontikiError('POD_FAULT_NOT_UNDONE', describe(exit), 'never');
    await restored;
    return JSON.parse(lastLine) as Result;
  };
}
