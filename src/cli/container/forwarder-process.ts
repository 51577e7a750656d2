/**
 * The background process of a cluster whose nodes run in a container: `node forwarder-process.ts DIR`. It listens on
 * the cluster's ports on 127.0.0.1, and on those of its Services (port-keeper.ts), and forwards them through a tunnel.
 * It exits when the container stops, and stops the container if DIR is deleted.
 */
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { createServer, type Server } from 'node:net';
import { posix } from 'node:path';
import { PassThrough, Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf } from '#src/base/errors.ts';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import { clusterFileLayoutOf, readNodeContainerInfo } from '#src/local/layout.ts';
import { connectToContainerEngine } from './engine.ts';
import { startProgramInContainer } from './exec.ts';
import { updateKubeconfigCredentials } from './kubeconfig.ts';
import {
  findNodeContainer,
  type NodeContainer,
  runningNodeContainerImage,
  NODE_CONTAINER_TUNNEL_COMMAND,
} from './node-container.ts';
import { FORWARDED_CONNECTIONS_MAX } from './privileged-port.ts';
import { type NodeContainerTunnel, openNodeContainerTunnel } from './tunnel.ts';

const CHECK_MS = 1000;
/** The maximum number of consecutive attempts to reopen the tunnel, one second apart. */
const ATTEMPTS_MAX = 5;

const layout = clusterFileLayoutOf(process.argv[2] ?? '');
let tunnel: NodeContainerTunnel | undefined;
/** The latest kubeconfig write. Writes are chained on it so that they run in order. */
let writing = Promise.resolve();

try {
  await forward();
  process.exit(0);
} catch (error) {
  console.error(errorMessageOf(error));
  process.exit(1);
}

async function forward(): Promise<void> {
  const record = readNodeContainerInfo(layout);
  const { sharedPort, nodes } = record.shape;
  const container = await findNodeContainer(await connectToContainerEngine(), layout, record);
  tunnel = await connect(container);
  for (const port of [...nodes.map(({ apiPort }) => apiPort), sharedPort]) await listen(serverFor(port), port);
  // Another program may be using these ports, so they are opened as soon as they are free. `kontiki up` warns if the
  // Ingress ports are in use.
  const optional = [...Object.values(localIngressPorts(sharedPort) ?? {}), ...container.podPorts].map((port) => ({
    port,
    server: serverFor(port),
  }));
  const openOptional = (): Promise<unknown> =>
    Promise.allSettled(
      optional.filter(({ server }) => !server.listening).map(({ server, port }) => listen(server, port)),
    );
  await openOptional();
  process.send?.('ready');
  // The API client is loaded only now, so that `kontiki up` does not wait for it.
  const { keepClusterPortsForwarded } = await import('./port-keeper.ts');
  const { isLocal, isRootless } = container.engine;
  keepClusterPortsForwarded(layout, sharedPort, {
    tunnel: () => tunnel!,
    canOpenPrivilegedPorts: isLocal && !isRootless,
  });
  await Promise.race([keepConnected(container), untilDeleted(container, openOptional)]);
}

function serverFor(port: number): Server {
  const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => tunnel?.forward(client, port));
  server.maxConnections = FORWARDED_CONNECTIONS_MAX;
  // Ignore server errors: a failed accept affects only one client, and `listen` reports its own errors.
  return server.on('error', () => undefined);
}

async function listen(server: Server, port: number): Promise<void> {
  await once(server.listen(port, '127.0.0.1'), 'listening');
}

async function connect({ engine, name, directory }: NodeContainer): Promise<NodeContainerTunnel> {
  const command = [NODE_CONTAINER_TUNNEL_COMMAND, posix.join(directory, 'kubeconfig')];
  const session = await startProgramInContainer(engine, name, { command, stdin: true });
  const readable = new PassThrough();
  const writable = new Writable({
    write: (chunk: Buffer, _encoding, done) => void session.write(chunk).then(() => done(), done),
  });
  void session.output
    .pump(async (chunk, stream) => {
      if (stream === 'stderr') process.stderr.write(chunk);
      else if (!readable.write(Buffer.from(chunk))) await once(readable, 'drain');
    })
    .catch((error: unknown) => console.error(errorMessageOf(error)))
    .finally(() => readable.end());
  const opened = await openNodeContainerTunnel({ readable, writable }, (text) => {
    writing = writing
      .then(() => updateKubeconfigCredentials(layout, readNodeContainerInfo(layout).shape, text))
      .catch((error: unknown) => console.error(errorMessageOf(error)));
  });
  void opened.closed.then(() => session.closeStdin());
  return opened;
}

/**
 * Reopens the tunnel whenever it closes. The connection to the engine can break while the container keeps running, for
 * example when a laptop sleeps.
 */
async function keepConnected(container: NodeContainer): Promise<void> {
  for (let failures = 0; ;) {
    await tunnel?.closed;
    try {
      if ((await runningNodeContainerImage(container)) === undefined) return;
      tunnel = await connect(container);
      failures = 0;
    } catch (error) {
      failures += 1;
      if (failures === ATTEMPTS_MAX) throw error;
      await sleep(failures === 1 ? 0 : CHECK_MS);
    }
  }
}

/**
 * Stops the container once the data directory is deleted, because no command could stop the cluster afterwards. The
 * volume is kept, since the directory may only have been moved.
 */
async function untilDeleted({ engine, name }: NodeContainer, everySecond: () => Promise<unknown>): Promise<void> {
  while (existsSync(layout.containerFile)) {
    await everySecond();
    await sleep(CHECK_MS);
  }
  await engine.streams.getContainer(name).stop();
}
