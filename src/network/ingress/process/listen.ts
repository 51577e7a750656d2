/** Opens the proxy's ports: 80 and 443 if possible, otherwise the first free pair of high ports. */
import type { Server } from 'node:net';
import { socketName } from '#src/base/ports/socket-handover.ts';

const USUAL = { http: 80, https: 443 };
/** The search begins here each time, so the ports stay the same after a restart unless another program takes them. */
const HIGH = { http: 10_080, https: 10_443 };
const PAIRS_MAX = 50;

export interface OpenDoor {
  port: number;
  isSecure: boolean;
  server: Server;
}

export interface Ports {
  http: number;
  https: number;
}

/** The descriptors of sockets that listen already, by `socketName`. One that is used is removed. */
export type Inherited = Map<string, number>;

/** Returns undefined if all ports are taken. */
export async function listen(
  servers: Record<keyof Ports, Server>,
  host: string,
  inherited?: Inherited,
): Promise<Ports | undefined> {
  for (let i = -1; i < PAIRS_MAX; i += 1) {
    const ports = i < 0 ? USUAL : { http: HIGH.http + i, https: HIGH.https + i };
    if ((await open(servers.http, host, ports.http, inherited)) !== undefined) continue;
    if ((await open(servers.https, host, ports.https, inherited)) === undefined) return ports;
    await new Promise((resolve) => servers.http.close(resolve));
  }
  return undefined;
}

const REASONS: Readonly<Record<string, string>> = {
  EADDRINUSE: 'another program is using it',
  EACCES: 'the user of this node may not open it',
  EADDRNOTAVAIL: 'this machine does not have the address',
};

/** Returns the reason if the port could not be opened. Port 0 means any free port. */
export async function open(
  server: Server,
  host: string,
  port: number,
  inherited?: Inherited,
): Promise<string | undefined> {
  const fd = inherited?.get(socketName(host, port));
  inherited?.delete(socketName(host, port));
  return await new Promise((resolve) => {
    const refused = (error: NodeJS.ErrnoException): void => resolve(REASONS[error.code ?? ''] ?? error.message);
    server.once('error', refused);
    server.listen(fd === undefined ? { host, port } : { fd }, () => {
      server.off('error', refused);
      resolve(undefined);
    });
  });
}
