/** Checks what a local cluster needs before its nodes start: a container engine that responds, and free ports. */
import { KontikiError } from '#src/base/errors.ts';
import { howToGetDocker } from '#src/host/docker-advice.ts';
import { runningNodePid } from '#src/local/processes.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';
import {
  detectContainerEngine,
  type DetectedContainerEngine,
  describeDiskSync,
  findNextFreeBasePort,
  requireFreePorts,
} from '#src/local/preflight.ts';
import { printStatusLine } from './start-lines.ts';
import { FIRST_PORT_RANGE } from './up-flags.ts';
import { listLocalClusterPorts } from './cluster-shape.ts';

/** Finds the container engine and checks that it suits the cluster's runtime. @throws CLI_NO_ENGINE. */
export async function requireSuitableContainerEngine(
  shape: ClusterTopology,
  isNew: boolean,
): Promise<DetectedContainerEngine> {
  const engine = await detectContainerEngine();
  if (shape.runtime === 'docker' && engine.version === undefined) {
    const why = `${engine.forbidden ? 'this user cannot open its socket' : 'no engine answers'}; ${howToGetDocker({ isForbidden: engine.forbidden })}`;
    const instead = isNew ? ', or leave --runtime out to use plain processes' : '';
    throw new KontikiError('CLI_NO_ENGINE', `--runtime docker: ${why}${instead} (${engine.text})`, 'never');
  }
  return engine;
}

export async function checkContainerEngineAndDisk(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  isNew: boolean,
): Promise<DetectedContainerEngine> {
  const engine = await requireSuitableContainerEngine(shape, isNew);
  const sync = describeDiskSync(layout.directory, { isNew });
  printStatusLine('✔', 'preflight', `node ${process.versions.node} · ${sync}`);
  return engine;
}

export function portsOfStoppedNodes(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
): { port: number; use: string }[] {
  const idle = shape.nodes.filter((node) => runningNodePid(layout, node.name) === undefined);
  const own = idle.flatMap((node) => [
    { port: node.apiPort, use: `API of ${node.name}` },
    { port: node.peerPort, use: `peer link of ${node.name}` },
  ]);
  return idle.length === shape.nodes.length
    ? [{ port: shape.sharedPort, use: 'API shared by all nodes' }, ...own]
    : own;
}

export async function requireClusterPortsFree(
  ports: { port: number; use: string }[],
  { shape, isNew }: { shape: ClusterTopology; isNew: boolean },
): Promise<void> {
  const instead = async (): Promise<string> => {
    if (!isNew) return 'since a cluster keeps the ports of its first start';
    const count = shape.nodes.length;
    const free = await findNextFreeBasePort(shape.sharedPort, FIRST_PORT_RANGE.max, (port) =>
      listLocalClusterPorts(port, count),
    );
    return free === undefined ? 'choose other ports with --port' : `or use --port ${free}, where all are free`;
  };
  await requireFreePorts(ports, instead);
}
