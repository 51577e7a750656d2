/** Measures how long a copy's disk takes to sync, so that the leader can compare the copies (src/volumes/records/slow-disks.ts). */
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeSyncPace } from '#src/volumes/records/messages.ts';
import { FAST_SYNC_MS } from '#src/volumes/records/slow-disks.ts';

const WINDOW_MS = 3000;
/** A window ends early when it is full, which takes a fast disk. */
const WINDOW_SYNCS_MAX = 1000;

export class CopySyncMeter {
  /** It stays the same while the disk is fast, so that a healthy copy sends no reports. */
  pace: VolumeSyncPace = { window: 0, medianMs: 0, diskMs: 0 };
  readonly #clock: Pick<Clock, 'monotonicMs' | 'busyMs'>;
  readonly #changed: () => void;
  #syncs: { tookMs: number; busyMs: number }[] = [];
  #windowEndMs = 0;

  constructor(clock: Pick<Clock, 'monotonicMs' | 'busyMs'>, changed: () => void) {
    this.#clock = clock;
    this.#changed = changed;
  }

  /** Times a sync until the returned function is called. */
  begin(): () => void {
    const clock = this.#clock;
    const beganMs = clock.monotonicMs();
    const busyMs = clock.busyMs?.() ?? 0;
    return () => {
      const nowMs = clock.monotonicMs();
      this.#syncs.push({ tookMs: nowMs - beganMs, busyMs: (clock.busyMs?.() ?? 0) - busyMs });
      if (this.#syncs.length >= WINDOW_SYNCS_MAX || nowMs >= this.#windowEndMs) this.#endWindow(nowMs);
    };
  }

  #endWindow(nowMs: number): void {
    const { tookMs, busyMs } = this.#syncs.toSorted((a, b) => a.tookMs - b.tookMs)[this.#syncs.length >> 1]!;
    this.#syncs = [];
    this.#windowEndMs = nowMs + WINDOW_MS;
    if (Math.max(tookMs, this.pace.medianMs) <= FAST_SYNC_MS) return;
    this.pace = { window: this.pace.window + 1, medianMs: Math.round(tookMs), diskMs: Math.round(tookMs - busyMs) };
    this.#changed();
  }
}
