/** Streams into containers: logs, exec, attach, and TCP into a Pod's namespace. */
import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { Duplex } from 'node:stream';
import type { Exec } from 'dockerode';
import type { ContainerLogOptions, ExecSession, OutputStream } from '#src/base/ports/runtime.ts';
import { KontikiError } from '#src/base/errors.ts';
import { isContainerProcess, killContainerProcess } from '../engines/container-processes.ts';
import { writeWithBackpressure } from '../system/pipes.ts';
import { callDockerEngine, dockerEngineError, awaitDockerStream, type DockerEngine } from './engine.ts';
import { dockerOutputStream } from './streams.ts';

const TAIL_LINES_MAX = 1_000_000;
/**
 * The interval for polling an exec's exit code. The engine ends the stream a moment before the exit code is available.
 */
const EXIT_POLL_MS = 20;
const EXIT_POLLS_MAX = 250;
const START_POLL_MS = 250;
const START_POLLS_MAX = 240;
const KILLED = 137;
/** The exit codes of a command that could not start. For a missing one Docker 20.10 gives 126, and Docker 28 gives 127. */
const CANNOT_RUN = [126, 127];

const pause = (ms: number): Promise<void> => new Promise((resolve) => void setTimeout(resolve, ms));

/** dockerode returns short logs as one buffer; this is the same request as a stream. */
function openStream(
  engine: DockerEngine,
  path: string,
  options: Record<string, unknown>,
): Promise<NodeJS.ReadableStream> {
  const modem = engine.streams.modem as {
    dial(request: object, done: (error: Error | null, stream: NodeJS.ReadableStream) => void): void;
  };
  return new Promise((resolve, reject) =>
    modem.dial(
      { path: `${path}?`, method: 'GET', isStream: true, statusCodes: { 200: true }, options },
      (error, stream) => (error ? reject(error) : resolve(stream)),
    ),
  );
}

export async function openDockerContainerLogs(
  engine: DockerEngine,
  id: string,
  options: ContainerLogOptions & { tty: boolean },
): Promise<OutputStream> {
  // The output of a terminal has no frames by which its records could be told apart.
  const mayReplay = options.follow && !options.tty;
  const query = {
    stdout: options.stream !== 'stderr',
    stderr: options.stream !== 'stdout',
    follow: options.follow,
    timestamps: options.timestamps || mayReplay,
    tail: options.tailLines === undefined ? 'all' : Math.min(options.tailLines, TAIL_LINES_MAX),
    ...(options.sinceMs === undefined ? {} : { since: (options.sinceMs / 1000).toFixed(3) }),
  };
  const stream = await awaitDockerStream(
    engine,
    `logs of ${id.slice(0, 12)}`,
    openStream(engine, `/containers/${id}/logs`, query),
  );
  return dockerOutputStream(stream, {
    raw: options.tty,
    hasTimes: options.timestamps,
    mayReplay,
    ...(options.limitBytes === undefined ? {} : { limitBytes: options.limitBytes }),
  });
}

/** The environment variable that marks an exec whose process can be killed only from inside its container. */
const MARK = 'KONTIKI_EXEC';

/**
 * A command that kills all processes with this mark in their environment. It needs a shell in the image; without one
 * the process keeps running.
 */
const endMarked = (mark: string): string[] => [
  '/bin/sh',
  '-c',
  `for p in /proc/[0-9]*; do [ "$p" != /proc/$$ ] && grep -q '${MARK}=${mark}' "$p/environ" 2>/dev/null && kill -9 "\${p#/proc/}"; done`,
];

/**
 * Waits for the PID of an exec; undefined if the process has exited. The engine opens the stream before it starts the
 * process, which on a busy machine may take longer than a probe's timeout.
 */
async function pidOf(exec: Exec): Promise<number | undefined> {
  for (let looks = 0; looks < START_POLLS_MAX; looks += 1) {
    const { ExitCode, Pid, Running } = await exec.inspect();
    if (Running && Pid > 0) return Pid;
    if (!Running && ExitCode !== null) break;
    await pause(START_POLL_MS);
  }
  return undefined;
}

