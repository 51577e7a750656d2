/**
 * `kontiki telemetry`: keeps metrics and logs of one node. Its node starts it and speaks with it over a socket of their own. It has a file of
 * its own, since each node starts this process, and with the module of another command it would load an agent, too.
 */
import { createClock } from '#src/drivers/clock.ts';
import { spareMemory } from '#src/host/spare-memory.ts';
import { messageOf } from '#src/base/fault.ts';
import type { ToTelemetry } from '#src/telemetry/messages.ts';
import { createTelemetryProcess } from '#src/telemetry/process/process.ts';
import { UsageError } from '../usage.ts';

export async function telemetryCommand(): Promise<number> {
  if (!process.connected) throw new UsageError('nodes start this command themselves');
  const finished = Promise.withResolvers<number>();
  const telemetry = createTelemetryProcess({
    clock: createClock(),
    directory: process.cwd(),
    send(message) {
      if (process.connected) process.send?.(message);
    },
    ended: () => finished.resolve(0),
  });
  const fail = (error: unknown): void => {
    console.error(messageOf(error));
    finished.resolve(1);
  };
  process.on('message', (message) => void telemetry.take(message as ToTelemetry).catch(fail));
  // The node has exited. This process follows that, not signals, which a terminal sends to both.
  process.on('disconnect', () => void telemetry.take({ type: 'end' }).catch(fail));
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => undefined);
  spareMemory();
  process.exit(await finished.promise);
}
