/** Starts a container of the process runtime: writes what it is to run, and starts the shim that runs it. */
import type { HostPortRules } from '#src/drivers/dataplane/host-port-rules.ts';
import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import type { Log } from '#src/base/ports/clock.ts';
import { Fault } from '#src/base/fault.ts';
import { readJson, writeJson, isSame } from '../system/process-identity.ts';
import {
  ownNames,
  isThere,
  listNames,
  type ContainerFile,
  type ExitFile,
  type RuntimeFiles,
  type SandboxFile,
  type StateFile,
  type Records,
} from './files.ts';
import { commandOf, environmentOf, LIBRARIES, privilegesOf, startHolder, refuseSandbox } from './launch.ts';
import { terminalCommand } from './sessions.ts';
import { makeMessageFile, sandboxState } from './state.ts';
import { randomBytes } from 'node:crypto';
import type { Runtime } from '#src/base/ports/runtime.ts';
import { createHostPorts } from '../host-ports/host-ports.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';

const NO_SHIM: ExpiringProblemKind = {
  part: 'container-runtime',
  effect: 'No container starts on this node.',
  expiresMs: 60_000,
};

const SHIM = fileURLToPath(new URL('./shim.js', import.meta.url));
const START_TIMEOUT_MS = 10_000;
/** The container's own resolv.conf, among its files. */
export const RESOLV_CONF = 'resolv.conf';

/** Resolves when the program runs or has run. Faults: RUNTIME_START_FAILED. */
export async function startShim(
  files: RuntimeFiles,
  { file, sandbox, namespaces, log }: { file: ContainerFile; sandbox: SandboxFile; namespaces: boolean; log: Log },
): Promise<void> {
  const { id } = file;
  const state = sandboxState(sandbox);
  if (state.state !== 'ready')
    throw new Fault('RUNTIME_START_FAILED', `sandbox ${file.sandboxId} is not running`, 'later');
  const command = commandOf(file.spec);
  const cwd = file.spec.workingDir ?? '/';
  const env = environmentOf(file.spec, sandbox, { namespaces, messageFile: makeMessageFile(files, id) });
  writeJson(files.container(id, 'spec.json'), {
    argv: [
      ...ownNames(sandbox.spec.dns, files.container(id, RESOLV_CONF)),
      ...privilegesOf(file.spec),
      ...(file.spec.tty ? terminalCommand(command) : command),
    ],
    cwd,
    env,
    stdin: file.spec.stdin,
    stdinOnce: file.spec.stdinOnce ?? false,
    tty: file.spec.tty,
    netnsPath: state.netnsPath,
  });
  if (file.spec.workingDir !== undefined && !existsSync(file.spec.workingDir)) {
    throw new Fault(
      'RUNTIME_START_FAILED',
      `workingDir '${file.spec.workingDir}' does not exist on this host`,
      'never',
    );
  }
  writeJson(files.container(id, 'container.json'), { ...file, started: true });
  if (!isThere(command[0] ?? '', { cwd, env })) {
    const message = `exec: "${command[0]}": executable file not found (the process runtime runs the host's files)`;
    const exit: ExitFile = { finishedAtMs: Date.now(), exitCode: 128, reason: 'StartError', message };
    writeJson(files.container(id, 'exit.json'), exit);
    throw new Fault('RUNTIME_START_FAILED', message, 'never');
  }
  const shim = spawn(process.execPath, ['--max-semi-space-size=1', SHIM, files.container(id)], {
    detached: true,
    stdio: 'ignore',
    cwd: '/',
    env: { PATH: '/usr/sbin:/usr/bin:/sbin:/bin', ...LIBRARIES },
  });
  shim.on('error', (error) =>
    log.error('a shim could not be started', { container: id, error: error.message }, NO_SHIM),
  );
  shim.unref();
  await untilStarted(files, id);
}

async function untilStarted(files: RuntimeFiles, id: string): Promise<void> {
  const end = Date.now() + START_TIMEOUT_MS;
  while (Date.now() < end) {
    const exit = readJson<ExitFile>(files.container(id, 'exit.json'));
    if (exit?.reason === 'StartError')
      throw new Fault('RUNTIME_START_FAILED', exit.message ?? 'the command could not be started', 'never');
    if (exit || readJson<StateFile>(files.container(id, 'state.json'))) return;
    await new Promise((resolve) => setTimeout(resolve, 5));
  }
  throw new Fault(
    'RUNTIME_START_FAILED',
    `the shim of container ${id} did not start within ${START_TIMEOUT_MS} ms`,
    'later',
  );
}

export interface ProcessRuntimeOptions {
  /** The directory of specs, states and logs. */
  directory: string;
  /** A network namespace per Pod; the data plane connects it. */
  namespaces: boolean;
  limits: string[];
  log: Log;
  /** The path of unshare(1); by default that of Debian. */
  unshare?: string;
  /** The rules of the data plane that connects these Pods. */
  hostPorts?: HostPortRules | undefined;
}

const SANDBOXES_MAX = 2000;

export const newId = (): string => randomBytes(8).toString('hex');

/** The sandboxes of the process runtime: with privileges a network namespace, and host ports in any case. */
export function createSandboxes(
  options: ProcessRuntimeOptions,
  records: Records,
): Pick<Runtime, 'runSandbox' | 'stopSandbox' | 'listSandboxes'> {
  const { files } = records;
  const hostPorts = createHostPorts(options.log, options.hostPorts);

  async function openPorts(file: SandboxFile): Promise<string[]> {
    const { ip, state } = sandboxState(file);
    if (ip === undefined || state !== 'ready') return [];
    // Without a namespace a Pod listens on an address of the loopback: all addresses together would be its port, too.
    const isAmongAll = file.holder === undefined && options.hostPorts === undefined;
    const ports = (file.spec.hostPorts ?? []).map((port) =>
      isAmongAll && port.hostIp === '' ? { ...port, hostIp: '127.0.0.1' } : port,
    );
    return await hostPorts.open(file.id, { ip, ports });
  }

  return {
    async runSandbox(spec) {
      if (listNames(files.sandboxes).length >= SANDBOXES_MAX) {
        const why = `${SANDBOXES_MAX} sandboxes are the limit of the process runtime`;
        throw new Fault('RUNTIME_UNAVAILABLE', why, 'later');
      }
      refuseSandbox(spec);
      const holder = options.namespaces && !spec.hostNetwork ? await startHolder(options) : undefined;
      const created = { id: newId(), spec, createdAtMs: Date.now(), stopped: false };
      const file: SandboxFile = { ...created, ...(holder ? { holder } : {}) };
      writeJson(files.sandbox(file.id), file);
      const notes = await openPorts(file);
      return { ...sandboxState(file), ...(notes.length > 0 ? { notes } : {}) };
    },
    stopSandbox(id) {
      hostPorts.close(id);
      const file = readJson<SandboxFile>(files.sandbox(id));
      if (!file) return Promise.resolve();
      for (const container of records.containers()) if (container.sandboxId === id) records.kill(container.id);
      writeJson(files.sandbox(id), { ...file, stopped: true });
      if (file.holder && isSame(file.holder)) process.kill(file.holder.pid, 'SIGKILL');
      return Promise.resolve();
    },
    async listSandboxes() {
      const all = records.sandboxes();
      hostPorts.keepOnly(new Set(all.map(({ id }) => id)));
      for (const file of all) if (file.spec.hostPorts) await openPorts(file);
      return all.map(sandboxState);
    },
  };
}
