/** Runs programs in a container, and copies files into it and out of it. */
import { Readable } from 'node:stream';
import { KontikiError } from '#src/base/errors.ts';
import type { ExecSession } from '#src/base/ports/runtime.ts';
import { callDockerEngine, type DockerEngine } from '#src/drivers/docker/engine.ts';
import { startDockerExec } from '#src/drivers/docker/sessions.ts';
import { type TarEntry, streamTarArchive } from '#src/drivers/engines/tar.ts';

const PROXY_VARIABLE = /^(https?|no|all)_proxy$/i;
const ERROR_LINES = 5;

export interface ContainerExecOptions {
  command: string[];
  /** Environment variables as NAME=VALUE, added to those of the container. */
  env?: string[];
  workingDir?: string;
  stdin?: boolean;
}

/** The user's proxy settings, as NAME=VALUE. */
export const proxyEnvironment = (): string[] =>
  Object.entries(process.env).flatMap(([name, value]) => (PROXY_VARIABLE.test(name) ? `${name}=${value}` : []));

/** Starts a program in a container. The session ends when the program exits or the container stops. */
export async function startProgramInContainer(
  engine: DockerEngine,
  container: string,
  program: ContainerExecOptions,
): Promise<ExecSession> {
  const session = await startDockerExec(engine, container, { stdin: false, ...program, tty: false, containerPid: 0 });
  // Also wait for the container to stop, because Docker 20.10 leaves the exec stream open if a container that shares
  // the host's PID namespace is killed.
  const ended = new AbortController();
  engine.streams
    .getContainer(container)
    .wait({ abortSignal: ended.signal })
    .then(
      () => session.cancel(),
      () => undefined, // Ignore the error: either the program has exited, or its own stream fails too.
    );
  const stopWaiting = (): void => ended.abort();
  session.exited.then(stopWaiting, stopWaiting);
  return session;
}

/**
 * Runs a program in a container and returns its standard output.
 * @throws CLI_CONTAINER with the last lines of its error output, if the program fails.
 */
export async function execAndCaptureOutput(
  engine: DockerEngine,
  container: string,
  program: ContainerExecOptions,
): Promise<Buffer> {
  const session = await startProgramInContainer(engine, container, program);
  const output = { stdout: [] as Uint8Array[], stderr: [] as Uint8Array[] };
  await session.output.pump((chunk, stream) => void output[stream].push(Buffer.from(chunk)));
  const { exitCode } = await session.exited;
  if (exitCode === 0) return Buffer.concat(output.stdout);
  const said = Buffer.concat(output.stderr.length > 0 ? output.stderr : output.stdout).toString();
  const last = said.trim().split('\n').slice(-ERROR_LINES).join('; ');
  throw new KontikiError('CLI_CONTAINER', `${program.command[0]} exited with code ${exitCode}: ${last}`, 'later');
}

/** Copies files into a container, which need not be running. The engine creates missing parent directories. */
export async function copyFilesToContainer(
  engine: DockerEngine,
  container: string,
  entries: TarEntry[],
): Promise<void> {
  const archive = Readable.from(streamTarArchive(entries), { objectMode: false });
  await callDockerEngine(
    engine,
    'copy files',
    engine.streams.getContainer(container).putArchive(archive, { path: '/' }),
  );
}
