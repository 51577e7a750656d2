/**
 * Runs the client's commands one after another in a shell that stays open, in a Pod or on this machine. An exec of its
 * own for each command would take far longer than the write that it measures.
 */
import { spawn } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { StringDecoder } from 'node:string_decoder';
import { WebSocket } from 'ws';
import { signalUnlessGone } from '#src/drivers/system/process-identity.ts';
import type { ClientCommandResult } from '#src/lab/application/testbed.ts';
import type { LaunchedCluster } from '#src/local/launch.cjs';
import { quoteShellWord } from '#src/local/shell-word.ts';
import { SilentFailureTracer } from '#src/lab/application/silent-failures.ts';
import { type Stall, stalledMsIn } from '#src/lab/application/stalls.ts';
import { testbedNowMs } from './cluster-notes.ts';
import { summarizeOutput } from '#src/lab/application/output-summary.ts';

const OUTPUT_CHARACTERS_MAX = 32 * 1024 * 1024;
const OPEN_MS = 60_000;
const CHANNELS = { stdin: 0, stdout: 1, stderr: 2 };

interface ShellEvents {
  output(stream: 'stdout' | 'stderr', chunk: Buffer): void;
  closed(why: string): void;
}

/** Starts `sh`. Closing it also ends the command that is running, where that is possible. */
export type OpenShell = (events: ShellEvents) => { write(text: string): void; close(): void };

export const shellOnMachine =
  (options: { cwd: string; env: Record<string, string> }): OpenShell =>
  (events) => {
    const child = spawn('sh', [], { ...options, detached: true });
    for (const stream of ['stdout', 'stderr'] as const)
      child[stream].on('data', (chunk: Buffer) => events.output(stream, chunk));
    child.stdin.on('error', () => undefined); // The shell has exited, which `closed` reports.
    child.on('error', ({ message }) => events.closed(message)).on('exit', () => events.closed('the shell has exited'));
    return {
      write: (text) => void child.stdin.write(text),
      close: () => void (child.pid !== undefined && signalUnlessGone(-child.pid, 'SIGKILL')),
    };
  };

export const shellInPod =
  ({ server, tls }: Pick<LaunchedCluster, 'server' | 'tls'>, podPath: string, container = ''): OpenShell =>
  (events) => {
    const socket = new WebSocket(
      `${server}${podPath}/exec?container=${container}&command=sh&stdin=true&stdout=true&stderr=true`,
      'v4.channel.k8s.io',
      tls,
    );
    const opened = new Promise((resolve) => socket.once('open', resolve));
    socket.on('message', (message: Buffer) => {
      if (message[0] === CHANNELS.stdout || message[0] === CHANNELS.stderr)
        events.output(message[0] === CHANNELS.stdout ? 'stdout' : 'stderr', message.subarray(1));
    });
    socket.on('error', ({ message }) => events.closed(`no shell in the client's Pod: ${message}`));
    socket.on('close', () => events.closed("the shell in the client's Pod has ended"));
    return {
      write: (text) =>
        void opened.then(() => socket.send(Buffer.concat([Buffer.of(CHANNELS.stdin), Buffer.from(text)]))),
      close: () => socket.terminate(),
    };
  };

interface CommandOptions {
  variables: Record<string, string>;
  timeoutMs: number;
}

export class ClientShell {
  /** By command, of which an experiment has at most four. */
  readonly #tracers = new Map<string, SilentFailureTracer>();
  readonly #open: OpenShell;
  #session: { shell: ReturnType<OpenShell>; events: ShellEvents } | undefined;
  readonly #stalls: () => Stall[];
  #hasTimedOut = false;

  /** The time of `stalls` does not count towards a command's timeout. */
  constructor(open: OpenShell, stalls: () => Stall[] = () => []) {
    this.#stalls = stalls;
    this.#open = open;
  }

