/**
 * A pool of small shells that start programs for this process. When this process forks, the kernel copies the page
 * tables of all its memory, and the event loop blocks until the program has started: a tenth of a second at a few
 * hundred MB.
 */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import type { Socket } from 'node:net';

/** The maximum number of concurrent programs; further ones wait for a free shell. */
export const SHELL_POOL_SIZE_MAX = 4;
/** The maximum number of programs that wait for a shell, enough for several per Pod on a full node. */
export const SHELL_QUEUE_MAX = 1_000;

export interface ShellCommandResult {
  /** The exit code as a shell reports it: 128 and above for signals. */
  code: number;
  stdout: string;
  stderr: string;
}

export interface ShellCommandLimits {
  timeoutMs: number;
  outputBytesMax: number;
}

/** The input of a program: a string without NUL bytes, or a file. */
export type ShellCommandInput = string | { file: string };

interface Shell {
  run: (command: string, input: ShellCommandInput, limits: ShellCommandLimits) => Promise<ShellCommandResult>;
  isAlive: () => boolean;
}

const quoted = (word: string): string => `'${word.replaceAll("'", `'\\''`)}'`;

/** Builds the shell script for one command. `mark` delimits the end of its input, stdout and stderr. */
function scriptOf(command: string, given: ShellCommandInput, mark: string): string {
  const from =
    typeof given === 'string' && given !== ''
      ? [`<<'${mark}' &`, given.replace(/\n?$/, ''), mark]
      : [`<${quoted(given === '' ? '/dev/null' : given.file)} &`];
  const script = [
    `${command} 3>&- ${from.join('\n')}`,
    'p=$!; echo $p >&3',
    'wait $p; c=$?',
    // The script waits in a loop, because a signal may interrupt `wait` while the program is still running.
    'while kill -0 $p 2>/dev/null; do wait $p; c=$?; done',
    `printf '${mark}%s;' $c`,
    `printf '${mark};' >&2`,
  ];
  return script.join('\n');
}

/**
 * Starts a shell that exits when its stdin closes with this process, and is detached from the terminal. Throws if no
 * more processes can be created.
 */
function startShell(): Shell {
  const child = spawn('/bin/sh', [], { stdio: ['pipe', 'pipe', 'pipe', 'pipe'], detached: true });
  const pipes = child.stdio as unknown as [Socket, Socket, Socket, Socket] | undefined;
  if (pipes === undefined) {
    child.on('error', () => undefined); // The 'error' event reports the same failure a moment later.
    throw new Error('no shell can be started: this process or the machine has too many open files');
  }
  const [input, output, errors, control] = pipes;
  const mark = randomBytes(12).toString('hex');
  const end = new RegExp(`${mark}(\\d*);$`);
  let isAlive = true;
  let current:
    | { stdout: string; stderr: string; pid: string; poll: () => void; fail: (why: Error) => void }
    | undefined;

  const hold = (isHeld: boolean): void => {
    for (const one of [child, input, output, errors, control]) {
      if (isHeld) one.ref();
      else one.unref();
    }
  };
  const lost = (error?: Error): void => {
    isAlive = false;
    current?.fail(error ?? new Error('the shell that ran it has ended'));
  };
  child.on('error', lost);
  child.on('exit', () => lost());
  for (const pipe of [input, output, errors, control]) pipe.on('error', () => undefined); // The shell's exit is handled above.
  const collect = (pipe: Socket, into: 'stdout' | 'stderr' | 'pid'): void => {
    pipe.setEncoding('latin1').on('data', (text: string) => {
      if (!current) return;
      current[into] += text;
      current.poll();
    });
  };
  collect(output, 'stdout');
  collect(errors, 'stderr');
  collect(control, 'pid');
  // The shell ignores these signals, because stopping a service sends them to all of its processes, and the node still
  // has to clean up.
  input.write('trap : TERM HUP INT\n');
  hold(false);

  return {
    isAlive: () => isAlive,
    run: (command, given, { timeoutMs, outputBytesMax }) =>
      new Promise((resolve, reject) => {
        const finish = (): void => {
          clearTimeout(timer);
          current = undefined;
          hold(false);
        };
        // A program that the command started may keep running, and write into the next command's output, so the shell is
        // killed too.
        const kill = (why: string): void => {
          for (const pid of [Number(one.pid), child.pid ?? 0]) {
            try {
              if (pid > 0) process.kill(pid, 'SIGKILL');
            } catch {
              // The process has just exited.
            }
          }
          for (const pipe of [input, output, errors, control]) pipe.destroy();
          lost(new Error(why));
        };
        const timer = setTimeout(() => kill(`no end after ${timeoutMs} ms`), timeoutMs);
        const one = {
          stdout: '',
          stderr: '',
          pid: '',
          poll() {
            if (one.stdout.length + one.stderr.length > outputBytesMax) {
              kill(`more than ${outputBytesMax} bytes of output`);
              return;
            }
            const code = end.exec(one.stdout.slice(-64))?.[1];
            // The command is finished only when stdout, stderr and the pid have all been read. A pid that was read
            // later would be mistaken for that of the next program.
            if (code === undefined || !end.test(one.stderr.slice(-64)) || one.pid === '') return;
            finish();
            const text = (from: string): string => Buffer.from(from.replace(end, ''), 'latin1').toString();
            resolve({ code: Number(code), stdout: text(one.stdout), stderr: text(one.stderr) });
          },
          fail(error: Error) {
            finish();
            reject(error);
          },
        };
        current = one;
        hold(true);
        input.write(`${scriptOf(command, given, mark)}\n`);
      }),
  };
}

const idle: Shell[] = [];
/** The callbacks of programs that wait for a shell. When a running program exits, the first one takes its slot. */
const waiting: (() => void)[] = [];
let running = 0;

function takeShell(): Shell {
  for (let shell = idle.pop(); shell; shell = idle.pop()) if (shell.isAlive()) return shell;
  return startShell();
}

/** Runs a program in a pooled shell. Rejects if it could not be run to completion. */
export async function runInShell(
  program: string,
  args: readonly string[],
  input: ShellCommandInput,
  limits: ShellCommandLimits,
): Promise<ShellCommandResult> {
  if (running < SHELL_POOL_SIZE_MAX) running += 1;
  else if (waiting.length >= SHELL_QUEUE_MAX)
    throw new Error(`it was not started: ${SHELL_QUEUE_MAX} programs wait for their turn already; try again later`);
  else await new Promise<void>((resolve) => waiting.push(resolve));
  try {
    const shell = takeShell();
    try {
      return await shell.run([program, ...args].map(quoted).join(' '), input, limits);
    } finally {
      idle.push(shell);
    }
  } finally {
    const next = waiting.shift();
    if (next) next();
    else running -= 1;
  }
}
