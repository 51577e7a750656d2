/** exec and attach for the process runtime, using pipes, a terminal if requested, or the shim's socket. */
import { spawn } from 'node:child_process';
import { closeSync, constants, openSync, readdirSync, readFileSync, readlinkSync, writeFileSync } from 'node:fs';
import { connect, type Socket } from 'node:net';
import type { ExecSession, OutputStream } from '#src/base/ports/runtime.ts';
import { KontikiError } from '#src/base/errors.ts';
import { createOutputFrameParser, type OutputHandler } from '../engines/output-frames.ts';
import { findProgram } from '../system/commands.ts';
import { openCriLogFile } from '../engines/log-files.ts';
import { writeWithBackpressure } from '../system/pipes.ts';
import type { ProcessLaunch } from './confinement/confinement.ts';
import { spawnWithPipes } from '../system/spawn-with-pipes.js';

/** The exit code after SIGKILL. */
const KILLED = 137;
const HEAD_BYTES = 5;
/** The frame types on the shim's socket. */
const STDIN = 0;
const STDERR = 2;
const CLOSE = 255;

/**
 * Wraps a command so that it runs on its own pseudo-terminal, which script(1) can create and Node cannot. Without
 * script(1) from util-linux, the command gets pipes with stdout and stderr merged, which is enough for most programs.
 */
