/**
 * Renders a chart as `helm template` does: its templates and values become the manifest of a release.
 * Source: helm.sh/helm/v4, pkg/engine, pkg/action and pkg/release/v1/util.
 */
import type { TemplateFunctions } from '#src/base/go-template/go.ts';
import { type GoTemplateNode, isBlankGoTemplate, parseGoTemplate } from '#src/base/go-template/parse.ts';
import { executeGoTemplate, type GoTemplateRunOptions } from '#src/base/go-template/run.ts';
import {
  formatTemplateValue,
  GoStruct,
  GoTemplateError,
  isTemplateMap,
  type TemplateValue,
} from '#src/base/go-template/values.ts';
import { RegexpError } from '#src/base/re2.ts';
import {
  anyArg,
  compareGoStrings,
  failUnsupportedHelmFeature,
  goStringSlice,
  stringArg,
  type TemplateValueMap,
  typedTemplateFunction,
  withGoType,
} from './arguments.ts';
import { goMapMissingKeyValue } from './builtins.ts';
import { encodeGoString, GoByteSlice } from './bytes.ts';
import { HelmChartError, chartFileText, type HelmChart, type ChartFile, type HelmChartFields } from './chart.ts';
import { createSprigRandomFunctions, HELM_TEMPLATE_FUNCTIONS, toTemplateValue } from './functions.ts';
import { satisfiesSemverRange } from './semver.ts';
import { toYaml } from './to-yaml.ts';
import { type RenderedHelmRelease, buildReleaseManifest } from './manifest.ts';

export interface HelmTargetCluster {
  /** The Kubernetes version, such as v1.36.0. */
  version: string;
  /** The available APIs, in the forms 'apps/v1' and 'apps/v1/Deployment'. */
  apis: readonly string[];
  /** Reads one object, or a list if the name is empty. Returns {} if nothing is found. */
  lookup: (apiVersion: string, kind: string, namespace: string, name: string) => Promise<HelmChartFields>;
}

interface RenderRequest {
  /** The chart with the release's values applied; see `applyChartValues`. */
  chart: HelmChart;
  values: HelmChartFields;
  release: { name: string; namespace: string; revision: number; isInstall?: boolean };
  cluster: HelmTargetCluster;
  nowMs: number;
  /** Returns random integers below 2^32. */
  random: (count: number) => Uint32Array;
}

/** Go prints this for a missing value. Helm removes it from the finished text, so `include` still returns it. */
const NO_VALUE = '<no value>';
const MANNER: GoTemplateRunOptions = {
  charactersMax: 50_000_000,
  depthMax: 200,
  stepsMax: 5_000_000,
  lacking: goMapMissingKeyValue,
  nothing: NO_VALUE,
  isStrict: true,
};
/** The maximum number of `lookup` calls that a chart's templates may make to the cluster. */
const LOOKUPS_MAX = 200;

/**
 * Thrown out of a template that looks up an object which has not been fetched yet. Rendering restarts once the object
 * is fetched.
 */
class LookupNeeded extends Error {
  readonly question: readonly [string, string, string, string];

  constructor(question: LookupNeeded['question']) {
    super('an object of the cluster is read first');
    this.question = question;
  }
}

/** Renders a chart's templates. @throws HelmChartError that names the template and the reason. */
export async function renderChart(asked: RenderRequest): Promise<RenderedHelmRelease> {
  const known = new Map<string, TemplateValue>();
  for (;;) {
    try {
      return rendered(asked, known);
    } catch (error) {
      if (!(error instanceof LookupNeeded)) throw error;
      if (known.size === LOOKUPS_MAX) throw new HelmChartError(`the chart looks for more than ${LOOKUPS_MAX} objects`);
      known.set(error.question.join('|'), toTemplateValue(await asked.cluster.lookup(...error.question), true));
    }
  }
}

interface Template {
  path: string;
  file: ChartFile;
  /** The value of the dot (`.`) in the template. */
  data: { [name: string]: TemplateValue };
}

