/**
 * Starts a cluster with one node, n1, in the isolated machine that this process runs in. The cluster stops with the
 * machine.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, openSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { MAIN } from '#test/support/lab.ts';
import { findPrograms, startControlPlane } from '../control-plane.ts';

export const NODE_IP = '172.30.0.1';
const REAL_DNS_IP = '10.96.0.10';
const REAL_POD_CIDR = '10.244.0.0/24';
const START_MS_MAX = 180_000;

/**
 * The kind of node: `real` is a real kubelet and kube-proxy on containerd; the other values mean Kontiki on that
 * engine.
 */
export type NodeKind = 'real' | 'docker' | 'containerd';

export interface Places {
  /** The directory for settings and logs. */
  directory: string;
  /** The directory with the images built by images.sh and the programs of a real node. */
  cache: string;
}

export interface RunningNode {
  kubeconfig: string;
  staticPods: string;
  /** Kills the kubelet with SIGKILL. In Kontiki this also stops the API server. */
  killKubelet(): Promise<void>;
  startKubelet(): Promise<void>;
}

const run = (program: string, ...args: string[]) => promisify(execFile)(program, args);

async function runUntilSuccess(program: string, ...args: string[]): Promise<void> {
  for (const endMs = Date.now() + START_MS_MAX; ; await sleep(500)) {
    try {
      return void (await run(program, ...args));
    } catch (error) {
      if (Date.now() > endMs) throw error;
    }
  }
}

export function startProgram({ directory }: Places, name: string, [program = '', ...args]: string[]): ChildProcess {
  const log = openSync(join(directory, `${name}.log`), 'a');
  return spawn(program, args, { stdio: ['ignore', log, log] });
}

function writeFile({ directory }: Places, name: string, content: string | object): string {
  const path = join(directory, name);
  writeFileSync(path, typeof content === 'string' ? content : JSON.stringify(content));
  return path;
}

export async function startNode(kind: NodeKind, places: Places): Promise<RunningNode> {
  await (kind === 'docker' ? startDocker(places) : startContainerd(kind, places));
  const { command, kubeconfig, staticPods } = kind === 'real' ? await prepareReal(places) : prepareKontiki(kind);
  let kubelet: ChildProcess;
  const startKubelet = async (): Promise<void> => {
    kubelet = startProgram(places, 'kubelet', command);
    while (!existsSync(kubeconfig) && kubelet.exitCode === null) await sleep(200);
    await runUntilSuccess('kubectl', `--kubeconfig=${kubeconfig}`, 'wait', 'node/n1', '--for=condition=Ready');
  };
  await startKubelet();
  mkdirSync(staticPods, { recursive: true });
  return {
    kubeconfig,
    staticPods,
    startKubelet,
    async killKubelet() {
      if (kubelet.kill('SIGKILL')) await once(kubelet, 'exit');
    },
  };
}

async function startDocker(places: Places): Promise<void> {
  startProgram(places, 'dockerd', ['dockerd', '--config-file', writeFile(places, 'docker.json', {})]);
  await runUntilSuccess('docker', 'load', '--input', join(places.cache, 'images.tar'));
}

async function startContainerd(kind: NodeKind, places: Places): Promise<void> {
  // Kontiki writes its own CNI plugins.
  const plugins = kind === 'real' ? join(places.cache, 'debian/usr/lib/cni') : join(places.directory, 'cni-programs');
  mkdirSync(join(places.directory, 'cni'));
  const config = `version = 2
[plugins."io.containerd.internal.v1.opt"]
path = "/var/lib/containerd-opt"
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "stories.test/pause:1"
restrict_oom_score_adj = true
cni = { bin_dir = "${plugins}", conf_dir = "${places.directory}/cni" }
`;
  startProgram(places, 'containerd', ['containerd', '--config', writeFile(places, 'containerd.toml', config)]);
  await runUntilSuccess('ctr', '--namespace=k8s.io', 'images', 'import', join(places.cache, 'images.tar'));
}

type Prepared = Pick<RunningNode, 'kubeconfig' | 'staticPods'> & { command: string[] };

function prepareKontiki(runtime: NodeKind): Prepared {
  const data = '/var/lib/kontiki';
  return {
    command: [
      process.execPath,
      MAIN,
      'server',
      '--data',
      data,
      '--name',
      'n1',
      '--host',
      NODE_IP,
      '--runtime',
      runtime,
    ],
    kubeconfig: join(data, 'kubeconfig'),
    staticPods: join(data, 'static-pods'),
  };
}

