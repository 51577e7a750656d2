/**
 * The program `launcher PLAN COMMAND…`: confines its own process, and replaces itself with the command. The exec ends
 * Node's other threads, which Landlock has not restricted.
 */
import { mkdirSync, writeSync } from 'node:fs';
import { flushCompileCache } from 'node:module';
import { constants } from 'node:os';
import { loadSyscalls, type Syscall } from '../../confinement/syscalls.ts';
import { isProgramExecutable, missingProgramMessage } from '../files.ts';
import { enterContainerRoot } from './container-root.ts';
import { restrictWritesTo } from './landlock.ts';
import { CONTAINER_VARIABLE_PREFIX, type LaunchPlan } from './plan.ts';

const SIG_DFL = 0;
const SIG_SETMASK = 2;
const SIGNAL_SET_BYTES = 128;
/** The defaults that a process with a terminal gets from whoever starts it. */
const TERMINAL_VARIABLES = ['TERM', 'SHELL'];

const [planText = '', ...command] = process.argv.slice(2);
const plan = JSON.parse(planText) as LaunchPlan;
const env = containerEnvironment();
flushCompileCache();
try {
  const call = loadSyscalls();
  if ('root' in plan) {
    enterContainerRoot(call, plan.root);
    mkdirSync(plan.cwd, { recursive: true });
  } else restrictWritesTo(call, plan.writable);
  process.chdir(plan.cwd);
  if (!isProgramExecutable(plan.program, { cwd: plan.cwd, env })) throw new Error(missingProgramMessage(plan.program));
  resetSignals(call);
  process.execve!(command[0]!, command, env);
} catch (error) {
  writeSync(plan.errorDescriptor, (error as Error).message);
  process.exit(1);
}

function containerEnvironment(): Record<string, string> {
  const variables: Record<string, string> = {};
  for (const [name, value = ''] of Object.entries(process.env)) {
    if (name.startsWith(CONTAINER_VARIABLE_PREFIX)) variables[name.slice(CONTAINER_VARIABLE_PREFIX.length)] = value;
    else if (TERMINAL_VARIABLES.includes(name)) variables[name] ??= value;
  }
  return variables;
}

/** An exec keeps the signals that Node ignores or blocks. Without SIGPIPE, a loop that writes to `head` never ends. */
function resetSignals(call: Syscall): void {
  for (const name of ['SIGPIPE', 'SIGXFSZ'] as const) call('signal', constants.signals[name], SIG_DFL);
  call('sigprocmask', SIG_SETMASK, new ArrayBuffer(SIGNAL_SET_BYTES), 0);
}
