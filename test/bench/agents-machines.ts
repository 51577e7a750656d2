/**
 * The simulated machines of agents-run.ts, which are network namespaces on one bridge with one node each, and the CPU
 * and memory use of their processes.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { stringify } from 'yaml';
import { cpuOf, processesOf, sharedMemoryOf } from './processes.ts';

/** The bridge's address, from the range reserved for benchmarks (RFC 2544). */
const BRIDGE_IP = '198.18.255.254';
/** A shell script that gives a machine private copies of the folders that a node writes to. */
const OWN_FOLDERS = 'for folder in /run /var/lib /var/log; do mount -t tmpfs tmpfs $folder || exit; done; exec "$@"';
/** The nice value of agents. Real servers have their own CPUs and would not wait behind hundreds of agents. */
const AGENT_NICENESS = 10;

async function ip(lines: string[], ...flags: string[]): Promise<void> {
  const running = promisify(execFile)('ip', [...flags, '-batch', '-']);
  running.child.stdin?.end(`${lines.join('\n')}\n`);
  await running;
}

export const makeBridge = (): Promise<void> =>
  ip(['link add br0 type bridge', `address add ${BRIDGE_IP}/16 dev br0`, 'link set br0 up']);

export class Machine {
  readonly name: string;
  readonly ip: string;
  readonly data: string;
  readonly #isAgent: boolean;
  #node: ChildProcess | undefined;

  /** Creates a simulated machine. `number` is its index, starting at 1. */
  constructor(directory: string, role: 'server' | 'agent', number: number) {
    this.#isAgent = role === 'agent';
    this.name = `${role}-${number}`;
    this.ip = `198.18.${this.#isAgent ? 1 : 0}.${number}`;
    this.data = join(directory, this.name);
  }

  get pid(): number {
    return this.#node?.pid ?? 0;
  }

  /** Connects the machine to the bridge and writes its node's settings. All timeouts keep their defaults. */
  async prepare(joining?: { server: string; token: string }): Promise<void> {
    const { name, ip: host } = this;
    const link = `link add ${name} type veth peer name eth0 netns ${name}`;
    await ip([`netns add ${name}`, link, `link set ${name} master br0 up`]);
    const up = ['link set lo up', `address add ${host}/16 dev eth0`, 'link set eth0 up'];
    await ip([...up, `route add default via ${BRIDGE_IP}`], '-n', name);
    const settings = {
      name,
      api: { host, port: 6443 },
      peer: { host, port: 7443 },
      runtime: 'process',
      ...(this.#isAgent && { role: 'agent' }),
      ...(joining && { join: joining }),
    };
    writeFileSync(`${this.data}.yaml`, stringify(settings));
  }

  /** Starts the node as the systemd unit does. */
  start(file: string): void {
    const log = openSync(`${this.data}.log`, 'a');
    const nice = this.#isAgent ? ['nice', '-n', String(AGENT_NICENESS)] : [];
    const command = [...nice, file, 'server', '--data', this.data, '--config', `${this.data}.yaml`];
    this.#node = spawn('ip', ['netns', 'exec', this.name, 'sh', '-c', OWN_FOLDERS, 'sh', ...command], {
      stdio: ['ignore', log, log],
    });
    closeSync(log);
  }

  async kill(): Promise<void> {
    const node = this.#node;
    this.#node = undefined;
    if (node?.kill('SIGKILL')) await once(node, 'exit');
  }

  /** Throws if the machine's node has exited unexpectedly. */
  checkAlive(): void {
    const ended = this.#node?.exitCode ?? this.#node?.signalCode ?? undefined;
    if (ended !== undefined) throw new Error(`${this.name} ended with ${ended}:\n${this.logTail()}`);
  }

  logTail(): string {
    return readFileSync(`${this.data}.log`, 'utf8').trimEnd().split('\n').slice(-12).join('\n');
  }

  /** The number of routes to the Pods of other machines. */
  routes(): number {
    const table = readFileSync(`/proc/${this.pid}/net/route`, 'utf8');
    // Counts the routes with a gateway (flags 0003), except the default route.
    return table.split('\n').filter((line) => /^eth0\t(?!0{8})\w+\t\w+\t0003\t/.test(line)).length;
  }
}

/** Returns the pids on these machines: each node and all of its descendants, such as the Pods' shims. */
function processesOn(machines: readonly Machine[]): number[] {
  const children = Map.groupBy(processesOf(), (pid) => {
    try {
      return Number(/\) \S (\d+)/.exec(readFileSync(`/proc/${pid}/stat`, 'utf8'))?.[1]);
    } catch {
      return 0; // The process has exited.
    }
  });
  const family = (pid: number): number[] => [pid, ...(children.get(pid) ?? []).flatMap(family)];
  return machines.flatMap(({ pid }) => (pid === 0 ? [] : family(pid)));
}

/** The mean processor time of these machines so far, in seconds. */
export const meanCpuSeconds = (machines: readonly Machine[]): number =>
  cpuOf(processesOn(machines)) / Math.max(1, machines.length);

/** The mean memory of these machines in MB. Shared pages, such as the program's, are divided among the processes. */
export const meanMemoryMb = (machines: readonly Machine[]): number =>
  sharedMemoryOf(processesOn(machines)) / machines.length;
