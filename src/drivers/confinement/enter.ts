/**
 * Confines this process. A companion starts as root, runs this before it reads anything from outside, and then
 * replaces itself with the same program. The exec matters: namespaces and capabilities belong to one thread, and it
 * ends Node's other threads.
 * Read next: own-folder.ts, private-root.ts.
 */
import { existsSync, readFileSync, writeSync } from 'node:fs';
import { flushCompileCache } from 'node:module';
import { claimSharedFolder, giveFolderToUser } from './own-folder.ts';
import {
  CONFINEMENT_PLAN_VARIABLE,
  type ConfinementPlan,
  NODE_CHANNEL_DESCRIPTOR,
  REFUSAL_DESCRIPTOR,
} from './plan.ts';
import { enterPrivateRoot } from './private-root.ts';
import { errnoOf, loadSyscalls, type Syscall } from './syscalls.ts';

const PR = { SET_KEEPCAPS: 8, CAPBSET_DROP: 24, SET_NO_NEW_PRIVS: 38, CAP_AMBIENT: 47, CAP_AMBIENT_RAISE: 2 };
const CAP_NET_BIND_SERVICE = 10;
const CAPABILITY_VERSION_3 = 0x2008_0522;
const F_SETFD = 2;
const RLIMIT_NPROC = 6;
/** The most processes and threads of a companion's user, on all nodes of a machine. One process has about ten threads. */
const TASKS_MAX = 2048n;

/**
 * The errors with which a machine refuses confinement for good. After any other the process just fails, because a
 * taken-over companion could cause it, by filling the disk or the memory, in order to come back as root.
 */
const REFUSALS = new Set(['EPERM', 'EACCES', 'EINVAL', 'ENOSYS', 'ENOTSUP', 'ERR_UNKNOWN_BUILTIN_MODULE']);
/** Variables that name a file of certificate authorities, which only root may be able to read. */
const AUTHORITY_VARIABLES = ['NODE_EXTRA_CA_CERTS', 'SSL_CERT_FILE'];

export async function enterConfinement(): Promise<void> {
  const { [CONFINEMENT_PLAN_VARIABLE]: text = '', ...environment } = process.env;
  const plan = JSON.parse(text) as ConfinementPlan;
  const { userId, folder, compileCache } = plan;
  // These must not be set while the process is root: Node loads compiled code and modules from both.
  Object.assign(environment, { HOME: folder, TMPDIR: folder, NODE_COMPILE_CACHE: '' });
  const hasCache = compileCache !== undefined && claimSharedFolder(compileCache, userId);
  environment[hasCache ? 'NODE_COMPILE_CACHE' : 'NODE_DISABLE_COMPILE_CACHE'] = hasCache ? compileCache : '1';
  const files = new Map<string, Buffer>();
  for (const name of AUTHORITY_VARIABLES) {
    const path = environment[name];
    if (path === undefined || !existsSync(path)) continue;
    environment[name] = `/authorities/${name}`;
    files.set(environment[name], readFileSync(path));
  }
  flushCompileCache();
  try {
    const call = loadSyscalls();
    await giveFolderToUser(folder, userId);
    const writable = hasCache ? [folder, compileCache] : [folder];
    enterPrivateRoot(call, { ...plan, writable, hidden: plan.dataDirectory, files });
    process.chdir(folder);
    dropPrivileges(call, plan);
    limitTasks(call);
    call('fcntl', NODE_CHANNEL_DESCRIPTOR, F_SETFD, 0);
  } catch (error) {
    const { message } = error as Error;
    if (REFUSALS.has(errnoOf(error))) writeSync(REFUSAL_DESCRIPTOR, message);
    writeSync(2, `failed to drop privileges: ${message}\n`);
    process.exit(1);
  }
  process.execve!(process.execPath, [process.execPath, ...plan.arguments], environment);
}

/** Keeps a taken-over process from using up the machine's process ids. A lower limit stays. */
function limitTasks(call: Syscall): void {
  const limits = new BigUint64Array(new ArrayBuffer(16));
  call('getrlimit', RLIMIT_NPROC, limits.buffer);
  call('setrlimit', RLIMIT_NPROC, limits.map((limit) => (limit < TASKS_MAX ? limit : TASKS_MAX)).buffer);
}

/** See "Effect of user ID changes on capabilities" and "Ambient" in capabilities(7). */
function dropPrivileges(call: Syscall, { userId, hasLowPorts }: ConfinementPlan): void {
  const prctl = (option: number, first: number, second = 0): number => call('prctl', option, first, second, 0, 0);
  const last = Number(readFileSync('/proc/sys/kernel/cap_last_cap', 'latin1'));
  for (let capability = 0; capability <= last; capability += 1)
    if (!hasLowPorts || capability !== CAP_NET_BIND_SERVICE) prctl(PR.CAPBSET_DROP, capability);
  prctl(PR.SET_KEEPCAPS, 1);
  call('setgroups', 0, 0);
  call('setresgid', userId, userId, userId);
  call('setresuid', userId, userId, userId);
  const kept = hasLowPorts ? 1 << CAP_NET_BIND_SERVICE : 0;
  // The effective, permitted and inheritable sets, for the first 32 capabilities and then for the rest.
  call('capset', Uint32Array.of(CAPABILITY_VERSION_3, 0).buffer, Uint32Array.of(kept, kept, kept, 0, 0, 0).buffer);
  if (hasLowPorts) prctl(PR.CAP_AMBIENT, PR.CAP_AMBIENT_RAISE, CAP_NET_BIND_SERVICE);
  prctl(PR.SET_NO_NEW_PRIVS, 1);
}
