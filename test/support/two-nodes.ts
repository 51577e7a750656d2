/**
 * Two nodes in one process over real peer links: `a` runs the API server, and the kubelet streams of `b` reach a real
 * process. Servers that run "in the Pod" listen on this host's loopback.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer as createTcpServer, type AddressInfo, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, type TLSSocket } from 'node:tls';
import test, { type ExecutionContext } from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createApiServer } from '#src/server/apiserver/apiserver.ts';
import type { AuditOptions } from '#src/server/apiserver/audit/audit.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { createProcessRuntime } from '#src/drivers/process/process.ts';
import { serveContainerStreams, serveKubeletHttpPaths, servePodDials } from '#src/kubelet/serving.ts';
import type { PodWorker } from '#src/kubelet/pod/pod-worker.ts';
import { createMissingObjects, defaultNamespaceObjects } from '#src/server/registry/first-objects.ts';
import { createRegistry } from '#src/server/registry/registry.ts';
import type { TokenKeys } from '#src/server/registry/tokens/tokens.ts';
import { createSpdyConnection, type SpdyConnection } from '#src/base/spdy/spdy.ts';
import { createWire, type Wire } from '#src/consensus/wire/wire.ts';
import { memoryLog } from './memory-log.ts';
import { memoryReplica } from './memory-replica.ts';

export interface Answer {
  status: number;
  headers: Record<string, string>;
  body: string;
  /** False if the connection ended before the announced length or the last chunk. */
  isComplete: boolean;
}

export interface SpdyClient {
  connection: SpdyConnection;
  socket: TLSSocket;
  protocol: string;
  closed: Promise<string>;
}

export interface TwoNodes {
  port: number;
  tls: { ca: string; cert: string; key: string };
  /** Sends one raw request on its own connection. */
  ask(request: string, as?: 'admin' | 'nobody'): Promise<Answer>;
  /** Upgrades a connection to SPDY/3.1, or returns the HTTP response if the upgrade is refused. */
  spdy(path: string, protocols: string): Promise<SpdyClient | Answer>;
}

const crypto = createCrypto();
const POD_UID = 'pod-uid';

interface Options {
  audit?: AuditOptions;
  tokens?: TokenKeys;
}

let last = Promise.resolve();
/** The node pair shared by all tests that need no options, because creating one costs more than most tests. */
let shared: Promise<TwoNodes & { stop: () => Promise<void> }> | undefined;
test.after.always('the shared nodes end', async () => await (await shared)?.stop());

/**
 * Returns a node pair. With options, even empty ones, the test gets its own pair.
 * Tests run one at a time, because AVA starts all tests of a file at once and peer links time out while the process is
 * busy.
 */
export async function twoNodes(t: ExecutionContext, options?: Options): Promise<TwoNodes> {
  const before = last;
  const { promise, resolve } = Promise.withResolvers<void>();
  last = promise;
  t.teardown(resolve);
  await before;
  if (options === undefined) return await (shared ??= make({}));
  const own = await make(options);
  t.teardown(own.stop);
  return own;
}

