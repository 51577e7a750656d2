/**
 * Reads a Helm chart from its archive, and merges a release's values over its defaults. It runs in the browser, so the
 * archive is not uploaded. Source: helm.sh/helm/v4, pkg/chart/loader and pkg/chart/common/util.
 * Read next: render.ts.
 */
import { isRecord } from '#src/base/is-record.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { readYamlDocuments } from '#src/base/kubernetes-yaml.ts';
import { decodeGoString } from './bytes.ts';
import { satisfiesSemverRange } from './semver.ts';

export type HelmChartFields = Record<string, unknown>;

export interface ChartFile {
  name: string;
  data: Uint8Array<ArrayBuffer>;
}

export interface HelmChart {
  metadata: HelmChartFields & { name: string; version: string };
  values: HelmChartFields;
  /** All files below templates/. */
  templates: ChartFile[];
  /** All other files of the chart, which templates may read. */
  files: ChartFile[];
  schema?: ChartFile;
  lock?: HelmChartFields;
  dependencies: HelmChart[];
}

export class HelmChartError extends Error {}

/** The size limit of an unpacked chart. Helm has the same limit. */
const BYTES_MAX = 100 * 1024 * 1024;
const DEPTH_MAX = 10;
const BLOCK = 512;

/** Reads a chart from its archive. @throws HelmChartError if the archive contains no chart. */
export async function readHelmChartArchive(archive: Uint8Array<ArrayBuffer>, depth = 0): Promise<HelmChart> {
  if (depth > DEPTH_MAX) throw new HelmChartError(`more than ${DEPTH_MAX} charts are inside each other`);
  const files = filesIn(await unpacked(archive)).map(({ name, data }) => ({
    name: name.replace(/^[^/]*\//, ''),
    // Helm drops a byte order mark from every file.
    data: data[0] === 0xef && data[1] === 0xbb && data[2] === 0xbf ? data.slice(3) : data,
  }));
  return await chartOf(files, depth);
}

async function unpacked(archive: Uint8Array<ArrayBuffer>): Promise<Uint8Array<ArrayBuffer>> {
  if (archive[0] !== 0x1f || archive[1] !== 0x8b)
    throw new HelmChartError("the file is not a chart archive; 'helm package' creates one");
  const chunks: Uint8Array<ArrayBuffer>[] = [];
  let length = 0;
  try {
    for await (const chunk of new Blob([archive]).stream().pipeThrough(new DecompressionStream('gzip'))) {
      length += chunk.length;
      if (length > BYTES_MAX) break;
      chunks.push(chunk as Uint8Array<ArrayBuffer>);
    }
  } catch {
    throw new HelmChartError('the archive is damaged: it cannot be unpacked');
  }
  if (length > BYTES_MAX) throw new HelmChartError(`the chart has more than ${BYTES_MAX >> 20} MB`);
  return new Uint8Array(await new Blob(chunks).arrayBuffer());
}

const decoder = new TextDecoder();
export const chartFileText = ({ data }: ChartFile): string => decodeGoString(data);

/** The regular files of a tar archive. Source: POSIX pax, and GNU's long names. */
function filesIn(tar: Uint8Array<ArrayBuffer>): ChartFile[] {
  const files: ChartFile[] = [];
  const text = (from: number, length: number): string =>
    decoder.decode(tar.subarray(from, from + length)).replace(/\0[^]*$/, '');
  let longName: string | undefined;
  for (let at = 0; at + BLOCK <= tar.length && tar[at] !== 0;) {
    const length = Number.parseInt(text(at + 124, 12).trim() || '0', 8);
    const type = text(at + 156, 1);
    const from = at + BLOCK;
    if (!(length >= 0) || from + length > tar.length) throw new HelmChartError('the archive ends too early');
    const data = tar.slice(from, from + length);
    if (type === 'L') longName = decoder.decode(data).replace(/\0+$/, '');
    else if (type === 'x') longName = /(?:^|\n)\d+ path=([^\n]*)\n/.exec(decoder.decode(data))?.[1];
    else {
      const prefix = text(at + 257, 5) === 'ustar' ? text(at + 345, 155) : '';
      const name = longName ?? (prefix === '' ? '' : `${prefix}/`) + text(at, 100);
      if (type === '0' || type === '') files.push({ name: name.replace(/^\.\//, ''), data });
      longName = undefined;
    }
    at = from + Math.ceil(length / BLOCK) * BLOCK;
  }
  return files;
}

async function chartOf(all: readonly ChartFile[], depth: number): Promise<HelmChart> {
  const find = (name: string): ChartFile | undefined => all.find((one) => one.name === name);
  const fieldsIn = (name: string): HelmChartFields | undefined => {
    const file = find(name);
    return file && parseChartYaml(chartFileText(file), name);
  };
  const metadata = metadataIn(fieldsIn('Chart.yaml'), fieldsIn('requirements.yaml'));
  if (typeof metadata['name'] !== 'string') throw new HelmChartError('the archive has no Chart.yaml with a name');
  const schema = find('values.schema.json');
  const lock = fieldsIn('Chart.lock') ?? fieldsIn('requirements.lock');
  const special = ['Chart.yaml', 'Chart.lock', 'values.yaml', 'values.schema.json'];
  if (metadata['apiVersion'] !== 'v1') special.push('requirements.yaml', 'requirements.lock');
  const below = (folder: string): ChartFile[] => all.filter(({ name }) => name.startsWith(folder));
  return {
    metadata: metadata as HelmChart['metadata'],
    values: fieldsIn('values.yaml') ?? {},
    templates: below('templates/'),
    files: all.filter(({ name }) => !special.includes(name) && !/^(templates|charts)\//.test(name)),
    ...(schema && { schema }),
    ...(lock && { lock }),
    dependencies: await dependenciesIn(below('charts/'), depth),
  };
}

/** Charts of apiVersion v1 list their dependencies in a separate file. */
function metadataIn(chart: HelmChartFields = {}, requirements: HelmChartFields = {}): HelmChartFields {
  const { deprecated, dependencies, ...metadata } = {
    ...chart,
    ...(requirements['dependencies'] ? { dependencies: requirements['dependencies'] } : {}),
  } as HelmChartFields;
  const parts = Array.isArray(dependencies) ? (dependencies as HelmChartFields[]) : undefined;
  return {
    apiVersion: 'v1',
    ...(asStrings(metadata) as HelmChartFields),
    ...(deprecated === true && { deprecated }),
    ...(parts && { dependencies: parts.map(({ enabled: _enabled, ...part }) => asStrings(part)) }),
  };
}

/** Helm first reads `appVersion: 1.10` as a number, and then converts it to the string "1.1". */
function asStrings(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(asStrings);
  if (isRecord(value))
    return Object.fromEntries(
      Object.entries(value).flatMap(([name, one]) => (one === null ? [] : [[name, asStrings(one)]])),
    );
  if (typeof value === 'number' && !Number.isInteger(value) && String(value).length > 7)
    throw new HelmChartError(`Chart.yaml has the number ${value} where a string belongs; put it in quotes`);
  return String(value);
}

/** Reads the subcharts, each of which is a folder or an archive. */
async function dependenciesIn(files: readonly ChartFile[], depth: number): Promise<HelmChart[]> {
  const charts: HelmChart[] = [];
  const byFolder = Map.groupBy(files, ({ name }) => name.split('/')[1] ?? '');
  for (const [folder, own] of byFolder) {
    if (/^[_.]/.test(folder)) continue;
    const [first] = own;
    if (first?.name === `charts/${folder}`) {
      if (folder.endsWith('.tgz')) charts.push(await readHelmChartArchive(first.data, depth + 1));
      continue;
    }
    const start = `charts/${folder}/`.length;
    charts.push(
      await chartOf(
        own.map(({ name, data }) => ({ name: name.slice(start), data })),
        depth + 1,
      ),
    );
  }
  return charts;
}

/** Reads YAML as Helm does; the documents of one text are merged. @throws HelmChartError for a text that is not a map. */
export function parseChartYaml(text: string, name: string): HelmChartFields {
  let documents: unknown[];
  try {
    documents = readYamlDocuments(text).map((one) => one ?? {});
  } catch (error) {
    throw new HelmChartError(`${name} cannot be read: ${errorMessageOf(error)}`, { cause: error });
  }
  if (!documents.every(isRecord)) throw new HelmChartError(`${name} is not a map of names and values`);
  // Helm represents all numbers as floats.
  const plain = JSON.stringify(documents, (_, one: unknown) => (typeof one === 'bigint' ? Number(one) : one));
  return (JSON.parse(plain) as HelmChartFields[]).reduce((base, next) => over(next, base, true), {});
}

/** Merges `own` over `base` into a new map. A null in `own` removes the value from the base. */
function over(own: HelmChartFields, base: HelmChartFields, keepsNull = false): HelmChartFields {
  const all: HelmChartFields = { ...own };
  for (const [name, value] of Object.entries(base)) {
    const mine = own[name];
    if (!Object.hasOwn(own, name)) all[name] = value;
    else if (mine === null && !keepsNull && value !== null) delete all[name];
    else if (isRecord(mine) && isRecord(value)) all[name] = over(mine, value, keepsNull);
  }
  return all;
}

/** Returns the chart without the subcharts that the values disable, and the values of all of its charts. @throws HelmChartError. */
export function applyChartValues(
  chart: HelmChart,
  own: HelmChartFields,
): { chart: HelmChart; values: HelmChartFields } {
  const needed = withDefaults(enabled(chart, own, ''));
  return { chart: needed, values: structuredClone(coalesced(needed, own, false)) };
}

const GLOBAL = 'global';

function coalesced(chart: HelmChart, own: HelmChartFields, keepsNull: boolean): HelmChartFields {
  const values = { ...chart.values, ...own };
  for (const [name, its] of Object.entries(chart.values)) {
    const mine = own[name];
    // A null value must also remove the value that the subchart itself sets.
    const isSubchart = chart.dependencies.some(({ metadata }) => metadata.name === name);
    if (mine === null && !keepsNull) delete values[name];
    else if (isRecord(mine) && isRecord(its)) values[name] = over(mine, its, keepsNull || isSubchart);
  }
  for (const part of chart.dependencies) {
    const { name } = part.metadata;
    const given = Object.hasOwn(values, name) ? values[name] : {};
    if (!isRecord(given)) throw new HelmChartError(`the value ${name} must be a map, because a subchart has that name`);
    values[name] = coalesced(part, withGlobals(given, values), keepsNull);
  }
  // The values are deep-copied because templates can modify maps, so no two charts may share a map.
  return JSON.parse(JSON.stringify(values)) as HelmChartFields;
}

function withGlobals(own: HelmChartFields, parent: HelmChartFields): HelmChartFields {
  const { [GLOBAL]: inner = {} } = own;
  const { [GLOBAL]: outer = {} } = parent;
  if (!isRecord(inner) || !isRecord(outer)) return own;
  // If a global is a map in only one of the two charts, Helm keeps the subchart's value.
  const fitting = Object.entries(outer).filter(
    ([name, one]) => !Object.hasOwn(inner, name) || isRecord(one) === isRecord(inner[name]),
  );
  return { ...own, [GLOBAL]: over(Object.fromEntries(fitting), inner, true) };
}

/** Adds the default values of subcharts to the defaults of a chart that lists dependencies, as Helm does. */
function withDefaults(chart: HelmChart): HelmChart {
  const whole = { ...chart, dependencies: chart.dependencies.map(withDefaults) };
  return dependenciesOf(chart).length === 0 ? whole : { ...whole, values: coalesced(whole, {}, true) };
}

const dependenciesOf = ({ metadata }: HelmChart): Dependency[] => (metadata['dependencies'] ?? []) as Dependency[];

interface Dependency {
  name?: string;
  alias?: string;
  version?: string;
  condition?: string;
  tags?: string[];
  'import-values'?: unknown[];
}

function enabled(chart: HelmChart, given: HelmChartFields, path: string): HelmChart {
  const wanted = dependenciesOf(chart);
  if (chart.metadata['dependencies'] === undefined) return chart;
  if (wanted.some((one) => (one['import-values'] ?? []).length > 0))
    throw new HelmChartError(
      `the chart ${chart.metadata.name} uses import-values, which the dashboard does not support`,
    );
  const others = chart.dependencies.filter(({ metadata }) => !wanted.some(({ name }) => name === metadata.name));
  const all = [...others, ...wanted.map((one) => subchartFor(one, chart))];
  const values = coalesced({ ...chart, dependencies: all }, given, false);
  const listed = wanted
    .filter((one) => isWanted(one, values, path))
    .map((one) => ({ ...one, name: one.alias || one.name, enabled: true }));
  const dependencies = all.filter(
    (one) => others.includes(one) || listed.some(({ name }) => name === one.metadata.name),
  );
  return {
    ...chart,
    metadata: { ...chart.metadata, dependencies: listed },
    dependencies: dependencies.map((one) => enabled(one, values, `${path}${one.metadata.name}.`)),
  };
}

function subchartFor({ name, alias, version = '' }: Dependency, { dependencies }: HelmChart): HelmChart {
  const fits = ({ metadata }: HelmChart): boolean => {
    try {
      // Helm ignores the alias of a dependency that has no version.
      return metadata.name === name && (version === '' ? !alias : satisfiesSemverRange(version, metadata.version));
    } catch (error) {
      throw new HelmChartError(`the dependency ${name}: ${errorMessageOf(error)}`, { cause: error });
    }
  };
  const found = dependencies.find(fits);
  if (found === undefined)
    throw new HelmChartError(`the archive lacks the chart ${name} ${version}; run 'helm dependency build'`);
  return alias ? { ...found, metadata: { ...found.metadata, name: alias } } : found;
}

function isWanted({ condition = '', tags = [] }: Dependency, values: HelmChartFields, path: string): boolean {
  for (const one of condition.trim().split(',')) {
    const found = `${path}${one}`
      .split('.')
      .reduce<unknown>((value, name) => (isRecord(value) ? value[name] : undefined), values);
    if (one !== '' && typeof found === 'boolean') return found;
  }
  const set = isRecord(values['tags']) ? values['tags'] : {};
  const switches = tags.flatMap((tag) => (typeof set[tag] === 'boolean' ? [set[tag]] : []));
  return switches.length === 0 || switches.includes(true);
}
