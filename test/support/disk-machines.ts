/**
 * Three machines for tests of replicated volumes. Each has its own network, processes, mounts and ext4 disks, and runs a
 * server with Pods as processes and the default timings. A power cut loses what the machine has not synced, the disk
 * of its volume copies can hang, and its link has a limited rate.
 */
import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { findProgram } from '#src/drivers/system/commands.ts';
import { loopDevicesBelow, missingHere } from '#src/volumes/process/devices/device.ts';
import { unpackRelease } from './earlier-release.ts';
import { canMakeNetns, eventually, inherited, kubectlPath, MAIN, type Output } from './lab.ts';
import { PREFIX, reap, removeTree } from './reap.ts';
import { takeTurn } from './turn.ts';

const NAMES = ['a', 'b', 'c'];
const REPLACEMENT_NAMES = ['d', 'e', 'f'];
const OUTSIDE_ADDRESS = '192.0.2.254';
/** The ledger of a database that has run for an hour exceeds Node's default of 1 MiB. */
const OUTPUT_BYTES_MAX = 64 * 2 ** 20;

/** Returns what this host lacks for such machines, or undefined if it has everything. */
export function whyNoDiskMachines(): string | undefined {
  if (!canMakeNetns()) return 'root, and the right to make namespaces';
  const missing = ['tc', 'tini', 'xfs_io', 'fsfreeze', 'kubectl'].filter((name) => findProgram(name) === undefined);
  return missing.length > 0 ? `the programs ${missing.join(', ')}` : missingHere();
}

const ip = (...args: string[]): void => void execFileSync(findProgram('ip') ?? 'ip', args, { stdio: 'pipe' });

export interface DiskMachineOptions {
  /** The release that the machines run, instead of this checkout. */
  commit?: string;
  linkRate: string;
  /** The disk images are sparse. */
  diskSize: string;
  commandMs: number;
}

const DEFAULTS: DiskMachineOptions = { linkRate: '100mbit', diskSize: '20G', commandMs: 300_000 };

/** What the machines of one cluster share. `id` is also the name of the network namespace of their switch. */
interface Site extends DiskMachineOptions {
  id: string;
  directory: string;
}

function run({ id, directory, commandMs }: Site, [program = '', ...args]: string[], input = ''): Promise<Output> {
  const env = { ...inherited(), KONTIKI_LAB: id, HOME: directory };
  return new Promise((resolve) => {
    const options = { env, timeout: commandMs, maxBuffer: OUTPUT_BYTES_MAX };
    const child = execFile(program, args, options, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : Number(error.code) || 1, stdout, stderr: stderr || (error?.message ?? '') }),
    );
    child.stdin?.on('error', () => undefined); // The program may not read its input.
    child.stdin?.end(input);
  });
}

async function stdoutOf(command: Promise<Output>): Promise<string> {
  const { code, stdout, stderr } = await command;
  if (code !== 0) throw new Error(`exit code ${code}: ${stdout}${stderr}`);
  return stdout;
}

export class DiskMachine {
  readonly name: string;
  readonly address: string;
  /** The main module of the release that this machine runs. */
  main = MAIN;
  readonly #site: Site;
  readonly #data: string;
  /** The mount point of each disk, by the path of its image. The volume copies have a disk of their own. */
  readonly #disks: Map<string, string>;
  #running: { unshare: ChildProcess; initPid: number } | undefined;

