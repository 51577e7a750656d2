/**
 * When a copy may be trusted to be what it was. Pure; docs/developers/volume-design.md lists the invariants.
 *
 * A list of changed regions means "what differs from state S", and is valid against S only. Disks do not only move forward: a
 * virtual machine is rolled back, a folder comes from a backup, a machine is cloned, an old disk is put back. Such a copy looks
 * healthy. If it got only the regions that changed during its last absence, it would count as in sync with a hole in the middle
 * of its history, and the next failover would hand that hole to the database.
 *
 * So a copy has to prove its state at each handshake, from its own files:
 * - Its `even` mark names S. The record keeps the mark that the copy had when it fell behind (`since`), and each other copy keeps
 *   the mark that all of them had (`floor`). An earlier image has an earlier mark, or differs only in regions that are sent anyway.
 * - Between two marks its `Progress` counts what it has acknowledged, and the writer counts along.
 * - Its `origin` ties these numbers to the data file and to the node. A backup copies files one after the other, so its marks may be
 *   newer than its data.
 * A copy that fails is compared with the source in full.
 */
import type { VolumeCopy } from '#src/volumes/record.ts';
import type { Welcome } from './messages.ts';
import type { Safeguards } from './safeguards.ts';

/** The `since` of a copy whose state is not known. It is below all marks. */
export const UNKNOWN = 1;

/** What a copy has shown to this writer, at its last handshake and by its responses since. */
export interface Expected {
  even: number;
  /** The highest mark of a write that it has acknowledged. */
  mark: number;
  /** The bounds of its `Progress`. */
  acknowledged: number;
  acknowledgedAtMost: number;
  /** Copies of earlier releases do not count. */
  isCounted: boolean;
}

/** False for a copy of an earlier release. */
export const canCompare = ({ acknowledged }: Welcome): boolean => acknowledged !== undefined;

export function expectedOf(welcome: Welcome): Expected {
  const { even, acknowledged = 0 } = welcome;
  return { even, mark: 0, acknowledged, acknowledgedAtMost: acknowledged, isCounted: canCompare(welcome) };
}

const highestMark = ({ marks }: Welcome): number => marks.reduce((highest, mark) => Math.max(highest, mark), 0);

/** The copy's count, if it can be compared with the writer's. After a power cut it cannot; `lost` then says what may be missing. */
const exactCount = ({ acknowledged, isRebooted }: Welcome, { isCounted }: Expected): number | undefined =>
  isCounted && isRebooted !== true ? acknowledged : undefined;

/** Whether a returning copy lacks something that it has acknowledged to this writer, and that a power cut could not have taken. */
export function isRolledBack(welcome: Welcome, expected: Expected | undefined): boolean {
  if (welcome.isMoved === true) return true;
  if (expected === undefined) return false;
  if (welcome.even < expected.even || highestMark(welcome) < expected.mark) return true;
  return (exactCount(welcome, expected) ?? Infinity) < expected.acknowledged;
}

/** Whether the copy has writes that this writer does not remember, because the writer's machine was rolled back with its memory. */
export function isAheadOfWriter(
  welcome: Welcome,
  writer: { mark: number; syncedMark: number },
  expected: Expected | undefined,
): boolean {
  if (welcome.even > writer.syncedMark || highestMark(welcome) > writer.mark) return true;
  return expected !== undefined && (exactCount(welcome, expected) ?? 0) > expected.acknowledgedAtMost;
}

/** The mark from which a copy that is behind may differ, as far as its files prove it. */
export function provenSince(entry: VolumeCopy, welcome: Welcome, safe: Safeguards): number {
  const { since = UNKNOWN, continuedFrom = Infinity } = entry;
  return safe.isProven(welcome.even >= since && welcome.even <= continuedFrom) ? since : UNKNOWN;
}

interface CopyMarks {
  even: number;
  floor?: number | undefined;
  isMoved?: boolean;
}

/** Whether an in-sync copy is in the source's state, or in the one before it: a writer may have died while it sent a new mark. */
export function isInStep(copy: CopyMarks, source: CopyMarks): boolean {
  if (copy.isMoved === true || source.isMoved === true) return false;
  return copy.even === source.even || copy.even === (source.floor ?? copy.even);
}

/** The copy from which a takeover resyncs the others. `node`: that of the writer. */
export function newestCopy<C extends { node: string; welcome?: Welcome }>(copies: readonly C[], node: string): C {
  const hasCounts = copies.every(({ welcome }) => canCompare(welcome!));
  const rankOf = (copy: C): number[] => {
    const { even, isMoved, flushGeneration = 0, flushId = 0, lost } = copy.welcome!;
    const lastFlush = hasCounts ? [flushGeneration, flushId] : [];
    // Writes that were acknowledged without a flush survive if one copy has not lost power.
    return [even, Number(isMoved !== true), ...lastFlush, Number(!lost), Number(copy.node === node)];
  };
  return copies.reduce((best, copy) => {
    const rank = rankOf(copy);
    const bestRank = rankOf(best);
    const at = rank.findIndex((value, index) => value !== bestRank[index]);
    return at !== -1 && rank[at]! > bestRank[at]! ? copy : best;
  });
}

/**
 * A record's entry, corrected for a takeover from `source`; the same object if it is right. A copy that fell behind at a later mark
 * than the source has now shows that the source was rolled back.
 */
export function afterTakeover(entry: VolumeCopy, source: Welcome): VolumeCopy {
  const { state, since = UNKNOWN, continuedFrom = UNKNOWN } = entry;
  if (state === 'whole') return entry;
  if (Math.max(since, continuedFrom) > Math.max(UNKNOWN, source.even))
    return { ...entry, since: UNKNOWN, continuedFrom: source.even };
  return source.isMoved === true && since !== UNKNOWN ? { ...entry, since: UNKNOWN } : entry;
}

/** Whether the copy knows that all in-sync copies once had a later mark than the one from which the volume continued. */
export const isAheadOfVolume = ({ continuedFrom = Infinity }: VolumeCopy, { floor = 0 }: Welcome): boolean =>
  floor > continuedFrom;

/** A record's entry, corrected by the handshake of a copy that was away during a takeover; the same object if it is right. */
export function afterReturn(entry: VolumeCopy, welcome: Welcome): VolumeCopy {
  const { continuedFrom, setAsideAt, ...rest } = entry;
  if (continuedFrom === undefined) return entry;
  if (isAheadOfVolume(entry, welcome))
    return setAsideAt === welcome.even ? entry : { ...entry, setAsideAt: welcome.even };
  return welcome.even > continuedFrom ? { ...rest, since: UNKNOWN } : rest;
}