function rendered(asked: RenderRequest, known: ReadonlyMap<string, TemplateValue>): RenderedHelmRelease {
  const defined = new Map<string, GoTemplateNode[]>();
  const around = { nowMs: asked.nowMs, externalUrl: '', query: () => [] };
  const functions: TemplateFunctions = {
    ...HELM_TEMPLATE_FUNCTIONS,
    ...createSprigRandomFunctions(asked.random),
    tpl: typedTemplateFunction([stringArg, anyArg], (text, data) => {
      const { nodes, defined: own } = parseGoTemplate(text, functions);
      const all = { nodes, defined: own.size === 0 ? defined : new Map([...defined, ...own]), functions };
      return executeGoTemplate(all, around, data, {}, MANNER).replaceAll(NO_VALUE, '');
    }),
    lookup: typedTemplateFunction([stringArg, stringArg, stringArg, stringArg], (...question) => {
      const key = question.join('|');
      if (!known.has(key)) throw new LookupNeeded(question);
      return known.get(key);
    }),
  };
  const { kubeVersion } = asked.chart.metadata;
  if (
    typeof kubeVersion === 'string' &&
    !named({ path: 'Chart.yaml' }, () => satisfiesSemverRange(kubeVersion, asked.cluster.version))
  )
    throw new HelmChartError(
      `the chart requires Kubernetes ${kubeVersion}, and the cluster is ${asked.cluster.version}`,
    );
  const templates = templatesOf(asked);
  // Template definitions of a parent chart override those of its subcharts.
  const depth = ({ path }: Template): number => path.split('/').length;
  const read = templates
    .toSorted((a, b) => depth(b) - depth(a) || compareGoStrings(b.path, a.path))
    .map((template) => {
      const { nodes, defined: own } = named(template, () => parseGoTemplate(chartFileText(template.file), functions));
      for (const [name, body] of own) if (!isBlankGoTemplate(body) || !defined.has(name)) defined.set(name, body);
      defined.set(template.path, nodes);
      return { ...template, nodes };
    });
  const pages = new Map<string, string>();
  for (const template of read) {
    const { path, nodes, data } = template;
    if (path.split('/').at(-1)?.startsWith('_')) continue;
    pages.set(
      path,
      named(template, () =>
        stringArg(executeGoTemplate({ nodes, defined, functions }, around, data, {}, MANNER)).replaceAll(NO_VALUE, ''),
      ),
    );
  }
  const root = `${asked.chart.metadata.name}/templates/NOTES.txt`;
  return { ...buildReleaseManifest(pages), notes: pages.get(root) ?? '' };
}

function named<T>({ path }: Pick<Template, 'path'>, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof LookupNeeded) throw error;
    const isOurs = [GoTemplateError, RangeError, HelmChartError, RegexpError].some((type) => error instanceof type);
    if (!isOurs || !(error instanceof Error)) throw error;
    throw new HelmChartError(`${path}: ${error.message}`, { cause: error });
  }
}

function templatesOf({ chart, values, release, cluster }: RenderRequest): Template[] {
  const { name, namespace, revision, isInstall = false } = release;
  const [, major = '', minor = ''] = /^v?(\d+)\.(\d+)/.exec(cluster.version) ?? [];
  const Version = cluster.version;
  const common: { [name: string]: TemplateValue } = {
    Release: {
      Name: name,
      Namespace: namespace,
      Revision: BigInt(revision),
      Service: 'Helm',
      IsInstall: isInstall,
      IsUpgrade: !isInstall,
    },
    Capabilities: {
      KubeVersion: new GoStruct({ Version, GitVersion: Version, Major: major, Minor: minor }, Version),
      APIVersions: new GoStruct(
        { Has: (api) => cluster.apis.includes(formatTemplateValue(api)) },
        `[${cluster.apis.join(' ')}]`,
        cluster.apis,
      ),
      HelmVersion: new GoStruct({ Version: 'v4.1.4' }),
    },
  };
  const all: Template[] = [];
  // A chart and its subcharts share their maps of values, so that a `set` in one chart is visible in the others.
  const add = (one: HelmChart, own: TemplateValueMap, path: string): { [name: string]: TemplateValue } => {
    const parts: { [name: string]: TemplateValue } = {};
    const data: { [name: string]: TemplateValue } = {
      ...common,
      Chart: chartData(one, path === one.metadata.name),
      Values: own,
      Files: filesData(one.files.map((file) => [file.name, new GoByteSlice(file.data)])),
      Subcharts: parts,
    };
    for (const part of one.dependencies) {
      const given = own[part.metadata.name];
      parts[part.metadata.name] = add(part, isTemplateMap(given) ? given : {}, `${path}/charts/${part.metadata.name}`);
    }
    for (const file of one.templates) {
      // A library chart contributes only its partials (files that start with `_`).
      if (one.metadata['type'] === 'library' && !file.name.split('/').at(-1)?.startsWith('_')) continue;
      const place = { Name: `${path}/${file.name}`, BasePath: `${path}/templates` };
      all.push({ path: place.Name, file, data: { ...data, Template: place } });
    }
    return data;
  };
  add(chart, toTemplateValue(values) as TemplateValueMap, chart.metadata.name);
  return all;
}

