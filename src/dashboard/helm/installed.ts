/**
 * Verifies the renderer before a Helm upgrade, by rendering the installed revision again from Helm's release record. If
 * the result differs from the manifest that Helm stored, this renderer cannot be trusted with the chart.
 */
import { HelmChartError, applyChartValues, type HelmChart, type ChartFile, type HelmChartFields } from './chart.ts';
import { renderChart, type HelmTargetCluster } from './render.ts';

type Packed = readonly { name: string; data?: string | null }[] | null;

/** The parts of Helm's release record that rendering needs. */
export interface InstalledHelmRelease {
  name: string;
  namespace: string;
  version: number;
  info: { description?: string };
  chart?: { metadata?: object; values?: object | null; templates?: Packed; files?: Packed; lock?: object | null };
  config?: object | null;
  manifest?: string;
}

/**
 * Checks that this renderer reproduces the installed revision. Subcharts are taken from `next`, because Helm's records
 * omit them. @throws HelmChartError with the first line that differs.
 */
export async function checkReleaseReproducible(
  installed: InstalledHelmRelease,
  next: HelmChart,
  cluster: HelmTargetCluster,
): Promise<void> {
  const { chart, isCompared } = chartOf(installed, next);
  const stored = linesOf(installed.manifest ?? '', isCompared);
  const { name, namespace, version } = installed;
  const render = async (isInstall: boolean, variant: number): Promise<Lines> => {
    const { manifest } = await renderChart({
      ...applyChartValues(chart, (installed.config ?? {}) as HelmChartFields),
      release: { name, namespace, revision: version + variant, isInstall },
      cluster,
      nowMs: variant * OTHER_TIME_MS,
      random: (count) => new Uint32Array(count).fill(variant * OTHER_RANDOM),
    });
    return linesOf(manifest, isCompared);
  };
  let difference: string | undefined;
  // A rollback copies the manifest of an earlier revision, which may have been rendered as an install rather than an
  // upgrade.
  const isRollback = installed.info.description?.startsWith('Rollback') === true;
  try {
    for (const isInstall of isRollback ? [true, false] : [installed.info.description === 'Install complete']) {
      difference = differenceOf(stored, await render(isInstall, 0), await render(isInstall, 1));
      if (difference === undefined) return;
    }
  } catch (error) {
    if (!(error instanceof HelmChartError)) throw error;
    difference = error.message;
  }
  throw new HelmChartError(
    `the dashboard cannot reproduce revision ${version} as Helm rendered it, so it does not upgrade this release (${difference})`,
  );
}

/**
 * 1 year, 1 month, 1 day, 1 hour, 1 minute and 1 second after the Unix epoch, so that every date field differs from the
 * epoch's.
 */
const OTHER_TIME_MS = Date.UTC(1971, 1, 2, 1, 1, 1);
const OTHER_RANDOM = 0x11111111;

interface Dependency {
  name?: string;
  alias?: string;
  version?: string;
}

function chartOf(
  { chart = {} }: InstalledHelmRelease,
  next: HelmChart,
): { chart: HelmChart; isCompared: (source: string) => boolean } {
  const unpacked = (files: Packed = []): ChartFile[] =>
    (files ?? []).map(({ name, data }) => ({ name, data: Uint8Array.fromBase64(data ?? '') }));
  const metadata = (chart.metadata ?? {}) as HelmChart['metadata'] & { dependencies?: Dependency[] };
  const locked = (chart.lock as { dependencies?: Dependency[] } | null | undefined)?.dependencies ?? [];
  const wanted = (next.metadata['dependencies'] ?? []) as Dependency[];
  const unchanged = new Set<string>();
  // In its release record, Helm has replaced each dependency's name by its alias, and has left out disabled
  // dependencies.
  const dependencies = (metadata.dependencies ?? []).flatMap((one): Dependency[] => {
    const shown = one.alias || (one.name ?? '');
    const name = wanted.find(({ alias }) => alias === shown)?.name ?? one.name;
    const found = next.dependencies.find((part) => part.metadata.name === name)?.metadata;
    if (found === undefined) return [];
    if (found.version === (locked.find((part) => part.name === name)?.version ?? one.version)) unchanged.add(shown);
    return [{ ...one, name: found.name, version: found.version }];
  });
  return {
    chart: {
      metadata: { ...metadata, dependencies },
      values: (chart.values ?? {}) as HelmChartFields,
      templates: unpacked(chart.templates),
      files: unpacked(chart.files),
      dependencies: next.dependencies,
    },
    isCompared(source) {
      const [, folder, part = ''] = source.split('/');
      return folder !== 'charts' || unchanged.has(part);
    },
  };
}

/** The lines of a manifest, keyed by template path. */
type Lines = Map<string, string[]>;

function linesOf(manifest: string, isCompared: (source: string) => boolean): Lines {
  const all: Lines = new Map();
  for (const document of manifest.split(/^---\n(?=# Source: )/m)) {
    const [first = '', ...lines] = document.trim().split('\n');
    const source = first.replace('# Source: ', '');
    if (first !== '' && isCompared(source)) all.set(source, [...(all.get(source) ?? []), ...lines]);
  }
  return all;
}

/**
 * Finds the first line that differs from Helm's stored manifest. Lines that differ between our own two renderings
 * depend on randomness, the time or the revision, and are skipped.
 */
function differenceOf(stored: Lines, rendered: Lines, varied: Lines): string | undefined {
  for (const source of new Set([...stored.keys(), ...rendered.keys()])) {
    const [helm = [], ours = [], other = []] = [stored.get(source), rendered.get(source), varied.get(source)];
    for (let at = 0; at < Math.max(helm.length, ours.length); at += 1) {
      const varies = ours.length === other.length && ours[at] !== other[at];
      // The line may hold a password, so only its key is shown.
      const key = /^[\s-]*([\w./-]+):/.exec(helm[at] ?? ours[at] ?? '')?.[1];
      if (helm[at] !== ours[at] && !varies) return `${source} differs at line ${at + 1}${key ? `, in ${key}` : ''}`;
    }
  }
  return undefined;
}
