/** Checks that the node address given to a Pod leads to that node, and not to another node on the same machine. */
import type { ExecutionContext } from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { EndpointSlice } from '#src/api/objects/service.ts';
import { eventually, type Lab } from '#test/support/lab.ts';
import { make } from './reads.ts';

const HOST_PORT = 18_126;
const NODE_PORT = 30_126;
const AGENTS = `
apiVersion: apps/v1
kind: DaemonSet
metadata: { name: agent }
spec:
  selector: { matchLabels: { app: agent } }
  template:
    metadata: { labels: { app: agent } }
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: agent
          image: kontiki/demo
          ports: [{ containerPort: 8080, hostPort: ${HOST_PORT} }]
          env: [{ name: HOST_IP, valueFrom: { fieldRef: { fieldPath: status.hostIP } } }]
---
apiVersion: v1
kind: Service
metadata: { name: agent }
spec: { type: NodePort, selector: { app: agent }, ports: [{ port: 80, targetPort: 8080, nodePort: ${NODE_PORT} }] }
`;

export async function addresses(t: ExecutionContext, lab: Lab): Promise<void> {
  await make(lab, AGENTS);
  const rolled = await lab.kubectl('rollout', 'status', 'ds/agent', '--timeout=120s');
  t.is(rolled.code, 0, rolled.stdout + rolled.stderr);
  const listed = await lab.kubectl('get', 'nodes', '-o', 'json');
  const nodes = (JSON.parse(listed.stdout) as { items: Node[] }).items.map(({ metadata, status }) => ({
    name: metadata.name ?? '',
    ip: status?.addresses?.find(({ type }) => type === 'InternalIP')?.address ?? '',
  }));
  t.is(new Set(nodes.map(({ ip }) => ip)).size, 3);

  const ask = async (url: string): Promise<string> => (await lab.exec('curl', '-s', '-m', '2', url)).stdout;
  for (const { name, ip } of nodes) {
    await eventually(`the machine reaches the agent of ${name} at ${ip}`, 20_000, async () =>
      (await ask(`http://${ip}:${HOST_PORT}/`)).includes(` on ${name},`),
    );
    await eventually(`the node port answers at ${ip}`, 20_000, async () =>
      (await ask(`http://${ip}:${NODE_PORT}/`)).startsWith('hello from agent-'),
    );
  }
  const pods = (await lab.kubectl('get', 'pods', '-l', 'app=agent', '-o', 'name')).stdout.trim().split('\n');
  for (const pod of pods) {
    const script = `curl -s -m 2 http://$HOST_IP:${HOST_PORT}/; curl -s -m 2 http://$HOST_IP:${NODE_PORT}/`;
    const heard = (await lab.kubectl('exec', pod, '--', 'sh', '-c', script)).stdout;
    t.true(heard.startsWith(`hello from ${pod.replace('pod/', '')} on `), heard);
    t.is(heard.match(/hello from/g)?.length, 2, heard);
  }

  const slices = await lab.kubectl(
    'get',
    'endpointslices',
    '-l',
    'kubernetes.io/service-name=kubernetes',
    '-o',
    'json',
  );
  const found = (JSON.parse(slices.stdout) as { items: EndpointSlice[] }).items;
  t.deepEqual(
    found.map(({ metadata }) => metadata.name),
    ['kubernetes'],
  );
  t.deepEqual(found[0]?.endpoints?.map((one) => one.addresses[0]).toSorted(), nodes.map(({ ip }) => ip).toSorted());
  t.is((await lab.kubectl('delete', 'ds/agent', 'svc/agent')).code, 0);
}
