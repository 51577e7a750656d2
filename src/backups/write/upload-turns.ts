/**
 * Runs the uploads of one backup side by side, and decides how long the backup waits for them. An upload that is left behind
 * goes on, and a later backup gets its result.
 */
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { UploadedVolume } from './volume-upload.ts';

/** The longest wait for the upload of one volume. */
export const UPLOAD_WAIT_MS = 5 * 3_600_000;
/** Uploads get this long even if the next backup is due sooner, as it may be after `backup now`. */
const WAIT_MS_MIN = 5 * 60_000;
const UPLOADS_AT_ONCE = 4;

export interface VolumeSaveOutcome {
  id: string;
  uploaded?: UploadedVolume;
  failure?: string;
}

export const stillUploading = (cause?: unknown): KontikiError =>
  new KontikiError('BACKUP_UPLOADING', 'its upload takes long, and goes on', 'later', cause);

/**
 * Once the next backup is due, it stops waiting as soon as that helps another volume: one whose claim group is done, or
 * whose upload could not begin. `slow` are the volumes whose uploads go on.
 */
export async function awaitUploads(
  uploads: readonly { id: string; run: () => Promise<UploadedVolume> }[],
  { clock, groups, nextDueMs }: { clock: Clock; groups: readonly string[][]; nextDueMs: number | undefined },
): Promise<{ outcomes: VolumeSaveOutcome[]; slow: Set<string> }> {
  const waiting = [...uploads];
  const ended = new Map<string, VolumeSaveOutcome>();
  const slow = new Set<string>();
  const timers = new Set<{ cancel(): void }>();
  const givenUp = Promise.withResolvers<void>();
  let isDue = false;
  const review = (): void => {
    const isSaved = (id: string): boolean => ended.get(id)?.uploaded !== undefined;
    if (isDue && (waiting.length > 0 || groups.some((group) => group.every(isSaved)))) givenUp.resolve();
  };
  const work = async (): Promise<void> => {
    for (let next = waiting.shift(); next !== undefined; next = waiting.shift()) {
      const { id, run } = next;
      slow.add(id);
      try {
        const uploaded = await new Promise<UploadedVolume>((resolve, reject) => {
          timers.add(clock.after(UPLOAD_WAIT_MS, () => reject(stillUploading())));
          run().then(resolve, reject);
        });
        ended.set(id, { id, uploaded });
        slow.delete(id);
      } catch (error) {
        ended.set(id, { id, failure: errorMessageOf(error) });
        if (!isKontikiError(error, 'BACKUP_UPLOADING')) slow.delete(id);
      }
      review();
    }
  };
  const dueInMs = Math.max(WAIT_MS_MIN, (nextDueMs ?? Infinity) - clock.monotonicMs());
  if (dueInMs < UPLOAD_WAIT_MS) timers.add(clock.after(dueInMs, () => ((isDue = true), review())));
  await Promise.race([Promise.all(Array.from({ length: UPLOADS_AT_ONCE }, work)), givenUp.promise]);
  for (const timer of timers) timer.cancel();
  waiting.length = 0;
  const failureOf = (id: string): string =>
    slow.has(id) ? stillUploading().message : 'it waits for the uploads of others';
  return { outcomes: uploads.map(({ id }) => ended.get(id) ?? { id, failure: failureOf(id) }), slow: new Set(slow) };
}