  /** Runs one command. After a timeout its shell is given up, so that its output cannot be taken for the next one's. */
  async run(command: string, options: CommandOptions): Promise<ClientCommandResult> {
    if (!this.#tracers.has(command)) this.#tracers.set(command, new SilentFailureTracer(command));
    const beganMs = testbedNowMs();
    // Opening the next shell is Kontiki's work. On a busy machine it could use up the timeout of every further command.
    const opening = this.#hasTimedOut ? await this.#runScript(':', { variables: {}, timeoutMs: OPEN_MS }) : undefined;
    if (opening?.isOk === false) return { ...opening, isShellBroken: true };
    this.#hasTimedOut = false;
    const lateMs = testbedNowMs() - beganMs;
    const result = await this.#tracers.get(command)!.run((script) => this.#runScript(script, options));
    return opening === undefined ? result : { ...result, lateMs };
  }

  #runScript(command: string, { variables, timeoutMs }: CommandOptions): Promise<ClientCommandResult> {
    const { promise, resolve } = Promise.withResolvers<ClientCommandResult>();
    const mark = randomUUID();
    const texts = { stdout: '', stderr: '' };
    const codes: { stdout?: string; stderr?: string } = {};
    const decoders = { stdout: new StringDecoder(), stderr: new StringDecoder() };
    const { shell, events } = (this.#session ??= this.#start());
    const finish = (how: string, result: Omit<ClientCommandResult, 'stdout' | 'summary'>): void => {
      clearTimeout(timer);
      Object.assign(events, { output: () => undefined, closed: () => this.#closeIfCurrent(shell) });
      const summary = summarizeOutput(how, texts);
      resolve({ ...result, stdout: texts.stdout, summary });
    };
    const giveUp = (why: string, more: { isShellBroken?: true } = {}): void => {
      finish(why, { isOk: false, ...more });
      this.#closeIfCurrent(shell);
    };
    const atMs = testbedNowMs();
    const expire = (): void => {
      const latencyMs = testbedNowMs() - atMs;
      const leftMs = timeoutMs + Math.min(OPEN_MS, stalledMsIn(this.#stalls(), { atMs, latencyMs })) - latencyMs;
      if (leftMs > 0) return void (timer = setTimeout(expire, leftMs));
      this.#hasTimedOut = true;
      giveUp(`no answer in ${timeoutMs / 1000} s`);
    };
    let timer = setTimeout(expire, timeoutMs);
    events.closed = (why) => giveUp(why, { isShellBroken: true });
    events.output = (stream, chunk) => {
      const from = Math.max(0, texts[stream].length - 2 * mark.length);
      texts[stream] += decoders[stream].write(chunk);
      if (texts[stream].length > OUTPUT_CHARACTERS_MAX)
        return giveUp(`more than ${OUTPUT_CHARACTERS_MAX} characters of output`);
      const end = new RegExp(`${mark} (\\d+)\n`).exec(texts[stream].slice(from));
      if (end === null) return;
      texts[stream] = texts[stream].slice(0, from + end.index);
      codes[stream] = end[1]!;
      if (codes.stdout !== undefined && codes.stderr !== undefined)
        finish(`exit code ${codes.stdout}`, {
          isOk: codes.stdout === '0',
          exitCode: Number(codes.stdout),
          stderr: texts.stderr,
        });
    };
    const assignments = Object.entries(variables).map(([name, value]) => `${name}=${quoteShellWord(value)} `);
    shell.write(
      `${assignments.join('')}sh -c ${quoteShellWord(command)} </dev/null; set -- $?; echo ${mark} $1; echo ${mark} $1 >&2\n`,
    );
    return promise;
  }

  close(): void {
    const session = this.#session;
    this.#session = undefined;
    session?.shell.close();
    session?.events.closed('the run has ended');
  }

  #closeIfCurrent(shell: ReturnType<OpenShell>): void {
    if (this.#session?.shell === shell) this.close();
  }

  #start(): { shell: ReturnType<OpenShell>; events: ShellEvents } {
    const events: ShellEvents = { output: () => undefined, closed: () => undefined };
    return {
      events,
      shell: this.#open({ output: (...args) => events.output(...args), closed: (why) => events.closed(why) }),
    };
  }
}
