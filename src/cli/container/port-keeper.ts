/**
 * Keeps the computer's ports for the cluster in the nodes' container open: node ports, host ports, load balancers and the
 * addresses of Ingresses, as they appear in the API. A port that cannot be opened is an Event on its object, and is tried
 * again. Runs in the forwarder process.
 * Read next: forwarded-ports.ts (which ports), tunnel.ts.
 */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readlinkSync } from 'node:fs';
import { createServer } from 'node:net';
import type { KubeObject } from '#src/api/object.ts';
import type { Node } from '#src/api/objects/node.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { NODES, PODS, type ResourceRef, SERVICES } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Client } from '#src/client/client.ts';
import { createEventRecorder } from '#src/client/event-recorder.ts';
import { createInformer, type Informer } from '#src/client/informer.ts';
import { createRemoteClient } from '#src/client/remote/remote-client.ts';
import { createClock } from '#src/drivers/clock.ts';
import { HIGH_PORT_OFFSET } from '#src/drivers/dataplane/service-listeners.ts';
import { fetchHttpStreamed } from '#src/drivers/http/client.ts';
import { createLog } from '#src/drivers/log/log.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createLastingWarnings } from '#src/client/lasting-warnings.ts';
import { readAdminCredentials } from '#src/local/admin.ts';
import type { ClusterFileLayout } from '#src/local/layout.ts';
import { relayDatagrams } from './datagram-flows.ts';
import { type ForwardedPort, listForwardedPorts } from './forwarded-ports.ts';
import { FORWARDED_CONNECTIONS_MAX } from './privileged-port.ts';
import type { PortForward } from './port-forward.ts';
import type { NodeContainerTunnel } from './tunnel.ts';

const PORTS_MAX = 4096;
const RETRY_MS = 2000;
const COALESCE_MS = 20;
const REQUEST_TIMEOUT_MS = 30_000;

interface Forwarder {
  /** The current tunnel. It is replaced when its connection breaks. */
  tunnel: () => NodeContainerTunnel;
  /** Whether the engine shares this computer's kernel and has its privileges. */
  canOpenPrivilegedPorts: boolean;
}

interface OpenPort {
  close(): void;
  isOpen(): boolean;
  /** Set if another port had to be opened in place of the wanted one. */
  warning?: string;
}

const keyOf = ({ protocol, from, to }: PortForward): string =>
  `${protocol} ${from.host}:${from.port} ${to.host}:${to.port}`;

/** Runs until the process exits. */
export function keepClusterPortsForwarded(layout: ClusterFileLayout, apiPort: number, forwarder: Forwarder): void {
  const clock = createClock();
  const log = createLog({ level: 'error' }, 'forwarder');
  const parts = { client: createAdminClient(layout, apiPort), clock, log, random: createRandom() };
  const warnings = createLastingWarnings(createEventRecorder({ ...parts, component: 'port-forwarder' }), clock);
  const watch = <T extends KubeObject>(resource: ResourceRef): Informer<T> =>
    createInformer<T>({ ...parts, resource, options: { isLean: true } });
  const informers = { services: watch<Service>(SERVICES), pods: watch<Pod>(PODS), nodes: watch<Node>(NODES) };
  const opened = new Map<string, OpenPort>();

  async function reconcile(): Promise<void> {
    const { services, pods, nodes } = informers;
    const wanted = listForwardedPorts({ services: services.list(), pods: pods.list(), nodes: nodes.list() });
    const keys = new Set(wanted.map(keyOf));
    for (const [key, port] of opened) {
      if (keys.has(key) && port.isOpen()) continue;
      opened.delete(key);
      port.close();
    }
    const found = [];
    for (const port of wanted) {
      const message = await warningAfterOpening(port);
      if (message !== undefined) found.push({ subject: port.owner, reason: 'PortNotForwarded', message });
    }
    warnings.set(found);
  }

  async function warningAfterOpening(port: ForwardedPort): Promise<string | undefined> {
    const key = keyOf(port);
    try {
      if (!opened.has(key) && opened.size >= PORTS_MAX) throw new Error(`at most ${PORTS_MAX} ports are forwarded`);
      if (!opened.has(key)) opened.set(key, await openPort(port, forwarder));
      return opened.get(key)?.warning;
    } catch (error) {
      const { protocol, from } = port;
      const remedy = 'free the port or choose another; it is tried again';
      return `${from.host}:${from.port}/${protocol} cannot be opened on this computer (${errorMessageOf(error)}); ${remedy}`;
    }
  }

  const loop = createLoop({ clock, run: reconcile, pauseMs: RETRY_MS });
  for (const informer of Object.values(informers)) {
    informer.onChange(() => loop.soon(COALESCE_MS));
    informer.start();
  }
  loop.start(0);
}

/** Reads the credentials for each request, because the nodes renew them. */
const createAdminClient = (layout: ClusterFileLayout, apiPort: number): Client =>
  createRemoteClient({
    identity: { user: 'kontiki-admin', groups: [], userAgent: 'kontiki-forwarder' },
    ask: async ({ url, body, ...request }) =>
      await fetchHttpStreamed({
        ...request,
        ...readAdminCredentials(layout),
        ...(body && { body: ReadableStream.from([body]) }),
        url: `https://127.0.0.1:${apiPort}${url}`,
        timeoutMs: REQUEST_TIMEOUT_MS,
      }),
  });

async function openPort({ protocol, from, to }: PortForward, forwarder: Forwarder): Promise<OpenPort> {
  try {
    return await listenHere({ protocol, from, to }, forwarder);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EACCES') throw error;
  }
  let why = 'it needs root';
  if (forwarder.canOpenPrivilegedPorts) {
    const owner = { pid: process.pid, namespace: readlinkSync('/proc/self/ns/net') };
    try {
      return await forwarder.tunnel().listen({ protocol, from, to }, owner);
    } catch (error) {
      why = errorMessageOf(error);
    }
  }
  const port = from.port + HIGH_PORT_OFFSET;
  const warning = `port ${from.port} answers at ${from.host}:${port} on this computer, because it cannot be opened: ${why}`;
  return { ...(await listenHere({ protocol, from: { ...from, port }, to }, forwarder)), warning };
}

async function listenHere({ protocol, from, to }: PortForward, { tunnel }: Forwarder): Promise<OpenPort> {
  if (protocol === 'TCP') {
    const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) =>
      tunnel().forward(client, to.port, to.host),
    );
    server.maxConnections = FORWARDED_CONNECTIONS_MAX;
    await once(server.listen(from.port, from.host), 'listening');
    server.on('error', () => undefined); // A failed accept affects only one client.
    return { close: () => void server.close(), isOpen: () => true };
  }
  const socket = createSocket('udp4');
  try {
    await once(socket.bind(from.port, from.host), 'listening');
  } catch (error) {
    socket.close();
    throw error;
  }
  relayDatagrams(socket, (events) => tunnel().openFlow(to, events));
  return { close: () => void socket.close(), isOpen: () => true };
}
