/** The lines that `kontiki up` prints about a local cluster: their format, the Ingress ports, and what to try next. */
import { resolve } from 'node:path';
import { DEFAULT_CLUSTER_NAME } from '#src/cluster/kubeconfig.ts';
import { readLocalClusterName } from '#src/host/local-cluster-name.ts';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import { CHECKOUT_COMMAND_FOLDER, KONTIKI_INVOCATION, programFilePath } from '#src/local/self.ts';
import { DATA_FLAG, quoteShellWord } from '../usage.ts';
import { hasKubectl, HOW_TO_GET_KUBECTL } from '#src/local/kubectl.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';
import { isPortListening } from '#src/local/preflight.ts';

export function printStatusLine(mark: string, name: string, text: string): void {
  console.log(`  ${mark} ${name.padEnd(11)} ${text}`);
}

/** The Ingress ports that another program listens on. Only meaningful while no node of the cluster runs. */
export async function findOccupiedIngressPorts({ sharedPort }: ClusterTopology): Promise<number[]> {
  const ports = Object.values(localIngressPorts(sharedPort) ?? {});
  const taken = await Promise.all(ports.map((port) => isPortListening('127.0.0.1', port)));
  return ports.filter((_port, at) => taken[at]);
}

export function printIngressPorts({ sharedPort }: ClusterTopology, taken: readonly number[]): void {
  const ports = localIngressPorts(sharedPort);
  if (ports === undefined) return;
  printStatusLine(
    ' ',
    'ingress',
    `http://localhost:${ports.http} · https://localhost:${ports.https}, once you create an Ingress`,
  );
  for (const port of taken)
    printStatusLine(
      '!',
      'ingress',
      `port ${port} is in use by another process; Ingresses answer there once you stop it`,
    );
}

export function printNextSteps(layout: ClusterFileLayout, runningNodes: number): void {
  // One line prepares the second terminal for both programs, so the lines below it can say `kontiki`.
  const path = CHECKOUT_COMMAND_FOLDER === undefined ? '' : ` PATH=${quoteShellWord(CHECKOUT_COMMAND_FOLDER)}:"$PATH"`;
  const kontiki = path === '' ? KONTIKI_INVOCATION : 'kontiki';
  const name = readLocalClusterName(layout.directory);
  if (name !== DEFAULT_CLUSTER_NAME) printStatusLine(' ', 'name', `${name}, which is also the context of kubectl`);
  printStatusLine(' ', 'kubeconfig', `export KUBECONFIG=${quoteShellWord(layout.kubeconfig)}${path}`);
  if (!hasKubectl()) printStatusLine('!', 'kubectl', `not found; ${HOW_TO_GET_KUBECTL}`);
  printStatusLine(' ', 'try', `kubectl apply -f ${programFilePath('cluster-config/examples/hello.yaml')}`);
  const where = layout.directory === resolve(DATA_FLAG.default) ? '' : ` --data ${quoteShellWord(layout.directory)}`;
  printStatusLine(' ', '', `${kontiki} status${where}              leader, nodes and problems`);
  printStatusLine(
    ' ',
    '',
    `${kontiki} ui${where}                  open the dashboard; its Live view lets you break the cluster`,
  );
  if (runningNodes >= 3) printStatusLine(' ', '', `${kontiki} fault kill leader${where}   watch a failover`);
}
