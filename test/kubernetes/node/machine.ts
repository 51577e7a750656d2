/**
 * Runs a program in an isolated machine, which has its own namespaces, disk and cgroup and no network access
 * (machine.sh).
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { onPath } from '#test/support/on-path.ts';

const PROGRAMS = 'busybox containerd ctr curl docker dockerd go ip iptables jq kubectl mkfs.ext4 nft script unshare';
const REMOVE_MS_MAX = 30_000;
const CGROUPS = '/sys/fs/cgroup';
const isCgroupsV2 = existsSync(join(CGROUPS, 'cgroup.controllers'));

/** Returns the first prerequisite for isolated machines that this computer lacks, or undefined if none is missing. */
export function missingForMachines(): string | undefined {
  if (process.getuid?.() !== 0) return 'root';
  if (!isCgroupsV2 && !existsSync(join(CGROUPS, 'memory'))) return 'cgroups';
  if (!existsSync('/dev/loop-control')) return 'loop devices';
  return PROGRAMS.split(' ').find((program) => onPath(program) === undefined);
}

/**
 * Returns the exit code of the command. All processes, mounts and network links of the machine are removed when the
 * command exits or `signal` aborts.
 */
export async function runOnMachine(directory: string, command: string[], signal: AbortSignal): Promise<number> {
  mkdirSync(directory, { recursive: true });
  const name = `${basename(dirname(directory))}-${basename(directory)}`;
  const groups = isCgroupsV2 ? [makeCgroupV2(name)] : makeCgroupsV1(name);
  const joining = groups.map((group) => `echo $$ >'${group}/cgroup.procs'`).join(' && ');
  const namespaces = '--mount --net --uts --ipc --pid --fork --kill-child --mount-proc'.split(' ');
  const machine = [join(import.meta.dirname, 'machine.sh'), directory, ...command];
  const env = Object.fromEntries(
    Object.entries(process.env).filter(([variable]) => !/_proxy$|^DOCKER_|^KUBECONFIG$/i.test(variable)),
  );
  // Only process 1 joins, and not the unshare that waits for it: with cgroups v2 the machine must empty its root cgroup.
  const first = ['sh', '-c', `${joining} && exec unshare --cgroup "$@"`, 'sh', ...machine];
  const child = spawn('unshare', [...namespaces, ...first], {
    env,
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  const kill = () => void child.kill('SIGKILL');
  signal.addEventListener('abort', kill);
  const [code] = (await once(child, 'exit')) as [number | null];
  signal.removeEventListener('abort', kill);
  for (const group of groups) await removeCgroup(group);
  return code ?? 1;
}

/** Creates the machine's cgroups as children of this process's cgroups, so that this process's limits still apply. */
function makeCgroupsV1(name: string): string[] {
  const lines = readFileSync('/proc/self/cgroup', 'utf8').matchAll(/^\d+:(?:name=)?([^:]+):(.*)$/gm);
  return [...lines].map(([, controller = '', path = '']) => {
    const group = join(CGROUPS, controller, path, name);
    mkdirSync(group);
    // With the default weight, all processes of the machine together would get only as much CPU time as one outside
    // process.
    if (controller === 'cpu') writeFileSync(join(group, 'cpu.shares'), '4096');
    if (controller === 'cpuset')
      for (const file of ['cpuset.cpus', 'cpuset.mems'])
        writeFileSync(join(group, file), readFileSync(join(group, '..', file)));
    return group;
  });
}

/** Creates the machine's cgroup at the top, since a cgroup that holds processes can pass no controllers to children. */
function makeCgroupV2(name: string): string {
  const controllers = '+cpu +cpuset +memory +pids';
  try {
    writeFileSync(join(CGROUPS, 'cgroup.subtree_control'), controllers);
  } catch (cause) {
    throw new Error(`cannot enable ${controllers} in ${CGROUPS}; start a container with --cgroupns=host`, { cause });
  }
  const group = join(CGROUPS, name);
  mkdirSync(group);
  // Four times the default, as in makeCgroupsV1.
  writeFileSync(join(group, 'cpu.weight'), '400');
  return group;
}

/** Removes a cgroup, waiting for the machine's last processes, which the kernel is still killing. */
async function removeCgroup(group: string): Promise<void> {
  // Thaw the cgroup first, because a frozen process cannot be killed.
  if (existsSync(join(group, 'freezer.state'))) writeFileSync(join(group, 'freezer.state'), 'THAWED');
  for (const entry of readdirSync(group, { withFileTypes: true }))
    if (entry.isDirectory()) await removeCgroup(join(group, entry.name));
  for (const endMs = Date.now() + REMOVE_MS_MAX; ; await sleep(100)) {
    try {
      return rmdirSync(group);
    } catch (error) {
      if (Date.now() > endMs) throw error;
    }
  }
}
