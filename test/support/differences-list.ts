/**
 * Generates the list of differences from Kubernetes in docs/reference/differences.md, and their number in the README,
 * from the accepted differences of test/kubernetes.
 */
import { globSync, readFileSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const HEADING = '# Differences from Kubernetes';
const COUNT = /\[\d+ known differences\]/;

const INTRODUCTION = `\`npm run test:kubernetes\` compares answers, permissions, controllers and the scheduler with a real control plane, and Pods with a
real node. This page is generated from the differences that it accepts, with those that can hurt first. All are intended, except those
that are [not fixed yet](#not-fixed-yet). For features that are missing, see [what is supported](../LIMITS.md).`;

/** The headings of the page, in its order. */
const SECTIONS = {
  breaks: 'What can break or surprise a workload',
  isolation: 'Where Pods and nodes may do more',
  open: 'Not fixed yet',
  stricter: 'Refused here, accepted by Kubernetes',
  lenient: 'Accepted here, refused by Kubernetes',
  pods: 'Pods and containers',
  controllers: 'Controllers and the scheduler',
  api: 'Stored objects and answers',
  patches: 'Patches and server-side apply',
  permissions: 'Permissions',
};
/** The differences in messages, Events and conditions are counted, and not listed. */
const WORDING = 'wording';
type Section = keyof typeof SECTIONS;

/** The section for the entries of each part that name none. */
const SECTION_OF_PART: Record<string, Section> = {
  node: 'pods',
  protocols: 'api',
  requests: 'api',
  rights: 'permissions',
  sequences: 'patches',
  stories: 'controllers',
};

interface Accepted {
  reason: string;
  section?: string;
  /** False if the entry concerns only the comparison and is not listed in the documentation. */
  listed?: boolean;
  /** True if the difference is only tolerated and is not an improvement. */
  open?: boolean;
}

const read = (path: string): string => readFileSync(join(ROOT, path), 'utf8');

/** Returns the expected text of each of the two pages, keyed by absolute path. */
export function pagesWithDifferences(): Map<string, string> {
  // Several entries can share a reason, which is listed once.
  const sectionOfReason = new Map(
    globSync('test/kubernetes/*/accepted.json', { cwd: ROOT }).toSorted().flatMap(listedIn),
  );
  const sections = Object.entries(SECTIONS).flatMap(([name, heading]) => {
    const items = [...sectionOfReason].filter(([, section]) => section === name).map(([reason]) => `- ${reason}`);
    return items.length === 0 ? [] : [`## ${heading}`, items.join('\n')];
  });
  const wordings = [...sectionOfReason.values()].filter((section) => section === WORDING).length;
  sections.push(
    '## Messages, Events and conditions',
    `${wordings} more concern only what is reported. They have the section \`${WORDING}\` in \`test/kubernetes/*/accepted.json\`.\n` +
      'The entries with `"listed": false` there are not counted: they concern timing, the form of an answer, the container engine, or changes of Kubernetes since 1.34.',
  );
  return new Map([
    [join(ROOT, 'docs/reference/differences.md'), `${[HEADING, INTRODUCTION, ...sections].join('\n\n')}\n`],
    [join(ROOT, 'README.md'), read('README.md').replace(COUNT, `[${sectionOfReason.size} known differences]`)],
  ]);
}

function listedIn(path: string): [reason: string, section: string][] {
  const entries = (JSON.parse(read(path)) as Accepted[]).filter(({ listed }) => listed !== false);
  return entries.map(({ reason, open, section = open ? 'open' : SECTION_OF_PART[basename(dirname(path))] }) => {
    if (section !== undefined && (section in SECTIONS || section === WORDING)) return [reason, section];
    throw new Error(
      `${path}: the section of '${reason}' is ${section}; use one of ${[...Object.keys(SECTIONS), WORDING].join(', ')}`,
    );
  });
}
