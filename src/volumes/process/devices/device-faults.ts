/**
 * The injected faults of the volumes that this node writes. The node begins and ends each; one whose node does not end
 * it expires.
 * Read next: faulty-device.ts (what a device does), src/node/faults/pod-fault.ts (the caller).
 */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { DeviceFault, DeviceFaultCounts, DeviceFaultRequest } from '#src/base/pod-faults.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import { type FaultyDevice, makeDeviceFaulty } from './faulty-device.ts';
import type { VolumeProcessServices } from '../services.ts';
import type { VolumeDevices } from './writer-devices.ts';
import type { VolumeWriters, WrittenVolume } from './writers.ts';

/** How long after its planned end a fault expires. */
const EXPIRY_MS = 20_000;

interface Host extends Pick<VolumeProcessServices, 'clock' | 'calls' | 'log'> {
  writers: Pick<VolumeWriters, 'served'>;
  devices: Pick<VolumeDevices, 'mounts' | 'withdraw'>;
}

interface ActiveFault {
  kind: DeviceFault['kind'];
  expiry: Timer;
  devices: { served: WrittenVolume; device: FaultyDevice }[];
}

export class VolumeDeviceFaults {
  readonly #host: Host;
  readonly #active = new Map<string, ActiveFault>();

  constructor(host: Host) {
    this.#host = host;
  }

  /** @throws VOLUME_FAULT if a volume is not mounted here or has a fault already, or if the fault has expired. */
  async answer(request: DeviceFaultRequest): Promise<unknown> {
    if ('end' in request) return await this.#end(request.end.id);
    if ('begin' in request) return this.#begin(request.begin);
    return request.paths.map((id) => this.#mounted(id).path);
  }

  /** Returns a volume's writer, and the path of its file system, which is '' for a raw block volume. */
  #mounted(id: string): { served: WrittenVolume; path: string } {
    const served = this.#host.writers.served.get(id);
    const staged = this.#host.devices.mounts.of(id);
    if (served?.device === undefined || served.volume.hasEnded || staged === undefined)
      throw new KontikiError('VOLUME_FAULT', `the volume ${id} is not mounted`, 'never');
    if ([...this.#active.values()].some(({ devices }) => devices.some((one) => one.served === served)))
      throw new KontikiError('VOLUME_FAULT', `the volume ${id} has a fault already`, 'never');
    return { served, path: staged.type === '' ? '' : staged.path };
  }

  #begin(fault: DeviceFault): void {
    const { clock, log } = this.#host;
    // All devices change in one turn of the event loop, so the claims of a Pod lose power at the same moment.
    const devices = fault.volumes
      .map((id) => this.#mounted(id))
      .map(({ served }) => ({ served, device: makeDeviceFaulty(served.volume, fault, clock) }));
    const expiry = clock.after(fault.forMs + EXPIRY_MS, () => {
      this.#end(fault.id).catch((error: unknown) => log(`failed to end an injected fault: ${errorMessageOf(error)}`));
    });
    this.#active.set(fault.id, { kind: fault.kind, expiry, devices });
  }

  /** Ends a fault, and returns its counts by volume. */
  async #end(id: string): Promise<Record<string, DeviceFaultCounts>> {
    const fault = this.#active.get(id);
    if (fault === undefined) throw new KontikiError('VOLUME_FAULT', 'the fault of the disk has ended early', 'never');
    this.#active.delete(id);
    fault.expiry.cancel();
    const ending = fault.devices.map(async ({ served, device }) => {
      try {
        return [served.volume.id, await device.end()] as const;
      } finally {
        await this.#recover(fault.kind, served);
      }
    });
    return Object.fromEntries(await Promise.all(ending));
  }

  /** Unmounts a file system that cannot go on. The kubelet mounts it again (src/kubelet/pod/mount-watch.ts). */
  async #recover(kind: DeviceFault['kind'], served: WrittenVolume): Promise<void> {
    const { calls, writers, devices } = this.#host;
    const { id } = served.volume;
    // upkeep.ts finds out whether the file system has survived the errors.
    if (kind === 'disk-errors') served.isUnprobed = true;
    if (kind !== 'power') return;
    await calls.run(id, async () => {
      if (writers.served.get(id) === served) await devices.withdraw(id, true);
    });
  }
}
