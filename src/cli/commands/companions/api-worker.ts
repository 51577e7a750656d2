/**
 * `kontiki api-worker`: serves a server's API on another CPU core. The server starts this process and communicates with
 * it over a private socket.
 */
import type { AcceptedConnection } from '#src/base/ports/http.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createJwtSignatureVerifier } from '#src/drivers/crypto/web-keys.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createUnixSocketForwarder } from '#src/drivers/http/unix-socket-forward.ts';
import { createRandom } from '#src/drivers/random.ts';
import { startIdleGc } from '#src/host/idle-gc.ts';
import { createApiWorker, type ToApiWorker } from '#src/node/api-workers/worker.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { UsageError } from '../../usage.ts';

export async function apiWorkerCommand(): Promise<number> {
  if (!process.connected) throw new UsageError('servers start this command themselves; set api.workers instead');
  const finished = Promise.withResolvers<number>();
  const worker = createApiWorker({
    ports: {
      clock: createClock(),
      random: createRandom(),
      crypto: createCrypto(),
      http: createHttp(),
      jwtVerifier: createJwtSignatureVerifier(),
    },
    passage: createUnixSocketForwarder(),
    send(message) {
      // Ignore send errors, because the server may be exiting.
      if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
    },
    failed(error) {
      console.error(errorMessageOf(error));
      finished.resolve(1);
    },
  });
  process.on('message', (message, connection) =>
    worker.take(message as ToApiWorker, connection as AcceptedConnection | undefined),
  );
  // Exit when the server disconnects. Signals are ignored, because a terminal sends them to both processes.
  process.on('disconnect', () => void worker.stop().then(() => finished.resolve(0)));
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => undefined);
  startIdleGc();
  process.exit(await finished.promise);
}
