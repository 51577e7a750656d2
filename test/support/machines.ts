/**
 * Simulates several machines on one host. Each has its own network, processes, mounts and Docker engine, and runs one
 * node. They are connected by a switch and a router, whose links can be cut, even in only one direction.
 *
 *   m1 ─┐                          m1, m2 and any from m4 on share a subnet; m3 is behind the router
 *   m2 ─┴ br0 (switch) ─ router ─ m3
 */
import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process';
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
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { stringify } from 'yaml';
import type { DataplaneLock } from '#src/drivers/dataplane/ownership.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { canMakeNetns, eventually, inherited, kubectlPath, MAIN, PROJECT, type Output } from './lab.ts';
import { shareCompiled } from './compiled.ts';
import { canRunUnprivileged, READABLE_CHECKOUT } from './privileges.ts';
import { reap, removeCgroups, removeTree } from './reap.ts';
import { inTurn } from './turn.ts';

const OUTPUT_BYTES_MAX = 16 * 1024 * 1024;
/** The uid of Debian's unprivileged user nobody. */
const NOBODY = 65_534;
/** Node timings that are shorter than a real cluster's, so that a test sees a machine fail soon. */
const TIMES = {
  leaseRenewMs: 1000,
  nodeGraceMs: 6000,
  podEvictionMs: 6000,
  voterReplaceMs: 6000,
  powerCutWaitMs: 6000,
};

export interface Container {
  id: string;
  createdAt: string;
  /** The container's pid inside its machine. */
  pid: number;
}

interface Inspected {
  Created: string;
  State: { Pid: number };
}

export interface Machine {
  name: string;
  ip: string;
  /** The data directory of the machine's node. */
  data: string;
  /** Returns the running Pod containers, oldest first. */
  containers: () => Promise<Container[]>;
  /** Runs any program on the machine. */
  exec: (program: string, ...args: string[]) => Promise<Output>;
  startEngine: () => Promise<void>;
  /** Kills dockerd with SIGKILL; its containers keep running. */
  killEngine: () => Promise<void>;
  startNode: () => Promise<void>;
  killNode: () => Promise<void>;
  /** Sends SIGTERM to the node, and resolves when it has exited. */
  stopNode: () => Promise<void>;
  /** Kills everything on the machine at once. Its disk is kept. */
  powerOff: () => Promise<void>;
  powerOn: () => Promise<void>;
  /** Pulls the machine's cable at the switch, or plugs it in again. */
  setCable: (state: 'up' | 'down') => void;
  /** Like `powerOn`, but without starting the node. */
  boot: () => Promise<void>;
  /** Makes the machine's engine forget its containers. Call it while the machine is off. */
  loseContainers: () => void;
  /** Runs a `kontiki` command on the machine's data directory, as the node's user. */
  kontiki: (...args: string[]) => Promise<Output>;
  /** Runs `kontiki down`, which stops the node with its containers and networks. */
  down: () => Promise<Output>;
  /** Returns the node's log output. */
  log: () => string;
}

export interface Machines {
  all: Machine[];
  /** The path of the network namespace of the switch, for clients outside of all machines. */
  outside: string;
  kubectl: (...args: string[]) => Promise<Output>;
  apply: (yaml: string) => Promise<Output>;
  kontiki: (...args: string[]) => Promise<Output>;
  /** Drops packets from `from` to `to`: all of them, or `percent` per cent. */
  cut: (from: Machine, to: Machine, percent?: number) => void;
  heal: () => void;
  /** Powers off all machines and removes what the run has left on this host. */
  close: () => Promise<void>;
}

/** Returns why machines cannot be created on this host, or undefined if they can. */
export function whyNoMachines(): string | undefined {
  if (!canMakeNetns()) return 'root, and the right to make namespaces';
  const missing = ['ip', 'nft', 'dockerd', 'tini', 'unshare', 'nsenter'].filter(
    (name) => findProgram(name) === undefined,
  );
  if (missing.length > 0) return `the programs ${missing.join(', ')}`;
  if (!canRunUnprivileged()) return READABLE_CHECKOUT;
  return kubectlPath === undefined ? 'kubectl' : undefined;
}

export interface MachinesOptions {
  count?: number;
  /** Extra settings for each node. */
  settings?: object;
  /** Further settings of the first node, for what the others learn when they join. */
  firstSettings?: object;
  /** Puts the third machine on the switch too, so that an address can move between all of them. */
  isOneSubnet?: boolean;
  /** The number of machines, counted from the last, that run agents. */
  agents?: number;
  /** Whether nodes run as nobody, with Pods as processes, without an engine or network privileges. */
  unprivileged?: boolean;
  /**
   * If set, the second machine keeps its data on a separate disk of this many MB, which is lost when it is switched
   * off.
   */
  smallDiskMb?: number;
}