/** Starts every component of a real cluster except its kubelet. */
async function prepareReal(places: Places): Promise<Prepared> {
  const programs = findPrograms();
  const control = join(places.directory, 'control');
  const { kubeconfig } = await startControlPlane(programs, control, 16_443, { nodeAddress: NODE_IP });
  await startRealNetwork(places, join(programs.kubernetes, 'kube-proxy'), join(control, 'kube-proxy.kubeconfig'));
  await startCoreDns(places, kubeconfig);
  const staticPods = join(places.directory, 'static-pods');
  mkdirSync(staticPods);
  const config = writeFile(places, 'kubelet.json', {
    apiVersion: 'kubelet.config.k8s.io/v1beta1',
    kind: 'KubeletConfiguration',
    authentication: { x509: { clientCAFile: join(control, 'ca.crt') } },
    containerRuntimeEndpoint: 'unix:///run/containerd/containerd.sock',
    clusterDNS: [REAL_DNS_IP],
    clusterDomain: 'cluster.local',
    staticPodPath: staticPods,
    volumePluginDir: '/var/lib/kubelet/volume-plugins',
    protectKernelDefaults: true,
    oomScoreAdj: 0,
    failSwapOn: false,
    imageGCHighThresholdPercent: 100,
    evictionHard: { 'memory.available': '100Mi', 'nodefs.available': '10%' },
    // Both intervals default to one minute. Shortening them only reduces the waiting time.
    syncFrequency: '10s',
    volumeStatsAggPeriod: '10s',
    // These gates are on by default in the version that Kontiki follows.
    featureGates: { ContainerRestartRules: true, EnvFiles: true, HostnameOverride: true },
  });
  const flags = ['--config', config, '--kubeconfig', join(control, 'kubelet.kubeconfig'), '--node-ip', NODE_IP];
  return { command: [join(programs.kubernetes, 'kubelet'), ...flags], kubeconfig, staticPods };
}

async function startRealNetwork(places: Places, kubeProxy: string, kubeconfig: string): Promise<void> {
  await run('sysctl', '-qw', 'net.ipv4.ip_forward=1', 'net.bridge.bridge-nf-call-iptables=1');
  await run('iptables', '-t', 'nat', '-A', 'POSTROUTING', '-s', REAL_POD_CIDR, '-o', 'eth0', '-j', 'MASQUERADE');
  const ipam = { type: 'host-local', subnet: REAL_POD_CIDR };
  writeFile(places, 'cni/10-pods.conflist', {
    cniVersion: '1.0.0',
    name: 'pods',
    plugins: [
      { type: 'bridge', bridge: 'cni0', isGateway: true, isDefaultGateway: true, hairpinMode: true, ipam },
      { type: 'portmap', capabilities: { portMappings: true } },
    ],
  });
  const config = writeFile(places, 'kube-proxy.json', {
    apiVersion: 'kubeproxy.config.k8s.io/v1alpha1',
    kind: 'KubeProxyConfiguration',
    clientConnection: { kubeconfig },
    clusterCIDR: REAL_POD_CIDR,
    oomScoreAdj: 0,
    conntrack: { maxPerCore: 0 },
  });
  startProgram(places, 'kube-proxy', [kubeProxy, '--config', config]);
}

/** Starts CoreDNS with kubeadm's settings, as a host process behind the kube-dns Service. */
async function startCoreDns(places: Places, kubeconfig: string): Promise<void> {
  const port = 21_053;
  const corefile = `.:${port} {
  bind ${NODE_IP}
  kubernetes cluster.local in-addr.arpa ip6.arpa {
    kubeconfig ${kubeconfig} real
    pods insecure
    fallthrough in-addr.arpa ip6.arpa
    ttl 30
  }
  forward . /etc/resolv.conf
}
`;
  startProgram(places, 'coredns', [
    join(places.cache, 'coredns/bin/coredns'),
    '-conf',
    writeFile(places, 'Corefile', corefile),
  ]);
  const portsAt = (number: number) => [
    { name: 'dns', protocol: 'UDP', port: number },
    { name: 'dns-tcp', protocol: 'TCP', port: number },
  ];
  const metadata = { name: 'kube-dns', namespace: 'kube-system', labels: { 'kubernetes.io/service-name': 'kube-dns' } };
  const items = [
    { apiVersion: 'v1', kind: 'Service', metadata, spec: { clusterIP: REAL_DNS_IP, ports: portsAt(53) } },
    {
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata,
      addressType: 'IPv4',
      ports: portsAt(port),
      endpoints: [{ addresses: [NODE_IP] }],
    },
  ];
  const file = writeFile(places, 'kube-dns.json', { apiVersion: 'v1', kind: 'List', items });
  await run('kubectl', `--kubeconfig=${kubeconfig}`, 'create', '-f', file);
}
