/** Divides the files of a tier into jobs, each of which is one process, and says how many run at once. */
import { availableParallelism } from 'node:os';
import type { Tier } from './tiers.ts';

export interface TestJob {
  /** The path of the file, or of the folder whose files share the process. */
  name: string;
  /** The files that share the process. Absent for a single file. */
  files?: string[];
}

/** These start first, so that no core is idle while the last job runs. The others follow by name. */
const SLOWEST = [
  'test/e2e/broken-machines.test.ts',
  'test/dashboard/pages.e2e.test.ts',
  'test/e2e/same-life.test.ts',
  'test/volumes/process.e2e.test.ts',
  'test/compat/clients.e2e.test.ts',
  'test/e2e/package.test.ts',
  'test/search/worlds.sim.test.ts',
];

export function planJobs(tier: Tier, files: readonly string[]): TestJob[] {
  if (tier !== 'quick')
    return files
      .toSorted((a, b) => Number(SLOWEST.includes(b)) - Number(SLOWEST.includes(a)))
      .map((name) => ({ name }));
  // Loading and warming up the same modules takes longer than most quick files do, so a folder shares one process.
  return [...Map.groupBy(files, (file) => file.split('/', 2).join('/'))]
    .map(([name, shared]) => ({ name, files: shared }))
    .toSorted((a, b) => b.files.length - a.files.length);
}

/** One job for each core, and one more in the tier whose tests mostly wait for sockets and programs. */
export const concurrencyOf = (tier: Tier): number => availableParallelism() + (tier === 'integration' ? 1 : 0);
