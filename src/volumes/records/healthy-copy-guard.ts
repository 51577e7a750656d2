/**
 * Keeps a writer with a bad link from excluding its healthy copies. To that writer they seem silent, but without them the
 * volume could never leave its machine: the link is too bad to resync them. Its writes wait instead, until its Pod has moved.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { VolumeRecord } from '#src/volumes/record.ts';

/** The copy may really have failed, so a writer that asks without a break gets its way, unless its Pod is about to leave. */
const REFUSE_MS_MAX = 60_000;
const BREAK_MS = 10_000;
/** A Pod that can move has gone this long after its fence was due. One that is still there stays, and must not wait for nothing. */
const MOVED_WITHIN_MS = 11_000;

export function createHealthyCopyGuard(options: {
  clock: Pick<Clock, 'monotonicMs'>;
  /** Whether the node's own measurements point to its link. */
  isSuspect: (node: string) => Promise<boolean>;
  /** Returns for how long the node has been degraded for its link; undefined if it is not. */
  verdictAgeMs: (node: string) => number | undefined;
  /** Returns how long after the verdict the volumes of the node's evicted Pods are fenced. */
  fenceDelayMs: (node: string) => number;
  isLost: (node: string) => boolean;
  /** Tests this server's link. The change itself is small, and would pass one that drops all of the volume's writes. */
  carriesLargePackets: () => Promise<boolean>;
}): (before: VolumeRecord, to: VolumeRecord) => Promise<void> {
  const { clock, isSuspect, verdictAgeMs, fenceDelayMs, isLost, carriesLargePackets } = options;
  const refusals = new Map<string, { firstMs: number; lastMs: number }>();
  return async (before, to) => {
    const nowMs = clock.monotonicMs();
    for (const [id, { lastMs }] of refusals) if (nowMs - lastMs > BREAK_MS) refusals.delete(id);
    const { id, writer } = before;
    const hasHealthyCopy = ({ copies }: VolumeRecord): boolean =>
      copies.some(({ node, state }) => node !== writer && state === 'whole' && !isLost(node));
    if (writer === undefined || !hasHealthyCopy(before) || hasHealthyCopy(to)) return;
    const ageMs = verdictAgeMs(writer);
    const moveMs = fenceDelayMs(writer) + MOVED_WITHIN_MS;
    const isLeaving = ageMs !== undefined && ageMs < moveMs;
    const mayLosePods = ageMs === undefined ? await isSuspect(writer) : isLeaving;
    if (!mayLosePods && (await carriesLargePackets())) return;
    const firstMs = refusals.get(id)?.firstMs ?? nowMs;
    refusals.set(id, { firstMs, lastMs: nowMs });
    if (nowMs - firstMs < REFUSE_MS_MAX + (isLeaving ? moveMs : 0))
      throw new KontikiError(
        'VOLUME_CHANGE',
        `the volume ${id} keeps its other replica, since ${writer} has a bad link`,
        'later',
      );
  };
}
