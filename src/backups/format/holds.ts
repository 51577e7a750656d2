/**
 * A running restore holds its backup with a file at the place, so that no cluster prunes it meanwhile, whichever cluster
 * restores.
 *
 *   kontiki-ID-manifests/TIME.ID-N.hold   replaced by the next N every half hour, and deleted at the end
 *
 * A hold ends when the pruning node has seen the same name for hours, so no clocks are compared. The restore writes its
 * hold and then reads; the pruning deletes the backup's own file and then lists the holds again before it deletes content.
 * So a restore that has found the backup's file after its hold was written keeps all that it needs.
 */
import { errorMessageOf, isKontikiError } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import { type BackupLocation, manifestFolderOf } from './manifest.ts';

const HOLD = '.hold';
const RENEW_MS = 30 * 60_000;
const STALE_MS = 12 * 3_600_000;

/**
 * Runs `work` while the backup is held. With a key that may only read, or a full place, it runs without a hold, and
 * `say` tells the user so.
 */
export async function withBackupHold<T>(
  backup: BackupLocation,
  { clock, id, say }: { clock: Clock; id: string; say: (line: string) => void },
  work: () => Promise<T>,
): Promise<T> {
  const { place, folder } = manifestFolderOf(backup);
  const pathOf = (number: number): string => `${folder}/${backup.time}.${id}-${number}${HOLD}`;
  let written = 0;
  let hasSaid = false;
  // A hold that is left behind ends by itself.
  const release = (number: number): Promise<void> => place.remove(pathOf(number)).catch(() => undefined);
  const renew = (): Promise<void> =>
    place.put(pathOf(written + 1), new TextEncoder().encode('a restore reads this backup\n')).then(
      () => ((written += 1) > 1 ? release(written - 1) : undefined),
      (error: unknown) => {
        const why = isKontikiError(error, 'DISK_PERMISSION') ? 'it can only be read' : errorMessageOf(error);
        if (!hasSaid)
          say(
            `warning: a hold on the backup cannot be written to ${place.place} (${why}). ` +
              'The restore goes on, and fails if retention deletes the backup meanwhile',
          );
        hasSaid = true;
      },
    );
  let renewing = renew();
  await renewing;
  const renewals = createLoop({ clock, pauseMs: RENEW_MS, run: () => (renewing = renew()) });
  renewals.start();
  try {
    return await work();
  } finally {
    renewals.stop();
    await renewing;
    if (written > 0) await release(written);
  }
}

/** Tells the holds of running restores from those that a restore has left behind. */
export class HoldWatcher {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  #firstSeenMs = new Map<string, number>();

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Returns the holds among a folder's files that still count. Each name begins with its backup's timestamp. */
  activeAmong(names: readonly string[]): string[] {
    const nowMs = this.#clock.monotonicMs();
    const holds = names.filter((name) => name.endsWith(HOLD));
    this.#firstSeenMs = new Map(holds.map((name) => [name, this.#firstSeenMs.get(name) ?? nowMs]));
    return holds.filter((name) => nowMs - this.#firstSeenMs.get(name)! < STALE_MS);
  }
}