async function make({ tokens, ...extra }: Options): Promise<TwoNodes & { stop: () => Promise<void> }> {
  const authority = await crypto.createAuthority({ commonName: 'test', validityDays: 1 });
  const certified = async (commonName: string, organizations: string[]): Promise<{ cert: string; key: string }> => {
    const pair = await crypto.generateKeyPair();
    const cert = await crypto.issueCertificate(authority, {
      publicKeyPem: pair.publicKeyPem,
      commonName,
      organizations,
      ipAddresses: ['127.0.0.1'],
      usages: ['server', 'client'],
      validityDays: 1,
    });
    return { cert, key: pair.privateKeyPem };
  };
  const ports = { clock: createClock(), random: createRandom(), log: memoryLog() };
  const node = async (self: string): Promise<Wire> => {
    const { cert, key } = await certified(self, []);
    return await createWire({
      ...ports,
      transport: createTransport(),
      self,
      clusterId: 'c',
      incarnation: `${self}-1`,
      version: 'test',
      identity: { certificatePem: cert, privateKeyPem: key, authorityPem: authority.certificatePem },
      listen: { host: '127.0.0.1', port: 0 },
    });
  };
  const [a, b] = await Promise.all([node('a'), node('b')]);
  a.setAddress('b', `127.0.0.1:${b.port}`);
  b.setAddress('a', `127.0.0.1:${a.port}`);

  const directory = mkdtempSync(join(tmpdir(), 'kontiki-two-'));
  const runtime = createProcessRuntime({ directory, namespaces: false, limits: [], log: ports.log });
  const sandbox = await runtime.runSandbox({
    podUid: POD_UID,
    podNamespace: 'default',
    podName: 'p',
    attempt: 0,
    hostname: 'p',
    hostNetwork: true,
    labels: {},
  });
  const common = { attempt: 0, image: 'host', env: [], mounts: [], resources: {}, tty: false, labels: {} };
  const { id } = await runtime.createContainer(sandbox.id, {
    ...common,
    name: 'main',
    command: ['sh', '-c', 'while read line; do echo "heard $line"; done'],
    stdin: true,
  });
  await runtime.startContainer(id);
  const current = await runtime.inspectContainer(id);
  const tracked = { current, previous: undefined, state: { value: 'running', context: { reason: '' } } };
  const worker = {
    uid: '',
    sandboxId: sandbox.id,
    containerNamed: (name: string) => (name === 'main' ? tracked : undefined),
  };
  const workerOf = (namespace: string, name: string): PodWorker | undefined =>
    namespace === 'default' && name === 'p' ? (worker as unknown as PodWorker) : undefined;
  serveContainerStreams({ peers: b, clock: ports.clock, runtime, workerOf });
  servePodDials({ peers: b, runtime, workerOf });
  serveKubeletHttpPaths({ peers: b, pods: () => [] });

  const registry = createRegistry({
    ...ports,
    http: createHttp(),
    ...memoryReplica(),
    ...(tokens === undefined ? {} : { tokens }),
    config: { serviceCidr: '10.96.0.0/16' },
  });
  const root = registry.clientFor({ user: 'root', groups: ['system:masters'] });
  await createMissingObjects(root, defaultNamespaceObjects());
  worker.uid = await setUpObjects(root);
  const serving = await certified('apiserver', []);
  const admin = await certified('admin', ['system:masters']);
  const nobody = await certified('nobody', []);
  const server = createApiServer({
    ...ports,
    ...extra,
    http: createHttp(),
    registry,
    streams: a,
    config: {
      serverAddress: '127.0.0.1:6443',
      version: {
        major: '1',
        minor: '36',
        gitVersion: 'v1.36.0',
        gitCommit: '',
        gitTreeState: 'clean',
        buildDate: '',
        goVersion: '',
        compiler: 'node',
        platform: '',
      },
    },
  });
  const [port = 0] = (
    await server.start({
      listen: [{ host: '127.0.0.1', port: 0 }],
      certificatePem: serving.cert,
      privateKeyPem: serving.key,
      clientAuthorityPem: authority.certificatePem,
    })
  ).ports;
  const stop = async (): Promise<void> => {
    await server.stop();
    await Promise.all([a.close(), b.close()]);
    await runtime.removeSandbox(sandbox.id);
    rmSync(directory, { recursive: true, force: true });
  };

  const dial = (who: { cert: string; key: string }): TLSSocket =>
    connect({ port, host: '127.0.0.1', ca: authority.certificatePem, ...who, ALPNProtocols: ['http/1.1'] });
  return {
    stop,
    port,
    tls: { ca: authority.certificatePem, ...admin },
    async ask(request, as = 'admin') {
      const socket = dial(as === 'admin' ? admin : nobody);
      socket.write(request);
      const chunks: Buffer[] = [];
      for await (const chunk of socket) chunks.push(chunk as Buffer);
      return parseAnswer(Buffer.concat(chunks));
    },
    async spdy(path, protocols) {
      const socket = dial(admin);
      socket.write(
        `POST ${path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\nContent-Length: 0\r\n` +
          `X-Stream-Protocol-Version: ${protocols}\r\n\r\n`,
      );
      let head = Buffer.alloc(0);
      while (!head.includes('\r\n\r\n')) {
        const [chunk] = (await new Promise<unknown[]>((resolve, reject) => {
          socket.once('data', (...data: unknown[]) => resolve(data));
          socket.once('end', () => reject(new Error('no answer')));
        })) as [Buffer];
        socket.pause();
        head = Buffer.concat([head, chunk]);
      }
      const answer = parseAnswer(head);
      if (answer.status !== 101) {
        socket.destroy();
        return answer;
      }
      return spdyOver(socket, answer.headers['x-stream-protocol-version'] ?? '');
    },
  };
}

