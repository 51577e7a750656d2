/** The report of `migrate check` for the terminal: the dangerous things first, and each sentence once with all its sites. Pure. */
import { writeYamlDocument } from '#src/base/kubernetes-yaml.ts';
import { FINDING_KINDS, type SiteVerdict } from '#src/network/ingress/migration/findings.ts';
import type { MigrationReport } from '#src/network/ingress/migration/old-cluster.ts';

const VERDICT_WORDS = [...FINDING_KINDS, 'same'] as const;
type VerdictWord = (typeof VERDICT_WORDS)[number];

/** Unless all is asked for: the most names in a line, and the most lines about what only changes. What exposes a site is never cut. */
const NAMES_MAX = 4;
const CHANGES_MAX = 8;

export const verdictWordOf = ({ findings }: SiteVerdict): VerdictWord => findings[0]?.is ?? 'same';
const countOf = (count: number, what: string): string => `${count} ${what}${count === 1 ? '' : 's'}`;

function formatNames(names: readonly string[], most: number): string {
  const more = names.length - most;
  return `${names.slice(0, most).join(', ')}${more > 0 ? ` and ${more} more` : ''}`;
}

const nameOf = ({ kind, namespace, name }: SiteVerdict): string =>
  `${kind === 'Ingress' ? '' : `${kind} `}${namespace}/${name}`;

/** One paragraph for each site, with all its findings. */
function formatEachSite(sites: readonly SiteVerdict[]): string[] {
  return VERDICT_WORDS.flatMap((word) =>
    sites
      .filter((site) => verdictWordOf(site) === word)
      .flatMap(({ kind, namespace, name, reasons }) => [
        `${word.padEnd(8)} ${kind} ${namespace}/${name}`,
        ...reasons.map((reason) => `           ${reason}`),
      ]),
  );
}

/** A site's lesser findings are left out while it is exposed or down, since they often follow from that. */
function formatByFinding(sites: readonly SiteVerdict[]): string[] {
  const lines: string[] = [];
  for (const word of FINDING_KINDS) {
    const isGrave = word === 'exposed' || word === 'down';
    const shown = sites.filter(
      (site) => verdictWordOf(site) === word || (word === 'changed' && verdictWordOf(site) === 'unknown'),
    );
    const pairs = shown.flatMap((site) =>
      site.findings.flatMap(({ is, text }) => (is === word ? [{ text, site }] : [])),
    );
    const groups = [...Map.groupBy(pairs, ({ text }) => text)].toSorted(([, a], [, b]) => b.length - a.length);
    const most = word === 'changed' ? CHANGES_MAX : Infinity;
    for (const [text, those] of groups.slice(0, most))
      lines.push(
        `${word.padEnd(8)} ${formatNames(
          those.map(({ site }) => nameOf(site)),
          isGrave ? Infinity : NAMES_MAX,
        )}`,
        `           ${text}`,
      );
    if (groups.length > most)
      lines.push(`changed  ${countOf(groups.length - most, 'further difference')}; --all shows them`);
  }
  const same = sites.filter((site) => verdictWordOf(site) === 'same').map(nameOf);
  return same.length === 0 ? lines : [...lines, `same     ${formatNames(same, NAMES_MAX)}`];
}

export function formatMigrationReport(
  { sites, obstacles }: MigrationReport,
  { showsAll }: { showsAll: boolean },
): string[] {
  const counts = VERDICT_WORDS.map((word) => `${sites.filter((site) => verdictWordOf(site) === word).length} ${word}`);
  // Only the user can see that a private site is missing from this line, so it is never cut.
  const privateSites = sites.filter(({ isPrivate }) => isPrivate).map(nameOf);
  return [
    ...(showsAll ? formatEachSite(sites) : formatByFinding(sites)),
    `Taken as private: ${privateSites.length === 0 ? 'none' : `${privateSites.join(', ')}; all others as public`}`,
    ...(obstacles.length === 0 ? [] : ['', 'Besides the sites:']),
    ...obstacles.flatMap(({ problem, remedy, objects }) => [
      `  ${problem}: ${formatNames(objects, showsAll ? Infinity : NAMES_MAX - 1)}`,
      `    ${remedy}`,
    ]),
    '',
    `${countOf(sites.length, 'site')}: ${counts.join(', ')}`,
  ];
}

export const formatProposedClasses = ({ classes }: MigrationReport): string =>
  classes
    .map(
      (one) =>
        `---\n${one.notes.map((note) => `# ${note.replaceAll('\n', ' ')}\n`).join('')}${writeYamlDocument(one.class)}`,
    )
    .join('')
    .trimEnd();
