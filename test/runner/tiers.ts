/** The tiers of tests, and the rule by which a file's name or folder puts it into one. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';

/** In the order in which they run: the cheapest first. */
export const TIERS = {
  quick: { command: 'npm test', contents: 'pure code and virtual time' },
  tour: { command: 'npm test', contents: "the README's tour on three real nodes" },
  sim: { command: 'npm run test:sim', contents: 'simulations and recordings that take seconds' },
  integration: { command: 'npm run test:integration', contents: 'real programs, network traffic and measured memory' },
  e2e: { command: 'npm run test:e2e', contents: 'real clusters, container engines, mounts and browsers' },
  long: { command: 'npm run test:long', contents: 'many new seeds and long faults; takes hours' },
} as const;
export type Tier = keyof typeof TIERS;

/** The environment variable that tells a test's process its tier. It is unset when AVA is called directly. */
export const TIER_VARIABLE = 'KONTIKI_TEST_TIER';

export const TIER_NAMING = 'NAME.test.ts, or NAME.TIER.test.ts with the tier sim, integration, e2e or long';

const TIER_OF_SUFFIX = new Map<string, Tier>([
  ['.sim', 'sim'],
  ['.integration', 'integration'],
  ['.e2e', 'e2e'],
  ['.long', 'long'],
]);
const TEST_NAME = /\/[^./]+(\.[^./]+)?\.test\.ts$/;
/** Names that are meant as tests, also the wrong ones. */
const ANY_TEST_NAME = /\.(?:test|spec)\.[cm]?[jt]sx?$/;
/** The sample operators bring their own tests, which test/e2e runs as a user would. */
const OTHER_PROJECTS = /^test\/operators\/|\/node_modules\//;

/** Returns the tier of a path such as `test/api/patch.test.ts`, or undefined if its name fits none. */
export function tierOf(file: string): Tier | undefined {
  const match = TEST_NAME.exec(file);
  if (match === null) return undefined;
  const [, suffix] = match;
  if (suffix !== undefined) return TIER_OF_SUFFIX.get(suffix);
  if (file.startsWith('test/e2e/')) return 'e2e';
  return file.startsWith('test/tour/') ? 'tour' : 'quick';
}

/** Returns every file below `root`/test whose name looks like a test's, relative to `root`. */
export const listTestFiles = (root: string): string[] =>
  readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
    .map((name) => `test/${name}`)
    .filter((file) => ANY_TEST_NAME.test(file) && !OTHER_PROJECTS.test(file))
    .toSorted();