function spdyOver(socket: TLSSocket, protocol: string): SpdyClient {
  const closed = Promise.withResolvers<string>();
  const connection = createSpdyConnection({
    role: 'client',
    transport: {
      write: (bytes) => socket.destroyed || socket.write(bytes),
      drained: () => new Promise((resolve) => socket.once('drain', resolve)),
      pause: () => void socket.pause(),
      resume: () => void socket.resume(),
      end: () => void socket.end(),
    },
    onStream: (stream) => stream.reset('the server opens none'),
    onClose: closed.resolve,
  });
  socket.on('error', () => undefined);
  socket.on('data', (chunk: Buffer) => connection.receive(chunk));
  socket.on('close', () => connection.close('the server went away'));
  socket.resume();
  return { connection, socket, protocol, closed: closed.promise };
}

function parseAnswer(bytes: Buffer): Answer {
  const text = bytes.toString('latin1');
  const end = text.indexOf('\r\n\r\n');
  const [first = '', ...lines] = text.slice(0, end).split('\r\n');
  const headers = Object.fromEntries(
    lines.map((line) => [line.slice(0, line.indexOf(':')).toLowerCase(), line.slice(line.indexOf(':') + 1).trim()]),
  );
  const raw = text.slice(end + 4);
  const isChunked = headers['transfer-encoding'] === 'chunked';
  const isComplete = isChunked ? raw.endsWith('0\r\n\r\n') : raw.length >= Number(headers['content-length'] ?? 0);
  return { status: Number(first.split(' ')[1]), headers, body: isChunked ? unchunked(raw) : raw, isComplete };
}

function unchunked(text: string): string {
  let whole = '';
  for (let rest = text; ;) {
    const line = rest.indexOf('\r\n');
    const size = Number.parseInt(rest.slice(0, line), 16);
    if (!(size > 0)) return whole;
    whole += rest.slice(line + 2, line + 2 + size);
    rest = rest.slice(line + 2 + size + 2);
  }
}

/** Starts a server that stands for one in the Pod, and returns its port. */
export async function listen(t: ExecutionContext, make: (server: Server) => void): Promise<number> {
  const server = createTcpServer({ allowHalfOpen: true });
  server.on('connection', (socket) => socket.on('error', () => socket.destroy()));
  make(server);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => void server.close());
  return (server.address() as AddressInfo).port;
}

/** Creates the test objects and returns the uid of the Pod. */
async function setUpObjects(root: ReturnType<ReturnType<typeof createRegistry>['clientFor']>): Promise<string> {
  const core = (resource: string): { group: string; version: string; resource: string } => ({
    group: '',
    version: 'v1',
    resource,
  });
  await root.create(core('nodes'), { apiVersion: 'v1', kind: 'Node', metadata: { name: 'b' } }, {});
  const made: Pod = await root.create<Pod>(
    core('pods'),
    {
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'p', namespace: 'default' },
      spec: { nodeName: 'b', containers: [{ name: 'main', image: 'host' }] },
    },
    { namespace: 'default' },
  );
  const status = { phase: 'Running', podIP: '127.0.0.1', podIPs: [{ ip: '127.0.0.1' }] };
  await root.update<Pod>(core('pods'), { ...made, status }, { subresource: 'status' });
  return made.metadata.uid ?? '';
}
