/** The lines that a test run prints. */
import { styleText } from 'node:util';
import type { JobResult } from './results.ts';
import { type Tier, TIERS } from './tiers.ts';

const NAME_COLUMNS = 60;

/** Returns one line for a job, and the details of its failures. */
export function describeJob(result: JobResult): string[] {
  const { name, passed, skipped, failures, seconds } = result;
  const counts = Object.entries({ passed, failed: failures.length, skipped })
    .filter(([, count]) => count > 0)
    .map(([word, count]) => `${count} ${word}`);
  return [
    `  ${markOf(result)} ${name.padEnd(NAME_COLUMNS)} ${seconds.toFixed(0).padStart(4)} s  ${counts.join(', ')}`,
    ...failures.map(({ file, title, details }) => `\n    ${file}: ${title}\n${details.replace(/^/gm, '      ')}\n`),
  ];
}

function markOf({ passed, failures }: JobResult): string {
  if (failures.length > 0) return styleText('red', '✘');
  return passed > 0 ? styleText('green', '✔') : styleText('yellow', '-');
}

/** Lists the failed tests once more, with the command that runs their files. */
export function describeFailures(results: readonly JobResult[]): string[] {
  const failures = results.flatMap((result) => result.failures);
  if (failures.length === 0) return [];
  const files = [...new Set(failures.map(({ file }) => file))].filter((file) => file.endsWith('.ts'));
  return [
    'Failed:',
    ...failures.map(({ file, title }) => `  ${file}: ${title}`),
    ...(files.length === 0 ? [] : [`To run them again: npx ava ${files.join(' ')}`]),
  ];
}

/** Lists the tiers that a run has left out, each with its number of files. */
export function describeNotRun(fileCounts: ReadonlyMap<Tier, number>): string[] {
  const rows = [...fileCounts].map(([tier, count]) => {
    const { command, contents } = TIERS[tier];
    return `  ${command.padEnd(26)}${String(count).padStart(4)} ${count === 1 ? 'file: ' : 'files:'} ${contents}`;
  });
  return [
    'Not run:',
    ...rows,
    `  ${'npm run test:kubernetes'.padEnd(38)}the comparison with a real Kubernetes`,
    ...(fileCounts.size > 1 ? ["  'npm run test:all' runs everything but the last two."] : []),
  ];
}

/** Returns 'N passed, N failed', the form that .ci/run adds up. */
export function describeCounts(results: readonly JobResult[]): string {
  const sum = (count: (result: JobResult) => number): number => results.reduce((all, one) => all + count(one), 0);
  const skipped = sum((result) => result.skipped);
  const counts = `${sum((result) => result.passed)} passed, ${sum((result) => result.failures.length)} failed`;
  return skipped > 0 ? `${counts}, ${skipped} skipped` : counts;
}
