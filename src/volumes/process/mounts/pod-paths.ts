/** The paths at which Pods find their volumes: binds and unbinds them, and reports what goes wrong (mount-points.ts). */
import { join } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { StagedVolume } from './mounts.ts';
import type { VolumeProcessServices } from '../services.ts';

type Host = Pick<VolumeProcessServices, 'kernel' | 'folder' | 'problems' | 'log' | 'warn'>;

export class PodMountPaths {
  readonly #host: Host;

  constructor(host: Host) {
    this.#host = host;
  }

  async bind({ path, type }: StagedVolume, loop: string, target: string, isReadOnly: boolean): Promise<void> {
    await this.#host.kernel.bind(type === '' ? loop : path, target, { isReadOnly, isFile: type === '' });
    this.#host.problems.ended('mountPoints', target);
  }

  async unbind(id: string, path: string): Promise<void> {
    const kept = await this.#host.kernel.unbind(path, join(this.#host.folder, 'left-over', id));
    this.#host.problems.ended('mountPoints', path);
    this.#reportLeftOver(id, kept);
  }

  /**
   * Unmounts and blocks a Pod's mount path. A path that cannot be blocked is reported as a node problem. The volume is
   * withdrawn anyway, unless it is still mounted there.
   */
  async seal(id: string, path: string): Promise<void> {
    try {
      this.#reportLeftOver(id, await this.#host.kernel.seal(path, join(this.#host.folder, 'left-over', id)));
      this.#host.problems.ended('mountPoints', path);
    } catch (error) {
      this.#host.log(`failed to block writes to the mount point ${path}: ${errorMessageOf(error)}`);
      this.#host.problems.failed('mountPoints', path, errorMessageOf(error));
      if (this.#host.kernel.isMounted(path)) throw error;
    }
  }

  #reportLeftOver(id: string, kept: string | undefined): void {
    if (kept === undefined) return;
    this.#host.warn(
      `found files that were written to the mount point of volume ${id} while it was unmounted; they are kept in ${kept}`,
    );
  }
}
