/**
 * Runs the telemetry of an agent that is not root inside the agent's own process. A separate one would use 50% more
 * memory, and have the same rights. To keep the agent responsive, long work is split into time slices. A bug in telemetry stops only telemetry, which then
 * restarts like a crashed process.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import type { MessageToTelemetry } from '#src/telemetry/messages.ts';
import { assert, errorMessageOf } from '#src/base/errors.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createTelemetryProcess } from '#src/telemetry/process/process.ts';

export interface InProcessTelemetry {
  companions: HelperProcesses;
  /** Call this for an uncaught exception. Returns false if telemetry did not cause it. */
  hasFailed: (error: unknown) => boolean;
}

/** Creates the telemetry that runs inside an agent's process. `directory` is the node's data directory. */
export function createInProcessTelemetry(directory: string): InProcessTelemetry {
  /** The async context of all work that telemetry has started. It holds the function that stops telemetry. */
  const owner = new AsyncLocalStorage<(why: string) => void>();
  return {
    hasFailed(error) {
      const end = owner.getStore();
      end?.(errorMessageOf(error));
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
          // The node handles the message outside telemetry's async context, because that is not telemetry's work.
          send: (message) => setImmediate(() => owner.exit(() => !isOver && on.message(message))),
        });
        const take = (message: object): void =>
          owner.run(
            fail,
            () => void telemetry.take(message as MessageToTelemetry).catch((error) => fail(errorMessageOf(error))),
          );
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