  constructor(site: Site, name: string) {
    this.name = name;
    this.address = `192.0.2.${[...NAMES, ...REPLACEMENT_NAMES].indexOf(name) + 1}`;
    this.#site = site;
    const root = join(site.directory, name);
    this.#data = join(root, 'data');
    this.#disks = new Map([
      [`${root}-system.img`, root],
      [`${root}-copies.img`, this.#copies],
    ]);
  }

  get #copies(): string {
    return join(this.#data, 'volumes/copies');
  }

  get #initPid(): number {
    if (this.#running === undefined) throw new Error(`${this.name} is off`);
    return this.#running.initPid;
  }

  get isOn(): boolean {
    return this.#running !== undefined;
  }

  /** The loop devices of the volumes that this machine writes. */
  get volumeDevices(): string[] {
    return loopDevicesBelow(join(this.#data, 'volumes/files')).map(({ device }) => device);
  }

  /** Returns the path by which the test reaches a file in the machine's data directory. */
  pathOf(...names: string[]): string {
    return join(`/proc/${this.#initPid}/root`, this.#data, ...names);
  }

  #exec(...command: string[]): Promise<Output> {
    return run(this.#site, ['nsenter', '-t', `${this.#initPid}`, '-n', '-m', '-p', '-u', '--', ...command]);
  }

  /** Runs a `kontiki` command, and returns its output. Throws if it fails. */
  kontiki(...args: string[]): Promise<string> {
    return stdoutOf(this.#exec(process.execPath, this.main, ...args, '--data', this.#data));
  }

  /** Starts the machine without its node. */
  async boot(): Promise<void> {
    const { id, directory, diskSize, linkRate } = this.#site;
    const bootId = join(directory, `${this.name}-boot-id`);
    writeFileSync(bootId, `${randomUUID()}\n`);
    const mounts = [...this.#disks].map(([image, folder]) => {
      const format = `truncate -s ${diskSize} ${image}; mkfs.ext4 -q -m 0 -E lazy_itable_init,lazy_journal_init ${image}`;
      const mount = `mkdir -p ${folder}; mount -o loop,noinit_itable ${image} ${folder}; rm -rf ${folder}/lost+found`;
      // The node did not create these folders, so it does not sync them.
      return `${existsSync(image) ? '' : `${format}; `}${mount}; sync -f ${folder} ${folder}/..`;
    });
    const script = `
      for folder in /run /var/log /var/lib; do mount -t tmpfs none $folder; done
      mount --bind ${bootId} /proc/sys/kernel/random/boot_id; hostname ${this.name}; ip link set lo up
      ${mounts.join('\n')}
      echo up; exec tini -s -- sleep infinity`;
    const namespaces = '--net --uts --mount --pid --fork --mount-proc --kill-child'.split(' ');
    const unshare = spawn('unshare', [...namespaces, 'sh', '-ec', script], {
      env: { ...inherited(), KONTIKI_LAB: id },
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    await once(unshare.stdout, 'readable');
    if (unshare.stdout.read() === null) throw new Error(`${this.name} did not boot: ${await text(unshare.stderr)}`);
    const initPid = Number(readFileSync(`/proc/${unshare.pid}/task/${unshare.pid}/children`, 'utf8'));
    this.#running = { unshare, initPid };

    ip('-n', id, 'link', 'add', `to-${this.name}`, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', `${initPid}`);
    ip('-n', id, 'link', 'set', `to-${this.name}`, 'master', 'lan', 'up');
    const network = `ip address add ${this.address}/24 dev eth0; ip link set eth0 up
      tc qdisc add dev eth0 root tbf rate ${linkRate} burst 256kb latency 20ms`;
    await stdoutOf(this.#exec('sh', '-ec', network));
  }

  async powerOn(): Promise<void> {
    await this.boot();
    await this.kontiki('up');
  }

  /** Cuts the power. The link goes before the first `await`, so several machines can lose their power at once. */
  async powerOff(): Promise<void> {
    if (this.#running === undefined) return;
    const { unshare, initPid } = this.#running;
    const { id, directory } = this.#site;
    ip('-n', id, 'link', 'set', `to-${this.name}`, 'down');
    // A file system that is shut down drops its dirty pages and its uncommitted journal.
    const shutDown = [...this.#disks.values()].toReversed().map((folder) => `xfs_io -x -c shutdown ${folder}`);
    await this.#exec('sh', '-c', shutDown.join('; '));
    // Loop devices belong to no namespace. One that is in use is detached when its last user has gone.
    for (const { device } of loopDevicesBelow(this.#data)) await run(this.#site, ['losetup', '-d', device]);
    await run(this.#site, ['ip', '-n', id, 'link', 'del', `to-${this.name}`]);
    const exited = once(unshare, 'exit');
    process.kill(initPid, 'SIGKILL');
    await exited;
    this.#running = undefined;
    await eventually(`the disks of ${this.name} are released`, 60_000, () =>
      Promise.resolve(!loopDevicesBelow(directory).some(({ file }) => this.#disks.has(file))),
    );
  }

  /** Cuts the power, and deletes the disks. */
  async destroy(): Promise<void> {
    await this.powerOff();
    for (const image of this.#disks.keys()) rmSync(image);
  }

  async killVolumeProcess(signal = 'KILL'): Promise<void> {
    // The machine's own /proc lists no other machine's processes.
    const pid = await stdoutOf(this.#exec('pgrep', '-f', ` volumes ${this.#data}$`));
    await stdoutOf(this.#exec('sh', '-c', `kill -${signal} ${pid}`));
  }

  async signalNode(signal: string): Promise<void> {
    const { pid } = JSON.parse(readFileSync(this.pathOf('node.pid'), 'utf8')) as { pid: number };
    await stdoutOf(this.#exec('sh', '-c', `kill -${signal} ${pid}`));
  }

  /** Returns how many connections from outside the machines are held by the node's child that runs this command. */
  async clientsOfChild(command: string): Promise<number> {
    const pid = (await stdoutOf(this.#exec('pgrep', '--oldest', '-f', ` ${command}$`))).trim();
    const sockets = await stdoutOf(this.#exec('ss', '-Htnp', 'dst', OUTSIDE_ADDRESS));
    return sockets.split('\n').filter((line) => line.includes(`pid=${pid},`)).length;
  }

  /** Kills the node's child that runs this `kontiki` command. Returns false if there is none. */
  async killChild(command: string): Promise<boolean> {
    const { code, stdout } = await this.#exec('pgrep', '--oldest', '-f', ` ${command}$`);
    return code === 0 && (await this.#exec('sh', '-c', `kill -9 ${stdout}`)).code === 0;
  }

  /** Silently drops the packets between this machine and the others while `during` runs. Clients still reach all. */
  async withLinksCut(
    others: readonly DiskMachine[],
    during: () => Promise<void>,
    only?: 'incoming' | 'outgoing',
  ): Promise<void> {
    const ways = [
      ...(only === 'incoming' ? [] : others.map((other) => [this, other] as const)),
      ...(only === 'outgoing' ? [] : others.map((other) => [other, this] as const)),
    ];
    const forEachWay = (command: (address: string) => string): Promise<unknown> =>
      Promise.all(ways.map(([from, to]) => stdoutOf(from.#exec('sh', '-c', command(to.address)))));
    // No machine has this hardware address.
    await forEachWay((address) => `ip neighbour replace ${address} dev eth0 lladdr 02:00:00:00:00:00`);
    try {
      await during();
    } finally {
      await forEachWay((address) => `ip neighbour delete ${address} dev eth0`);
    }
  }

  /** Blocks all writes to the disk of the volume copies while `during` runs. */
  async withHungDisk(during: () => Promise<void>): Promise<void> {
    await stdoutOf(this.#exec('fsfreeze', '--freeze', this.#copies));
    try {
      await during();
    } finally {
      await stdoutOf(this.#exec('fsfreeze', '--unfreeze', this.#copies));
    }
  }
}

export class DiskMachines {
  all: DiskMachine[];
  readonly #site: Site;

  private constructor(site: Site) {
    this.#site = site;
    this.all = NAMES.map((name) => new DiskMachine(site, name));
  }

  /** Runs `use` with a new cluster, and then removes all that it has left. */
  static async with(
    use: (machines: DiskMachines) => Promise<void>,
    options: Partial<DiskMachineOptions> = {},
  ): Promise<void> {
    const turn = await takeTurn();
    reap();
    const id = `${PREFIX}${process.pid}-${randomUUID().slice(0, 5)}`;
    const directory = mkdtempSync(join(tmpdir(), `${id}-`));
    const machines = new DiskMachines({ ...DEFAULTS, ...options, id, directory });
    ip('netns', 'add', id);
    try {
      await machines.#start();
      await use(machines);
    } finally {
      await Promise.all(machines.all.map((machine) => machine.powerOff()));
      ip('netns', 'del', id);
      removeTree(machines.#site.directory);
      await turn.release();
    }
  }

  async #start(): Promise<void> {
    const { id, directory } = this.#site;
    chmodSync(directory, 0o755);
    ip('-n', id, 'link', 'add', 'lan', 'up', 'type', 'bridge');
    ip('-n', id, 'address', 'add', `${OUTSIDE_ADDRESS}/24`, 'dev', 'lan');
    await this.#formCluster(['up']);
  }

  /** Destroys all machines, and boots three with other names and addresses. The first runs this command, and the others join. */
  async replaceAll(firstCommand: string[]): Promise<void> {
    const { directory } = this.#site;
    await Promise.all(this.all.map((machine) => machine.powerOff()));
    for (const name of readdirSync(directory)) rmSync(join(directory, name), { recursive: true });
    this.all = REPLACEMENT_NAMES.map((name) => new DiskMachine(this.#site, name));
    await this.#formCluster(firstCommand);
  }

  async #formCluster(firstCommand: string[]): Promise<void> {
    const { directory, commit } = this.#site;
    const main = commit === undefined ? MAIN : unpackRelease(commit, join(directory, 'release'));
    for (const machine of this.all) {
      machine.main = main;
      await machine.boot();
    }
    const flagsOf = ({ name, address }: DiskMachine): string[] =>
      `--name ${name} --host ${address} --runtime process`.split(' ');
    const first = this.any;
    await first.kontiki(...firstCommand, ...flagsOf(first));
    const target = `${(await first.kontiki('token', 'create')).trim()}@${first.address}:6443`;
    for (const machine of this.all.slice(1)) await machine.kontiki('join', target, ...flagsOf(machine));
    writeFileSync(join(directory, 'kubeconfig'), readFileSync(first.pathOf('kubeconfig')));
    await this.kubectl(['wait', '--for=condition=Ready', '--timeout=120s', 'nodes', '--all']);
  }

  named(name: string | undefined): DiskMachine {
    const machine = this.all.find((one) => one.name === name);
    if (machine === undefined) throw new Error(`there is no machine ${name}`);
    return machine;
  }

  /** A machine that is on. */
  get any(): DiskMachine {
    return this.named(this.all.find(({ isOn }) => isOn)?.name);
  }

  /** The start of a command line that runs a client outside of all machines. */
  get outside(): string[] {
    return ['nsenter', `--net=/run/netns/${this.#site.id}`];
  }

  /** Runs a client outside of all machines, and returns its output. Throws if it fails. */
  runOutside(command: string[], input = ''): Promise<string> {
    return stdoutOf(run(this.#site, [...this.outside, ...command], input));
  }

  /** Creates a folder that all machines see, and that no power cut affects. */
  createSharedFolder(name: string): string {
    const folder = join(this.#site.directory, name);
    mkdirSync(folder);
    return folder;
  }

  /** Makes `kubectl` use a kubeconfig that outlasts the removal of any machine, and returns its text. */
  async useOwnKubeconfig(): Promise<string> {
    const text = await this.any.kontiki('access', 'create', 'test');
    writeFileSync(join(this.#site.directory, 'kubeconfig'), text);
    return text;
  }

  kubectl(args: string[], input = ''): Promise<string> {
    const kubeconfig = join(this.#site.directory, 'kubeconfig');
    const server = `https://${this.any.address}:6443`;
    return this.runOutside([kubectlPath ?? 'kubectl', '--kubeconfig', kubeconfig, '--server', server, ...args], input);
  }

  async apply(...items: object[]): Promise<void> {
    await this.kubectl(['apply', '-f', '-'], JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
  }
}
