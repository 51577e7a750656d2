/**
 * A throw-away cluster that runs real containers: a local cluster as `kontiki up` starts it, in a temporary directory.
 */
import { execFile } from 'node:child_process';
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { createClock } from '#src/drivers/clock.ts';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { CLIENT_NODE_LABEL, NO_FAULTS_LABEL } from '#src/base/fault-targets.ts';
import { readAdminCredentials } from '#src/local/admin.ts';
import { THROWAWAY_CLUSTER_ENV } from '#src/local/processes.ts';
import { clusterFileLayoutOf, readClusterTopology, readLocalTopology } from '#src/local/layout.ts';
import { withoutProgress } from '../still-working.ts';
import type { TestClusterOptions } from './options.ts';
import { connectToTestCluster, type StartedTestCluster } from './started-cluster.ts';

const MAIN = fileURLToPath(new URL('../../main.ts', import.meta.url));
/** The number of start attempts. Another process may take a port between its selection and the node's start. */
const START_ATTEMPTS_MAX = 3;
const PORT_TAKEN = /EADDRINUSE|CLI_PORT_TAKEN/;
/**
 * Use Kubernetes' default node timeouts, because tests keep the CPUs busy and that must not make a node appear lost.
 */
const CONFIG = { telemetry: false, times: { nodeGraceMs: 40_000, podEvictionMs: 300_000 } };

/**
 * Starts the cluster. If the start is interrupted, its nodes have been stopped by the time this rejects.
 * @throws TEST_CLUSTER_NODES.
 */
export async function startRealTestClusterNodes(
  data: string,
  { nodes, faults, clientNode }: TestClusterOptions,
  signal: AbortSignal,
): Promise<StartedTestCluster> {
  const forClients = clientNode && { nodes: nodes + 1, labels: { [CLIENT_NODE_LABEL]: `n${nodes + 1}` } };
  const config = `${data}.json`;
  await writePrivateFileAtomically(config, JSON.stringify({ ...CONFIG, nodes, ...forClients }));
  for (let attempt = 1; ; attempt += 1) {
    try {
      await kontiki(
        [
          'up',
          '--detach',
          '--fresh',
          '--port',
          '0',
          '--config',
          config,
          '--data',
          data,
          ...(faults ? ['--faults'] : []),
        ],
        signal,
      );
      break;
    } catch (error) {
      if (attempt === START_ATTEMPTS_MAX || signal.aborted || !PORT_TAKEN.test(errorMessageOf(error))) throw error;
    }
  }
  const layout = clusterFileLayoutOf(data);
  const shape = readClusterTopology(layout);
  const own = clientNode && shape.nodes.at(-1);
  const cluster = connectToTestCluster(own?.apiPort ?? shape.sharedPort, readAdminCredentials(layout), createClock());
  if (own !== undefined) await reserveNode(cluster, own.name);
  return cluster;
}

/** This comes before the manifests, so that no Pod of the application lands there. */
async function reserveNode({ api }: StartedTestCluster, name: string): Promise<void> {
  const patch = {
    metadata: { labels: { [NO_FAULTS_LABEL]: 'true' } },
    spec: { taints: [{ key: NO_FAULTS_LABEL, effect: 'NoSchedule' }] },
  };
  const { code } = await api.send('PATCH', `/api/v1/nodes/${name}`, patch, 'application/merge-patch+json');
  if (code !== 200)
    throw new KontikiError('TEST_CLUSTER_NODES', `${name} was not reserved for the clients: status ${code}`, 'later');
}

/**
 * Stops the nodes and their containers, and appends the nodes' logs to `log`.
 * @throws TEST_CLUSTER_NODES, RUNTIME_*.
 */
export async function removeRealTestClusterNodes(data: string, log: string | undefined): Promise<void> {
  const layout = clusterFileLayoutOf(data);
  if (existsSync(layout.containerFile))
    return await (await import('../container/up.ts')).removeContainerizedCluster(layout);
  if (!existsSync(layout.shapeFile)) return;
  await kontiki(['down', '--data', data]);
  if (log === undefined) return;
  for (const { name } of readLocalTopology(layout).nodes)
    if (existsSync(layout.log(name))) appendFileSync(log, readFileSync(layout.log(name)));
}

function kontiki(args: string[], signal?: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const interrupt = (): void => void child.kill('SIGTERM');
    const env = { ...process.env, ...THROWAWAY_CLUSTER_ENV };
    const child = execFile(process.execPath, [MAIN, ...args], { env }, (error, _stdout, stderr) => {
      signal?.removeEventListener('abort', interrupt);
      if (error === null) resolve();
      else
        reject(
          new KontikiError(
            'TEST_CLUSTER_NODES',
            withoutProgress(stderr).trim() || errorMessageOf(error),
            'later',
            error,
          ),
        );
    });
    signal?.addEventListener('abort', interrupt);
  });
}
