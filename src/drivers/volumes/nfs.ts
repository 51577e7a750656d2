/**
 * `nfs` volumes: each is mounted for one Pod with the machine's mount.nfs, as Kubernetes' kubelet does. Needs root.
 *
 * Two rules hold for every path below `NFS_MOUNTS`.
 *
 * This process never touches one while it is mounted. A call to a server that hangs never returns: a synchronous one would stop the
 * whole node with its Raft member, and four asynchronous ones would take all threads that write the log. So all such work is done by
 * programs that can be killed. They do not come from the shared pool of shells either, which four hanging mounts would fill.
 *
 * And none lies in the data directory. That is removed recursively by `up --fresh`, by `uninstall` and by people, which would delete
 * the files on the server.
 */
import { spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { mkdirSync, readdirSync, rmdirSync, unlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { assert, KontikiError } from '#src/base/errors.ts';
import type { NfsVolume } from '#src/base/ports/volumes.ts';
import { extractErrorCause, findProgram } from '../system/commands.ts';
import { nodeContainerName } from '../system/node-container.ts';
import { listMountsBelow } from './tmpfs.ts';

const NFS_MOUNTS = '/run/kontiki-nfs';
const ANSWER_MS_MAX = 30_000;
const SAID_CHARS_MAX = 4096;

export const isNfsMountPath = (path: string): boolean => path.startsWith(`${NFS_MOUNTS}/`);
const isMounted = (path: string): boolean => listMountsBelow(path).includes(path);

/** Mounts a volume, unless an earlier process of the node has. @throws RUNTIME_VOLUME, RUNTIME_PERMISSION, RUNTIME_UNSUPPORTED. */
export async function mountNfsVolume({
  podUid,
  name,
  server,
  path,
  options,
}: NfsVolume): Promise<{ hostPath: string }> {
  const hostPath = join(NFS_MOUNTS, podUid, name);
  assert(
    dirname(dirname(hostPath)) === NFS_MOUNTS,
    `the volume ${name} of Pod ${podUid} would be mounted at ${hostPath}`,
  );
  if (isMounted(hostPath)) return { hostPath };
  if (process.getuid?.() !== 0 || nodeContainerName() !== undefined)
    throw new KontikiError('RUNTIME_PERMISSION', 'nfs volumes need a node that runs as root on its machine', 'never');
  if (findProgram('mount.nfs') === undefined)
    throw new KontikiError(
      'RUNTIME_UNSUPPORTED',
      'nfs volumes need mount.nfs on the node: install the package nfs-common or nfs-utils',
      'later',
    );
  mkdirSync(hostPath, { recursive: true, mode: 0o755 });
  const source = `${server.includes(':') && !server.startsWith('[') ? `[${server}]` : server}:${path}`;
  // The kubelet tries again by itself, and reports each failure. With `bg`, mount would succeed before anything is mounted.
  const all = ['retry=0', ...options.flatMap((one) => one.split(',')).filter((one) => one !== 'bg')];
  await runKillable(`mounting ${source}`, [
    findProgram('mount') ?? 'mount',
    '-t',
    'nfs',
    '-o',
    all.join(),
    '--',
    source,
    hostPath,
  ]);
  // With `nofail` it succeeds in any case, and the Pod would write to the memory of /run.
  if (!isMounted(hostPath))
    throw new KontikiError('RUNTIME_VOLUME', `mounting ${source} failed without a message`, 'later');
  return { hostPath };
}

/**
 * Binds `$2` of the volume `$1` at `$3`. Containers write to the volume, and may swap any part of the path for a link to the host. So
 * each step is checked after it has been taken, by where the kernel says that the shell is, and what is bound is the open directory or
 * file and not its name.
 *
 * `$5` is the program umount if `$3` is bound already. That mount stays while it is the same file and the server still opens it, since
 * other containers of the Pod use it. After the server's folder was replaced, it would be a stale handle for ever.
 */
const BIND_SUB_PATH = `set -euf
root=$1 target=$3 mount=$4 umount=$5
inside() { case $(readlink "$1")/ in "$root"/*) ;; *) echo 'it leads out of its volume' >&2; exit 1 ;; esac; }
release() {
  [ -n "$umount" ] || return 0
  if (: <"$target") 2>/dev/null && [ "$1" -ef "$target" ]; then exit 0; fi
  "$umount" --lazy --no-canonicalize --internal-only "$target"
  rmdir "$target" 2>/dev/null || rm "$target"
}
cd "$root"
mode=$(stat -c %a .)
IFS=/
set -- $2
for part; do
  shift
  if [ $# = 0 ] && [ -f "./$part" ]; then
    exec 3<"./$part"
    inside /proc/self/fd/3
    release /proc/self/fd/3
    : >>"$target"
    exec "$mount" --no-canonicalize --bind /proc/self/fd/3 "$target"
  fi
  [ -e "./$part" ] || mkdir -m "$mode" "./$part" || [ -d "./$part" ]
  cd -P "./$part"
  inside /proc/self/cwd
done
release /proc/self/cwd
mkdir -p "$target"
exec "$mount" --no-canonicalize --bind /proc/self/cwd "$target"`;

/** Returns a path that leads to what a mounted volume has at the subPath now. @throws RUNTIME_VOLUME. */
export async function bindNfsSubPath(root: string, subPath: string): Promise<string> {
  // No volume has a dot in its name.
  const target = `${root}.${hash('sha256', subPath).slice(0, 16)}`;
  await runKillable(`opening subPath '${subPath}'`, [
    '/bin/sh',
    '-c',
    BIND_SUB_PATH,
    'sh',
    root,
    subPath,
    target,
    findProgram('mount') ?? 'mount',
    isMounted(target) ? (findProgram('umount') ?? 'umount') : '',
  ]);
  return target;
}

/** Detaches a Pod's volumes without asking their servers. Idempotent. @throws RUNTIME_VOLUME. */
export async function unmountNfsVolumes(podUid: string): Promise<void> {
  const folder = join(NFS_MOUNTS, podUid);
  let names: string[];
  try {
    names = readdirSync(folder);
  } catch {
    return; // Most Pods have no such volume.
  }
  for (const path of names.map((name) => join(folder, name))) {
    // The mount is gone before the kernel says goodbye to the server, so a umount that hangs has done its work.
    if (isMounted(path))
      await runKillable(
        `unmounting ${path}`,
        [findProgram('umount') ?? 'umount', '--lazy', '--no-canonicalize', '--internal-only', path],
        5000,
      ).catch((error: unknown) => {
        if (isMounted(path)) throw error;
      });
    if (isMounted(path)) throw new KontikiError('RUNTIME_VOLUME', `${path} is still mounted`, 'later');
    try {
      rmdirSync(path);
    } catch {
      unlinkSync(path); // It was the mount point of a file.
    }
  }
  rmdirSync(folder);
}

/** Runs a program in a process group of its own, which is killed as a whole when the time is over. */
function runKillable(
  what: string,
  [program = '', ...args]: readonly string[],
  timeoutMs = ANSWER_MS_MAX,
): Promise<void> {
  return new Promise((resolve, reject) => {
    const env = { PATH: '/usr/sbin:/sbin:/usr/bin:/bin' };
    const child = spawn(program, args, { cwd: '/', env, detached: true, stdio: ['ignore', 'ignore', 'pipe'] });
    let said = '';
    child.stderr.on('data', (part: Buffer) => (said = (said + part.toString()).slice(0, SAID_CHARS_MAX)));
    const end = (why: string | undefined): void => {
      clearTimeout(timer);
      child.stderr.destroy();
      if (why === undefined) resolve();
      else reject(new KontikiError('RUNTIME_VOLUME', `${what} failed: ${why}`, 'later'));
    };
    const timer = setTimeout(() => {
      try {
        if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL');
      } catch {
        // It has just ended.
      }
      end(`the NFS server did not answer within ${timeoutMs / 1000} s`);
    }, timeoutMs);
    child.on('error', (error) => end(error.message));
    // A daemon that mount.nfs has started, such as rpc.statd, may keep the pipe open.
    child.on('exit', (code) => code === 0 && end(undefined));
    child.on('close', (code) => end(code === 0 ? undefined : extractErrorCause(said) || `exit code ${code}`));
  });
}
