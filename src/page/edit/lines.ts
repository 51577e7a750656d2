/** The lines that differ between two texts, with a few equal ones around them. Pure. */

export interface DiffLine {
  sign: ' ' | '+' | '-' | '…';
  text: string;
}

/** The number of equal lines that are shown around a change. */
const AROUND = 3;
/**
 * The maximum number of differing lines that are compared pairwise. Beyond it, all are shown as changed, because the
 * comparison would take too long.
 */
const COMPARED_MAX = 1_500;

export function changedLines(before: string, after: string): DiffLine[] {
  const old = before.trimEnd().split('\n');
  const now = after.trimEnd().split('\n');
  let start = 0;
  while (start < old.length && start < now.length && old[start] === now[start]) start += 1;
  let end = 0;
  while (end < old.length - start && end < now.length - start && old.at(-1 - end) === now.at(-1 - end)) end += 1;
  const middle = compared(old.slice(start, old.length - end), now.slice(start, now.length - end));
  if (middle.length === 0) return [];
  const equal = (lines: string[]): DiffLine[] => lines.map((text) => ({ sign: ' ', text }));
  return shortened([...equal(old.slice(0, start)), ...middle, ...equal(old.slice(old.length - end))]);
}

function compared(old: readonly string[], now: readonly string[]): DiffLine[] {
  if (old.length > COMPARED_MAX || now.length > COMPARED_MAX)
    return [
      ...old.map((text): DiffLine => ({ sign: '-', text })),
      ...now.map((text): DiffLine => ({ sign: '+', text })),
    ];
  // `common[i][j]` is the length of the longest common subsequence of the old lines from i on and the new lines from j on.
  const common = Array.from({ length: old.length + 1 }, () => new Uint16Array(now.length + 1));
  for (let i = old.length - 1; i >= 0; i -= 1)
    for (let j = now.length - 1; j >= 0; j -= 1)
      common[i]![j] = old[i] === now[j] ? common[i + 1]![j + 1]! + 1 : Math.max(common[i + 1]![j]!, common[i]![j + 1]!);
  const lines: DiffLine[] = [];
  let i = 0;
  let j = 0;
  while (i < old.length || j < now.length) {
    if (i < old.length && j < now.length && old[i] === now[j]) {
      lines.push({ sign: ' ', text: old[i] ?? '' });
      i += 1;
      j += 1;
    } else if (i < old.length && (j === now.length || common[i + 1]![j]! >= common[i]![j + 1]!)) {
      lines.push({ sign: '-', text: old[i] ?? '' });
      i += 1;
    } else {
      lines.push({ sign: '+', text: now[j] ?? '' });
      j += 1;
    }
  }
  return lines;
}

function shortened(lines: readonly DiffLine[]): DiffLine[] {
  const isNear = lines.map((_line, at) =>
    lines.slice(Math.max(0, at - AROUND), at + AROUND + 1).some(({ sign }) => sign !== ' '),
  );
  return lines.flatMap((line, at): DiffLine[] => {
    if (isNear[at]) return [line];
    return at === 0 || isNear[at - 1] ? [{ sign: '…', text: '' }] : [];
  });
}
