/**
 * The mounts that have not finished, so that a Pod which ends need not wait for them.
 *
 * Staging a replicated volume waits for its copies, and those of a dead machine never answer. The calls for one volume run in
 * sequence, so a Pod's unmount also waits for the attempts of other Pods, such as its successor. All attempts at that volume are
 * therefore cancelled, and the Pods that stay try again.
 *
 * The calls of other drivers are never cancelled, as in Kubernetes: a driver that overlooked it could finish a mount after
 * the call that removes it.
 */
import { REPLICATED_VOLUME_DRIVER } from '#src/api/volume-binding.ts';
import type { CsiVolume } from './mount-calls.ts';

type VolumeName = Pick<CsiVolume, 'driver' | 'handle'>;

export class PendingCsiMounts {
  /** The handle of each attempt's volume. */
  readonly #attempts = new Map<AbortController, string>();

  async run<T>(
    volume: VolumeName,
    podEnded: AbortSignal | undefined,
    mount: (signal?: AbortSignal) => Promise<T>,
  ): Promise<T> {
    if (volume.driver !== REPLICATED_VOLUME_DRIVER) return await mount();
    const attempt = new AbortController();
    const cancel = (): void => this.cancel(volume);
    this.#attempts.set(attempt, volume.handle);
    if (podEnded?.aborted === true) cancel();
    podEnded?.addEventListener('abort', cancel);
    try {
      return await mount(attempt.signal);
    } finally {
      podEnded?.removeEventListener('abort', cancel);
      this.#attempts.delete(attempt);
    }
  }

  cancel({ driver, handle }: VolumeName): void {
    if (driver !== REPLICATED_VOLUME_DRIVER) return;
    for (const [attempt, volume] of this.#attempts) if (volume === handle) attempt.abort();
  }
}
