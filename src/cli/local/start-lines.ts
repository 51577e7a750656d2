/** The lines that `kontiki up` prints about a local cluster: their format, the Ingress ports, and what to try next. */
import { resolve } from 'node:path';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import { KONTIKI, ownFile } from '../self.ts';
import { DATA_FLAG, shellWord } from '../usage.ts';
import type { Layout, Shape } from './layout.ts';
import { answers } from './preflight.ts';

export function line(mark: string, name: string, text: string): void {
  console.log(`  ${mark} ${name.padEnd(11)} ${text}`);
}

/** The Ingress ports that another program listens on. Only meaningful while no node of the cluster runs. */
export async function takenIngressPorts({ sharedPort }: Shape): Promise<number[]> {
  const ports = Object.values(localIngressPorts(sharedPort) ?? {});
  const taken = await Promise.all(ports.map((port) => answers('127.0.0.1', port)));
  return ports.filter((_port, at) => taken[at]);
}

export function printIngressPorts({ sharedPort }: Shape, taken: readonly number[]): void {
  const ports = localIngressPorts(sharedPort);
  if (ports === undefined) return;
  line(' ', 'ingress', `http://localhost:${ports.http} · https://localhost:${ports.https}`);
  for (const port of taken)
    line('!', 'ingress', `port ${port} is in use by another process; Ingresses answer there once you stop it`);
}

export function printNextSteps(layout: Layout, runningNodes: number): void {
  line(' ', 'kubeconfig', `export KUBECONFIG=${shellWord(layout.kubeconfig)}`);
  line(' ', 'try', `kubectl apply -f ${ownFile('cluster-config/examples/hello.yaml')}`);
  const where = layout.directory === resolve(DATA_FLAG.default) ? '' : ` --data ${shellWord(layout.directory)}`;
  line(' ', '', `${KONTIKI} status${where}        leader, nodes and problems`);
  line(' ', '', `${KONTIKI} ui${where}            open the dashboard`);
  if (runningNodes >= 3) line(' ', '', `${KONTIKI} kill-leader${where}   watch a failover`);
}
