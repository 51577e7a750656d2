/** Stages and publishes the volumes that this node writes, and keeps the list of their mounts (mounts.ts) up to date. */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { PodFence } from '#src/volumes/fencing/pod-fence.ts';
import type { SharedVolumeManager } from '#src/volumes/shared/shares.ts';
import type { StagedVolume } from './mounts.ts';
import type { PodMountPaths } from './pod-paths.ts';
import type { VolumeProcessServices } from '../services.ts';
import type { VolumeDevices } from '../devices/writer-devices.ts';
import type { VolumeWriters } from '../devices/writers.ts';

export interface VolumeStagingHost extends Pick<
  VolumeProcessServices,
  'kernel' | 'node' | 'records' | 'calls' | 'log' | 'warn'
> {
  writers: Pick<VolumeWriters, 'served'>;
  devices: VolumeDevices;
  podPaths: PodMountPaths;
  fence: Pick<PodFence, 'update'>;
  shares: Pick<SharedVolumeManager, 'isHomePath'>;
}

export class VolumeStaging {
  readonly #host: VolumeStagingHost;

  constructor(host: VolumeStagingHost) {
    this.#host = host;
  }

  async stage(wanted: Omit<StagedVolume, 'published'>, signal?: AbortSignal): Promise<void> {
    await this.#host.calls.run(wanted.id, async () => {
      // The unmount that follows a cancelled call may have overtaken it.
      signal?.throwIfAborted();
      const { id, path } = wanted;
      await this.#host.devices.resume(id);
      const before = this.#host.devices.mounts.of(id);
      const served = this.#host.writers.served.get(id);
      // An inherited device is missing from the list if the previous process failed to save that, as on a full disk.
      const isStaged = before !== undefined && (wanted.type === '' || this.#host.kernel.isMounted(before.path));
      if (served?.device !== undefined && !served.volume.hasEnded && isStaged) return;
      if (served !== undefined) await this.#host.devices.withdraw(id, true);
      await this.#host.devices.serve(wanted, { isUsed: before !== undefined, signal });
      await this.#host.devices.mounts.set({ ...wanted, published: before?.path === path ? before.published : [] });
    });
  }

  async publish(id: string, path: string, isReadOnly: boolean): Promise<void> {
    await this.#host.calls.run(id, async () => {
      const staged = this.#host.devices.mounts.of(id);
      const served = this.#host.writers.served.get(id);
      if (staged === undefined || served?.device === undefined || served.volume.hasEnded)
        throw new KontikiError('VOLUME_UNSTAGED', `the volume ${id} is not staged on this node`, 'later');
      await this.#host.podPaths.bind(staged, served.device, path, isReadOnly);
      const others = staged.published.filter((other) => other.path !== path);
      await this.#host.devices.mounts.set({ ...staged, published: [...others, { path, isReadOnly }] });
      this.#host.fence.update();
    });
  }

  async unpublish(id: string, path: string): Promise<void> {
    await this.#host.calls.run(id, async () => {
      await this.#host.podPaths.unbind(id, path);
      const staged = this.#host.devices.mounts.of(id);
      if (staged !== undefined)
        await this.#host.devices.mounts.set({
          ...staged,
          published: staged.published.filter((other) => other.path !== path),
        });
    });
  }

  async unstage(id: string, path: string): Promise<void> {
    await this.#host.calls.run(id, async () => {
      await this.#host.devices.withdraw(id, false);
      await this.#host.kernel.unmount(path);
      await this.#host.devices.mounts.delete(id);
      // If this fails, the volume is released when it is detached from this node, or by ../devices/upkeep.ts.
      await this.#host.records
        .release(id, this.#host.node())
        .catch((error: unknown) =>
          this.#host.log(`failed to release volume ${id} from this node: ${errorMessageOf(error)}`),
        );
    });
  }

  /** Blocks the Pods' paths of a previous process that was killed. */
  async sealAll(): Promise<void> {
    for (const { id, published } of this.#host.devices.mounts.all)
      for (const { path } of published) await this.#host.podPaths.seal(id, path);
  }

  /** Remounts the volumes of a previous process that was killed. The kubelet restarts their containers. */
  async mountAgain(): Promise<void> {
    // The file servers of shared volumes are skipped, because they restart on the next request for their files.
    const volumes = this.#host.devices.mounts.all.filter(({ path }) => !this.#host.shares.isHomePath(path));
    const mount = ({ id }: StagedVolume): Promise<void> =>
      this.#host.calls
        .run(id, async () => {
          // The kubelet may have unstaged the volume meanwhile.
          const staged = this.#host.devices.mounts.of(id);
          if (staged === undefined || this.#host.writers.served.has(id)) return;
          await this.#host.devices.serve(staged, { isUsed: true });
          const loop = this.#host.writers.served.get(staged.id)!.device!;
          this.#host.fence.update();
          for (const { path, isReadOnly } of staged.published) {
            await this.#host.podPaths.seal(id, path);
            await this.#host.podPaths.bind(staged, loop, path, isReadOnly);
          }
        })
        .catch((error: unknown) => this.#host.log(`failed to remount volume ${id}: ${errorMessageOf(error)}`));
    // A volume whose copies do not respond must not delay the others.
    await Promise.all(volumes.map(mount));
  }

  /** Flushes the Pods' remaining data, and unmounts everything. */
  async endAll(): Promise<void> {
    const end = async (id: string): Promise<void> => {
      await this.#host.devices
        .syncFiles(id)
        .catch((error: unknown) => this.#host.log(`failed to sync volume ${id}: ${errorMessageOf(error)}`));
      await this.#host.calls
        .run(id, () => this.#host.devices.withdraw(id, true))
        .catch((error: unknown) =>
          this.#host.warn(`failed to unmount volume ${id} at shutdown: ${errorMessageOf(error)}`),
        );
    };
    await Promise.all([...this.#host.writers.served.keys()].map(end));
  }
}
