/**
 * Syncs each volume that this node writes once a second, so that a failover loses little.
 *
 * Linux keeps a file that was written without `fsync` in the page cache for about 30 s. Kubernetes leaves a silent machine
 * alone for five minutes, so that cache outlives a short outage. Kontiki takes the volume away after seconds, and the
 * copies then refuse whatever the cache still holds.
 *
 * The mount options `nodelalloc,commit=1` would cover only new data on ext4. syncfs(2) also covers XFS, and files that are
 * overwritten in place, such as SQLite's write-ahead log.
 * Read next: syncer.ts (the process that makes the call).
 */
import { hasOwnWriteBack } from '#src/base/unsynced-writes.ts';
import { assert, errorMessageOf } from '#src/base/errors.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { StagedVolume } from '../mounts/mounts.ts';
import type { VolumeProcessServices } from '../services.ts';
import type { VolumeSyncer } from './syncer.ts';

/** A write that just misses one sync waits for the start of the next, and then for its end. */
const WRITE_BACK_EVERY_MS = 1000;

interface Schedule {
  loop: PeriodicLoop;
  syncer: VolumeSyncer;
}

export class VolumeWriteBack {
  /** False in experiments, whose power cuts must lose what a plain disk would. */
  isEnabled = true;
  readonly #host: Pick<VolumeProcessServices, 'clock' | 'kernel' | 'problems'>;
  readonly #schedules = new Map<string, Schedule>();

  constructor(host: Pick<VolumeProcessServices, 'clock' | 'kernel' | 'problems'>) {
    this.#host = host;
  }

  start({ id, path, type, flags }: Omit<StagedVolume, 'published'>, device: string): void {
    assert(!this.#schedules.has(id), 'invariant: the volume % is written back by one loop', id);
    if (hasOwnWriteBack(flags)) return;
    const { clock, kernel } = this.#host;
    const syncer = kernel.openSyncer(type === '' ? { device } : { path });
    const loop = createLoop({ clock, pauseMs: WRITE_BACK_EVERY_MS, run: () => this.#sync(id, syncer) });
    this.#schedules.set(id, { loop, syncer });
    // An inherited volume may have waited since its last sync.
    loop.start(0);
  }

  /** Resolves when the last sync has ended, and no longer keeps the file system busy. It never rejects. */
  async stop(id: string): Promise<void> {
    const schedule = this.#schedules.get(id);
    this.#schedules.delete(id);
    this.#host.problems.ended('writeBack', id);
    schedule?.loop.stop();
    await schedule?.syncer.close();
  }

  stopAll(): void {
    for (const id of this.#schedules.keys()) void this.stop(id);
  }

  /** Returns the pause until the next sync. */
  async #sync(id: string, syncer: VolumeSyncer): Promise<number> {
    const { clock, problems } = this.#host;
    const beganMs = clock.monotonicMs();
    try {
      if (this.isEnabled) await syncer.sync();
      problems.ended('writeBack', id);
    } catch (error) {
      if (this.#schedules.get(id)?.syncer === syncer)
        problems.failed('writeBack', id, `${id}: ${errorMessageOf(error)}`);
    }
    return Math.max(0, WRITE_BACK_EVERY_MS - (clock.monotonicMs() - beganMs));
  }
}
