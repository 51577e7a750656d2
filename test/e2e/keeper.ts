/** Helpers for a Pod that keeps running while its node is dead. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Lab } from '#test/support/lab.ts';

export async function podOf(lab: Lab): Promise<Pod> {
  return JSON.parse((await lab.kubectl('get', 'pod', 'keeper', '-o', 'json')).stdout) as Pod;
}

export async function killNode(lab: Lab, name: string): Promise<void> {
  const pid = (await lab.status()).nodes.find((node) => node.name === name)?.pid ?? undefined;
  if (pid === undefined) throw new Error(`${name} does not run`);
  process.kill(pid, 'SIGKILL');
}

const POD = `
apiVersion: v1
kind: Pod
metadata: {name: keeper}
spec:
  containers:
    - name: web
      image: kontiki/demo
      readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 1}
`;

export async function keep(t: ExecutionContext, lab: Lab): Promise<void> {
  t.is((await lab.apply(POD)).code, 0);
  t.is((await lab.kubectl('wait', 'pod/keeper', '--for=condition=Ready', '--timeout=300s')).code, 0);
}

/** Checks that `kontiki down` stops the container even when its node is dead. */
export async function endsWithoutItsNode(t: ExecutionContext, lab: Lab, runtime: 'process' | 'docker'): Promise<void> {
  const { spec, status } = await podOf(lab);
  const node = spec?.nodeName ?? '';
  await killNode(lab, node);
  const down = await lab.kontiki('down');
  t.is(down.code, 0, down.stdout + down.stderr);
  const id = status?.containerStatuses?.[0]?.containerID?.split('://')[1] ?? '';
  t.not(id, '');
  const left =
    runtime === 'process'
      ? readdirSync(join(lab.data, node, 'runtime', 'containers'))
      : (await lab.exec('docker', 'ps', '--all', '--quiet', '--no-trunc')).stdout.split('\n');
  t.false(left.includes(id), left.join(' '));
}
