/**
 * Requests to Pods, and to the servers that monitors name beside them. The names of these servers must not lead to the node itself.
 */
import { lookup as lookupByHost } from 'node:dns';
import { Agent, request as requestPlainly, request, type IncomingMessage } from 'node:http';
import { Agent as SecureAgent, request as requestSecurely } from 'node:https';
import { isIP, isIPv6, BlockList, connect, type LookupFunction, type Socket } from 'node:net';
import { namedAs, outsideOnly, trustIn, isLocalAddress } from '#src/drivers/trust.ts';
import type { ScrapeProxy, TlsAccess } from './target.ts';
import { connect as connectSecurely, type ConnectionOptions } from 'node:tls';

const KEPT_MS_MAX = 90_000;

export interface Asked {
  url: string;
  headers: Record<string, string>;
  /** The body of a POST request; without it, the request is a GET. */
  body?: string;
  tls?: TlsAccess | undefined;
  serverName?: string | undefined;
  proxy?: ScrapeProxy | undefined;
  /** Who chose the address: for a Pod, the cluster; for another server, somebody who may only create monitors. */
  server: 'pod' | { address?: string | undefined };
  timeoutMs: number;
}

export interface Requester {
  /** Sends a request. Redirects are not followed. @throws Error when there is no answer. */
  send(asked: Asked): Promise<IncomingMessage>;
  close(): void;
}

export function createRequester({
  isForbidden = isLocalAddress,
  lookup: find = lookupByHost as LookupFunction,
}: {
  isForbidden?: ((ip: string) => boolean) | undefined;
  /** Finds the addresses behind names. */
  lookup?: LookupFunction | undefined;
} = {}): Requester {
  const kept = { keepAlive: true, timeout: KEPT_MS_MAX, maxFreeSockets: 1 };
  const plain = new Agent(kept);
  const secure = new SecureAgent(kept);

  function viaOf(proxy: ScrapeProxy | undefined, url: URL): Via | undefined {
    if (proxy === undefined) return undefined;
    const found = proxy.url === undefined ? proxyOfEnvironment(url, process.env) : { ...proxy, url: proxy.url };
    if (found === undefined || isNamed(found.noProxy, { host: hostOf(url), port: portOf(url) })) return undefined;
    const { address, connectHeaders: headers, isVerified } = proxy;
    // The administrator of the machine may have a proxy on it.
    const lookup = proxy.url === undefined ? lookupByHost : outside(address, isForbidden, find);
    const at = new URL(found.url);
    if (proxy.url !== undefined) refuseForbidden(hostOf(at), isForbidden);
    return { url: at, lookup: lookup as LookupFunction, headers, isVerified };
  }

  async function send(asked: Asked): Promise<IncomingMessage> {
    const { timeoutMs, body, serverName, server } = asked;
    const url = new URL(asked.url);
    const isSecure = url.protocol === 'https:';
    const signal = AbortSignal.timeout(timeoutMs);
    const { isVerified = false, ca, cert, key, minVersion, maxVersion } = asked.tls ?? {};
    // Pods sign their certificates themselves, which does not matter for a request without secrets.
    const tls = {
      ...{ rejectUnauthorized: isVerified, cert, key, minVersion, maxVersion },
      ...(isSecure && isVerified && trustIn({ authorityPem: ca })),
      ...(serverName !== undefined && namedAs(serverName)),
    };
    const common = { method: body === undefined ? 'GET' : 'POST', headers: asked.headers, signal };
    const begin = async (): Promise<ReturnType<typeof requestPlainly>> => {
      if (server !== 'pod') refuseForbidden(hostOf(url), isForbidden);
      const via = viaOf(asked.proxy, url);
      if (via === undefined) {
        const agent = isSecure ? secure : plain;
        const lookup = server === 'pod' ? {} : { lookup: outside(server.address, isForbidden, find) };
        return (isSecure ? requestSecurely : requestPlainly)(url, {
          ...common,
          agent,
          ...lookup,
          ...(isSecure && tls),
        });
      }
      const headers = { host: url.host, ...asked.headers };
      if (!isSecure && via.url.protocol !== 'socks5:') {
        const socket = await connectToProxy(via, signal);
        const forProxy = { ...headers, ...proxyHeaders({ ...via, headers: {} }) };
        return requestPlainly({ ...common, path: asked.url, headers: forProxy, createConnection: () => socket });
      }
      const address = server === 'pod' ? undefined : server.address;
      const opened = await tunnel(via, { host: address ?? hostOf(url), port: portOf(url) }, signal);
      const named = namedAs(serverName ?? hostOf(url));
      const socket = isSecure ? await secured(opened, { ...tls, ...named, host: hostOf(url) }, signal) : opened;
      return requestPlainly({ ...common, path: url.pathname + url.search, headers, createConnection: () => socket });
    };
    try {
      const sent = await begin();
      return await new Promise<IncomingMessage>((resolve, reject) => {
        sent.once('response', resolve);
        sent.once('error', reject);
        sent.end(body);
      });
    } catch (error) {
      throw signal.aborted ? late(timeoutMs) : error;
    }
  }

  return {
    send,
    close() {
      plain.destroy();
      secure.destroy();
    },
  };
}

