/** Starts a container of the process runtime: writes its spec, and starts the shim that runs it. */
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { ProcessConfinement } from '#src/base/ports/runtime.ts';
import type { HostPortRules } from '#src/drivers/dataplane/host-port-rules.ts';
import { readJsonFile, writeJsonFileAtomic } from '../system/json-files.ts';
import { launchOfContainer } from './container-launch.ts';
import {
  type ContainerRecordFile,
  isProgramExecutable,
  missingProgramMessage,
  type ProcessRuntimeFiles,
  type SandboxRecordFile,
  type ShimExitFile,
  type ShimStateFile,
} from './files.ts';
import { hostProcessCommand, NODE_LIBRARY_PATH_ENV } from './launch.ts';
import { wrapCommandInPty } from './sessions.ts';
import { createProcessTerminationFile, readProcessSandboxState } from './state.ts';

const NO_SHIM: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'No container starts on this node.',
  expiresMs: 60_000,
};

const SHIM = fileURLToPath(new URL('./shim.js', import.meta.url));
const START_TIMEOUT_MS = 30_000;

/** Starts a container's shim, and resolves when the program runs or has run. @throws RUNTIME_START_FAILED. */
export async function startShim(
  files: ProcessRuntimeFiles,
  {
    file,
    sandbox,
    namespaces,
    log,
  }: { file: ContainerRecordFile; sandbox: SandboxRecordFile; namespaces: boolean; log: Log },
): Promise<void> {
  const { id } = file;
  const state = readProcessSandboxState(sandbox);
  if (state.state !== 'ready')
    throw new KontikiError('RUNTIME_START_FAILED', `sandbox ${file.sandboxId} is not running`, 'later');
  const command = hostProcessCommand(file.spec);
  const [program = ''] = command;
  createProcessTerminationFile(files, id);
  const { wrapper, cwd, env } = launchOfContainer({ files, file, sandbox, namespaces }, program);
  // The launcher checks the directory and the program, which may be in a volume.
  const hasLauncher = file.confinement !== undefined;
  writeJsonFileAtomic(files.container(id, 'spec.json'), {
    argv: [...wrapper, ...(file.spec.tty ? wrapCommandInPty(command) : command)],
    cwd,
    env,
    hasLauncher,
    stdin: file.spec.stdin,
    stdinOnce: file.spec.stdinOnce ?? false,
    tty: file.spec.tty,
    netnsPath: state.netnsPath,
    oomScoreAdj: file.spec.oomScoreAdj,
  });
  if (!existsSync(cwd)) {
    throw new KontikiError(
      'RUNTIME_START_FAILED',
      `workingDir '${file.spec.workingDir}' does not exist on this host`,
      'never',
    );
  }
  writeJsonFileAtomic(files.container(id, 'container.json'), { ...file, started: true });
  if (!hasLauncher && !isProgramExecutable(program, { cwd, env })) {
    const message = missingProgramMessage(program);
    const exit: ShimExitFile = { finishedAtMs: Date.now(), exitCode: 128, reason: 'StartError', message };
    writeJsonFileAtomic(files.container(id, 'exit.json'), exit);
    throw new KontikiError('RUNTIME_START_FAILED', message, 'never');
  }
  const shim = spawn(process.execPath, ['--max-semi-space-size=1', SHIM, files.container(id)], {
    detached: true,
    stdio: 'ignore',
    cwd: '/',
    env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', ...NODE_LIBRARY_PATH_ENV },
  });
  shim.on('error', (error) =>
    log.error('failed to start a container shim', { container: id, error: error.message }, NO_SHIM),
  );
  shim.unref();
  await untilStarted(files, id);
}

async function untilStarted(files: ProcessRuntimeFiles, id: string): Promise<void> {
  const end = Date.now() + START_TIMEOUT_MS;
  while (Date.now() < end) {
    const exit = readJsonFile<ShimExitFile>(files.container(id, 'exit.json'));
    if (exit?.reason === 'StartError')
      throw new KontikiError('RUNTIME_START_FAILED', exit.message ?? 'the command could not be started', 'never');
    if (exit || readJsonFile<ShimStateFile>(files.container(id, 'state.json'))) return;
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  throw new KontikiError(
    'RUNTIME_START_FAILED',
    `the shim of container ${id} did not start within ${START_TIMEOUT_MS} ms`,
    'later',
  );
}

export interface ProcessRuntimeOptions {
  /** The directory of specs, states and logs. */
  directory: string;
  /** If true, each Pod gets a network namespace, which the data plane connects. */
  namespaces: boolean;
  /** Set if the node has found no container engine. Absent if the user has chosen this runtime. */
  confinement?: ProcessConfinement | undefined;
  limits: string[];
  log: Log;
  /** The path of unshare(1); by default the path used on Debian. */
  unshare?: string;
  /** The hostPort rules of the data plane that connects these Pods. */
  hostPorts?: HostPortRules | undefined;
}
