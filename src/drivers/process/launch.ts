/**
 * Prepares a container on this host: its command, its environment, and the process that holds its network namespace.
 */
import { spawn } from 'node:child_process';
import { userInfo } from 'node:os';
import { fileURLToPath } from 'node:url';
import { KontikiError } from '#src/base/errors.ts';
import type { ContainerSpec } from '#src/base/ports/runtime.ts';
import { hostProgramOf } from '#src/base/process-runtime.ts';
import { DEMO_IMAGE, isDemoImage } from '#src/base/demo-image.ts';
import { findProgram } from '../system/commands.ts';
import { bootId, processStartTime } from '../system/process-identity.ts';
import type { SandboxRecordFile } from './files.ts';

const DEMO = fileURLToPath(new URL('../engines/demo-server.js', import.meta.url));

/**
 * The LD_LIBRARY_PATH to pass on to other Node processes. On a machine without libatomic it points to a folder of the
 * package.
 */
export const NODE_LIBRARY_PATH_ENV: Record<string, string> =
  process.env['LD_LIBRARY_PATH'] === undefined ? {} : { LD_LIBRARY_PATH: process.env['LD_LIBRARY_PATH'] };

export const HOST_PROCESS_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

/** What kontiki/demo needs of the host. */
export const DEMO_PROGRAM_FILES = [process.execPath, DEMO, ...(process.env['LD_LIBRARY_PATH']?.split(':') ?? [])];

/** The directory in which programs look for token, ca.crt and namespace. */
const SERVICE_ACCOUNT_PATH = '/var/run/secrets/kubernetes.io/serviceaccount';

/** The command line of a container. @throws RUNTIME_IMAGE_PULL if the spec names no program to run. */
export function hostProcessCommand(spec: ContainerSpec): string[] {
  if (spec.command && spec.command.length > 0) return [...spec.command, ...(spec.args ?? [])];
  if (isDemoImage(spec.image)) return [process.execPath, DEMO, ...(spec.args ?? [])];
  if (hostProgramOf(spec) !== undefined) return [...(spec.args ?? [])];
  throw new KontikiError(
    'RUNTIME_IMAGE_PULL',
    `the process runtime has no images, so '${spec.image}' cannot be run by itself; give the container a command (a program of this host), use ${DEMO_IMAGE}, or start a Docker engine and restart the cluster`,
    'never',
  );
}

export function hostProcessEnvironment(
  spec: ContainerSpec,
  sandbox: SandboxRecordFile,
  options: {
    namespaces: boolean;
    messageFile?: string | undefined;
    home?: string | undefined;
    areVolumesMounted?: boolean;
  },
): Record<string, string> {
  const env: Record<string, string> = {
    PATH: HOST_PROCESS_PATH,
    HOME: options.home ?? homeOfThisUser(),
    HOSTNAME: sandbox.spec.hostname,
  };
  if (!options.namespaces && sandbox.spec.podIp && !sandbox.spec.hostNetwork) {
    env['POD_IP'] = sandbox.spec.podIp;
    env['KONTIKI_LISTEN'] = sandbox.spec.podIp;
  }
  if (isDemoImage(spec.image)) {
    Object.assign(env, NODE_LIBRARY_PATH_ENV);
    env['POD_NAME'] = sandbox.spec.podName;
    env['NODE_NAME'] = sandbox.spec.labels['kontiki.node'] ?? '';
  }
  for (const mount of spec.mounts) {
    const path = options.areVolumesMounted ? mount.containerPath : mount.hostPath;
    env[`KONTIKI_VOLUME_${mount.volume.toUpperCase().replaceAll(/[^A-Z0-9]/g, '_')}`] = path;
    // The service account volume gets a fixed variable, because its name differs in each Pod.
    if (mount.containerPath === SERVICE_ACCOUNT_PATH) env['KONTIKI_SERVICEACCOUNT'] = path;
  }
  if (options.messageFile !== undefined) env['KONTIKI_TERMINATION_MESSAGE'] = options.messageFile;
  for (const { name, value } of spec.env) env[name] = value;
  return env;
}

/** Starts a sleeping process that holds a new network namespace and outlives this node process. */
export async function startNetnsHolder(options: { unshare?: string }): Promise<SandboxRecordFile['holder']> {
  const unshare = options.unshare ?? findProgram('unshare');
  const sleep = findProgram('sleep');
  const sh = findProgram('sh');
  if (!unshare || !sleep || !sh)
    throw new KontikiError(
      'RUNTIME_UNSUPPORTED',
      'unshare, sh and sleep are needed for network namespaces (Debian: util-linux, dash, coreutils)',
      'never',
    );
  // The script prints a line once it is inside the new namespace. Until then its /proc entry refers to this node's
  // network, and the Pod's addresses would be added to the machine.
  const script = 'echo inside; exec "$0" infinity >/dev/null';
  const child = spawn(unshare, ['--net', sh, '-c', script, sleep], {
    detached: true,
    stdio: ['ignore', 'pipe', 'ignore'],
  });
  child.unref();
  await new Promise<void>((resolve, reject) => {
    const failed = (why: string, error?: Error): void =>
      reject(new KontikiError('RUNTIME_START_FAILED', `the sandbox could not be started: ${why}`, 'later', error));
    child.stdout.once('data', () => resolve());
    child.once('error', (error) => failed(error.message, error));
    child.once('exit', (code, signal) => failed(`unshare --net ended with ${signal ?? `exit code ${code}`}`));
  });
  child.stdout.destroy();
  const pid = child.pid ?? 0;
  const started = processStartTime(pid);
  if (started === undefined) throw new KontikiError('RUNTIME_START_FAILED', 'the sandbox ended at once', 'later');
  return { pid, started, bootId: bootId() };
}

/** A user without an entry in /etc/passwd, as in many containers, gets `/`, which is what Docker gives it. */
function homeOfThisUser(): string {
  try {
    return userInfo().homedir;
  } catch {
    return '/';
  }
}
