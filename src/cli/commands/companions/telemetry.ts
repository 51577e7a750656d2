/**
 * `kontiki telemetry`: stores one node's metrics and logs. The node starts this process and communicates with it over a
 * private socket. The command has its own file because every node starts it, and sharing another command's module would
 * also load the agent's code.
 */
import { createClock } from '#src/drivers/clock.ts';
import { connectToParent } from '#src/drivers/confinement/channel.ts';
import { startIdleGc } from '#src/host/idle-gc.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { MessageToTelemetry } from '#src/telemetry/messages.ts';
import { createTelemetryProcess } from '#src/telemetry/process/process.ts';
import { UsageError } from '../../usage.ts';

export async function telemetryCommand(): Promise<number> {
  const node = connectToParent();
  if (node === undefined) throw new UsageError('nodes start this command themselves');
  const finished = Promise.withResolvers<number>();
  const telemetry = createTelemetryProcess({
    clock: createClock(),
    directory: process.cwd(),
    send: (message) => node.send(message),
    ended: () => finished.resolve(0),
  });
  const fail = (error: unknown): void => {
    console.error(errorMessageOf(error));
    finished.resolve(1);
  };
  node.listen({
    message: (message) => void telemetry.take(message as MessageToTelemetry).catch(fail),
    disconnect: () => void telemetry.take({ type: 'end' }).catch(fail),
  });
  // The process ends when the node disconnects. Signals are ignored, because a terminal sends them to both processes.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => undefined);
  startIdleGc();
  process.exit(await finished.promise);
}
