/**
 * Runs Kubernetes' own cloud-controller-manager against a cluster: its controllers for nodes, their lifecycle and load
 * balancers, each with its default role. Only the cloud is fake (cloud-provider/main.go).
 */
import { execFile } from 'node:child_process';
import { renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { background, canMakeNetns, createLab, eventually, kubectlPath, MAIN, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const run = promisify(execFile);
const hasGo = await run('go', ['version']).then(
  () => true,
  () => false,
);
const PROGRAM = join(PROJECT, '.cache/cloud-provider');
const UNINITIALIZED = 'node.cloudprovider.kubernetes.io/uninitialized';
const BALANCER_IP = '203.0.113.9';

needs('Go, kubectl, and root for namespaces', hasGo && kubectlPath !== undefined && canMakeNetns())(
  "a new node waits for the cloud, a LoadBalancer gets the cloud's address, and a vanished machine's Node goes",
  async (t) => {
    t.timeout(3_600_000);
    // With the test runner's environment settings, Go would compile on only one core.
    const env = { ...process.env, GOMAXPROCS: '', GOGC: '', GOMEMLIMIT: '' };
    await run('go', ['build', '-o', PROGRAM, '.'], { cwd: join(import.meta.dirname, 'cloud-provider'), env });
    const lab = await createLab({ runtime: 'process', nodes: 1 });
    t.teardown(() => lab.close());
    t.is((await lab.up()).code, 0);
    const get = async <T>(what: string): Promise<T> =>
      JSON.parse((await lab.kubectl('get', what, '-o', 'json')).stdout) as T;

    const settings = join(lab.data, 'machine.yaml');
    const token = (await lab.kontiki('join-token')).stdout.trim();
    const own = { name: 'machine', role: 'agent', runtime: 'process', cloudProvider: 'external', telemetry: false };
    const ports = { api: { port: lab.port + 5 }, peer: { port: lab.port + 1005 } };
    const joining = { server: `https://127.0.0.1:${lab.port}`, token };
    writeFileSync(settings, JSON.stringify({ ...own, ...ports, hostShare: { index: 1, count: 2 }, join: joining }));
    const server = [MAIN, 'server', '--data', join(lab.data, 'machine'), '--config', settings];
    let agent = background(lab, process.execPath, ...server);
    t.teardown(() => agent.stop());
    const readyNode = (): Promise<Node> =>
      eventually('the node is ready', 60_000, async () => {
        const node = await get<Node>('node/machine').catch(() => Promise.reject(new Error(agent.output())));
        return node.status?.conditions?.some(({ type, status }) => type === 'Ready' && status === 'True') && node;
      });
    const fresh = await readyNode();
    await lab.apply(`---
{ apiVersion: v1, kind: Pod, metadata: { name: web }, spec: { nodeSelector: { kubernetes.io/hostname: machine }, containers: [{ name: c, image: kontiki/demo }] } }
---
{ apiVersion: v1, kind: Service, metadata: { name: web }, spec: { type: LoadBalancer, ports: [{ port: 80 }] } }`);
    await eventually('the Pod waits', 20_000, async () =>
      /untolerated taint/.test(JSON.stringify((await get<Pod>('pod/web')).status)),
    );
    t.true((await get<Node>('node/machine')).spec?.taints?.some(({ key }) => key === UNINITIALIZED));
    t.is((await get<Service>('service/web')).status?.loadBalancer?.ingress, undefined);

    const file = join(lab.data, 'cloud.json');
    const setMachines = (Machines: object): void => {
      writeFileSync(`${file}.new`, JSON.stringify({ Machines, BalancerIP: BALANCER_IP }));
      renameSync(`${file}.new`, file);
    };
    const addresses = [...(fresh.status?.addresses ?? []), { type: 'ExternalIP', address: '203.0.113.5' }];
    setMachines({ machine: addresses });
    const flags = [
      '--cloud-provider=fake',
      `--kubeconfig=${join(lab.data, 'kubeconfig')}`,
      '--use-service-account-credentials',
      '--secure-port=0',
      '--node-monitor-period=1s',
    ];
    const manager = background(lab, 'env', `CLOUD_FILE=${file}`, PROGRAM, ...flags);
    t.teardown(() => {
      manager.stop();
      if (!t.passed) t.log(manager.output().slice(-6000));
    });
    await eventually('the Pod runs', 60_000, async () => (await get<Pod>('pod/web')).status?.phase === 'Running');
    const initialized = {
      metadata: { labels: { 'topology.kubernetes.io/zone': 'north-1' } },
      spec: { providerID: 'fake://machine', taints: undefined },
    };
    const hasAddresses = async (): Promise<boolean> =>
      (await readyNode()).status?.addresses?.length === addresses.length;
    await eventually("the Node has the cloud's addresses", 20_000, hasAddresses);
    t.like(await readyNode(), initialized);

    // A restarted node writes its whole status again, and must keep what the cloud has added.
    await agent.end('SIGKILL');
    writeFileSync(settings, JSON.stringify({ ...own, ...ports, hostShare: { index: 1, count: 2 }, maxPods: 50 }));
    agent = background(lab, process.execPath, ...server);
    await eventually(
      'the node reports again',
      60_000,
      async () => (await readyNode()).status?.capacity?.['pods'] === '50',
    );
    t.like(await readyNode(), initialized);
    t.true(await hasAddresses());

    const balanced = await eventually(
      'the Service has an address',
      30_000,
      async () => (await get<Service>('service/web')).status?.loadBalancer?.ingress,
    );
    t.like(balanced, [{ ip: BALANCER_IP }]);
    t.is((await lab.kubectl('delete', 'service/web', '--timeout=60s')).code, 0, "the cloud's finalizer is removed");

    await agent.end('SIGKILL');
    setMachines({});
    await eventually('the Node and its Pod are gone', 120_000, async () => {
      const { code, stdout } = await lab.kubectl('get', 'nodes,pods', '-o', 'name');
      return code === 0 && stdout === 'node/n1\n';
    });
    t.notRegex(manager.output(), /is forbidden/);
  },
);