export const late = (timeoutMs: number): Error => new Error(`it did not answer within ${timeoutMs / 1000} s`);

function refuseForbidden(host: string, isForbidden: (ip: string) => boolean): void {
  if (isIP(host) > 0 && isForbidden(host)) throw new Error('its address is one of the node itself');
}

/** Finds a server by its name, or at the address of its Service, but never on the node itself. */
function outside(
  address: string | undefined,
  isForbidden: (ip: string) => boolean,
  find: LookupFunction,
): LookupFunction {
  const known: LookupFunction =
    address === undefined ? find : (_host, _options, done) => done(null, [{ address, family: isIP(address) }]);
  return (host, options, done) => {
    const refusal = (): Error => new Error(`${host} has only addresses of the node itself`);
    outsideOnly(host, refusal, { isForbidden, find: known }).lookup(host, options, done);
  };
}

/** A proxy that was chosen for one request. */
interface Via {
  url: URL;
  /** Finds the address of the proxy. */
  lookup: LookupFunction;
  headers: Record<string, string[]>;
  isVerified: boolean;
}

interface Destination {
  host: string;
  port: number;
}

/** Connections through a proxy: HTTP (RFC 9110 §9.3.6) and SOCKS 5 (RFC 1928, 1929). */
const portOf = ({ protocol, port }: URL): number =>
  Number(port) || ({ 'https:': 443, 'socks5:': 1080 }[protocol] ?? 80);
const hostOf = ({ hostname }: URL): string => hostname.replace(/^\[|\]$/g, '');

/** Tells whether a list such as `10.0.0.0/8, .example.com, web:8080` names the destination. */
export function isNamed(list: string, { host, port }: Destination): boolean {
  return list.split(',').some((item) => {
    const text = item.trim().toLowerCase();
    if (text === '') return false;
    if (text === '*') return true;
    const [, range = '', prefix] = /^(.+)\/(\d+)$/.exec(text) ?? [];
    if (isIP(range) > 0) {
      if (isIP(host) === 0 || Number(prefix) > (isIPv6(range) ? 128 : 32)) return false;
      const block = new BlockList();
      block.addSubnet(range, Number(prefix), isIPv6(range) ? 'ipv6' : 'ipv4');
      return block.check(host, isIPv6(host) ? 'ipv6' : 'ipv4');
    }
    if (isIP(text) > 0) return text === host;
    const [, name = '', ownPort] = /^\[?(.*?)\]?(?::(\d+))?$/.exec(text) ?? [];
    if (ownPort !== undefined && Number(ownPort) !== port) return false;
    const domain = name.replace(/^\*?\./, '');
    // A domain with a dot before it does not name the host itself.
    return host.endsWith(`.${domain}`) || (host === domain && domain === name);
  });
}

/** The proxy that the environment names for an address. */
function proxyOfEnvironment(url: URL, env: NodeJS.ProcessEnv): { url: string; noProxy: string } | undefined {
  const valueOf = (name: string): string | undefined => env[name.toLowerCase()] || env[name] || undefined;
  const proxy = valueOf(url.protocol === 'https:' ? 'HTTPS_PROXY' : 'HTTP_PROXY');
  if (proxy === undefined) return undefined;
  return { url: proxy.includes('://') ? proxy : `http://${proxy}`, noProxy: valueOf('NO_PROXY') ?? '' };
}

function credentialsOf({ username, password }: URL): { user: string; password: string } | undefined {
  return username === '' ? undefined : { user: decodeURIComponent(username), password: decodeURIComponent(password) };
}

/** The headers for a proxy of HTTP. */
function proxyHeaders({ url, headers }: Via): Record<string, string | string[]> {
  const login = credentialsOf(url);
  if (login === undefined) return { ...headers };
  const text = Buffer.from(`${login.user}:${login.password}`).toString('base64');
  return { ...headers, 'proxy-authorization': `Basic ${text}` };
}

/** Connects to the proxy itself. */
async function connectToProxy({ url, lookup, isVerified }: Via, signal: AbortSignal): Promise<Socket> {
  const place = { host: hostOf(url), port: portOf(url), lookup };
  if (url.protocol !== 'https:') return await opened(connect(place), 'connect', signal);
  return await opened(
    connectSecurely({ ...place, ...trustIn({ serverName: place.host }), rejectUnauthorized: isVerified }),
    'secureConnect',
    signal,
  );
}

