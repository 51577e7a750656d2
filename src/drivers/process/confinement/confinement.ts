/**
 * Protects the host's files from Pods that are processes only because no container engine was found. Their manifests
 * were written for images, and empty /data or /tmp without a thought. It is no boundary against a hostile Pod, which
 * still reads the host's files and sees its processes.
 * Owns: the command lines that start and enter a confined container.
 * Read next: launcher.ts, container-root.ts, landlock.ts.
 */
import { execFile } from 'node:child_process';
import { chmodSync, existsSync, mkdirSync } from 'node:fs';
import { getCompileCacheDir } from 'node:module';
import { dirname, isAbsolute, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { KontikiError } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ContainerSpec, ProcessConfinement } from '#src/base/ports/runtime.ts';
import { isDemoImage } from '#src/base/demo-image.ts';
import { findProgram } from '../../system/commands.ts';
import { DEMO_PROGRAM_FILES, NODE_LIBRARY_PATH_ENV } from '../launch.ts';
import { confinedSetprivArguments } from '../privileges.ts';
import { CONTAINER_VARIABLE_PREFIX, type LaunchPlan, type PathMount } from './plan.ts';

const LAUNCHER = fileURLToPath(new URL('./launcher.ts', import.meta.url));
const PROBE_TIMEOUT_MS = 60_000;
const RESOLV_CONF = '/etc/resolv.conf';
const STDERR = 2;

/** How to start a program in a container. */
export interface ProcessLaunch {
  /** The arguments that go before the program. */
  wrapper: string[];
  env: Record<string, string>;
  cwd: string;
}

const isRoot = (): boolean => process.getuid?.() === 0;

/** Tries each confinement on a real process, the strongest first. `directory` is the runtime's. @throws RUNTIME_UNAVAILABLE. */
export async function findProcessConfinement(directory: string, log: Log): Promise<ProcessConfinement> {
  if (findProgram('setpriv') === undefined) return 'unconfined';
  const common = { cwd: '/', program: '/bin/sh', errorDescriptor: STDERR };
  const plans: [ProcessConfinement, LaunchPlan][] = [
    ['confined', { ...common, root: { ...rootPlaces(directory), mounts: [], programs: [] } }],
    ['landlock', { ...common, writable: [] }],
  ];
  for (const [confinement, plan] of plans) {
    const error = await refusalOf(throughLauncher(plan, {}));
    if (error === undefined) return confinement;
    log.info('this machine refuses a confinement of host processes', { confinement, error });
  }
  return 'unconfined';
}

function refusalOf({ wrapper: [program = '', ...args], env }: ProcessLaunch): Promise<string | undefined> {
  return new Promise((resolve, reject) => {
    execFile(program, [...args, '/bin/sh', '-c', ':'], { env, timeout: PROBE_TIMEOUT_MS }, (error, _stdout, stderr) => {
      // A busy machine has not refused, and must not lose the protection.
      if (error?.killed === true)
        reject(
          new KontikiError(
            'RUNTIME_UNAVAILABLE',
            `no test process started within ${PROBE_TIMEOUT_MS / 1000} s`,
            'later',
          ),
        );
      else resolve(error === null ? undefined : stderr.trim() || String(error.code));
    });
  });
}

function rootPlaces(directory: string): { stage: string; hidden: string } {
  const stage = join(directory, 'root');
  mkdirSync(stage, { recursive: true });
  const node = dirname(directory);
  const isInLocalCluster = existsSync(join(dirname(node), 'cluster.json'));
  return { stage, hidden: isInLocalCluster ? dirname(node) : node };
}

export interface ConfinedStart extends Pick<LaunchPlan, 'program' | 'errorDescriptor'> {
  spec: ContainerSpec;
  env: Record<string, string>;
  messageFile: string;
}

/** Starts a container in a root directory of its own. `resolvConf` replaces the host's file. */
export function launchInOwnRoot(
  { spec, env, messageFile, ...common }: ConfinedStart,
  { directory, resolvConf = RESOLV_CONF }: { directory: string; resolvConf: string | undefined },
): ProcessLaunch {
  const messagePaths = [messageFile, ...(spec.terminationMessage ? [spec.terminationMessage.path] : [])];
  const mounts: PathMount[] = [
    ...(existsSync(resolvConf) ? [{ hostPath: resolvConf, containerPath: RESOLV_CONF, readOnly: true }] : []),
    ...messagePaths.map((containerPath) => ({ hostPath: messageFile, containerPath, readOnly: false })),
    ...(spec.devices ?? []).map((device) => ({ ...device, readOnly: true })),
    ...spec.mounts,
  ];
  const programs = [common.program, ...(isDemoImage(spec.image) ? DEMO_PROGRAM_FILES : [])].filter(isAbsolute);
  const root = { ...rootPlaces(directory), mounts, programs };
  return throughLauncher({ ...common, cwd: spec.workingDir ?? '/', root }, env);
}

/** Starts a further program in the root directory of a running container. */
export function launchInRootOf(pid: number, { env, cwd }: Omit<ProcessLaunch, 'wrapper'>): ProcessLaunch {
  const user = isRoot() ? [] : ['--user', '--preserve-credentials'];
  const enter = [findProgram('nsenter') ?? 'nsenter', `--target=${pid}`, '--mount', ...user, '--'];
  return { wrapper: [...enter, '/usr/bin/env', '-C', cwd, ...confinedSetprivArguments()], env, cwd: '/' };
}

/** Starts a program that can write only to the container's volumes, and to `scratch`. */
export function launchUnderLandlock(
  { spec, env, messageFile, ...common }: ConfinedStart,
  scratch: string,
): ProcessLaunch {
  if (mkdirSync(scratch, { recursive: true }) !== undefined) chmodSync(scratch, 0o1777);
  const changed = [...spec.mounts.filter(({ readOnly }) => !readOnly), ...(spec.devices ?? [])];
  const writable = [scratch, messageFile, ...changed.map(({ hostPath }) => hostPath)];
  return throughLauncher({ ...common, cwd: spec.workingDir ?? '/', writable }, { TMPDIR: scratch, ...env });
}

function throughLauncher(plan: LaunchPlan, env: Record<string, string>): ProcessLaunch {
  // Node cannot create the user namespace itself, because it has threads.
  const user = isRoot() ? [] : ['--user', '--map-current-user', '--keep-caps'];
  const namespaces = 'root' in plan ? [findProgram('unshare') ?? 'unshare', ...user, '--mount', '--'] : [];
  const cache = getCompileCacheDir();
  const prefixed = Object.entries(env).map(([name, value]) => [CONTAINER_VARIABLE_PREFIX + name, value] as const);
  return {
    wrapper: [
      ...namespaces,
      process.execPath,
      '--no-warnings',
      LAUNCHER,
      JSON.stringify(plan),
      ...confinedSetprivArguments(),
    ],
    env: {
      PATH: '/usr/sbin:/usr/bin:/sbin:/bin',
      ...NODE_LIBRARY_PATH_ENV,
      ...(cache !== undefined && { NODE_COMPILE_CACHE: dirname(cache) }),
      ...Object.fromEntries(prefixed),
    },
    cwd: '/',
  };
}