/**
 * Kills the process of an exec, because closing the stream leaves it running (moby#9098). The PID refers to the
 * engine's machine, so a signal is sent from here only after verifying that the engine is on this machine.
 */
async function killExec(engine: DockerEngine, exec: Exec, at: { containerId: string; mark?: string }): Promise<void> {
  const { containerId, mark } = at;
  const Pid = await pidOf(exec);
  if (Pid === undefined) return;
  let inside = mark === undefined ? undefined : endMarked(mark);
  try {
    if (mark === undefined) killContainerProcess(Pid, containerId);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EPERM') return; // The process has already exited.
    // This process is not root, but the engine is. So the engine runs kill inside the container, where the process has
    // a different PID.
    const inner = /^NSpid:.*\s(\d+)$/m.exec(readFileSync(`/proc/${Pid}/status`, 'utf8'))?.[1];
    if (Number(inner) > 1) inside = ['kill', '-9', inner ?? ''];
  }
  if (inside === undefined) return;
  const kill = await engine.calls.getContainer(containerId).exec({ Cmd: inside, User: '0' });
  await kill.start({ Detach: true });
}

export async function startDockerExec(
  engine: DockerEngine,
  id: string,
  options: {
    command: string[];
    tty: boolean;
    stdin: boolean;
    containerPid: number;
    env?: string[];
    workingDir?: string;
  },
): Promise<ExecSession> {
  const what = `exec in ${id.slice(0, 12)}`;
  const { tty, stdin } = options;
  const mark = isContainerProcess(options.containerPid, id) ? undefined : randomBytes(8).toString('hex');
  const env = [...(options.env ?? []), ...(mark === undefined ? [] : [`${MARK}=${mark}`])];
  const exec = await callDockerEngine(
    engine,
    what,
    engine.calls.getContainer(id).exec({
      Cmd: options.command,
      ...(env.length === 0 ? {} : { Env: env }),
      ...(options.workingDir === undefined ? {} : { WorkingDir: options.workingDir }),
      AttachStdin: stdin,
      AttachStdout: true,
      AttachStderr: true,
      Tty: tty,
    }),
  );
  // The connection is always hijacked, which gives a dedicated socket with back-pressure.
  const begun = engine.streams.getExec(exec.id).start({ hijack: true, stdin, Tty: tty });
  const socket: Duplex = await awaitDockerStream(engine, what, begun);
  const ended = Promise.withResolvers<void>();
  socket.once('close', ended.resolve);
  socket.once('end', ended.resolve);
  socket.on('error', ended.resolve);

  let cancelled = false;
  const kill = (): void => {
    if (cancelled) return;
    cancelled = true;
    killExec(engine, exec, { containerId: id, ...(mark === undefined ? {} : { mark }) }).catch(() => undefined); // The container or the engine has already stopped.
  };
  const output = dockerOutputStream(socket, { raw: tty, onCancel: kill });
  async function exitCode(): ExecSession['exited'] {
    await ended.promise;
    for (let looks = 0; looks < EXIT_POLLS_MAX; looks += 1) {
      const { ExitCode, Running, Pid } = await callDockerEngine(engine, what, exec.inspect());
      // An exit code in CANNOT_RUN means a failure to start only if there is no PID, because a command that ran may exit
      // with the same code.
      if (!Running && ExitCode !== null)
        return { exitCode: ExitCode, ...(Pid === 0 && CANNOT_RUN.includes(ExitCode) && { isStartFailure: true }) };
      if (cancelled) return { exitCode: KILLED };
      await pause(EXIT_POLL_MS);
    }
    throw new KontikiError('RUNTIME_UNAVAILABLE', `${what}: the engine reports no exit code`, 'later');
  }
  const exited = exitCode();
  exited.catch(() => undefined); // The caller receives the error when it awaits `exited`.
  return {
    output,
    write: (chunk) => writeWithBackpressure(socket, chunk),
    closeStdin: () => void socket.end(),
    resize: (columns, rows) => {
      exec.resize({ w: columns, h: rows }).catch(() => undefined); // The exec has ended, so there is nothing to resize.
    },
    cancel: () => output.cancel(),
    detach() {
      cancelled = true;
      output.cancel();
    },
    exited,
  };
}

