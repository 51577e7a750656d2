/**
 * A real cluster for an end-to-end test: the CLI, real processes and the stock kubectl, in its own directory and (as
 * root) its own network namespace. Everything carries the run's id, so that the reaper finds what a dead run left
 * behind.
 */
import { execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { chmodSync, existsSync, mkdtempSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { setTimeout as sleep } from 'node:timers/promises';
import type { DataplaneLock } from '#src/drivers/dataplane/ownership.ts';
import { resolveDockerEngineAddress } from '#src/drivers/docker/engine-address.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import type { ClusterStatus } from '#src/cli/commands/diagnosis/status.ts';
import type { NodeTimingSettings } from '#src/node/settings/config.ts';
import { shareCompiled } from './compiled.ts';
import { supportedKubectl } from './kubectls.ts';
import { isPrivilegedRoot } from './privileges.ts';
import { killWhere, PREFIX, reap, removeTree } from './reap.ts';
import { inTurn } from './turn.ts';

export const PROJECT = fileURLToPath(new URL('../../', import.meta.url));
export const MAIN = join(PROJECT, 'src/main.ts');
const OUTPUT_BYTES_MAX = 64 * 1024 * 1024;
/** The uid of Debian's unprivileged user nobody. */
const NOBODY = 65_534;

export interface Output {
  code: number;
  stdout: string;
  stderr: string;
}

export interface LabOptions {
  runtime: 'auto' | 'docker' | 'process';
  nodes?: number;
  /** The value of the corresponding flag of `up`. By default the nodes run on the machine, whatever the user. */
  nodesIn?: 'auto' | 'machine' | 'container';
  user?: 'root' | 'nobody';
  /** Whether the lab runs in the host's network namespace, which is needed to reach the engine's own bridge. */
  hostNetwork?: boolean;
  /** Absolute paths of programs to hide from this lab's nodes, which then get their own mount namespace. */
  hide?: string[];
  /** Extra environment, e.g. DOCKER_HOST. */
  env?: Record<string, string>;
  /** Timings in addition to those of cluster-config/local.yaml. */
  times?: Partial<NodeTimingSettings>;
  /**
   * Whether nodes store metrics, logs and traces. This is off by default, because most tests need none and each node
   * would run an extra process.
   */
  telemetry?: true;
  /** Gives the nodes the defaults of servers, in place of those of a local cluster. */
  local?: false;
}

export interface Lab {
  id: string;
  data: string;
  port: number;
  /** The option `env`, which every program of the lab gets. */
  env: Record<string, string>;
  kontiki: (...args: string[]) => Promise<Output>;
  /** Runs a `kontiki` command that does not address this lab's cluster as a whole, so no --data is added. */
  tool: (...args: string[]) => Promise<Output>;
  kubectl: (...args: string[]) => Promise<Output>;
  /** Runs kubectl against one node's own port. */
  kubectlAt: (node: string, ...args: string[]) => Promise<Output>;
  /** Runs any program inside the lab's network namespace. */
  exec: (program: string, ...args: string[]) => Promise<Output>;
  /** Like `exec`, with text on the program's standard input. */
  execWith: (input: string, program: string, ...args: string[]) => Promise<Output>;
  /** Runs kubectl with the YAML on its standard input. */
  apply: (yaml: string) => Promise<Output>;
  /** The command line that `up` runs. */
  upCommand: readonly string[];
  up: (...args: string[]) => Promise<Output>;
  status: () => Promise<ClusterStatus>;
  close: () => Promise<void>;
}

export const isRoot = process.getuid?.() === 0;

export const kubectlPath = supportedKubectl();

export function canMakeNetns(): boolean {
  const ip = findProgram('ip');
  if (!isPrivilegedRoot || !ip) return false;
  try {
    // Use a unique name, because test files probe concurrently from threads of one process.
    const probe = `${PREFIX}${process.pid}-${Math.random().toString(36).slice(2, 7)}`;
    execFileSync(ip, ['netns', 'add', probe]);
    execFileSync(ip, ['netns', 'del', probe]);
    return true;
  } catch {
    return false; // This is a container without permission to create namespaces.
  }
}

/** What a test needs whose cluster has a Pod network and Services in the kernel, and which looks at them as a user does. */
export const FULL_LAB = 'root, network namespaces, nft, conntrack, kubectl, curl, ps, libatomic';
export const canMakeFullLab = (): boolean =>
  kubectlPath !== undefined &&
  ['nft', 'conntrack', 'curl', 'ps'].every((name) => findProgram(name) !== undefined) &&
  hasLibatomic() &&
  canMakeNetns();

/** The tests' Pods run this Node.js without the replacement library that .build/ensure-modules sets up. */
const hasLibatomic = (): boolean => spawnSync(process.execPath, ['--version'], { env: {} }).status === 0;

/**
 * Returns the environment for a lab's programs. It drops the extra CA certificates that some machines need for
 * downloads, because reading them would take an eighth of each command's time.
 */
export const inherited = (): NodeJS.ProcessEnv => ({ ...process.env, NODE_EXTRA_CA_CERTS: undefined });

/** Returns the option of setpriv that puts nobody into the group of Docker's socket, like a user who may use Docker. */
function groupsFor({ runtime }: LabOptions, env: NodeJS.ProcessEnv): string {
  const { socketPath } = runtime === 'process' ? {} : resolveDockerEngineAddress(env);
  return socketPath !== undefined && existsSync(socketPath) ? `--groups=${statSync(socketPath).gid}` : '--clear-groups';
}

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}

/**
 * The range of ports for labs. It lies below the kernel's ephemeral ports, which outgoing connections take at any time.
 */
const PORTS = { from: 12_000, to: 31_000, step: 20 };
/** The port offsets that `up` uses: the shared port, one per node, and as many again 1000 higher for the peer links. */
const PORTS_USED = [0, 1000].flatMap((above) => Array.from({ length: 10 }, (_, i) => above + i));

async function freePorts(): Promise<number> {
  const count = (PORTS.to - PORTS.from) / PORTS.step;
  const first = Math.floor(Math.random() * count);
  for (let i = 0; i < count; i += 1) {
    const base = PORTS.from + ((first + i) % count) * PORTS.step;
    const free = await Promise.all(PORTS_USED.map((above) => isFree(base + above)));
    if (free.every(Boolean)) return base;
  }
  throw new Error(`no row of free ports from ${PORTS.from} to ${PORTS.to}`);
}

export const createLab = (options: LabOptions): Promise<Lab> => inTurn((turn) => makeLab(options, turn));

/**
 * Creates a lab without taking a cluster slot (see turn.ts), for a test that holds one slot for many mostly idle labs.
 */
export const createLabWithoutTurn = (options: LabOptions): Promise<Lab> =>
  makeLab(options, { release: () => Promise.resolve() });

async function makeLab(options: LabOptions, turn: Pick<DataplaneLock, 'release'>): Promise<Lab> {
  reap();
  const id = `${PREFIX}${process.pid}-${Math.random().toString(36).slice(2, 7)}`;
  const directory = mkdtempSync(join(tmpdir(), `${id}-`));
  const data = join(directory, 'data');
  const netns = canMakeNetns() && !options.hostNetwork;
  if (netns) {
    execFileSync(findProgram('ip') ?? 'ip', ['netns', 'add', id]);
    execFileSync(findProgram('ip') ?? 'ip', ['-n', id, 'link', 'set', 'lo', 'up']);
  }
  const port = netns ? 6443 : await freePorts();
  const asNobody = options.user === 'nobody' && isRoot;
  if (asNobody) {
    chmodSync(directory, 0o777);
    shareCompiled();
  }
  const env = {
    ...inherited(),
    ...options.env,
    KONTIKI_LAB: id,
    HOME: directory,
    KUBECONFIG: join(data, 'kubeconfig'),
  };
  const asUser = asNobody
    ? ['setpriv', `--reuid=${NOBODY}`, `--regid=${NOBODY}`, groupsFor(options, env), '--no-new-privs']
    : [];
  const inNetns = netns ? ['nsenter', `--net=/run/netns/${id}`] : [];
  const hidden = (options.hide ?? []).map((path) => `mount --bind /dev/null ${path} && `).join('');
  const hiding =
    hidden === '' ? [] : ['unshare', '--mount', '--propagation', 'private', 'sh', '-c', `${hidden}exec "$@"`, 'sh'];

  function launch(command: string[], input?: string): Promise<Output> {
    const [program = '', ...args] = command;
    return new Promise((resolve) => {
      const child = execFile(
        program,
        args,
        { env, cwd: PROJECT, maxBuffer: OUTPUT_BYTES_MAX },
        (error, stdout, stderr) => {
          const code = error ? (typeof error.code === 'number' ? error.code : 1) : 0;
          resolve({ code, stdout, stderr: stderr || (error && typeof error.code !== 'number' ? error.message : '') });
        },
      );
      child.stdin?.on('error', () => undefined); // The program may not read its input.
      child.stdin?.end(input ?? '');
    });
  }

  const { runtime, nodes = 3, times, telemetry = false, local } = options;
  const settings = join(directory, 'up.yaml');
  writeFileSync(settings, JSON.stringify({ nodes, port, runtime, times, local, ...(telemetry ? {} : { telemetry }) }));
  const upCommand = ['up', '--detach', '--nodes-in', options.nodesIn ?? 'machine', '--config', settings];

  const kontiki = (...args: string[]): Promise<Output> =>
    launch([...inNetns, ...hiding, ...asUser, process.execPath, MAIN, ...args, '--data', data]);
  const tool = (...args: string[]): Promise<Output> =>
    launch([...inNetns, ...hiding, ...asUser, process.execPath, MAIN, ...args]);
  const kubectl = (...args: string[]): Promise<Output> => launch([...inNetns, kubectlPath ?? 'kubectl', ...args]);

  return {
    id,
    data,
    port,
    env: options.env ?? {},
    kontiki,
    tool,
    kubectl,
    kubectlAt: (node, ...args) => kubectl('--context', `kontiki-${node}`, ...args),
    exec: (program, ...args) => launch([...inNetns, program, ...args]),
    execWith: (input, program, ...args) => launch([...inNetns, program, ...args], input),
    apply: (yaml) => launch([...inNetns, kubectlPath ?? 'kubectl', 'apply', '-f', '-'], yaml),
    upCommand,
    up: (...args) => kontiki(...upCommand, ...args),
    async status() {
      const { stdout, stderr } = await kontiki('status', '--json');
      if (stdout === '') throw new Error(`status said nothing: ${stderr}`);
      return JSON.parse(stdout) as ClusterStatus;
    },
    async close() {
      if (['cluster.json', 'container.json'].some((name) => existsSync(join(data, name)))) await kontiki('down');
      killWhere((environment) => environment.includes(`KONTIKI_LAB=${id}\0`));
      await sleep(50);
      if (netns) execFileSync(findProgram('ip') ?? 'ip', ['netns', 'del', id]);
      removeTree(directory);
      await turn.release();
    },
  };
}

/**
 * The factor by which deadlines are stretched. They are written for an idle machine, but CI runs clusters of three on
 * two cores. The extra time is spent only when something fails.
 */
const PATIENCE = 4;

/**
 * Returns the pause before the next poll, which grows with the time already waited. The awaited work needs the CPU more
 * than the poller does, and running kubectl constantly would take half a core.
 */
export function pauseMs(beganMs: number, askedMs: number): number {
  const nowMs = performance.now();
  return Math.min(Math.max(2 * (nowMs - askedMs), (nowMs - beganMs) / 6, 100), 2000);
}

/** Polls until `check` returns a value. The timeout message says what was awaited and what was last seen. */
export async function eventually<T>(
  what: string,
  deadlineMs: number,
  check: () => Promise<T | undefined | false>,
): Promise<T> {
  const beganMs = performance.now();
  const endMs = beganMs + PATIENCE * deadlineMs;
  let last: unknown;
  for (;;) {
    const askedMs = performance.now();
    try {
      const result = await check();
      if (result !== undefined && result !== false) return result;
      last = undefined;
    } catch (error) {
      last = error;
    }
    if (performance.now() > endMs)
      throw new Error(
        `${what}: not within ${(PATIENCE * deadlineMs) / 1000} s${last instanceof Error ? ` (${last.message})` : ''}`,
      );
    await sleep(pauseMs(beganMs, askedMs));
  }
}

/** Starts a long-running program in the lab. The caller must stop it. */
export function background(
  lab: Lab,
  program: string,
  ...args: string[]
): {
  stop: () => void;
  /** Sends the signal and returns the program's exit code. */ end: (signal: NodeJS.Signals) => Promise<number | null>;
  /** Resolves with the exit code when the program exits by itself. */
  exited: Promise<number | null>;
  output: () => string;
} {
  const inNetns = existsSync(`/run/netns/${lab.id}`) ? ['nsenter', `--net=/run/netns/${lab.id}`] : [];
  const [command = '', ...rest] = [...inNetns, program, ...args];
  const child = spawn(command, rest, {
    env: { ...inherited(), ...lab.env, KONTIKI_LAB: lab.id, KUBECONFIG: join(lab.data, 'kubeconfig') },
  });
  let text = '';
  child.stdout.on('data', (chunk: Buffer) => (text += chunk.toString()));
  child.stderr.on('data', (chunk: Buffer) => (text += chunk.toString()));
  const exited = new Promise<number | null>((resolve) => child.once('exit', resolve));
  return {
    stop: () => child.kill('SIGKILL'),
    end: (signal) => {
      child.kill(signal);
      return exited;
    },
    exited,
    output: () => text,
  };
}
