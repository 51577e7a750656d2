/** `kontiki controller-process`: runs the controllers of a leader on another core. The leader starts it and speaks with it over a socket of their own. */
import { messageOf } from '#src/base/fault.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createWebKeys } from '#src/drivers/crypto/web-keys.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createPolicies } from '#src/drivers/policies/policies.ts';
import { createRandom } from '#src/drivers/random.ts';
import { spareMemory } from '#src/host/spare-memory.ts';
import type { ToProcess } from '#src/node/controller-process/messages.ts';
import { createControllerProcess } from '#src/node/controller-process/process.ts';
import { UsageError } from '../usage.ts';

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
      webKeys: createWebKeys(),
      policies: createPolicies(),
    },
    send(message) {
      // The server may end at this moment.
      if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
    },
    failed(error) {
      console.error(messageOf(error));
      finished.resolve(1);
    },
  });
  process.on('message', (message) => controllers.take(message as ToProcess));
  // The server has exited or stopped leading. This process follows that, not signals, which a terminal sends to both.
  process.on('disconnect', () => finished.resolve(0));
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => undefined);
  spareMemory();
  const code = await finished.promise;
  controllers.stop();
  process.exit(code);
}