/** How long to wait for the last output after a container has exited. */
const SILENCE_MS = 1000;

/**
 * Ends an attach stream once the container has exited and the output is idle. The engine normally ends the stream with
 * the container. But if the container exits while the client is attaching, the engine waits for the end of the client's
 * input, which may be a terminal.
 */
function untilSilence(output: OutputStream, exited: Promise<unknown>): OutputStream {
  return {
    cancel: () => output.cancel(),
    async pump(handle) {
      let timer: NodeJS.Timeout | undefined;
      let isOver = false;
      /** The time of the last output; undefined while the last chunk is still being handled. */
      let silentSinceMs: number | undefined = 0;
      const cancelIfIdle = (): void => {
        if (silentSinceMs !== undefined && performance.now() - silentSinceMs >= SILENCE_MS) output.cancel();
      };
      const begin = (): void => {
        if (isOver) return;
        if (silentSinceMs !== undefined) silentSinceMs = performance.now();
        timer = setInterval(cancelIfIdle, SILENCE_MS / 4);
      };
      exited.then(begin, () => undefined); // If `exited` rejects, the stream breaks too.
      try {
        await output.pump(async (chunk, stream) => {
          silentSinceMs = undefined;
          await handle(chunk, stream);
          silentSinceMs = performance.now();
        });
      } finally {
        isOver = true;
        clearInterval(timer);
      }
    },
  };
}

export async function attachToDockerContainer(
  engine: DockerEngine,
  id: string,
  /** With `logs`, earlier output comes first. */
  options: { tty: boolean; stdin: boolean; logs: boolean },
): Promise<ExecSession> {
  const container = engine.streams.getContainer(id);
  const { stdin, logs } = options;
  const wanted = { stream: true, stdin, stdout: true, stderr: true, hijack: true, logs };
  const socket = (await awaitDockerStream(engine, `attach to ${id.slice(0, 12)}`, container.attach(wanted))) as Duplex;
  // This request holds a socket until the container exits, which may be long after the client has left.
  const waiting = new AbortController();
  const exited = container.wait({ abortSignal: waiting.signal }).then(
    ({ StatusCode }: { StatusCode: number }) => ({ exitCode: StatusCode }),
    (error: unknown) => Promise.reject(dockerEngineError(engine, error, `attach to ${id.slice(0, 12)}`)),
  );
  exited.catch(() => undefined); // The error is reported to whoever awaits `exited`.
  const output = untilSilence(
    dockerOutputStream(socket, { raw: options.tty, onCancel: () => waiting.abort() }),
    exited,
  );
  return {
    output,
    write: (chunk) => writeWithBackpressure(socket, chunk),
    closeStdin: () => void socket.end(),
    resize: (columns, rows) => {
      container.resize({ w: columns, h: rows }).catch(() => undefined); // The container has exited, so there is nothing to resize.
    },
    cancel: () => output.cancel(),
    exited,
  };
}

/** Creates the session for a client that attaches after the container has exited. It replays the container's output. */
export async function attachToExitedContainer(
  engine: DockerEngine,
  id: string,
  { tty, exitCode }: { tty: boolean; exitCode: number },
): Promise<ExecSession> {
  const output = await openDockerContainerLogs(engine, id, { follow: false, timestamps: false, tty });
  return {
    output,
    write: () => Promise.resolve(),
    closeStdin: () => undefined,
    resize: () => undefined,
    cancel: () => output.cancel(),
    exited: Promise.resolve({ exitCode }),
  };
}
