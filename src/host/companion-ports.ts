/** The ports with which a node on a real machine runs its companion processes. */
import { resolve } from 'node:path';
import type { Log } from '#src/base/ports/log.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import { createHelperProcesses } from '#src/drivers/companions.ts';
import { isRootWithOtherUsers } from '#src/drivers/confinement/confinement.ts';
import { createMachineFiles } from '#src/telemetry/logs/files/folder.ts';

export const createCompanionPorts = (data: string, log: Log): Pick<Ports, 'companions' | 'machineFiles'> => ({
  companions: createHelperProcesses({ directory: resolve(data), problems: log.problems }),
  machineFiles: isRootWithOtherUsers() ? createMachineFiles(resolve(data, 'logs'), unrefClock) : undefined,
});
