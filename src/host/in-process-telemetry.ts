/**
 * Runs the telemetry of an agent within the agent's own process: a separate process would take half as much memory as the agent has. In
 * return its long work is done in slices. A bug in it stops only telemetry, which then restarts like a crashed process.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { Companions } from '#src/base/ports/companions.ts';
import type { ToTelemetry } from '#src/telemetry/messages.ts';
import { assert, messageOf } from '#src/base/fault.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createTelemetryProcess } from '#src/telemetry/process/process.ts';

export interface Within {
  companions: Companions;
  /** Call it for an exception that nobody has caught. Returns false when telemetry has not caused it. */
  hasFailed: (error: unknown) => boolean;
}

/** `directory` is the node's data directory. */
export function createWithin(directory: string): Within {
  /** Holds, in all work that telemetry has begun, the function that ends it. */
  const owner = new AsyncLocalStorage<(why: string) => void>();
  return {
    hasFailed(error) {
      const end = owner.getStore();
      end?.(messageOf(error));
      return end !== undefined;
    },
    companions: {
      logFile: (name) => join(directory, `${name}.log`),
      folder: (name) => join(directory, name),
      start(command, on, { folder = '' } = {}) {
        assert(command === 'telemetry', `an agent does not run '${command}' within its process`);
        const own = join(directory, folder);
        mkdirSync(own, { recursive: true, mode: 0o700 });
        let isOver = false;
        const telemetry = createTelemetryProcess({
          clock: createClock(),
          directory: own,
          ended: () => undefined,
          // The node's answers are not the work of telemetry.
          send: (message) => setImmediate(() => owner.exit(() => !isOver && on.message(message))),
        });
        const take = (message: object): void =>
          owner.run(fail, () => void telemetry.take(message as ToTelemetry).catch((error) => fail(messageOf(error))));
        function fail(why: string): void {
          if (isOver) return;
          isOver = true;
          take({ type: 'end' });
          owner.exit(() => setImmediate(() => on.ended(why)));
        }
        return {
          send: (message) => void setImmediate(() => !isOver && take(message)),
          end() {
            isOver = true;
            take({ type: 'end' });
          },
        };
      },
    },
  };
}
