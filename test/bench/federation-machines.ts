/**
 * Simulates several multi-machine clusters on this machine. Each machine has its own network, PID and mount namespaces,
 * and one node that runs Pods as processes. Each cluster has a switch, and a router connects the switches.
 *
 *   a1 a2 a3 ── a ─┐
 *   b1 b2 b3 ── b ─┼─ router (the network in which this program runs)
 *   c1 c2 c3 ── c ─┘
 */
import { execFile, execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { stringify } from 'yaml';
import { findProgram } from '#src/drivers/system/commands.ts';
import { eventually, kubectlPath, MAIN, PROJECT, type Output } from '#test/support/lab.ts';

const OUTPUT_BYTES_MAX = 16 * 1024 * 1024;
const START_MS = 60_000;
const OFF = 'cut';

export interface PlayedCluster {
  name: string;
  kubectl: (...args: string[]) => Promise<Output>;
  apply: (yaml: string) => Promise<Output>;
  /** Runs a `kontiki` command on the cluster's first machine. */
  kontiki: (...args: string[]) => Promise<Output>;
  /** Cuts the power of all the cluster's machines. `powerOn` restores it. */
  powerOff: () => Promise<void>;
  powerOn: () => void;
}

export interface ClustersOptions {
  directory: string;
  names: string[];
  machines: number;
  settings: object;
}

const bridgeOf = (cluster: string): string => `br-${cluster}`;
const ip = (...args: string[]): void => void execFileSync('ip', args, { stdio: 'pipe' });

export async function playClusters(options: ClustersOptions): Promise<PlayedCluster[]> {
  execFileSync('sh', ['-c', 'echo 1 > /proc/sys/net/ipv4/ip_forward']);
  const clusters: PlayedCluster[] = [];
  // Clusters and their nodes start one at a time, because starting together would only slow them all down.
  for (const [i, name] of options.names.entries()) clusters.push(await playCluster(options, name, i + 1));
  return clusters;
}

/** Drops all packets between this cluster and the others. */
export function cutOff(cluster: PlayedCluster): void {
  const bridge = bridgeOf(cluster.name);
  // Some kernels also pass bridged packets through this hook, so the rules must let traffic inside the cluster pass.
  const rules = `iifname "${bridge}" oifname != "${bridge}" drop; iifname != "${bridge}" oifname "${bridge}" drop;`;
  nft(`table ip ${OFF} { chain f { type filter hook forward priority 0; ${rules} }; }`);
}

export const heal = (): void => nft(`table ip ${OFF}\ndelete table ip ${OFF}`);

/** Runs nft without searching PATH, where npm puts another program of the same name. */
const nft = (text: string): void => void execFileSync(findProgram('nft') ?? 'nft', ['-f', '-'], { input: `${text}\n` });

interface Machine {
  name: string;
  ip: string;
  files: string;
  inside: () => string[];
  on: () => void;
  off: () => Promise<void>;
}

async function playCluster(
  { directory, machines, settings }: ClustersOptions,
  name: string,
  number: number,
): Promise<PlayedCluster> {
  const router = `10.98.${number}.254`;
  const bridge = bridgeOf(name);
  ip('link', 'add', bridge, 'type', 'bridge');
  ip('address', 'add', `${router}/24`, 'dev', bridge);
  ip('link', 'set', bridge, 'up');
  const all = Array.from({ length: machines }, (_, i) =>
    machineOf({ directory, name: `${name}${i + 1}`, address: `10.98.${number}.${i + 1}`, bridge, router }),
  );
  const [first, ...others] = all as [Machine, ...Machine[]];
  const settle = (machine: Machine, more: object): void => {
    const config = {
      name: machine.name,
      runtime: 'process',
      ...settings,
      ...more,
      api: { host: machine.ip, port: 6443 },
      peer: { host: machine.ip, port: 7443 },
    };
    writeFileSync(join(machine.files, 'node.yaml'), stringify(config));
    machine.on();
  };
  const data = join(first.files, 'data');
  const kubectl = (input: string, args: string[]): Promise<Output> => {
    const env = { ...process.env, KUBECONFIG: join(data, 'kubeconfig') };
    return run([kubectlPath ?? 'kubectl', '--request-timeout=60s', ...args], { env, input });
  };
  settle(first, {});
  const token = await eventually(`the first node of ${name}`, START_MS, async () => {
    const file = join(data, 'join-token');
    return await Promise.resolve(existsSync(file) && readFileSync(file, 'utf8').trim());
  });
  for (const machine of others) {
    settle(machine, { join: { server: `https://${first.ip}:6443`, token } });
    const ready = ['wait', '--for=condition=Ready', '--timeout=5s', `node/${machine.name}`];
    await eventually(`the node ${machine.name}`, START_MS, async () => (await kubectl('', ready)).code === 0);
  }
  return {
    name,
    kubectl: (...args) => kubectl('', args),
    apply: (yaml) => kubectl(yaml, ['apply', '--validate=false', '-f', '-']),
    kontiki: (...args) => run([...first.inside(), process.execPath, MAIN, ...args, '--data', data]),
    powerOff: async () => void (await Promise.all(all.map((machine) => machine.off()))),
    powerOn: () => all.forEach((machine) => machine.on()),
  };
}

interface Plug {
  directory: string;
  name: string;
  address: string;
  bridge: string;
  router: string;
}

function machineOf({ directory, name, address, bridge, router }: Plug): Machine {
  const files = join(directory, name);
  mkdirSync(files);
  let init: ChildProcess | undefined;
  function plug(): void {
    ip('netns', 'add', name);
    ip('link', 'add', `p-${name}`, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', name);
    ip('link', 'set', `p-${name}`, 'master', bridge, 'up');
    ip('-n', name, 'link', 'set', 'lo', 'up');
    ip('-n', name, 'address', 'add', `${address}/24`, 'dev', 'eth0');
    ip('-n', name, 'link', 'set', 'eth0', 'up');
    ip('-n', name, 'route', 'add', 'default', 'via', router);
  }
  return {
    name,
    ip: address,
    files,
    inside: () => ['nsenter', `--net=/run/netns/${name}`],
    on() {
      plug();
      const log = openSync(join(files, 'log'), 'a');
      const node = [
        process.execPath,
        MAIN,
        'server',
        '--data',
        join(files, 'data'),
        '--config',
        join(files, 'node.yaml'),
      ];
      // The shell keeps running as PID 1 and adopts orphaned processes.
      const script = `hostname ${name}; mount -t tmpfs tmpfs /run && mkdir /run/netns && "$@"; exit $?`;
      const unshare = 'unshare --mount --uts --pid --fork --mount-proc --kill-child sh -c'.split(' ');
      init = spawn('nsenter', [`--net=/run/netns/${name}`, ...unshare, script, 'sh', ...node], {
        cwd: PROJECT,
        stdio: ['ignore', log, log],
        // The kernel shares CPU time between sessions, so a separate session models a machine with its own CPUs.
        detached: true,
      });
      closeSync(log);
    },
    async off() {
      if (init === undefined) return;
      const gone = once(init, 'exit');
      // Removes the network link first, so that no connection is closed cleanly.
      ip('link', 'del', `p-${name}`);
      init.kill('SIGKILL');
      await gone;
      ip('netns', 'del', name);
      init = undefined;
    },
  };
}

function run(
  [program = '', ...args]: string[],
  { env = process.env, input = '' }: { env?: NodeJS.ProcessEnv; input?: string } = {},
): Promise<Output> {
  return new Promise((resolve) => {
    const options = { env, cwd: PROJECT, maxBuffer: OUTPUT_BYTES_MAX };
    const child = execFile(program, args, options, (error, stdout, stderr) => {
      const code = error ? (typeof error.code === 'number' ? error.code : 1) : 0;
      resolve({ code, stdout, stderr: stderr || (error?.message ?? '') });
    });
    child.stdin?.on('error', () => undefined); // The program may not read its input.
    child.stdin?.end(input);
  });
}
