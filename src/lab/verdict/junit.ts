/** Verdicts as a JUnit report: a suite for each, with a test case for each examined case and one for the verdict. */
import { formatVerdict } from './text.ts';
import type { ExaminedCase, LabVerdict } from './verdict.ts';

interface JunitCase {
  name: string;
  /** Why the test case did not pass; absent if it passed. */
  result?: { tag: 'failure' | 'error' | 'skipped'; message: string; lines?: readonly string[] };
}

export function formatVerdictsAsJunit(verdicts: readonly LabVerdict[]): string {
  const lines = verdicts.flatMap((verdict) => {
    const text = formatVerdict(verdict);
    const cases = casesOf(verdict, text);
    const count = (tag: string): number => cases.filter(({ result }) => result?.tag === tag).length;
    const counts = `tests="${cases.length}" failures="${count('failure')}" errors="${count('error')}" skipped="${count('skipped')}"`;
    return [
      `  <testsuite name="${escaped(verdict.title)}" ${counts} time="${(verdict.tookMs / 1000).toFixed(3)}">`,
      ...cases.map((one) => `    ${caseElement(one, verdict.title)}`),
      `    <system-out>${escaped(text.join('\n'))}</system-out>`,
      '  </testsuite>',
    ];
  });
  return ['<?xml version="1.0" encoding="UTF-8"?>', '<testsuites>', ...lines, '</testsuites>', ''].join('\n');
}

function casesOf({ outcome, reasons, findings, cases }: LabVerdict, text: readonly string[]): JunitCase[] {
  const open = findings.filter(({ isAccepted }) => !isAccepted).map(({ cause }) => cause);
  const caseOf = ({ name, finding, skipped }: ExaminedCase): JunitCase => {
    if (finding !== undefined && open.includes(finding.cause))
      return { name, result: { tag: 'failure', message: finding.message, lines: finding.lines ?? text } };
    const message = finding === undefined ? skipped : `accepted: ${finding.cause}`;
    return message === undefined ? { name } : { name, result: { tag: 'skipped', message } };
  };
  // A finding is one failure, and not also the verdict's.
  if (outcome === 'failed' && open.every((cause) => cases.some(({ finding }) => finding?.cause === cause)))
    return cases.map(caseOf);
  // Report viewers show a skipped case as harmless, so a run that is not judged is an error.
  const result = { tag: outcome === 'failed' ? 'failure' : 'error', message: reasons[0]!, lines: text } as const;
  return [...cases.map(caseOf), { name: 'verdict', ...(outcome !== 'passed' && { result }) }];
}

function caseElement({ name, result }: JunitCase, suite: string): string {
  const start = `<testcase classname="${escaped(suite)}" name="${escaped(name)}"`;
  if (result === undefined) return `${start}/>`;
  const { tag, message, lines = [] } = result;
  return `${start}><${tag} message="${escaped(message)}">${escaped(lines.join('\n'))}</${tag}></testcase>`;
}

/** XML 1.0 cannot hold most control characters, even as references. */
const escaped = (text: string): string =>
  text
    .toWellFormed()
    .replaceAll(/[\0-\x08\x0b\x0c\x0e-\x1f\ufffe\uffff]/g, '\ufffd')
    .replaceAll(/[&<>"]/g, (character) => `&#${character.charCodeAt(0)};`);
