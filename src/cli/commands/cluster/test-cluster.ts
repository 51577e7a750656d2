/**
 * `kontiki test-cluster`: the process that runs a throw-away cluster. It starts the cluster requested on its standard
 * input. When that input closes, it kills the user command's processes and removes the cluster and its directory.
 * Read next: src/local/launch.cjs (the other side), src/cli/run/in-memory.ts, src/cli/run/real-nodes.ts.
 */
import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { createInterface } from 'node:readline';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import type { SaveCodeCache } from '#src/host/compiled.ts';
import { applyInitialManifests } from '../../run/apply.ts';
import { WrappedCommandProcesses } from '../../run/command-processes.ts';
import { startInMemoryTestCluster } from '../../run/in-memory.ts';
import { DIRECTORY_PREFIX, NODES_FOLDER, type Reply, type Request } from '#src/local/launch.cjs';
import { parseTestClusterOptions, type TestClusterOptions } from '../../run/options.ts';
import type { StartedTestCluster } from '../../run/started-cluster.ts';
import { readFlags, UsageError } from '../../usage.ts';

export async function testClusterCommand(args: string[], keepCode?: SaveCodeCache): Promise<number> {
  readFlags(args, {});
  if (process.stdin.isTTY) throw internal();
  const input = createInterface({ input: process.stdin });
  const lines = input[Symbol.asyncIterator]();
  const request = firstRequest((await lines.next()).value as string | undefined);
  const { directory } = request;
  const processes = new WrappedCommandProcesses(directory, request.session);
  const over = new AbortController();
  let endedBy: string | undefined;
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const)
    process.on(signal, () => {
      endedBy = signal;
      input.close();
    });
  const started = request.type === 'start' ? startAndReply(request, over.signal) : undefined;
  for await (const line of lines) {
    const next = JSON.parse(line) as Request;
    if (next.type === 'command') processes.setCommand(next.pid);
  }
  over.abort();
  const options = await started;
  await processes.end();
  const nodes = join(directory, NODES_FOLDER);
  if (existsSync(nodes))
    await (await import('../../run/real-nodes.ts')).removeRealTestClusterNodes(nodes, options?.log);
  rmSync(directory, { recursive: true, force: true, maxRetries: 3 });
  if (options?.pods === 'pretended') await keepCode?.(writePrivateFileAtomically);
  if (endedBy !== undefined) console.error(`stopped by ${endedBy}`);
  // Exit explicitly, because an in-memory cluster stops only when its process does.
  process.exit(endedBy === undefined ? 0 : 1);
}

function firstRequest(line = ''): Exclude<Request, { type: 'command' }> {
  const request = (line.startsWith('{') ? JSON.parse(line) : {}) as Request;
  if (request.type !== 'command' && basename(request.directory ?? '').startsWith(DIRECTORY_PREFIX)) return request;
  throw internal();
}

const internal = (): UsageError => new UsageError("this command is internal; use 'kontiki run'");

/** Starts the cluster and sends the reply. Resolves with the parsed options if they are valid. */
async function startAndReply(
  request: Extract<Request, { type: 'start' }>,
  signal: AbortSignal,
): Promise<TestClusterOptions | undefined> {
  const send = (reply: Reply): void => void process.stdout.write(`${JSON.stringify(reply)}\n`);
  let options: TestClusterOptions | undefined;
  try {
    options = parseTestClusterOptions(request.options);
    send(await start(request.directory, options, signal));
  } catch (error) {
    send({
      type: 'failed',
      message: errorMessageOf(error),
      code: isKontikiError(error) ? error.code : 'TEST_CLUSTER_START',
    });
  }
  return options;
}

async function start(directory: string, options: TestClusterOptions, signal: AbortSignal): Promise<Reply> {
  try {
    mkdirSync(directory, { mode: 0o700 });
  } catch (error) {
    const message = `the cluster's directory cannot be created: ${errorMessageOf(error)}; set TMPDIR to a writable folder`;
    throw new KontikiError('TEST_CLUSTER_DIRECTORY', message, 'never', error);
  }
  const cluster =
    options.pods === 'real'
      ? await (
          await import('../../run/real-nodes.ts')
        ).startRealTestClusterNodes(join(directory, NODES_FOLDER), options, signal)
      : await startInMemoryTestCluster(options);
  const server = `https://127.0.0.1:${cluster.port}`;
  const kubeconfig = join(directory, 'kubeconfig');
  await Promise.all([
    writePrivateFileAtomically(kubeconfig, kubeconfigOf(server, cluster.admin)),
    applyInitialManifests(cluster.api, options.manifests),
  ]);
  const { authorityPem: ca, certificatePem: cert, privateKeyPem: key } = cluster.admin;
  return { type: 'ready', kubeconfig, server, tls: { ca, cert, key } };
}

/** Writes the kubeconfig as JSON, which is valid YAML and which a test can read without a Kubernetes library. */
function kubeconfigOf(server: string, admin: StartedTestCluster['admin']): string {
  const name = 'kontiki';
  const user = { 'client-certificate-data': btoa(admin.certificatePem), 'client-key-data': btoa(admin.privateKeyPem) };
  const config = {
    apiVersion: 'v1',
    kind: 'Config',
    'current-context': name,
    clusters: [{ name, cluster: { server, 'certificate-authority-data': btoa(admin.authorityPem) } }],
    users: [{ name, user }],
    contexts: [{ name, context: { cluster: name, user: name, namespace: 'default' } }],
  };
  return `${JSON.stringify(config, undefined, 2)}\n`;
}
