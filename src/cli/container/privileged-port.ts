/**
 * Opens a port below 1024 on the computer, from inside the nodes' container. The user's forwarder may not, and most load
 * balancers have port 80. A socket stays in the network namespace of its creation, so a short program creates it in the
 * forwarder's namespace, and hands it over.
 */
import { spawn } from 'node:child_process';
import { Socket as UdpSocket } from 'node:dgram';
import { readlinkSync } from 'node:fs';
import { connect, type Server } from 'node:net';
import { pipeline } from 'node:stream';
import { assert } from '#src/base/errors.ts';
import { openSocketFlow, relayDatagrams } from './datagram-flows.ts';
import type { PortForward } from './port-forward.ts';

const OPEN_MS = 20_000;
export const FORWARDED_CONNECTIONS_MAX = 4096;

const LISTEN_PROGRAM = `
const [protocol, host, port] = process.argv.slice(1);
const socket = protocol === 'TCP'
  ? require('node:net').createServer().listen(Number(port), host)
  : require('node:dgram').createSocket('udp4').bind(Number(port), host);
socket.on('listening', () => process.send('', socket)).on('error', ({ message }) => process.send(message));
process.on('disconnect', () => process.exit());
`;

/** A process on the computer, with the target of its link /proc/PID/ns/net. */
export interface NetworkNamespaceOwner {
  pid: number;
  namespace: string;
}

/** Forwards the port until the returned function is called. Rejects with the reason if it cannot be opened. */
export async function forwardPrivilegedPort(
  { protocol, from, to }: PortForward,
  { pid, namespace }: NetworkNamespaceOwner,
): Promise<() => void> {
  assert(from.host.startsWith('127.'), `${from.host} would let other computers in`);
  const path = `/proc/${pid}/ns/net`;
  if (readlinkSync(path) !== namespace) throw new Error("the engine does not see this computer's processes");
  const socket = await createSocketIn(path, [protocol, from.host, String(from.port)]);
  if (socket instanceof UdpSocket) relayDatagrams(socket, (events) => openSocketFlow(to, events));
  else {
    socket.maxConnections = FORWARDED_CONNECTIONS_MAX;
    socket.on('error', () => undefined); // A failed accept affects only one client.
    socket.on('connection', (client) => {
      client.allowHalfOpen = true;
      const server = connect({ ...to, allowHalfOpen: true, noDelay: true });
      // An error destroys both sockets, which is all that the two sides can be told.
      pipeline(client.setNoDelay(), server, client, () => undefined);
    });
  }
  return () => void socket.close();
}

function createSocketIn(namespacePath: string, args: string[]): Promise<Server | UdpSocket> {
  const child = spawn('nsenter', [`--net=${namespacePath}`, process.execPath, '-e', LISTEN_PROGRAM, ...args], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    timeout: OPEN_MS,
  });
  return new Promise((resolve, reject) => {
    child
      .once('error', reject)
      .once('exit', () => reject(new Error("the engine may not enter this computer's network")));
    child.once('message', (error: string, socket: Server | UdpSocket | undefined) => {
      child.disconnect();
      if (socket === undefined) reject(new Error(error));
      else resolve(socket);
    });
  });
}
