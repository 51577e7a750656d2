/** The kubelet's calls that mount and grow volumes. Each goes to the shared volumes, or to those that this node writes. */
import { KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { PodFence } from '#src/volumes/fencing/pod-fence.ts';
import type { SharedVolumes } from '../machine.ts';
import type { StagedVolume } from './mounts.ts';
import type { VolumeProcessServices } from '../services.ts';
import type { VolumeStaging } from './staging.ts';
import { VOLUME_SERVE_TIMEOUT_MS, type VolumeDevices } from '../devices/writer-devices.ts';

export interface VolumeMountCallsHost extends Pick<VolumeProcessServices, 'clock' | 'records' | 'calls' | 'problems'> {
  staging: VolumeStaging;
  devices: Pick<VolumeDevices, 'grow'>;
  shares: SharedVolumes;
  fence: Pick<PodFence, 'killPodAt'>;
}

export class VolumeMountCalls {
  readonly #host: VolumeMountCallsHost;

  constructor(host: VolumeMountCallsHost) {
    this.#host = host;
  }

  /** Mounts a volume's file system, formatting a new volume first. `signal` ends the wait for other nodes. */
  async stage(wanted: Omit<StagedVolume, 'published'>, signal?: AbortSignal): Promise<void> {
    if ((await this.#host.records.record(wanted.id)).shared === true)
      await this.#host.calls.run(`${wanted.id}/files`, () => this.#host.shares.stage(wanted, signal));
    else await this.#host.staging.stage(wanted, signal);
  }

  async publish(id: string, path: string, isReadOnly: boolean): Promise<void> {
    if (this.#host.shares.has(id)) {
      await this.#host.calls.run(`${id}/files`, () => this.#host.shares.publish(id, path, isReadOnly));
      this.#host.problems.ended('mountPoints', path);
    } else await this.#host.staging.publish(id, path, isReadOnly);
  }

  async unpublish(id: string, path: string): Promise<void> {
    this.#host.fence.killPodAt(path);
    if (this.#host.shares.has(id)) {
      await this.#host.calls.run(`${id}/files`, () => this.#host.shares.unpublish(id, path));
    } else await this.#host.staging.unpublish(id, path);
  }

  async unstage(id: string, path: string): Promise<void> {
    // The shared volume's file server keeps running while other nodes use the files.
    if (this.#host.shares.has(id)) await this.#host.calls.run(`${id}/files`, () => this.#host.shares.unstage(id, path));
    else await this.#host.staging.unstage(id, path);
  }

  async expand(id: string, bytes: number): Promise<number> {
    return await this.#host.calls.run(id, async () => {
      const until = this.#host.clock.monotonicMs() + VOLUME_SERVE_TIMEOUT_MS;
      // The shared volume's file server may be on another node, which grows the volume as soon as the size in the
      // volume record changes.
      if (this.#host.shares.has(id)) await this.#host.records.ask({ record: id });
      while ((this.#host.records.get(id)?.bytes ?? 0) < bytes) {
        if (this.#host.clock.monotonicMs() > until)
          throw new KontikiError('VOLUME_SMALL', `the volume ${id} has not grown yet`, 'later');
        await Promise.race([this.#host.records.nextRecord, pause(this.#host.clock, 1000)]);
      }
      const wanted = this.#host.records.get(id)!.bytes;
      await this.#host.devices.grow(id, wanted);
      return wanted;
    });
  }
}
