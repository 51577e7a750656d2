/** The periodic work on the volumes that this node writes: trims them, probes them after errors, and releases unused ones. */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Timer } from '#src/base/ports/clock.ts';
import type { VolumeProcessServices } from '../services.ts';
import { trimVolume } from './trim.ts';
import type { VolumeDevices } from './writer-devices.ts';
import type { VolumeWriters } from './writers.ts';

/** How often the space of deleted files is trimmed. */
const TRIM_MS = 60 * 60 * 1000;
/** How often file systems that have had errors are probed. */
const PROBE_MS = 3000;
/**
 * How long a volume may be unused on this node, while its record names this node as the writer, before it is released.
 */
const UNUSED_MS = 30_000;

export interface VolumeUpkeepHost extends Omit<VolumeProcessServices, 'disk' | 'folder' | 'warn'> {
  writers: Pick<VolumeWriters, 'served'>;
  devices: Pick<VolumeDevices, 'mounts' | 'unmountFailed'>;
}

export class VolumeUpkeep {
  readonly #host: VolumeUpkeepHost;
  readonly #trimming: PeriodicLoop;
  #probing: Timer | undefined;
  /** For each unused volume whose record names this node as the writer, the time since which it has been unused. */
  #unusedSinceMs = new Map<string, number>();

  constructor(host: VolumeUpkeepHost) {
    this.#host = host;
    this.#trimming = createLoop({ clock: host.clock, pauseMs: TRIM_MS, run: () => this.#trim() });
  }

  start(): void {
    this.#trimming.start();
    this.#probeLater();
  }

  stop(): void {
    this.#trimming.stop();
    this.#probing?.cancel();
  }

  async #trim(): Promise<void> {
    const failures = new Map<string, string>();
    for (const { id, path, type, flags } of this.#host.devices.mounts.all) {
      const served = this.#host.writers.served.get(id);
      if (served?.device === undefined || type === '' || flags.includes('ro')) continue;
      const isMounted = (): boolean =>
        this.#host.writers.served.get(id) === served && this.#host.kernel.isMounted(path);
      await trimVolume(this.#host.kernel, {
        path,
        bytes: this.#host.records.get(id)?.bytes ?? 0,
        hasSnapshots: () =>
          this.#host.records.get(id)?.snapshots.some(({ isReleased }) => isReleased !== true) === true,
        hasLostBlocks: served.volume.hasLostBlocks,
        isMounted,
        flush: () => served.volume.flush(),
      }).catch((error: unknown) => isMounted() && failures.set(id, errorMessageOf(error)));
    }
    this.#host.problems.replace('trim', failures);
  }

  #probeLater(): void {
    this.#probing = this.#host.clock.after(PROBE_MS, () => void this.#probe().finally(() => this.#probeLater()));
  }

  /** Unmounts file systems that refuse writes because their disks failed or were full. */
  async #probe(): Promise<void> {
    this.#releaseUnused();
    for (const { id, path, type, flags } of this.#host.devices.mounts.all) {
      const served = this.#host.writers.served.get(id);
      if (served?.device === undefined || type === '' || flags.includes('ro')) continue;
      if (!served.volume.hasFailed && served.isUnprobed !== true) continue;
      served.isUnprobed = false;
      if (!(await this.#host.kernel.takesWrites(path)))
        this.#host.devices.unmountFailed(served.volume, 'its file system refuses writes');
    }
  }

  /**
   * Releases volumes whose record names this node as the writer, but that nothing here has used for a while. A release
   * can fail, and a process can exit before it has released a volume that it wrote temporarily. The record would then
   * keep other nodes from ever mounting or repairing that volume.
   */
  #releaseUnused(): void {
    const node = this.#host.node();
    const nowMs = this.#host.clock.monotonicMs();
    const isUnused = (id: string): boolean =>
      this.#host.records.get(id)?.writer === node &&
      !this.#host.writers.served.has(id) &&
      this.#host.devices.mounts.of(id) === undefined;
    const before = this.#unusedSinceMs;
    this.#unusedSinceMs = new Map();
    for (const id of [...this.#host.records.all.keys()].filter(isUnused)) {
      const sinceMs = before.get(id) ?? nowMs;
      if (nowMs - sinceMs < UNUSED_MS) this.#unusedSinceMs.set(id, sinceMs);
      else
        this.#host.calls
          .run(id, async () => (isUnused(id) ? await this.#host.records.release(id, node) : undefined))
          .catch((error: unknown) =>
            this.#host.log(`failed to release volume ${id} from this node: ${errorMessageOf(error)}`),
          );
    }
  }
}
