/** The node's own sockets in the folder that it shares with its plug-ins. */
import { chmod, mkdir, readdir, rm } from 'node:fs/promises';
import { createServer, type Socket } from 'node:net';
import { dirname, join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { PluginMethodHandlers } from '#src/base/ports/plugins.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { shortenSocketPath } from './socket-path.ts';

const NOT_SERVED: ExpiringProblemKind = {
  part: 'plugins',
  effect: 'Device plug-ins cannot register on this node.',
  remedy: 'Remove the cause and restart the node.',
  afterMs: 0,
  expiresMs: Infinity,
};

/** The maximum number of concurrent connections, which is more than real plug-ins need. */
const CONNECTIONS_MAX = 256;

/**
 * Listens on a socket until the returned function is called. If the socket cannot be opened, the failure is logged and
 * the node continues without it.
 */
export function listenForPlugins(
  path: string,
  { answers, log }: { answers: PluginMethodHandlers; log: Log },
): () => void {
  const open = new Set<Socket>();
  /** The gRPC module is loaded only when needed: that takes time, and most hosts have no plug-in. */
  let take: Promise<(socket: Socket) => void> | undefined;
  let isStopped = false;
  const server = createServer((socket) => {
    open.add(socket);
    socket.on('close', () => open.delete(socket));
    socket.on('error', () => socket.destroy());
    take ??= import('./grpc-server.ts').then(({ createPluginGrpcServer }) => createPluginGrpcServer(answers));
    take.then(
      (accept) => accept(socket),
      (error: unknown) => {
        log.error('failed to start the gRPC server for kubelet plug-ins', { error: errorMessageOf(error) }, NOT_SERVED);
        socket.destroy();
      },
    );
  });
  server.maxConnections = CONNECTIONS_MAX;
  server.unref();

  const begin = async (): Promise<void> => {
    const folder = dirname(path);
    await mkdir(folder, { recursive: true, mode: 0o755 });
    // All sockets in the folder are removed, because plug-ins register again when this socket is recreated or their own
    // disappears.
    const entries = await readdir(folder, { withFileTypes: true });
    for (const entry of entries) if (entry.isSocket()) await rm(join(folder, entry.name), { force: true });
    const address = await shortenSocketPath(path);
    if (isStopped) return;
    await new Promise<void>((resolve, reject) => server.once('error', reject).listen(address, resolve));
    await chmod(path, 0o600);
  };
  const begun = begin().catch((error: unknown) =>
    log.warn('failed to open the device plug-in socket', { socket: path, error: errorMessageOf(error) }, NOT_SERVED),
  );
  return () => {
    isStopped = true;
    for (const socket of open) socket.destroy();
    void begun.then(() => server.close());
  };
}
