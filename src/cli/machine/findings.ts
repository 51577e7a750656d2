/** Formats the results of diagnostic checks for users: what was measured, what it means, and how to fix it. */
import type { DiagnosticFinding } from '#src/cluster/findings.ts';
import { formatMemberList } from '#src/cluster/voters.ts';
import { withUserInvocation } from '#src/local/self.ts';

const MARKS = { ok: '✔', warning: '!', error: '✘', unknown: '?' };

/**
 * Formats the result of one diagnostic check. `width` is the width of the name column, so that the lines of several
 * nodes align.
 */
export function formatDiagnosticLines(
  { check, level, measured, effect, remedy }: DiagnosticFinding,
  width: number,
): string[] {
  const indent = ' '.repeat(width + 5);
  return [
    `  ${MARKS[level]} ${check.padEnd(width)} ${measured}`,
    ...(effect === undefined ? [] : [`${indent}${effect}`]),
    ...(remedy === undefined ? [] : [`${indent}→ ${withUserInvocation(remedy)}`]),
  ];
}

export const hasDiagnosticErrors = (findings: readonly DiagnosticFinding[]): boolean =>
  findings.some(({ level }) => level === 'error');

/**
 * Groups diagnostic results by machine name. A problem that several machines share is listed once, after each machine's
 * own results; passed checks stay with each machine.
 */
export function groupDiagnosticsByHosts(
  nodes: Readonly<Record<string, readonly DiagnosticFinding[]>>,
): Map<string, DiagnosticFinding[]> {
  const names = Object.keys(nodes).toSorted();
  const holders = new Map<string, string[]>();
  const keyOf = (finding: DiagnosticFinding): string => JSON.stringify(finding);
  for (const name of names)
    for (const finding of nodes[name] ?? []) {
      const known = holders.get(keyOf(finding));
      if (known === undefined) holders.set(keyOf(finding), [name]);
      else if (!known.includes(name)) known.push(name);
    }
  const alone = new Map<string, DiagnosticFinding[]>();
  const shared = new Map<string, DiagnosticFinding[]>();
  const add = (to: Map<string, DiagnosticFinding[]>, title: string, finding: DiagnosticFinding): void =>
    void to.set(title, [...(to.get(title) ?? []), finding]);
  for (const name of names)
    for (const finding of nodes[name] ?? []) {
      const having = holders.get(keyOf(finding)) ?? [];
      if (finding.level === 'ok' || having.length < 2) add(alone, name, finding);
      else if (having[0] === name) add(shared, formatMemberList(having), finding);
    }
  return new Map([...alone, ...shared]);
}
