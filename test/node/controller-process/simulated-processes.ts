/**
 * Runs the real controller process in virtual time. It has its own clock, and messages reach it copied, in order and
 * with a delay.
 */
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import type { SimNodeClock, SimWorld } from '#src/sim/clock.ts';
import type { SimClusterOptions } from '#src/sim/cluster.ts';
import type { ToControllerProcess } from '#src/node/controller-process/messages.ts';
import { createControllerProcess } from '#src/node/controller-process/process.ts';

const MESSAGE_MS = 0.2;

export interface SimulatedProcess {
  node: string;
  clock: SimNodeClock;
  /** Whether the server has asked the process to exit. A hung process does not notice. */
  isEnded: boolean;
  kill(): void;
}

/** `startMs` is how long a process takes until it handles its first message. */
export function simulatedProcesses(
  world: () => SimWorld,
  startMs = 0,
): {
  started: SimulatedProcess[];
  companionsOf: NonNullable<SimClusterOptions['companionsOf']>;
} {
  const started: SimulatedProcess[] = [];
  const companionsOf: NonNullable<SimClusterOptions['companionsOf']> = (node, ports): HelperProcesses => ({
    logFile: (name) => name,
    folder: (name) => name,
    start(command, on) {
      if (command !== 'controller-process') throw new Error(`'${command}' is not simulated`);
      const clock = world().clock();
      const deliver = (to: SimNodeClock, fire: () => void): void => void world().after(MESSAGE_MS, () => to.run(fire));
      const end = (why: string): void => {
        clock.revoke();
        if (!process.isEnded) deliver(ports.clock, () => on.ended(why));
      };
      const process: SimulatedProcess = { node, clock, isEnded: false, kill: () => end('it ended with SIGKILL') };
      const controllers = createControllerProcess({
        ports: { ...ports, clock },
        send(message) {
          const copy = structuredClone(message);
          if (!clock.revoked) deliver(ports.clock, () => on.message(copy));
        },
        failed: (error) => end(String(error)),
      });
      started.push(process);
      if (startMs > 0) {
        clock.pause();
        world().after(startMs, () => clock.resume());
      }
      return {
        send(message) {
          const copy = structuredClone(message) as ToControllerProcess;
          deliver(clock, () => controllers.take(copy));
        },
        end() {
          process.isEnded = true;
          if (!clock.paused) clock.revoke();
        },
      };
    },
  });
  return { started, companionsOf };
}