export function wrapCommandInPty(command: string[]): string[] {
  const script = findProgram('script');
  const quoted = command.map((part) => `'${part.replaceAll("'", `'\\''`)}'`).join(' ');
  return script === undefined
    ? ['/bin/sh', '-c', 'exec "$@" 2>&1', 'sh', ...command]
    : [script, '--quiet', '--return', '--command', `exec ${quoted}`, '/dev/null'];
}

/** Resizes the terminal that script(1) created for this child. */
function resizeTerminal(scriptPid: number, size: { columns: number; rows: number }): void {
  const stty = findProgram('stty');
  if (stty === undefined || scriptPid <= 1) return;
  try {
    const [child = ''] = readFileSync(`/proc/${scriptPid}/task/${scriptPid}/children`, 'utf8').trim().split(' ');
    // The terminal is opened through /proc, because a confined container has its own /dev/pts.
    const terminal = readdirSync(`/proc/${child}/fd`)
      .map((fd) => `/proc/${child}/fd/${fd}`)
      .find((path) => readlinkSync(path).startsWith('/dev/pts/'));
    if (terminal === undefined) return;
    spawn(stty, ['-F', terminal, 'cols', String(size.columns), 'rows', String(size.rows)], { stdio: 'ignore' }).on(
      'error',
      () => undefined, // If resizing fails, the terminal keeps its old size.
    );
  } catch {
    // The program has exited or not started yet, so there is no terminal.
  }
}

export function startHostProcessExec(options: {
  command: string[];
  tty: boolean;
  stdin: boolean;
  netnsPath: string | undefined;
  /** Undefined if the container has no such program. */
  launch: ProcessLaunch | undefined;
}): ExecSession {
  const { tty, netnsPath, launch } = options;
  const failure = (why: string, cause?: Error): KontikiError =>
    new KontikiError('RUNTIME_START_FAILED', `exec: "${options.command[0]}": ${why}`, 'never', cause);
  if (launch === undefined) {
    const exited = Promise.reject(failure('executable file not found in $PATH'));
    exited.catch(() => undefined); // The caller receives the error when it awaits `exited`.
    return sessionWithoutInput({ pump: () => Promise.resolve(), cancel: () => undefined }, exited);
  }
  const command = tty ? wrapCommandInPty(options.command) : options.command;
  const network = netnsPath ? [findProgram('nsenter') ?? 'nsenter', `--net=${netnsPath}`, '--'] : [];
  const [program = '', ...args] = [...network, ...launch.wrapper, ...command];
  const child = spawnWithPipes(program, args, {
    env: tty ? { TERM: 'xterm', SHELL: '/bin/sh', ...launch.env } : launch.env,
    cwd: launch.cwd,
    stdio: ['pipe', 'pipe', 'pipe'],
  });
  try {
    // The command must not keep the node's own protection from the OOM killer.
    writeFileSync(`/proc/${child.pid}/oom_score_adj`, '0');
  } catch {
    // The command has ended or did not start, or the system is not Linux.
  }
  child.stdin.on('error', () => undefined); // A write error on stdin is ignored: it means that the program does not read its input.
  // With a terminal, stdin stays open, because script(1) closes the terminal when its input ends.
  if (!options.stdin && !tty) child.stdin.end();
  const outputs = [child.stdout, child.stderr];
  const drained = Promise.all(outputs.map((stream) => new Promise((resolve) => void stream.once('close', resolve))));
  let isPumped = false;
  const exited = new Promise<{ exitCode: number }>((resolve, reject) => {
    child.once('error', (error) => reject(failure(error.message, error)));
    child.once('exit', (code) => {
      // Output that nobody reads would keep its pipe open.
      if (!isPumped) for (const stream of outputs) stream.resume();
      void drained.then(() => resolve({ exitCode: code ?? KILLED }));
    });
  });
  exited.catch(() => undefined); // The caller receives the error when it awaits `exited`.
  const output: OutputStream = {
    async pump(handle) {
      isPumped = true;
      const copy = async (stream: AsyncIterable<Buffer>, name: 'stdout' | 'stderr'): Promise<void> => {
        for await (const chunk of stream) await handle(chunk, name);
      };
      await Promise.all([copy(child.stdout, 'stdout'), copy(child.stderr, tty ? 'stdout' : 'stderr')]);
    },
    cancel: () => void child.kill('SIGKILL'),
  };
  return {
    output,
    write: (chunk) => writeWithBackpressure(child.stdin, chunk),
    closeStdin: () => void child.stdin.end(),
    resize: (columns, rows) => {
      if (tty) resizeTerminal(child.pid ?? 0, { columns, rows });
    },
    cancel: () => void child.kill('SIGKILL'),
    exited,
  };
}

const sessionWithoutInput = (output: OutputStream, exited: ExecSession['exited']): ExecSession => ({
  output,
  write: () => Promise.resolve(),
  closeStdin: () => undefined,
  resize: () => undefined,
  cancel: () => output.cancel(),
  exited,
});

/**
 * Attaches to a container. A container with stdin or a terminal has a socket at its shim, which streams in both
 * directions. For other containers the log is followed line by line, starting now.
 */
export async function attachToHostProcess(at: {
  directory: string;
  hasShimSocket: boolean;
  stdin: boolean;
  /** Returns the container's exit code, or undefined while it runs. */
  exitCodeOf: () => number | undefined;
}): Promise<ExecSession> {
  const exitedOf = async (): Promise<{ exitCode: number }> => ({ exitCode: at.exitCodeOf() ?? KILLED });
  if (!at.hasShimSocket) {
    const output = openCriLogFile(
      `${at.directory}/log`,
      { follow: true, timestamps: false, tailLines: 0 },
      () => at.exitCodeOf() !== undefined,
    );
    return sessionWithoutInput(output, exitedOf());
  }
  const socket = await connectTo(at.directory);
  const frame = (type: number, payload: Uint8Array): Promise<void> => {
    const head = Buffer.alloc(HEAD_BYTES);
    head[0] = type;
    head.writeUInt32BE(payload.length, 1);
    return writeWithBackpressure(socket, Buffer.concat([head, payload]));
  };
  const quietly = (written: Promise<void>): void => void written.catch(() => undefined); // A failed write is ignored, because the socket then closes, which reports the failure.
  return {
    output: {
      pump: async (handle) => await readFrames(socket, handle),
      cancel: () => void socket.destroy(),
    },
    write: (chunk) => (at.stdin ? frame(STDIN, chunk) : Promise.resolve()),
    closeStdin: () => {
      if (at.stdin) quietly(frame(CLOSE, new Uint8Array()));
    },
    resize: (columns, rows) => {
      const state = JSON.parse(readFileSync(`${at.directory}/state.json`, 'utf8')) as { pid: number };
      resizeTerminal(state.pid, { columns, rows });
    },
    cancel: () => void socket.destroy(),
    exited: exitedOf(),
  };
}

/**
 * Connects to the shim's socket through the directory's file descriptor, because a socket path is limited to 107 bytes
 * and data directories can be deep.
 */
function connectTo(directory: string): Promise<Socket> {
  const opened = openSync(directory, constants.O_RDONLY | constants.O_DIRECTORY);
  return new Promise((resolve, reject) => {
    const socket = connect(`/proc/self/fd/${opened}/attach.sock`);
    socket.once('error', (error) => {
      closeSync(opened);
      reject(
        new KontikiError('RUNTIME_UNAVAILABLE', `the shim of the container does not answer: ${error.message}`, 'later'),
      );
    });
    socket.once('connect', () => {
      closeSync(opened);
      socket.removeAllListeners('error');
      socket.on('error', () => socket.destroy());
      resolve(socket);
    });
  });
}

async function readFrames(socket: Socket, handle: OutputHandler): Promise<void> {
  const parse = createOutputFrameParser({ headBytes: HEAD_BYTES, stderr: STDERR, lengthAt: 1 });
  try {
    for await (const chunk of socket.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>)
      await parse(chunk, handle);
  } finally {
    socket.destroy();
  }
}
