/**
 * Generates the list of differences from Kubernetes in docs/reference/differences.md, and their number in the README,
 * from the accepted differences of test/kubernetes.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const HEADING = '# Differences from Kubernetes';
const COUNT = /\[\d+ known differences\]/;

interface Accepted {
  reason: string;
  /** False if the entry concerns only the comparison and is not listed in the documentation. */
  listed?: boolean;
  /** True if the difference is only tolerated and is not an improvement. */
  open?: boolean;
}

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** Returns the expected text of each of the two pages, keyed by absolute path. */
export function pagesWithDifferences(): Map<string, string> {
  const listed = globSync('test/kubernetes/*/accepted.json', { cwd: ROOT })
    .toSorted()
    .flatMap((path) => JSON.parse(read(path)) as Accepted[])
    .filter((one) => one.listed !== false);
  const itemsOf = (isOpen: boolean) => [
    ...new Set(listed.filter(({ open = false }) => open === isOpen).map(({ reason }) => `- ${reason}`)),
  ];
  const meant = itemsOf(false);
  const open = itemsOf(true);
  const section = [
    HEADING,
    '`npm run test:kubernetes` compares answers, permissions, controllers and the scheduler with a real control plane, and Pods with a real node. This list is generated from its accepted differences. These are intended:',
    meant.join('\n'),
    ...(open.length === 0 ? [] : ['These are not fixed yet:', open.join('\n')]),
  ];

  return new Map([
    [join(ROOT, 'docs/reference/differences.md'), `${section.join('\n\n')}\n`],
    [join(ROOT, 'README.md'), read('README.md').replace(COUNT, `[${meant.length + open.length} known differences]`)],
  ]);
}
