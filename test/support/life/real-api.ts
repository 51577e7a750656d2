/** Sends an administrator's requests and streams to the API ports of a local cluster. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { Agent, request } from 'node:https';
import { connect as connectTcp } from 'node:net';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect as connectTls } from 'node:tls';
import { parse } from 'yaml';
import type { LifeApi } from './acts.ts';

const HOST = '127.0.0.1';
const TIMEOUT_MS = 60_000;
/** The idle timeout of connections. It is short, so that they do not count among the servers' open descriptors. */
export const IDLE_MS = 1000;

export interface RealApi extends LifeApi {
  /** Opens a stream and resets its connection once the response has begun, or at once if `isEarly`. */
  drop(path: string, options: { headers: Record<string, string>; method?: string; isEarly: boolean }): Promise<void>;
}

interface Kubeconfig {
  clusters: { cluster: Record<string, string> }[];
  users: { user: Record<string, string> }[];
}

export const webSocketHeaders = (protocol: string): Record<string, string> => ({
  connection: 'Upgrade',
  upgrade: 'websocket',
  'sec-websocket-version': '13',
  'sec-websocket-key': randomBytes(16).toString('base64'),
  'sec-websocket-protocol': protocol,
});

export const spdyHeaders = (protocol: string): Record<string, string> => ({
  connection: 'Upgrade',
  upgrade: 'SPDY/3.1',
  'x-stream-protocol-version': protocol,
  'content-length': '0',
});

/** Connects to the API. Requests rotate through the given ports. */
export function connectApi(kubeconfig: string, ports: readonly number[]): RealApi {
  const { clusters, users } = parse(readFileSync(kubeconfig, 'utf8')) as Kubeconfig;
  const pem = (base64 = ''): Buffer => Buffer.from(base64, 'base64');
  const tls = {
    host: HOST,
    ca: pem(clusters[0]?.cluster['certificate-authority-data']),
    cert: pem(users[0]?.user['client-certificate-data']),
    key: pem(users[0]?.user['client-key-data']),
  };
  let turn = 0;
  const nextPort = (): number => ports[(turn += 1) % ports.length]!;
  const agent = new Agent({ ...tls, keepAlive: true, maxSockets: 4, timeout: IDLE_MS });
  return {
    pause: (ms) => sleep(ms),
    async send(method, path, body) {
      const headers = { 'content-type': 'application/json' };
      const sent = request({
        host: HOST,
        port: nextPort(),
        method,
        path,
        headers,
        agent,
        signal: AbortSignal.timeout(TIMEOUT_MS),
      });
      try {
        const [answer] = (await once(sent.end(JSON.stringify(body)), 'response')) as [IncomingMessage];
        const content = await text(answer);
        const isJson = answer.headers['content-type']?.includes('json') === true;
        return { status: answer.statusCode ?? 0, body: isJson ? (JSON.parse(content) as unknown) : content };
      } catch (error) {
        return { status: 0, body: String(error) };
      }
    },
    async drop(path, { headers, method = 'GET', isEarly }) {
      const tcp = connectTcp(nextPort(), HOST);
      const socket = connectTls({ ...tls, socket: tcp });
      try {
        const fields = Object.entries({ host: HOST, ...headers }).map(([name, value]) => `${name}: ${value}\r\n`);
        await new Promise((resolve, reject) => {
          socket.on('error', reject).write(`${method} ${path} HTTP/1.1\r\n${fields.join('')}\r\n`, resolve);
        });
        if (isEarly) return;
        const [head] = (await once(socket, 'data', { signal: AbortSignal.timeout(TIMEOUT_MS) })) as [Buffer];
        if (!/^HTTP\/1.1 (101|200)/.test(String(head))) throw new Error(`${path}: ${String(head)}`);
      } finally {
        tcp.resetAndDestroy();
      }
    },
  };
}
