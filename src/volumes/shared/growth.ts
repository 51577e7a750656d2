/**
 * Grows the file system of a shared volume on its file server, whose kubelet may have no Pod that would request that.
 * It compares sizes rather than reacting to single changes, so a change that arrived during a mount or an upgrade is
 * not missed.
 * Read next: src/volumes/process/process.ts (the caller), src/volumes/process/devices/device.ts.
 */
import { backoffMs } from '#src/base/backoff.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';

/** The retry backoff. The pause doubles, because each attempt may make programs wait for a remount. */
const RETRY = { firstMs: 2000, maxMs: 600_000 };

export interface SharedVolumeGrowerHost {
  clock: Clock;
  problems: VolumeProcessProblems;
  /**
   * Returns the size that the file system must still grow to. Undefined if it has that size, or if this node is not the
   * volume's file server.
   */
  missingSize(id: string): number | undefined;
  growMounted(id: string, bytes: number): Promise<unknown>;
  /** Remounts the volume, and grows the file system while it is unmounted. */
  mountAnew(id: string): Promise<void>;
  log(message: string): void;
}

export class SharedVolumeGrower {
  readonly #host: SharedVolumeGrowerHost;
  /** Volumes with an attempt that is running, or waiting for its timer. */
  readonly #attempts = new Map<string, Timer | undefined>();
  #isStopped = false;

  constructor(host: SharedVolumeGrowerHost) {
    this.#host = host;
  }

  /** Starts growing a volume if needed. Called when its record changes, and when its file server starts. */
  check(id: string): void {
    const waiting = this.#attempts.get(id);
    const isOver = waiting !== undefined && this.#host.missingSize(id) === undefined;
    if (isOver) waiting.cancel();
    if (isOver || !this.#attempts.has(id)) void this.#attempt(id, 0);
  }

  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#attempts.values()) timer?.cancel();
  }

  async #attempt(id: string, failures: number): Promise<void> {
    const host = this.#host;
    this.#attempts.set(id, undefined);
    try {
      for (let bytes; !this.#isStopped && (bytes = host.missingSize(id)) !== undefined;) await this.#grow(id, bytes);
      host.problems.ended('growth', id);
      this.#attempts.delete(id);
    } catch (error) {
      if (this.#isStopped) return;
      const cause = `failed to expand volume ${id}: ${errorMessageOf(error)}`;
      host.log(cause);
      host.problems.failed('growth', id, cause);
      const retry = (): void => void this.#attempt(id, failures + 1);
      this.#attempts.set(id, host.clock.after(backoffMs(RETRY, failures + 1), retry));
    }
  }

  async #grow(id: string, bytes: number): Promise<void> {
    let reason = 'its file system has the old size';
    try {
      await this.#host.growMounted(id, bytes);
    } catch (error) {
      // Not every machine can grow a mounted ext4 file system.
      reason = errorMessageOf(error);
      if (!this.#isStopped) await this.#host.mountAnew(id);
    }
    if (this.#host.missingSize(id) === bytes) throw new Error(reason);
  }
}
