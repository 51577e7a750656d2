/** Ways to break the machine of a node, for broken-machines.test.ts. Each stays inside the network and mount namespaces of its lab. */
import { copyFileSync, mkdirSync, readFileSync, realpathSync, writeFileSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { dirname, join } from 'node:path';
import { findProgram } from '#src/drivers/system/commands.ts';
import { background, eventually, type Lab, type LabOptions } from '#test/support/lab.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { runningNodePid } from '#src/local/processes.ts';

/** The program is not looked up through PATH, where an npm package has a program of the same name. */
const NFT = findProgram('nft') ?? 'nft';

type Repair = () => Promise<unknown>;

export interface Machine {
  lab: Lab;
  /** The data directory of the node. */
  data: string;
  /** Runs a shell command in the node's namespaces. Rejects if the command fails. */
  sh: (command: string) => Promise<string>;
  engine: EngineRelay;
}

export interface Breakage {
  title: string;
  lab?: Partial<LabOptions>;
  /** Runs before the node starts. */
  prepare?(machine: Machine): Promise<unknown>;
  /** If set, the machine is broken before the node starts. Otherwise it is broken while the node serves the example. */
  isEarly?: true;
  /** Breaks the machine, and returns a function that repairs it. */
  apply(machine: Machine): Promise<Repair>;
  /** The cause that every diagnostic command must report. If absent, the node must report no problem. */
  cause?: RegExp;
  /** If set, the example's Service must still respond. */
  serves?: true;
  /** If set, the problem remains until the end of the test. */
  stays?: true;
  /** If set, the broken node must accept no new Pods. */
  blocks?: true;
  /** If set, `kontiki why svc/hello` and `kontiki net why` must also name the cause. */
  concernsServices?: true;
}

/** Replaces a program with a script, which can call the original as `$real`. */
async function replace({ lab, sh }: Machine, name: string, script: string): Promise<Repair> {
  const path = realpathSync(findProgram(name) ?? name);
  const folder = join(dirname(lab.data), `real-${name}`);
  mkdirSync(folder);
  copyFileSync(path, join(folder, name));
  writeFileSync(`${folder}/stand-in`, `#!/bin/bash\nreal=${folder}/${name}\n${script}\n`, { mode: 0o755 });
  await sh(`mount --bind ${folder}/stand-in ${path}`);
  return () => sh(`umount -l ${path}`);
}

const failing = (machine: Machine, name: string): Promise<Repair> =>
  replace(machine, name, `echo "${name} is out of order" >&2; exit 1`);

/** Replaces nft with one that rejects every transaction containing `text`, as a kernel without the feature does. */
const refusing = (machine: Machine, text: string): Promise<Repair> =>
  replace(
    machine,
    'nft',
    `[[ " $* " == *" -f "* ]] || exec $real "$@"
     rules=$(cat)
     [[ $rules == *"${text}"* ]] && { echo 'Error: Could not process rule: Operation not supported' >&2; exit 1; }
     $real "$@" <<<"$rules"`,
  );

/** Occupies a port with a process in the lab. Resolves once the process is listening. */
async function occupy(lab: Lab, listen: string): Promise<Repair> {
  const holder = background(lab, process.execPath, '-e', listen.replace('READY', "() => console.log('ready')"));
  await eventually('the port is taken', 10_000, () => Promise.resolve(holder.output().includes('ready')));
  return () => holder.end('SIGKILL');
}

const childOf = ({ lab }: Machine, command: string): Promise<number> =>
  eventually(`the process '${command}'`, 20_000, () => {
    const node = runningNodePid(clusterFileLayoutOf(lab.data), 'n1');
    const children = readFileSync(`/proc/${node}/task/${node}/children`, 'utf8').trim().split(' ');
    const found = children.find((pid) => readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').includes(command));
    return Promise.resolve(found === undefined ? undefined : Number(found));
  });

/** Mounts a file system over the telemetry folder, and restarts the telemetry process on it. */
async function coverTelemetry(machine: Machine, mount: string): Promise<string> {
  const pid = await childOf(machine, 'telemetry');
  const folder = join(machine.data, 'telemetry');
  await machine.sh(`mount ${mount} ${folder}`);
  process.kill(pid, 'SIGKILL');
  return folder;
}

const POLICY = JSON.stringify({
  apiVersion: 'networking.k8s.io/v1',
  kind: 'NetworkPolicy',
  metadata: { name: 'other' },
  spec: { podSelector: { matchLabels: { app: 'other' } } },
});
const WITH_VOLUME = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data }
spec: { storageClassName: replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 32Mi } } }
---
apiVersion: v1
kind: Pod
metadata: { name: writer }
spec:
  containers: [{ name: c, image: kontiki/demo, volumeMounts: [{ name: data, mountPath: /data }] }]
  volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
