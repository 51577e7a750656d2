/** emptyDir volumes in memory: one tmpfs per volume, shared by the Pod's containers. Needs root. */
import { readFileSync } from 'node:fs';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { findProgram, runSystemCommand } from '../system/commands.ts';
import { containerEngineSeesMounts } from '../system/node-container.ts';

const NO_TMPFS: ExpiringProblemKind = {
  part: 'volumes',
  effect: 'An emptyDir of medium Memory is stored on disk.',
  afterMs: 0,
  expiresMs: 3_600_000,
};

export interface MemoryVolumes {
  /** Mounts a tmpfs. If that fails, the volume stays on disk, and the log says so. Idempotent. */
  mount(path: string, sizeBytes: number | undefined): Promise<void>;
  unmountBelow(directory: string): Promise<void>;
}

/** The mount points below a directory, in the order in which they were mounted. */
export function listMountsBelow(directory: string): string[] {
  if (process.platform !== 'linux') return [];
  return readFileSync('/proc/self/mountinfo', 'utf8')
    .split('\n')
    .flatMap((line) => line.split(' ')[4]?.replaceAll('\\040', ' ') ?? [])
    .filter((path) => path === directory || path.startsWith(`${directory}/`));
}

export function createMemoryVolumes(log: Log): MemoryVolumes {
  return {
    async mount(path, sizeBytes) {
      if (listMountsBelow(path).length > 0) return;
      const mount = findProgram('mount');
      const size = sizeBytes === undefined ? [] : [`size=${sizeBytes}`];
      try {
        if (!containerEngineSeesMounts()) throw new Error("the engine does not see the mounts of the nodes' container");
        await runSystemCommand(mount ?? 'mount', [
          '-t',
          'tmpfs',
          '-o',
          ['mode=1777', ...size].join(','),
          'tmpfs',
          path,
        ]);
      } catch (error) {
        log.warn(
          'failed to mount tmpfs for an emptyDir with medium Memory; using the disk',
          { error: errorMessageOf(error) },
          NO_TMPFS,
        );
      }
    },
    async unmountBelow(directory) {
      for (const path of listMountsBelow(directory).toReversed())
        await runSystemCommand(findProgram('umount') ?? 'umount', ['-l', path]);
    },
  };
}