export const createMachines = (options: MachinesOptions = {}): Promise<Machines> =>
  inTurn((turn) => makeMachines(options, turn));

async function makeMachines(options: MachinesOptions, turn: DataplaneLock): Promise<Machines> {
  reap();
  const id = `kt-e2e-${process.pid}-${Math.random().toString(36).slice(2, 7)}`;
  const directory = mkdtempSync(join(tmpdir(), `${id}-`));
  if (options.unprivileged) shareCompiled();
  const env = { ...inherited(), KONTIKI_LAB: id, HOME: directory };
  const ip = (...args: string[]): void => void execFileSync(findProgram('ip') ?? 'ip', args, { stdio: 'pipe' });
  const lan = `${id}-lan`;
  const behindRouter = options.isOneSubnet === true ? undefined : 3;
  const lanNft = (text: string): void =>
    void execFileSync('ip', ['netns', 'exec', lan, findProgram('nft') ?? 'nft', '-f', '-'], { input: text });

  ip('netns', 'add', lan);
  ip('-n', lan, 'link', 'set', 'lo', 'up');
  ip('-n', lan, 'link', 'add', 'br0', 'type', 'bridge');
  ip('-n', lan, 'address', 'add', '10.99.0.254/24', 'dev', 'br0');
  ip('-n', lan, 'link', 'set', 'br0', 'up');
  execFileSync('ip', ['netns', 'exec', lan, 'sh', '-c', 'echo 1 > /proc/sys/net/ipv4/ip_forward']);
  // As in most clouds, the router forwards only packets from machine addresses, not from Pod addresses.
  const strange = 'ip saddr != 10.99.0.0/16 drop';
  lanNft(
    `table ip router { chain f { type filter hook forward priority 0; iifname "p3" ${strange}; oifname "p3" ${strange}; }; }\n`,
  );

  const run = (command: string[], input = ''): Promise<Output> =>
    new Promise((resolve) => {
      const [program = '', ...args] = command;
      const child = execFile(
        program,
        args,
        { env, cwd: PROJECT, maxBuffer: OUTPUT_BYTES_MAX },
        (error, stdout, stderr) =>
          resolve({
            code: error ? (typeof error.code === 'number' ? error.code : 1) : 0,
            stdout,
            stderr: stderr || (error?.message ?? ''),
          }),
      );
      child.stdin?.on('error', () => undefined); // The program may not read its input.
      child.stdin?.end(input);
    });

  function plug(name: string, at: number): { address: string; netns: string } {
    const isBehind = at === behindRouter;
    const netns = `${id}-${name}`;
    const address = isBehind ? '10.99.1.3' : `10.99.0.${at}`;
    ip('netns', 'add', netns);
    ip('-n', netns, 'link', 'set', 'lo', 'up');
    ip('-n', lan, 'link', 'add', `p${at}`, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', netns);
    if (isBehind) ip('-n', lan, 'address', 'add', '10.99.1.254/24', 'dev', `p${at}`);
    else ip('-n', lan, 'link', 'set', `p${at}`, 'master', 'br0');
    ip('-n', lan, 'link', 'set', `p${at}`, 'up');
    ip('-n', netns, 'address', 'add', `${address}/24`, 'dev', 'eth0');
    ip('-n', netns, 'link', 'set', 'eth0', 'up');
    ip('-n', netns, 'route', 'add', 'default', 'via', `10.99.${isBehind ? 1 : 0}.254`);
    return { address, netns };
  }

  function makeMachine(at: number): Machine {
    const name = `m${at}`;
    const { address, netns } = plug(name, at);
    const files = join(directory, name);
    mkdirSync(files);
    if (options.unprivileged) for (const path of [directory, files]) chmodSync(path, 0o777);
    const socket = `unix://${files}/docker.sock`;
    let init: ChildProcess | undefined;
    let engine: ChildProcess | undefined;
    let node: ChildProcess | undefined;
    let said = '';
    const asUser = options.unprivileged ? `setpriv --reuid=${NOBODY} --regid=${NOBODY} --clear-groups --` : '';
    const program = [...asUser.split(' ').filter(Boolean), process.execPath, MAIN];
    const inside = (): string[] => {
      const outer = init?.pid ?? 0;
      const inner = readFileSync(`/proc/${outer}/task/${outer}/children`, 'utf8').trim();
      return ['nsenter', '-t', inner, '-n', '-m', '-p', '-u', `--wdns=${PROJECT}`, '--'];
    };
    const launch = (...command: string[]): ChildProcess => {
      const [program = '', ...args] = [...inside(), ...command];
      return spawn(program, args, { env: { ...env, DOCKER_HOST: socket }, stdio: ['ignore', 'pipe', 'pipe'] });
    };
    const end = async (child: ChildProcess | undefined): Promise<void> => {
      if (!child || child.exitCode !== null || child.signalCode !== null) return;
      const gone = once(child, 'exit');
      // Kill the program itself, because a process started through nsenter outlives nsenter.
      for (const pid of childrenOf(child.pid ?? 0)) process.kill(pid, 'SIGKILL');
      child.kill('SIGKILL');
      await gone;
    };
    const machine: Machine = {
      name,
      ip: address,
      data: `${files}/data`,
      containers: async () => {
        const inspect = async (path: string): Promise<unknown> =>
          JSON.parse(await askEngine(`${files}/docker.sock`, path));
        const listed = (await inspect('/containers/json')) as { Id: string; Image: string }[];
        const ofPods = listed.filter(({ Image }) => !Image.includes('kontiki/self-test'));
        const found = ofPods.map(async ({ Id: containerId }) => {
          const { Created, State } = (await inspect(`/containers/${containerId}/json`)) as Inspected;
          return { id: containerId, createdAt: Created, pid: State.Pid };
        });
        return (await Promise.all(found)).toSorted((a, b) => (a.createdAt < b.createdAt ? -1 : 1));
      },
      exec: (program, ...args) => run([...inside(), 'env', `DOCKER_HOST=${socket}`, program, ...args]),
      log: () => said,
      async startEngine() {
        // Remove the pid file first. A killed dockerd leaves it behind and may linger as a zombie for a while.
        engine = launch(
          ...['sh', '-c', 'rm -f /run/docker.pid; exec "$@"', 'sh', findProgram('dockerd') ?? ''],
          ...[
            '--data-root',
            `${files}/docker`,
            '--exec-root',
            '/run/docker',
            '--pidfile',
            '/run/docker.pid',
            '-H',
            socket,
          ],
          ...'--bridge none --iptables=false --ip6tables=false --ip-forward=false --userland-proxy=false --live-restore'.split(
            ' ',
          ),
          ...['--cgroup-parent', `/${id}`],
        );
        let words = '';
        engine.stderr?.on('data', (chunk: Buffer) => (words = (words + chunk.toString()).slice(-4000)));
        engine.stdout?.resume();
        await eventually(`the engine of ${name}`, 15_000, async () => {
          if (engine?.exitCode !== null) throw new Error(`dockerd has ended: ${words}`);
          return (await askEngine(`${files}/docker.sock`, '/_ping')) === 'OK';
        });
      },
      killEngine: () => end(engine),
      startNode() {
        node = launch(...program, 'server', '--data', `${files}/data`, '--config', `${files}/node.yaml`);
        for (const output of [node.stdout, node.stderr])
          output?.on('data', (chunk: Buffer) => (said = (said + chunk.toString()).slice(-200_000)));
        return Promise.resolve();
      },
      killNode: () => end(node),
      async stopNode() {
        if (node?.exitCode !== null) return;
        const gone = once(node, 'exit');
        for (const pid of childrenOf(node.pid ?? 0)) process.kill(pid, 'SIGTERM');
        await gone;
      },
      kontiki: (...args) => machine.exec(...(program as [string, ...string[]]), ...args),
      down: () => machine.exec(process.execPath, MAIN, 'down', '--data', `${files}/data`),
      async powerOff() {
        if (!init) return;
        const gone = once(init, 'exit');
        for (const pid of childrenOf(init.pid ?? 0)) process.kill(pid, 'SIGKILL');
        await gone;
        init = undefined;
        // Delete the network namespace, because a real machine loses its network state when it is switched off.
        ip('netns', 'del', netns);
        // Delete the link explicitly. Connections to another powered-off machine would keep the namespace, and so its
        // switch port, alive for minutes.
        await run(['ip', '-n', lan, 'link', 'del', `p${at}`]);
        const ports = execFileSync('ip', ['-n', lan, 'link'], { encoding: 'utf8' });
        if (ports.includes(` p${at}@`)) throw new Error(`${name} is still plugged in`);
      },
      setCable: (state) => ip('-n', lan, 'link', 'set', `p${at}`, state),
      loseContainers: () => rmSync(`${files}/docker/containers`, { recursive: true }),
      async boot() {
        if (!existsSync(`/run/netns/${netns}`)) plug(name, at);
        const script = `mount --make-rprivate / && hostname ${name} && mount -t tmpfs tmpfs /run && mkdir /run/netns && echo up && exec tini -s -- sleep infinity`;
        const unshare = 'unshare -m -p -f -u --mount-proc --kill-child'.split(' ');
        init = spawn('nsenter', [`--net=/run/netns/${netns}`, ...unshare, 'sh', '-c', script], {
          env,
          stdio: ['ignore', 'pipe', 'ignore'],
        });
        await once(init.stdout!, 'data');
        if (at === 2 && options.smallDiskMb !== undefined) {
          mkdirSync(`${files}/data`, { recursive: true });
          const size = `size=${options.smallDiskMb}m,mode=777`;
          await machine.exec('mount', '-t', 'tmpfs', '-o', size, 'tmpfs', `${files}/data`);
        }
        if (!options.unprivileged) await machine.startEngine();
      },
      async powerOn() {
        await machine.boot();
        await machine.startNode();
      },
    };
    return machine;
  }

  const all = Array.from({ length: options.count ?? 3 }, (_, i) => makeMachine(i + 1));
  const first = all[0]!;
  const dataOf = (machine: Machine): string => join(directory, machine.name, 'data');
  const kubeconfig = join(dataOf(first), 'kubeconfig');

  const settle = (machine: Machine, join_?: object): void =>
    writeFileSync(
      join(directory, machine.name, 'node.yaml'),
      stringify({
        name: machine.name,
        api: { host: machine.ip, port: 6443 },
        peer: { host: machine.ip, port: 7443 },
        runtime: options.unprivileged ? 'process' : 'docker',
        times: TIMES,
        ...(all.indexOf(machine) >= all.length - (options.agents ?? 0) ? { role: 'agent' } : {}),
        ...options.settings,
        ...(join_ ? { join: join_ } : options.firstSettings),
      }),
    );

  const kubectl = (input: string, args: string[]): Promise<Output> =>
    run(
      ['nsenter', `--net=/run/netns/${lan}`, 'env', `KUBECONFIG=${kubeconfig}`, kubectlPath ?? 'kubectl', ...args],
      input,
    );

  async function close(): Promise<void> {
    for (const machine of all) await machine.powerOff().catch(() => undefined); // The machine may never have come up.
    for (const name of readdirSync('/run/netns')) if (name.startsWith(id)) ip('netns', 'del', name);
    removeCgroups(id);
    removeTree(directory);
    await turn.release();
  }

  try {
    settle(first);
    const booted = Promise.all(all.slice(1).map((machine) => machine.boot()));
    await Promise.all([booted, first.powerOn()]);
    const token = await eventually('the first node', 30_000, () => {
      const file = join(dataOf(first), 'join-token');
      return Promise.resolve(existsSync(file) && readFileSync(file, 'utf8').trim());
    });
    for (const machine of all.slice(1)) {
      settle(machine, { server: `https://${first.ip}:6443`, token });
      await machine.startNode();
    }
    // Use one watching kubectl, because each kubectl start adds load on the nodes being waited for.
    const ready = ['--for=condition=Ready', '--timeout=60s', ...all.map(({ name }) => `node/${name}`)];
    await eventually('all nodes to be ready', 60_000, async () => (await kubectl('', ['wait', ...ready])).code === 0);
  } catch (error) {
    const logs = all.map((machine) => `${machine.name}: ${machine.log().slice(-2000)}`).join('\n');
    await close();
    throw new Error(`${error instanceof Error ? error.message : String(error)}\n${logs}`, { cause: error });
  }

  return {
    all,
    outside: `/run/netns/${lan}`,
    kubectl: (...args) => kubectl('', args),
    apply: (yaml) => kubectl(yaml, ['apply', '-f', '-']),
    kontiki: (...args) => first.exec(process.execPath, MAIN, ...args, '--data', dataOf(first)),
    cut(from, to, percent = 100) {
      const chance = percent < 100 ? `numgen random mod 100 < ${percent} ` : '';
      const a = all.indexOf(from) + 1;
      const b = all.indexOf(to) + 1;
      // Through the router, Pod traffic carries the machines' addresses; on the switch it carries the Pods' own.
      const [family, which] =
        a !== behindRouter && b !== behindRouter
          ? ['bridge', `iifname "p${a}" oifname "p${b}"`]
          : ['ip', `ip saddr ${from.ip} ip daddr ${to.ip}`];
      const chain = 'chain c { type filter hook forward priority 0; };';
      lanNft(`table ${family} cut { ${chain} }\nadd rule ${family} cut c ${which} ${chance}drop\n`);
    },
    heal() {
      for (const family of ['bridge', 'ip']) lanNft(`table ${family} cut\ndelete table ${family} cut\n`);
    },
    close,
  };
}

/** Queries the engine's socket directly instead of starting a process, because many tests poll. */
function askEngine(socketPath: string, path: string): Promise<string> {
  return new Promise((resolve, reject) => {
    get({ socketPath, path }, (response) => {
      let text = '';
      response.on('data', (chunk: Buffer) => (text += chunk.toString()));
      response.on('end', () => resolve(text));
    }).on('error', reject);
  });
}

function childrenOf(pid: number): number[] {
  try {
    const text = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8');
    return text.trim().split(/\s+/).filter(Boolean).map(Number);
  } catch {
    return []; // The process has exited.
  }
}
