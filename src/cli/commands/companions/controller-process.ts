/**
 * `kontiki controller-process`: runs the leader's controllers on another CPU core. The leader starts this process and
 * communicates with it over a private socket.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createJwtSignatureVerifier } from '#src/drivers/crypto/web-keys.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createUserPolicyRunner } from '#src/drivers/policies/policies.ts';
import { createRandom } from '#src/drivers/random.ts';
import { startIdleGc } from '#src/host/idle-gc.ts';
import type { ToControllerProcess } from '#src/node/controller-process/messages.ts';
import { createControllerProcess } from '#src/node/controller-process/process.ts';
import { UsageError } from '../../usage.ts';

export async function controllerProcessCommand(): Promise<number> {
  if (!process.connected)
    throw new UsageError('the leader starts this command itself; set controllers.process instead');
  const finished = Promise.withResolvers<number>();
  const controllers = createControllerProcess({
    ports: {
      clock: createClock(),
      random: createRandom(),
      crypto: createCrypto(),
      http: createHttp(),
      jwtVerifier: createJwtSignatureVerifier(),
      policies: createUserPolicyRunner(),
    },
    send(message) {
      // Ignore send errors, because the server may be exiting.
      if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
    },
    failed(error) {
      console.error(errorMessageOf(error));
      finished.resolve(1);
    },
  });
  process.on('message', (message) => controllers.take(message as ToControllerProcess));
  // Exit when the server disconnects, because it exited or lost leadership. Signals are ignored, because a terminal
  // sends them to both processes.
  process.on('disconnect', () => finished.resolve(0));
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => undefined);
  startIdleGc();
  const code = await finished.promise;
  controllers.stop();
  process.exit(code);
}
