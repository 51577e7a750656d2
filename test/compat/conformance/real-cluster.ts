/**
 * A real cluster for the tests whose backend is a Pod behind a Service. It is the same cluster that the stock clients
 * use (clients.e2e.test.ts).
 */
import { existsSync, readFileSync } from 'node:fs';
import { Agent, request } from 'node:https';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { parse } from 'yaml';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { background, eventually, type Lab } from '#test/support/lab.ts';
import type { Json } from './asked.ts';
import { PROGRAM_PORT, programText } from './pod-program.ts';
import type { Hooked } from './webhook-cases.ts';

export const SPACE = 'backends';
export const SERVICE = 'backend';
const READY_MS = 60_000;

export interface RealCluster {
  lab: Lab;
  call: Hooked['call'];
  /** The CA of the backend's certificate, encoded as in a webhook configuration. */
  caBundle: string;
  /** Polls `check` until it returns a value. */
  until: <T>(what: string, check: () => Promise<T | undefined | false>) => Promise<T>;
  close(): void;
}

/**
 * A relay script that makes the API server in the lab's network namespace reachable through a Unix socket in its
 * directory.
 */
const RELAY = `
const { createServer, connect } = require('node:net');
createServer((socket) => {
  const to = connect(Number(process.argv[2]), '127.0.0.1');
  socket.pipe(to).pipe(socket);
  for (const one of [socket, to]) one.on('error', () => { socket.destroy(); to.destroy(); });
}).listen(process.argv[1]);
`;

export async function realCluster(lab: Lab): Promise<RealCluster> {
  const socketPath = join(lab.data, '..', 'api.sock');
  const relay = background(lab, process.execPath, '-e', RELAY, socketPath, String(lab.port));
  // Uses keep-alive, because a new connection would cost more than most requests. `checkServerIdentity` is set on the
  // agent, because a request with its own never reuses a connection.
  const agent = new Agent({ keepAlive: true, checkServerIdentity: () => undefined });
  const close = (): void => {
    agent.destroy();
    relay.stop();
  };
  try {
    await eventually('the relay', READY_MS, () => Promise.resolve(existsSync(socketPath)));
    const call = callerOf(lab, socketPath, agent);
    const caBundle = await runBackend(call);
    const until: RealCluster['until'] = async (what, check) => await eventually(what, READY_MS, check);
    await until('the backend is ready', async () => {
      const { object } = await call('GET', `/api/v1/namespaces/${SPACE}/pods/${SERVICE}`);
      const { conditions = [] } = (object['status'] ?? {}) as { conditions?: { type: string; status: string }[] };
      return conditions.some(({ type, status }) => type === 'Ready' && status === 'True');
    });
    return { lab, call, caBundle, until, close };
  } catch (error) {
    close();
    throw error;
  }
}

function callerOf(lab: Lab, socketPath: string, agent: Agent): Hooked['call'] {
  const config = parse(readFileSync(join(lab.data, 'kubeconfig'), 'utf8')) as {
    users: { user: Record<string, string> }[];
    clusters: { cluster: Record<string, string> }[];
  };
  const decoded = (base64: string | undefined): string => Buffer.from(base64 ?? '', 'base64').toString();
  const { user = {} } = config.users[0] ?? {};
  const tls = {
    cert: decoded(user['client-certificate-data']),
    key: decoded(user['client-key-data']),
    ca: decoded(config.clusters[0]?.cluster['certificate-authority-data']),
  };
  return (method, url, body, headers = {}) =>
    new Promise((resolve, reject) => {
      const text = body === undefined ? '' : JSON.stringify(body);
      const length = { 'content-length': String(Buffer.byteLength(text)) };
      const typed = body === undefined ? {} : { 'content-type': 'application/json', ...length };
      const sent = request(
        { ...tls, socketPath, method, path: url, headers: { ...typed, ...headers }, agent },
        (response) => {
          let said = '';
          response.on('data', (part: Buffer) => (said += part.toString()));
          response.on('end', () => {
            const isJson = said.startsWith('{');
            resolve({ status: response.statusCode ?? 0, object: (isJson ? JSON.parse(said) : {}) as Json, text: said });
          });
        },
      );
      sent.on('error', reject);
      sent.end(text);
    });
}

/** Starts a Pod that runs the backend program, and its Service. Returns the CA of its certificate. */
async function runBackend(call: Hooked['call']): Promise<string> {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'backends', validityDays: 1 });
  const keys = await crypto.generateKeyPair();
  const certificate = await crypto.issueCertificate(authority, {
    publicKeyPem: keys.publicKeyPem,
    commonName: SERVICE,
    dnsNames: [`${SERVICE}.${SPACE}.svc`],
    usages: ['server'],
    validityDays: 1,
  });
  const metadata = { name: SERVICE, namespace: SPACE, labels: { app: SERVICE } };
  const container = {
    name: 'main',
    image: 'node',
    command: [process.execPath, '-e', programText()],
    env: [
      { name: 'KEY', value: keys.privateKeyPem },
      { name: 'CERT', value: certificate },
    ],
    readinessProbe: { tcpSocket: { port: PROGRAM_PORT }, periodSeconds: 1 },
  };
  const objects: [string, object][] = [
    ['/api/v1/namespaces', { apiVersion: 'v1', kind: 'Namespace', metadata: { name: SPACE } }],
    [
      `/api/v1/namespaces/${SPACE}/services`,
      {
        apiVersion: 'v1',
        kind: 'Service',
        metadata,
        spec: { selector: { app: SERVICE }, ports: [{ port: 443, targetPort: PROGRAM_PORT }] },
      },
    ],
    [
      `/api/v1/namespaces/${SPACE}/pods`,
      { apiVersion: 'v1', kind: 'Pod', metadata, spec: { containers: [container] } },
    ],
  ];
  for (const [url, object] of objects) {
    const { status, text } = await call('POST', url, object);
    if (status !== 201) throw new Error(`${url}: ${status} ${text}`);
  }
  return Buffer.from(authority.certificatePem).toString('base64');
}

/** Deletes whatever a test case left behind, so that the next one starts clean. */
export async function sweep(t: ExecutionContext, { call, until }: RealCluster): Promise<void> {
  const here = '/api/v1/namespaces/default';
  for (const url of [
    '/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations',
    '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations',
    '/apis/apiextensions.k8s.io/v1/customresourcedefinitions',
    `${here}/configmaps`,
    `${here}/pods`,
  ]) {
    const { status, text } = await call('DELETE', url, {
      kind: 'DeleteOptions',
      apiVersion: 'v1',
      gracePeriodSeconds: 0,
    });
    t.is(status, 200, text);
  }
  await call('DELETE', '/api/v1/namespaces/other');
  await until('all is gone', async () => {
    const pods = (await call('GET', `${here}/pods`)).object['items'] as unknown[];
    const crds = (await call('GET', '/apis/apiextensions.k8s.io/v1/customresourcedefinitions')).object['items'];
    const other = await call('GET', '/api/v1/namespaces/other');
    const left = ([...pods, ...(crds as unknown[]), ...(other.status === 404 ? [] : [other.object])] as KubeObject[])
      .map(({ metadata }) => metadata?.name)
      // The leader restores this definition, because Kontiki needs it.
      .filter((name) => name !== 'settings.kontiki.io');
    if (left.length > 0) throw new Error(`still there: ${left.join(', ')}`);
    return true;
  });
}
