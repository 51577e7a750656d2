/** The lines that differ between two texts, with a few equal ones around them. Pure. */
import { diffArrays } from 'diff';

export interface DiffLine {
  sign: ' ' | '+' | '-' | '…';
  text: string;
}

/** The number of equal lines that are shown around a change. */
const AROUND = 3;
/**
 * The maximum number of added and removed lines that are searched for. Beyond it, all lines between the first and the
 * last change are shown as changed, because the comparison would take too long.
 */
const EDITS_MAX = 1_500;

export function changedLines(before: string, after: string): DiffLine[] {
  const old = before.trimEnd().split('\n');
  const now = after.trimEnd().split('\n');
  let start = 0;
  while (start < old.length && start < now.length && old[start] === now[start]) start += 1;
  let end = 0;
  while (end < old.length - start && end < now.length - start && old.at(-1 - end) === now.at(-1 - end)) end += 1;
  const middle = compared(old.slice(start, old.length - end), now.slice(start, now.length - end));
  if (middle.length === 0) return [];
  return shortened([...signed(' ', old.slice(0, start)), ...middle, ...signed(' ', old.slice(old.length - end))]);
}

function compared(old: string[], now: string[]): DiffLine[] {
  const changes = diffArrays(old, now, { maxEditLength: EDITS_MAX });
  if (changes === undefined) return [...signed('-', old), ...signed('+', now)];
  return changes.flatMap(({ added, removed, value }) => signed(added ? '+' : removed ? '-' : ' ', value));
}

const signed = (sign: DiffLine['sign'], lines: readonly string[]): DiffLine[] => lines.map((text) => ({ sign, text }));

function shortened(lines: readonly DiffLine[]): DiffLine[] {
  const isNear = lines.map((_line, at) =>
    lines.slice(Math.max(0, at - AROUND), at + AROUND + 1).some(({ sign }) => sign !== ' '),
  );
  return lines.flatMap((line, at): DiffLine[] => {
    if (isNear[at]) return [line];
    return at === 0 || isNear[at - 1] ? [{ sign: '…', text: '' }] : [];
  });
}