const CHART_STRINGS = [
  'Name',
  'Home',
  'Version',
  'Description',
  'Icon',
  'APIVersion',
  'Condition',
  'Tags',
  'AppVersion',
  'KubeVersion',
  'Type',
];

/** The fields of Chart.yaml under their Go names. Missing fields are empty. */
function chartData({ metadata }: HelmChart, isRoot: boolean): GoStruct {
  const fieldsOf = (from: HelmChartFields, names: readonly string[]): TemplateValueMap =>
    Object.fromEntries(
      names.map((name) => [
        name,
        toTemplateValue(Object.entries(from).find(([key]) => key.toLowerCase() === name.toLowerCase())?.[1] ?? ''),
      ]),
    );
  const structs = (field: string, names: readonly string[]): TemplateValue =>
    ((metadata[field] ?? []) as HelmChartFields[]).map((one) => new GoStruct(fieldsOf(one, names)));
  const stringsIn = (field: string): TemplateValue =>
    withGoType('[]string', [...((metadata[field] ?? []) as string[])], metadata[field] === undefined);
  return new GoStruct({
    ...fieldsOf(metadata, CHART_STRINGS),
    IsRoot: isRoot,
    Deprecated: metadata['deprecated'] === true,
    Keywords: stringsIn('keywords'),
    Sources: stringsIn('sources'),
    Annotations: withGoType(
      'map[string]string',
      { ...(metadata['annotations'] as TemplateValueMap | undefined) },
      metadata['annotations'] === undefined,
    ),
    Maintainers: structs('maintainers', ['Name', 'Email', 'URL']),
    Dependencies: structs('dependencies', ['Name', 'Version', 'Repository', 'Condition', 'Alias', 'Enabled']),
  });
}

function filesData(files: readonly (readonly [name: string, content: GoByteSlice])[]): GoStruct {
  const find = (name: TemplateValue): GoByteSlice =>
    files.find(([own]) => own === stringArg(name))?.[1] ?? new GoByteSlice(new Uint8Array());
  function inYaml(encode: (content: string) => TemplateValue): string {
    const byName = Object.fromEntries(
      files.map(([name, content]) => [name.split('/').at(-1) ?? '', encode(content.string)]),
    );
    // If several files have the same name, Helm keeps a random file among them.
    return Object.keys(byName).length === files.length
      ? toYaml(byName)
      : failUnsupportedHelmFeature('files with the same name in one map');
  }
  return new GoStruct(
    {
      Get: (name) => find(name).string,
      GetBytes: find,
      Lines: (name) => goStringSlice(find(name).string === '' ? [] : find(name).string.replace(/\n$/, '').split('\n')),
      Glob: (pattern) => filesData(files.filter(([name]) => globOf(stringArg(pattern)).test(name))),
      AsConfig: () => inYaml((content) => content),
      AsSecrets: () => inYaml((content) => encodeGoString(content).toBase64()),
    },
    '',
    Object.fromEntries(files),
  );
}

/** Compiles a glob pattern: `*` stops at a slash, `**` does not. */
function globOf(pattern: string): RegExp {
  const source = pattern.replaceAll(/\*\*|\*|\?|\{([^{}]*)\}|\[!?[^\]]*\]|[\\.+^$()|]/g, (one, choice?: string) => {
    if (one === '**') return '.*';
    if (one === '*') return '[^/]*';
    if (one === '?') return '[^/]';
    if (choice !== undefined)
      return `(?:${choice
        .split(',')
        .map((part) => globOf(part).source.slice(1, -1))
        .join('|')})`;
    return one.startsWith('[') ? one.replace('[!', '[^') : `\\${one}`;
  });
  return new RegExp(`^${source}$`);
}
