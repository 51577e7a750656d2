/** GET /ui/api/moments: the revisions of the last minutes with their times, as far as the store still has their objects. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { ReadableRevisionsResponse } from './answers.ts';

/** The maximum number of revisions returned. A longer history is thinned out evenly. */
const MOMENTS_MAX = 600;

export interface RecentRevisionSources {
  clock: Clock;
  /** Recent revisions with their monotonic times in milliseconds, the oldest first. */
  moments: () => readonly { atMs: number; revision: number }[];
  /** Returns the store's compacted revision. The objects of older revisions can no longer be read. */
  compactedRevision: () => number;
}

export function listRecentRevisions({
  clock,
  moments,
  compactedRevision,
}: RecentRevisionSources): ReadableRevisionsResponse {
  const nowMs = clock.wallMs();
  const monotonicMs = clock.monotonicMs();
  const oldest = compactedRevision();
  const known = moments().filter(({ revision }) => revision >= oldest && revision > 0);
  const step = Math.ceil(known.length / MOMENTS_MAX);
  const kept = known.filter((_moment, at) => (known.length - 1 - at) % step === 0);
  return {
    nowMs,
    moments: kept.map(({ atMs, revision }) => ({ atMs: Math.round(nowMs - (monotonicMs - atMs)), revision })),
  };
}
