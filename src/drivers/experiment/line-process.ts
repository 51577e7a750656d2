/** Programs that exchange lines with this process over their standard input and output. */
import { spawn } from 'node:child_process';
import type { Socket } from 'node:net';
import { KontikiError } from '#src/base/errors.ts';
import type { LineProcess, LineProcessCommand } from '#src/base/ports/line-process.ts';

const LOG_CHARACTERS_MAX = 2000;
/** An object of the API has at most 3 MB, and a line has one. */
const LINE_CHARACTERS_MAX = 8 * 1024 * 1024;

const running = new Set<LineProcess>();

/** Kills all programs that still run. That also happens when this process exits. */
export function stopLineProcesses(): void {
  for (const one of running) one.stop();
}

/** A program that is not being asked does not keep this process alive. */
export function startLineProcess({ command, directory, env, prefix }: LineProcessCommand): LineProcess {
  const [program = '', ...args] = command;
  // In a group of its own, so that `go run` or a shell is killed together with the program that it has started.
  const child = spawn(program, args, { cwd: directory, env: { ...process.env, ...env }, detached: true });
  let log = '';
  let partial = '';
  let waiting: PromiseWithResolvers<string> | undefined;
  let end: string | undefined;
  const keep = (text: string): void => void (log = (log + text).slice(-LOG_CHARACTERS_MAX));
  const fail = (code: string, what: string): void => {
    const last = log.trim() === '' ? '' : `; its last output:\n${log.trim()}`;
    waiting?.reject(new KontikiError(code, `'${command.join(' ')}' ${what}${last}`, 'never'));
  };
  const stop = (why = 'was stopped'): void => {
    if (end !== undefined) return;
    end = why;
    try {
      if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
    } catch {
      // Its group is empty already.
    }
    fail('LINE_PROCESS_ENDED', why);
    running.delete(started);
    if (running.size === 0) process.off('exit', stopLineProcesses);
  };
  child.on('error', (error) => stop(`could not start: ${error.message}`));
  child.on('close', (code, signal) => stop(signal === null ? `exited with code ${code}` : `was killed by ${signal}`));
  child.stdin.on('error', () => undefined); // It has exited, which `close` reports.
  child.stderr.setEncoding('utf8').on('data', keep);
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    const lines = (partial + text).split('\n');
    partial = lines.pop()!;
    if (partial.length > LINE_CHARACTERS_MAX) return stop(`wrote a line of over ${LINE_CHARACTERS_MAX} characters`);
    for (const line of lines) {
      if (!line.startsWith(prefix)) keep(`${line}\n`);
      else if (waiting === undefined) stop(`wrote a line before it was asked: ${line.slice(0, 200)}`);
      else {
        waiting.resolve(line.slice(prefix.length));
        waiting = undefined;
      }
    }
  });
  child.unref();
  for (const pipe of [child.stdin, child.stdout, child.stderr]) (pipe as Socket | undefined)?.unref();
  const started: LineProcess = {
    stop: () => stop(),
    async exchange(line, timeoutMs) {
      waiting = Promise.withResolvers();
      const { promise } = waiting;
      if (end === undefined) child.stdin.write(`${line}\n`);
      else fail('LINE_PROCESS_ENDED', end);
      const timer = setTimeout(
        () => fail('LINE_PROCESS_SILENT', `did not answer for ${timeoutMs / 1000} s`),
        timeoutMs,
      );
      return await promise.finally(() => clearTimeout(timer));
    },
  };
  if (running.size === 0) process.on('exit', stopLineProcesses);
  running.add(started);
  return started;
}
