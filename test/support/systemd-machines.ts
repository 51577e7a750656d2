/**
 * Small Debian servers on this machine, each with a real systemd as process 1, Docker, and its own disk, network and processes. They
 * hang on one switch, at 192.0.2.1 and upwards, and have no way out. Nothing of Kontiki is installed on them.
 * Read next: boot-systemd.sh, test/scripts/systemd-tree.
 */
import { type ChildProcess, execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { findProgram } from '#src/drivers/system/commands.ts';
import { canMakeNetns, eventually, kubectlPath, type Output, PROJECT } from './lab.ts';
import { PREFIX, removeTree } from './reap.ts';

const BOOT_MS = 120_000;
const COMMAND_MS = 600_000;
const OUTPUT_BYTES_MAX = 16 * 1024 * 1024;
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
/** By default a whole group gets the processor time of one process. A node without a group of its own has about four. */
const CPU_SHARES = 4 * 1024;
const LOOPS_PER_MACHINE = 6;
/** Far above the devices that the host hands out. */
const LOOP_NUMBERS = { from: 2000, to: 4000 };
/** The requests of /dev/loop-control, from linux/loop.h. */
const LOOP_CONTROL = { add: 0x4c_80, remove: 0x4c_81 };

export interface SystemdMachine {
  name: string;
  /** Its address from the next boot on. */
  address: string;
  /** Runs a command line as root, in /root. */
  shell(line: string): Promise<Output>;
  boot(): Promise<void>;
  /** `systemctl reboot`; returns when the machine has booted again. */
  reboot(): Promise<void>;
  /** Ends all its processes at once. Its disk stays. */
  cutPower(): Promise<void>;
  /** Gives a machine that is off a new disk, with nothing but the system. */
  replaceDisk(): void;
}

export interface SystemdMachines {
  all: SystemdMachine[];
  /** A folder of the host that every machine has at /mnt, like a network share. This checkout is at its own path, read-only. */
  share: string;
  close(): Promise<void>;
}

/** What this machine lacks; undefined if nothing. */
export function whyNoSystemdMachines(): string | undefined {
  if (!canMakeNetns()) return 'root, and the right to make namespaces';
  if (findProgram('apt-get') === undefined || !existsSync('/etc/debian_version')) return 'Debian';
  if (!existsSync('/dev/fuse') || !existsSync('/dev/loop-control')) return 'FUSE and loop devices';
  return kubectlPath === undefined ? 'kubectl' : undefined;
}

const ip = (...args: string[]): void => void execFileSync(findProgram('ip') ?? 'ip', args, { stdio: 'pipe' });

/** Returns when all have booted. */
export async function createSystemdMachines(names: readonly string[]): Promise<SystemdMachines> {
  const tree = (await promisify(execFile)(join(PROJECT, 'test/scripts/systemd-tree'))).stdout.trim();
  const id = `${PREFIX}${process.pid}-${Math.random().toString(36).slice(2, 7)}`;
  const directory = mkdtempSync(join(tmpdir(), `${id}-`));
  const share = join(directory, 'share');
  mkdirSync(share);
  const lan = `${id}-lan`;
  ip('netns', 'add', lan);
  ip('-n', lan, 'link', 'add', 'br0', 'up', 'type', 'bridge');
  const loops = addLoopDevices(names.length * LOOPS_PER_MACHINE);
  const shares = [`${share}:/mnt:rw`, `${PROJECT}:${PROJECT}:ro`, `${kubectlPath}:/usr/bin/kubectl:ro`];
  const all = names.map((name, at) =>
    createMachine({
      id: `${id}-${name}`,
      name,
      address: `192.0.2.${at + 1}`,
      lan,
      tree,
      disk: join(directory, name),
      loops: loops.slice(at * LOOPS_PER_MACHINE, (at + 1) * LOOPS_PER_MACHINE),
      shares,
    }),
  );
  async function close(): Promise<void> {
    for (const machine of all) await machine.cutPower();
    ip('netns', 'del', lan);
    for (const number of loops) controlLoop('remove', number);
    removeTree(directory);
  }
  try {
    await Promise.all(all.map((machine) => machine.boot()));
  } catch (error) {
    await close();
    throw error;
  }
  return { all, share, close };
}

interface MachineOptions {
  /** The name of its network namespace and of its control groups. */
  id: string;
  name: string;
  address: string;
  lan: string;
  tree: string;
  disk: string;
  loops: number[];
  shares: string[];
}

function createMachine({ id, name, address, lan, tree, disk, loops, shares }: MachineOptions): SystemdMachine {
  /** The parent of its process 1. */
  let holder: ChildProcess | undefined;
  let ended: Promise<unknown> = Promise.resolve();
  const initPid = (): number => Number(readFileSync(`/proc/${holder?.pid}/task/${holder?.pid}/children`, 'utf8'));
  const port = `to-${name}`;

  /** What a real machine forgets when it is off. */
  async function afterEnd(): Promise<void> {
    await ended;
    holder = undefined;
    for (const number of loops) spawnSync('losetup', ['--detach', `/dev/loop${number}`], { timeout: 10_000 });
    // Open connections would keep the network alive for minutes.
    spawnSync('ip', ['-n', lan, 'link', 'del', port]);
    ip('netns', 'del', id);
    await eventually(`the control groups of ${name} are empty`, BOOT_MS, () => {
      for (const group of controlGroups(id)) removeGroup(group);
      return Promise.resolve(true);
    });
  }

  const machine: SystemdMachine = {
    name,
    address,
    shell: (line) =>
      new Promise((resolve) => {
        const enter = ['--target', String(initPid()), '--mount', '--uts', '--ipc', '--net', '--pid', '--wdns=/root'];
        const options = { env: { PATH, HOME: '/root' }, maxBuffer: OUTPUT_BYTES_MAX, timeout: COMMAND_MS };
        // As from a login: inside the machine's control groups, so that its systemd can place what the command starts.
        const joined = controlGroups(id).map((group) => join(group, 'login'));
        for (const group of joined) makeGroup(group);
        const script = [...joined.map((group) => `echo $$ >${group}/cgroup.procs`), 'exec "$@"'].join('; ');
        const args = ['-c', script, 'sh', 'nsenter', '--cgroup', ...enter, 'bash', '-o', 'pipefail', '-ec', line];
        execFile('sh', args, options, (error, stdout, stderr) =>
          resolve({ code: error === null ? 0 : typeof error.code === 'number' ? error.code : 1, stdout, stderr }),
        ).stdin?.end();
      }),
    async boot() {
      ip('netns', 'add', id);
      ip('-n', lan, 'link', 'add', port, 'up', 'master', 'br0', 'type', 'veth', 'peer', 'name', 'eth0', 'netns', id);
      ip('-n', id, 'address', 'add', `${machine.address}/24`, 'dev', 'eth0');
      for (const link of ['lo', 'eth0']) ip('-n', id, 'link', 'set', link, 'up');
      const groups = controlGroups(id);
      for (const group of groups) makeGroup(group);
      for (const weight of groups.map((group) => join(group, 'cpu.shares')).filter(existsSync))
        writeFileSync(weight, String(CPU_SHARES));
      const script = [...groups.map((group) => `echo $$ >${group}/cgroup.procs`), 'exec "$@"'].join('; ');
      const unshare = ['unshare', '--mount', '--uts', '--ipc', '--pid', '--cgroup', '--fork', '--kill-child'];
      const command = ['nsenter', `--net=/run/netns/${id}`, ...unshare, join(PROJECT, 'test/support/boot-systemd.sh')];
      // The machine ends with this process, however that ends.
      const child = spawn('sh', ['-ec', script, 'sh', 'setpriv', '--pdeathsig', 'KILL', ...command], {
        env: { PATH, NAME: name, TREE: tree, DISK: disk, LOOPS: loops.join(' '), SHARES: shares.join('\n') },
        stdio: ['ignore', 'ignore', 'pipe'],
      });
      let said = '';
      child.stderr.on('data', (chunk: Buffer) => (said += chunk.toString()));
      holder = child;
      ended = once(child, 'exit');
      await eventually(`the boot of ${name}`, BOOT_MS, async () => {
        if (child.exitCode !== null) throw new Error(`it has ended: ${said}`);
        // Until then its namespaces still show the host's files.
        if (readFileSync(`/proc/${initPid()}/comm`, 'utf8') !== 'systemd\n') return false;
        return /^(running|degraded)$/m.test((await machine.shell('systemctl is-system-running --wait')).stdout);
      });
    },
    async reboot() {
      await machine.shell('systemctl reboot');
      await afterEnd();
      await machine.boot();
    },
    async cutPower() {
      if (holder === undefined) return;
      if (holder.exitCode === null && holder.signalCode === null) process.kill(initPid() || holder.pid!, 'SIGKILL');
      await afterEnd();
    },
    replaceDisk: () => removeTree(disk),
  };
  return machine;
}

/** The machine's group in each hierarchy, below that of this process. */
function controlGroups(id: string): string[] {
  const lines = readFileSync('/proc/self/cgroup', 'utf8').trim().split('\n');
  return lines.flatMap((line) => {
    const [, controllers = '', own = ''] = line.split(':');
    const folder = controllers === '' ? (lines.length === 1 ? '' : 'unified') : controllers.replace('name=', '');
    const parent = join('/sys/fs/cgroup', folder, own);
    return existsSync(parent) ? [join(parent, id)] : [];
  });
}

function makeGroup(path: string): void {
  if (existsSync(path)) return;
  mkdirSync(path);
  // In version 1 a new cpuset has no processors.
  if (path.includes('/cpuset/'))
    for (const file of ['cpuset.cpus', 'cpuset.mems'])
      writeFileSync(join(path, file), readFileSync(join(path, '..', file)));
}

function removeGroup(path: string): void {
  if (!existsSync(path)) return;
  for (const entry of readdirSync(path, { withFileTypes: true }))
    if (entry.isDirectory()) removeGroup(join(path, entry.name));
  rmdirSync(path);
}

/** The kernel refuses a number that exists, so two runs never get the same. */
function addLoopDevices(count: number): number[] {
  const numbers: number[] = [];
  for (let number = LOOP_NUMBERS.from; numbers.length < count && number < LOOP_NUMBERS.to; number += 1)
    if (controlLoop('add', number)) numbers.push(number);
  return numbers;
}

/** Node has no ioctl, and every Debian has Perl. */
function controlLoop(request: keyof typeof LOOP_CONTROL, number: number): boolean {
  const script = `open(F, "+<", "/dev/loop-control") and ioctl(F, ${LOOP_CONTROL[request]}, ${number}) or exit 1`;
  return spawnSync('perl', ['-e', script]).status === 0;
}
