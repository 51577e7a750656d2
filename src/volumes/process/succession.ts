/**
 * During an upgrade, decides when the volume process hands its volumes to that of the new version, and lets go of them.
 * Read next: handover.ts (starts the successor), call-queue.ts.
 */
import { dirname } from 'node:path';
import { assert, errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { PodFence } from '#src/volumes/fencing/pod-fence.ts';
import type { InheritedVolume, SuccessorAbilities } from './handover.ts';
import type { SharedVolumes, VolumeProcessPorts } from './machine.ts';
import type { NodeVolumeCopies } from './copies/own-copies.ts';
import { ServedVolume } from './devices/served-volume.ts';
import type { VolumeProcessServices } from './services.ts';
import type { VolumeWriters } from './devices/writers.ts';

/** Each failed handover has held back the requests to all volumes, so there are few attempts. */
const HANDOVER_ATTEMPTS_MAX = 5;
const HANDOVER_RETRY_MS = 60_000;
/** No handover begins while an operation has been waiting for the disk this long. */
const SLOW_DISK_MS = 3000;

export interface VolumeSuccessionHost extends Pick<VolumeProcessServices, 'clock' | 'folder' | 'calls' | 'log'> {
  handOver: VolumeProcessPorts['handOver'];
  writers: Pick<VolumeWriters, 'served'>;
  copies: Pick<NodeVolumeCopies, 'stalledMs'>;
  shares: SharedVolumes;
  fence: Pick<PodFence, 'handOver' | 'withdrawLeases'>;
  /** Resolves when the volumes of the previous process are served again. */
  resumed: Promise<void>;
  /** Closes everything else that the successor needs, once the volumes are released. */
  closeRest(): Promise<void>;
  /** Called when the successor has all volumes. */
  gone(): void;
}

export class VolumeSuccession {
  readonly #host: VolumeSuccessionHost;
  /** The program that the node has last named as the successor. */
  #successor: readonly string[] | undefined;

  constructor(host: VolumeSuccessionHost) {
    this.#host = host;
  }

  /**
   * A successor may open the copies only after their writes have finished. While the disk hangs, the Pods would wait for
   * that, so this process keeps serving them. It also does so while a volume is stalled, and tries again.
   */
  async handOverWhenPossible(program: readonly string[]): Promise<void> {
    this.#successor = program;
    for (let attempt = 1; ; attempt += 1) {
      while (this.#host.copies.stalledMs >= SLOW_DISK_MS && this.#successor === program)
        await pause(this.#host.clock, SLOW_DISK_MS);
      if (this.#successor !== program) return;
      await this.#host.resumed;
      try {
        await this.#host.calls.suspendFor(() => this.#handOver(program));
        return this.#host.gone();
      } catch (error) {
        if (!isKontikiError(error, 'VOLUME_BUSY') || attempt === HANDOVER_ATTEMPTS_MAX) throw error;
        this.#host.log(`failed to hand the volumes over to the new release; retrying: ${errorMessageOf(error)}`);
      }
      await pause(this.#host.clock, HANDOVER_RETRY_MS);
    }
  }

  /** Hands all volumes to a new program. Resolves when it has them. No call may be running. */
  async #handOver(program: readonly string[]): Promise<void> {
    const held: InheritedVolume[] = [
      ...[...this.#host.writers.served.values()].flatMap(({ volume, device: loop }) =>
        loop === undefined || volume.hasEnded
          ? []
          : [{ id: volume.id, descriptor: volume.file.descriptor, device: loop }],
      ),
      ...this.#host.shares.held,
    ];
    const letGo = async (successor: SuccessorAbilities): Promise<void> => {
      const volumes = [...this.#host.writers.served.values()].map(({ volume }) => volume);
      const mounted = [...this.#host.writers.served].filter(([, { volume }]) => !volume.hasEnded);
      for (const [id] of mounted)
        assert(
          held.some((one) => one.id === id),
          'invariant: a successor inherits %',
          id,
        );
      await this.#host.shares.letGo(held);
      try {
        await ServedVolume.releaseAll(this.#host.clock, volumes);
      } catch (error) {
        this.#host.shares.goBack();
        throw error;
      }
      // After a downgrade nothing renews the leases, and the watchdog would stop healthy Pods.
      if (successor.renewsPodLeases === true) this.#host.fence.handOver();
      else this.#host.fence.withdrawLeases();
      await this.#host.closeRest();
    };
    await this.#host.handOver(program, dirname(this.#host.folder), { held: () => held, letGo });
  }
}