/** Opens a connection to the destination through the proxy. @throws Error when the proxy refuses it. */
async function tunnel(via: Via, to: Destination, signal: AbortSignal): Promise<Socket> {
  const socket = await connectToProxy(via, signal);
  try {
    if (via.url.protocol === 'socks5:') await askSocks(socket, to, credentialsOf(via.url));
    else await askHttp(socket, to, { headers: proxyHeaders(via), signal });
    return socket;
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** Begins TLS on a connection. */
function secured(socket: Socket, options: ConnectionOptions, signal: AbortSignal): Promise<Socket> {
  return opened(connectSecurely({ ...options, socket }), 'secureConnect', signal);
}

function opened(socket: Socket, event: 'connect' | 'secureConnect', signal: AbortSignal): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const end = (): void => void socket.destroy(signal.reason as Error);
    signal.addEventListener('abort', end, { once: true });
    socket.once('close', () => signal.removeEventListener('abort', end));
    socket.once(event, () => resolve(socket));
    // The listener stays: an error after the answer was read must not end the process.
    socket.on('error', reject);
  });
}

const hostPort = ({ host, port }: Destination): string => (isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`);

function askHttp(
  socket: Socket,
  to: Destination,
  { headers, signal }: { headers: Record<string, string | string[]>; signal: AbortSignal },
): Promise<void> {
  return new Promise((resolve, reject) => {
    const path = hostPort(to);
    const asked = request({
      ...{ method: 'CONNECT', path, signal, createConnection: () => socket },
      headers: { host: path, ...headers },
    });
    const refused = ({ statusCode }: IncomingMessage): void => reject(new Error(`the proxy answered ${statusCode}`));
    asked.once('connect', (answer) => (answer.statusCode === 200 ? resolve() : refused(answer)));
    asked.once('response', refused);
    asked.once('error', reject);
    asked.end();
  });
}

const VERSION = 5;
const NO_LOGIN = 0;
const WITH_PASSWORD = 2;
const REFUSALS = [
  ...['', 'general failure', 'not allowed by its rules', 'the network is unreachable', 'the host is unreachable'],
  ...['connection refused', 'too many hops', 'it cannot connect', 'unknown type of address'],
];

async function askSocks(
  socket: Socket,
  { host, port }: Destination,
  login: ReturnType<typeof credentialsOf>,
): Promise<void> {
  socket.write(Buffer.from(login === undefined ? [VERSION, 1, NO_LOGIN] : [VERSION, 2, NO_LOGIN, WITH_PASSWORD]));
  const [version, way] = await bytesOf(socket, 2);
  if (version !== VERSION) throw new Error('the proxy does not speak SOCKS 5');
  if (way === WITH_PASSWORD && login !== undefined) {
    const [user, password] = [Buffer.from(login.user), Buffer.from(login.password)];
    socket.write(Buffer.concat([Buffer.from([1, user.length]), user, Buffer.from([password.length]), password]));
    const [, status] = await bytesOf(socket, 2);
    if (status !== 0) throw new Error('the proxy refuses the name or the password');
  } else if (way !== NO_LOGIN) throw new Error('the proxy asks for another way to log in');
  socket.write(Buffer.concat([Buffer.from([VERSION, 1, 0]), addressBytes(host), Buffer.from([port >> 8, port & 255])]));
  const [, reply = 1, , type] = await bytesOf(socket, 4);
  if (reply !== 0) throw new Error(`the proxy cannot connect: ${REFUSALS[reply] ?? `code ${reply}`}`);
  const length = type === 1 ? 4 : type === 4 ? 16 : ((await bytesOf(socket, 1))[0] ?? 0);
  await bytesOf(socket, length + 2);
}

function addressBytes(host: string): Buffer {
  if (isIP(host) === 4) return Buffer.from([1, ...host.split('.').map(Number)]);
  // A name is found by the proxy; most proxies read an IPv6 address as one, too.
  const name = Buffer.from(host);
  return Buffer.concat([Buffer.from([3, name.length]), name]);
}

async function bytesOf(socket: Socket, count: number): Promise<Buffer> {
  for (;;) {
    const found = socket.read(count) as Buffer | null;
    if (found !== null && found.length === count) return found;
    if (socket.readableEnded || socket.destroyed) throw new Error('the proxy closed the connection');
    await new Promise<void>((resolve) => {
      const go = (): void => {
        for (const event of ['readable', 'end', 'close']) socket.off(event, go);
        resolve();
      };
      for (const event of ['readable', 'end', 'close']) socket.once(event, go);
    });
  }
}

// Which hosts a field of a monitor may not name.

/** Tells the same of a host in an address, as far as it can be told without asking for its name. */
export function isLocalHost(host: string): boolean {
  return host === 'localhost' || (isIP(host) > 0 && isLocalAddress(host));
}
