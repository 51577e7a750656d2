/** Connections through a proxy: HTTP (RFC 9110 §9.3.6) and SOCKS 5 (RFC 1928, 1929). */
import { type IncomingMessage, request } from 'node:http';
import { connect, isIP, isIPv6, type LookupFunction, type Socket } from 'node:net';
import { connect as connectSecurely, type ConnectionOptions } from 'node:tls';
import { tlsTrustOptions } from '../trust.ts';

/** A proxy that was chosen for one request. */
export interface ProxyEndpoint {
  url: URL;
  /** Resolves the proxy's host name. */
  lookup?: LookupFunction | undefined;
  headers: Record<string, string[]>;
  isVerified: boolean;
}

export interface EgressDestination {
  host: string;
  port: number;
}

export const urlPortOrDefault = ({ protocol, port }: URL): number =>
  Number(port) || ({ 'https:': 443, 'socks5:': 1080 }[protocol] ?? 80);
export const unbracketedUrlHost = ({ hostname }: URL): string => hostname.replace(/^\[|\]$/g, '');

function credentialsOf({ username, password }: URL): { user: string; password: string } | undefined {
  return username === '' ? undefined : { user: decodeURIComponent(username), password: decodeURIComponent(password) };
}

/** The headers to send to an HTTP proxy, including its credentials. */
export function proxyHeaders({ url, headers }: ProxyEndpoint): Record<string, string | string[]> {
  const login = credentialsOf(url);
  if (login === undefined) return { ...headers };
  const text = Buffer.from(`${login.user}:${login.password}`).toString('base64');
  return { ...headers, 'proxy-authorization': `Basic ${text}` };
}

/** Connects to the proxy itself. */
export async function connectToProxy({ url, lookup, isVerified }: ProxyEndpoint, signal: AbortSignal): Promise<Socket> {
  const place = { host: unbracketedUrlHost(url), port: urlPortOrDefault(url), lookup };
  if (url.protocol !== 'https:') return await awaitSocketConnected(connect(place), 'connect', signal);
  return await awaitSocketConnected(
    connectSecurely({ ...place, ...tlsTrustOptions({ serverName: place.host }), rejectUnauthorized: isVerified }),
    'secureConnect',
    signal,
  );
}

/** Opens a connection to the destination through the proxy. @throws Error when the proxy refuses it. */
export async function openProxyTunnel(via: ProxyEndpoint, to: EgressDestination, signal: AbortSignal): Promise<Socket> {
  const socket = await connectToProxy(via, signal);
  try {
    if (via.url.protocol === 'socks5:') await requestSocksTunnel(socket, to, credentialsOf(via.url));
    else await requestHttpTunnel(socket, to, { headers: proxyHeaders(via), signal });
    return socket;
  } catch (error) {
    socket.destroy();
    throw error;
  }
}

/** Starts TLS on an open connection. */
export function startClientTls(socket: Socket, options: ConnectionOptions, signal: AbortSignal): Promise<Socket> {
  return awaitSocketConnected(connectSecurely({ ...options, socket }), 'secureConnect', signal);
}

/** Resolves when the socket is connected. Aborting the signal destroys the socket, even after it has connected. */
export function awaitSocketConnected(
  socket: Socket,
  event: 'connect' | 'secureConnect',
  signal: AbortSignal,
): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const end = (): void => void socket.destroy(signal.reason as Error);
    if (signal.aborted) end();
    signal.addEventListener('abort', end, { once: true });
    socket.once('close', () => signal.removeEventListener('abort', end));
    socket.once(event, () => resolve(socket));
    // This listener is never removed, so that a later socket error cannot crash the process.
    socket.on('error', reject);
  });
}

const hostPort = ({ host, port }: EgressDestination): string =>
  isIPv6(host) ? `[${host}]:${port}` : `${host}:${port}`;

function requestHttpTunnel(
  socket: Socket,
  to: EgressDestination,
  { headers, signal }: { headers: Record<string, string | string[]>; signal: AbortSignal },
): Promise<void> {
  return new Promise((resolve, reject) => {
    const path = hostPort(to);
    const asked = request({
      method: 'CONNECT',
      path,
      signal,
      createConnection: () => socket,
      headers: { host: path, ...headers },
    });
    const refused = ({ statusCode }: IncomingMessage): void => reject(new Error(`the proxy answered ${statusCode}`));
    asked.once('connect', (answer, _socket, head) => {
      if (answer.statusCode !== 200) return refused(answer);
      // A mail server speaks first, so its greeting may arrive together with the proxy's response.
      if (head.length > 0) socket.unshift(head);
      resolve();
    });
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

async function requestSocksTunnel(
  socket: Socket,
  { host, port }: EgressDestination,
  login: ReturnType<typeof credentialsOf>,
): Promise<void> {
  socket.write(Buffer.from(login === undefined ? [VERSION, 1, NO_LOGIN] : [VERSION, 2, NO_LOGIN, WITH_PASSWORD]));
  const [version, way] = await bytesOf(socket, 2);
  if (version !== VERSION) throw new Error('the proxy does not speak SOCKS 5');
  if (way === WITH_PASSWORD && login !== undefined) {
    const user = Buffer.from(login.user);
    const password = Buffer.from(login.password);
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
  // Names are resolved by the proxy. An IPv6 address is sent as a name too, which most proxies accept.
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