`;
const firewall = async ({ sh }: Machine, chain: string): Promise<Repair> => {
  await sh(`${NFT} 'table inet wall { chain c { type filter hook ${chain}; }; }'`);
  return () => sh(`${NFT} delete table inet wall`);
};
const hideNft = ({ sh }: Machine): Promise<string> => sh(`mount --bind /dev/null ${realpathSync(NFT)}`);
const NOTHING: Repair = () => Promise.resolve();

export const BREAKAGES: Breakage[] = [
  {
    title: 'the rules are flushed',
    apply: async ({ sh }) => (await sh(`${NFT} flush ruleset`), NOTHING),
    cause: /the rules of Services were removed/,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'the chain of a Service is flushed',
    apply: async ({ sh }) => (
      await sh(`${NFT} flush chain ip $(${NFT} list tables | grep -o 'kontiki-[0-9a-f]*$') r1`),
      NOTHING
    ),
    serves: true,
  },
  {
    title: 'the bridge and the links of all Pods are deleted',
    apply: async ({ sh }) => (
      await sh("for link in $(ip -o link | grep -o ' kt[0-9a-f]*'); do ip link del $link; done"),
      NOTHING
    ),
    cause: /the link .* was removed/,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'the routes to Pods are deleted',
    apply: async ({ sh }) => (
      await sh("for pod in $(ip route | grep -o '^[0-9.]* '); do ip route del $pod; done"),
      NOTHING
    ),
    cause: /the link or route of the Pod/,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'forwarding is switched off',
    apply: async ({ sh }) => (await sh('echo 0 > /proc/sys/net/ipv4/ip_forward'), NOTHING),
    cause: /ip_forward was set to 0/,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'the folder of telemetry is read-only, so its process dies at each start',
    lab: { telemetry: true },
    async apply(machine) {
      const folder = await coverTelemetry(machine, '-t tmpfs -o ro tmpfs');
      return () => machine.sh(`umount -l ${folder}`);
    },
    cause: /telemetry.*(EROFS|read-only)/,
    serves: true,
  },
  {
    title: 'the disk of telemetry is full',
    lab: { telemetry: true },
    async apply(machine) {
      const folder = await coverTelemetry(machine, '-t tmpfs -o size=16m tmpfs');
      await eventually('telemetry has begun anew', 20_000, () => machine.sh(`ls ${folder}/traces/* && echo there`));
      await machine.sh(`cat /dev/zero > ${folder}/filler; true`);
      return () => machine.sh(`rm ${folder}/filler`);
    },
    cause: /telemetry.*ENOSPC/,
    serves: true,
  },
  {
    title: 'the container engine hangs',
    lab: { runtime: 'docker' },
    apply: ({ engine }) => Promise.resolve(engine.freeze()),
    cause: /container runtime is down/,
  },
  {
    title: 'the container engine does not see the mounts of the node',
    // This case needs no breakage or repair: every node of this test already runs in its own mount namespace, which the
    // engine does not share.
    lab: { runtime: 'docker' },
    apply: async ({ lab }) => (await lab.apply(WITH_VOLUME), NOTHING),
    cause: /engine does not see the volume/,
    serves: true,
    stays: true,
  },
  {
    title: 'the kernel refuses all rules of Services',
    isEarly: true,
    apply: (machine) => refusing(machine, 'dnat ip to'),
    cause: /Operation not supported.*userspace proxy/s,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'the kernel refuses sets with intervals',
    isEarly: true,
    apply: (machine) => refusing(machine, '@allowed'),
    cause: /Operation not supported.*All other Services work/s,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'the kernel refuses the rules of one Service',
    async apply(machine) {
      const repair = await refusing(machine, '. 6. 7777');
      await machine.lab.kubectl('expose', 'deploy/hello', '--name=odd', '--port=7777', '--target-port=8080');
      return repair;
    },
    cause: /Service default\/odd.*Operation not supported/,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'the kernel refuses all rules, and a NetworkPolicy forbids the proxy',
    async apply(machine) {
      await machine.lab.apply(POLICY);
      const repair = await refusing(machine, 'dnat ip to');
      await machine.sh(`${NFT} flush ruleset`);
      return repair;
    },
    cause: /Operation not supported/,
    blocks: true,
    concernsServices: true,
  },
  {
    title: 'nft fails',
    apply: (machine) => failing(machine, 'nft'),
    cause: /nft is out of order.*keeps its old rules/s,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'nft is missing',
    isEarly: true,
    apply: async (machine) => (await hideNft(machine), NOTHING),
    serves: true,
  },
  {
    title: 'ip fails',
    async apply(machine) {
      const repair = await failing(machine, 'ip');
      await machine.lab.kubectl('run', 'late', '--image=kontiki/demo');
      return repair;
    },
    cause: /ip is out of order/,
    serves: true,
    blocks: true,
    concernsServices: true,
  },
  {
    title: 'nsenter fails',
    apply: (machine) => failing(machine, 'nsenter'),
    cause: /nsenter is out of order/,
    serves: true,
  },
  {
    title: 'conntrack fails',
    async apply(machine) {
      const repair = await failing(machine, 'conntrack');
      await machine.lab.kubectl('expose', 'deploy/hello', '--name=udp', '--port=53', '--protocol=UDP');
      return repair;
    },
    cause: /conntrack is out of order/,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'a firewall drops forwarded packets',
    apply: (machine) => firewall(machine, 'forward priority 10; policy drop'),
    cause: /policy drop of the chain c in the table inet wall/,
    blocks: true,
    concernsServices: true,
  },
  {
    title: 'a firewall drops DNS queries',
    apply: (machine) => firewall(machine, 'input priority 10; udp dport 53 drop'),
    cause: /a query for kubernetes.default.* failed: ETIMEOUT/,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'a firewall keeps Pods from the API, which only a real container finds',
    lab: { runtime: 'docker' },
    isEarly: true,
    apply: (machine) => firewall(machine, 'input priority 10; iifname "kt*" tcp dport 6443 reject with tcp reset'),
    cause: /a container did not reach the Service kubernetes.default:443: Connection refused/,
    serves: true,
  },
  {
    title: 'another program has the port of DNS',
    isEarly: true,
    apply: ({ lab }) => occupy(lab, "require('node:dgram').createSocket('udp4').bind(53, READY)"),
    cause: /:53 is in use by another program/,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'another program has a node port, on a machine without nft',
    prepare: hideNft,
    async apply({ lab }) {
      const repair = await occupy(lab, "require('node:net').createServer().listen(30080, READY)");
      await lab.kubectl('create', 'service', 'nodeport', 'door', '--tcp=81:8080', '--node-port=30080');
      return repair;
    },
    cause: /Service default\/door.*EADDRINUSE/,
    serves: true,
    concernsServices: true,
  },
  {
    title: 'the proxy for Ingresses hangs',
    async apply(machine) {
      await machine.lab.kubectl('create', 'ingress', 'hello', '--rule=/*=hello:80');
      await eventually('the Ingress has an address', 20_000, async () =>
        (await machine.lab.kubectl('get', 'ingress', 'hello', '-o', 'json')).stdout.includes('"ip"'),
      );
      const pid = await childOf(machine, 'ingress');
      process.kill(pid, 'SIGSTOP');
      return () => Promise.resolve(process.kill(pid, 'SIGCONT'));
    },
    cause: /a request to the proxy for Ingresses .* failed/,
    serves: true,
  },
];

export interface EngineRelay {
  /** Stops forwarding until the returned function is called. */
  freeze(): Repair;
  close(): void;
}

/** Starts a relay between one node and the Docker engine that all tests share. */
export function relayEngine(path: string): EngineRelay {
  const target = (process.env['DOCKER_HOST'] ?? 'unix:///var/run/docker.sock').replace('unix://', '');
  const sockets = new Set<Socket>();
  let isFrozen = false;
  const server = createServer({ allowHalfOpen: true }, (client) => {
    const engine = connect({ path: target, allowHalfOpen: true });
    for (const [from, to] of [
      [client, engine],
      [engine, client],
    ] as const) {
      sockets.add(from);
      from.on('error', () => to.destroy()).on('close', () => sockets.delete(from));
      from.pipe(to);
      if (isFrozen) from.cork();
    }
  }).listen(path);
  return {
    freeze() {
      isFrozen = true;
      for (const socket of sockets) socket.cork();
      return () => {
        isFrozen = false;
        for (const socket of sockets) socket.uncork();
        return Promise.resolve();
      };
    },
    close() {
      server.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
