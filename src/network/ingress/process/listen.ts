/** Opens the proxy's ports: 80 and 443 if possible, otherwise the first free pair of high ports. */
import type { Server } from 'node:net';
import { handoverSocketName } from '#src/base/ports/socket-handover.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { bindToAbsentAddress } from '#src/drivers/system/free-bind.ts';

const USUAL = { http: 80, https: 443 };
/**
 * The first pair of high ports to try. The search always starts here, so the ports stay the same after a restart unless
 * another program takes them.
 */
const HIGH = { http: 10_080, https: 10_443 };
const PAIRS_MAX = 50;

export interface OpenProxyPort {
  host: string;
  port: number;
  isSecure: boolean;
  server: Server;
}

export interface IngressPorts {
  http: number;
  https: number;
}

/**
 * File descriptors of listening sockets inherited from the previous proxy, keyed by `handoverSocketName`. An entry is removed
 * when its socket is used.
 */
export type InheritedSockets = Map<string, number>;

/** Opens the HTTP and HTTPS ports and returns their numbers, or undefined if every candidate pair is in use. */
export async function listenOnIngressPorts(
  servers: Record<keyof IngressPorts, Server>,
  host: string,
  inherited?: InheritedSockets,
): Promise<IngressPorts | undefined> {
  for (let i = -1; i < PAIRS_MAX; i += 1) {
    const ports = i < 0 ? USUAL : { http: HIGH.http + i, https: HIGH.https + i };
    if ((await listenOnPort(servers.http, host, ports.http, inherited)) !== undefined) continue;
    if ((await listenOnPort(servers.https, host, ports.https, inherited)) === undefined) return ports;
    await new Promise((resolve) => servers.http.close(resolve));
  }
  return undefined;
}

const REASONS: Readonly<Record<string, string>> = {
  EADDRINUSE: 'another program is using it',
  EACCES: 'the user of this node may not open it',
  EADDRNOTAVAIL: 'this machine does not have the address',
};

/**
 * Makes the server listen on a port. Returns the reason if the port could not be opened. Port 0 means any free port.
 */
export async function listenOnPort(
  server: Server,
  host: string,
  port: number,
  inherited?: InheritedSockets,
): Promise<string | undefined> {
  const fd = inherited?.get(handoverSocketName(host, port));
  inherited?.delete(handoverSocketName(host, port));
  return await new Promise((resolve) => {
    const refused = (error: NodeJS.ErrnoException): void => resolve(REASONS[error.code ?? ''] ?? error.message);
    server.once('error', refused);
    server.listen(fd === undefined ? { host, port } : { fd }, () => {
      server.off('error', refused);
      resolve(undefined);
    });
  });
}

/** Like `listenOnPort`, at an address that this machine need not have. */
export async function listenAtAbsentAddress(
  server: Server,
  host: string,
  port: number,
  inherited: InheritedSockets,
): Promise<string | undefined> {
  try {
    inherited.getOrInsertComputed(handoverSocketName(host, port), () => bindToAbsentAddress('tcp', host, port));
  } catch (error) {
    return errorMessageOf(error);
  }
  return await listenOnPort(server, host, port, inherited);
}
