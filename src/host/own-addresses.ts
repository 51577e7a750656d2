/** Checks that a node can listen on its addresses, and says what to change if it cannot. */
import { createServer } from 'node:net';
import { KontikiError } from '#src/base/errors.ts';

/** Tries to listen on an address. Returns the errno if that fails, or undefined if the port is free. */
export function probeListenError(host: string, port: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', (error: NodeJS.ErrnoException) => resolve(error.code ?? error.message));
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(undefined)));
  });
}

/**
 * Checks the node's addresses before it asks to join, because a node that cannot listen would become a member that
 * never responds.
 * @throws CLI_ADDRESS, CLI_PORT_TAKEN, CLI_PORT_FORBIDDEN.
 */
export async function requireListenableAddresses(
  places: readonly { host: string; port: number; use: string; flag: string }[],
): Promise<void> {
  for (const { host, port, use, flag } of places) {
    const trouble = await probeListenError(host, port);
    if (trouble === undefined) continue;
    const where = `${host}:${port} (${use})`;
    const [code, why] =
      trouble === 'EADDRNOTAVAIL'
        ? ['CLI_ADDRESS', `this machine does not have that address; give --host one that 'ip address' shows`]
        : trouble === 'EADDRINUSE'
          ? ['CLI_PORT_TAKEN', `another process is using it; stop that one, or choose another port with ${flag}`]
          : trouble === 'EACCES'
            ? ['CLI_PORT_FORBIDDEN', `it needs privileges; choose a port of 1024 or above with ${flag}`]
            : ['CLI_ADDRESS', `nothing can listen there (${trouble})`];
    throw new KontikiError(
      code,
      `this node did not ask to join, since it could not listen on ${where}: ${why}`,
      'later',
    );
  }
}
