/**
 * Makes the objects of a chart, as `helm template` does: templates with values become the manifest of a release.
 * Source: helm.sh/helm/v4, pkg/engine, pkg/action and pkg/release/v1/util.
 */
import type { Functions } from '#src/base/go-template/go.ts';
import { parseTemplate, type Node } from '#src/base/go-template/parse.ts';
import { runTemplate, type Manner } from '#src/base/go-template/run.ts';
import { printed, Struct, TemplateProblem, type Value } from '#src/base/go-template/values.ts';
import { ChartProblem, isFields, readYaml, textOf, type Chart, type ChartFile, type Fields } from './chart.ts';
import { FUNCTIONS, randomFunctions, valueOf } from './functions.ts';

export interface Cluster {
  /** Such as v1.36.0. */
  version: string;
  /** 'apps/v1' and 'apps/v1/Deployment'. */
  apis: readonly string[];
  /** One object, or a list of them without a name; {} when there is none. */
  lookup: (apiVersion: string, kind: string, namespace: string, name: string) => Promise<Fields>;
}

interface Asked {
  /** With the values of the release; see withValues. */
  chart: Chart;
  values: Fields;
  release: { name: string; namespace: string; revision: number };
  cluster: Cluster;
  nowMs: number;
  /** Random numbers, up to 2^32. */
  random: (count: number) => Uint32Array;
}

export interface Hook {
  name: string;
  kind: string;
  path: string;
  manifest: string;
  events: string[];
  weight?: number;
  delete_policies?: string[];
}

export interface Rendered {
  manifest: string;
  hooks: Hook[];
  notes: string;
}

const MANNER: Manner = {
  ...{ charactersMax: 50_000_000, depthMax: 200, stepsMax: 5_000_000 },
  ...{ lacking: undefined, nothing: '' },
};
/** The most questions of templates to the cluster. */
const LOOKUPS_MAX = 200;

/** Thrown through a template that asks for an object: it is run again when the object is there. */
class Wanted extends Error {
  readonly question: readonly [string, string, string, string];

  constructor(question: Wanted['question']) {
    super('an object of the cluster is read first');
    this.question = question;
  }
}

/** @throws ChartProblem with the template and the reason. */
export async function renderChart(asked: Asked): Promise<Rendered> {
  const known = new Map<string, Value>();
  for (;;) {
    try {
      return rendered(asked, known);
    } catch (error) {
      if (!(error instanceof Wanted)) throw error;
      if (known.size === LOOKUPS_MAX) throw new ChartProblem(`the chart looks for more than ${LOOKUPS_MAX} objects`);
      known.set(error.question.join('|'), valueOf(await asked.cluster.lookup(...error.question)));
    }
  }
}

interface Template {
  path: string;
  file: ChartFile;
  /** What the template sees as its dot. */
  data: { [name: string]: Value };
}

function rendered(asked: Asked, known: ReadonlyMap<string, Value>): Rendered {
  const defined = new Map<string, Node[]>();
  const around = { nowMs: asked.nowMs, externalUrl: '', query: () => [] };
  const functions: Functions = {
    ...FUNCTIONS,
    ...randomFunctions(asked.random),
    tpl(_, text, data) {
      const { nodes, defined: own } = parseTemplate(printed(text), functions);
      const all = { nodes, defined: new Map([...defined, ...own]), functions };
      return runTemplate(all, around, data, {}, MANNER);
    },
    lookup(_, ...of) {
      const question = of.map((one) => (one === undefined ? '' : printed(one))) as unknown as Wanted['question'];
      const key = question.join('|');
      if (!known.has(key)) throw new Wanted(question);
      return known.get(key);
    },
  };
  const templates = templatesOf(asked);
  // Those of an outer chart win over those of the charts in it.
  const depth = ({ path }: Template): number => path.split('/').length;
  const read = templates
    .toSorted((a, b) => depth(b) - depth(a) || (a.path < b.path ? -1 : 1))
    .map((template) => {
      const { nodes, defined: own } = named(template, () => parseTemplate(textOf(template.file), functions));
      for (const [name, body] of own) defined.set(name, body);
      defined.set(template.path, nodes);
      return { ...template, nodes };
    });
  const pages = new Map<string, string>();
  for (const template of read) {
    const { path, nodes, data } = template;
    if (path.split('/').at(-1)?.startsWith('_')) continue;
    pages.set(
      path,
      named(template, () => runTemplate({ nodes, defined, functions }, around, data, {}, MANNER)),
    );
  }
  const root = `${asked.chart.metadata.name}/templates/NOTES.txt`;
  return { ...manifestOf(pages), notes: pages.get(root) ?? '' };
}

function named<T>({ path }: Template, work: () => T): T {
  try {
    return work();
  } catch (error) {
    if (error instanceof Wanted) throw error;
    const isOurs = error instanceof TemplateProblem || error instanceof RangeError || error instanceof ChartProblem;
    if (!isOurs) throw error;
    throw new ChartProblem(`${path}: ${error.message}`, { cause: error });
  }
}

function templatesOf({ chart, values, release, cluster }: Asked): Template[] {
  const { name, namespace, revision } = release;
  const [, major = '', minor = ''] = /^v?(\d+)\.(\d+)/.exec(cluster.version) ?? [];
  const Version = cluster.version;
  const common: { [name: string]: Value } = {
    Release: {
      ...{ Name: name, Namespace: namespace, Revision: BigInt(revision), Service: 'Helm' },
      ...{ IsInstall: false, IsUpgrade: true },
    },
    Capabilities: {
      KubeVersion: new Struct({ Version, GitVersion: Version, Major: major, Minor: minor }, Version),
      APIVersions: new Struct(
        { Has: (api) => cluster.apis.includes(printed(api)) },
        `[${cluster.apis.join(' ')}]`,
        cluster.apis,
      ),
      HelmVersion: { Version: 'v4.1.4', GoVersion: '' },
    },
  };
  const all: Template[] = [];
  const add = (one: Chart, own: Fields, path: string): { [name: string]: Value } => {
    const parts: { [name: string]: Value } = {};
    const data: { [name: string]: Value } = {
      ...common,
      Chart: { ...chartData(one), IsRoot: path === one.metadata.name },
      Values: valueOf(own),
      Files: filesData(one.files),
      Subcharts: parts,
    };
    for (const part of one.dependencies) {
      const given = own[part.metadata.name];
      parts[part.metadata.name] = add(part, isFields(given) ? given : {}, `${path}/charts/${part.metadata.name}`);
    }
    for (const file of one.templates) {
      // A library only lends its parts.
      if (one.metadata['type'] === 'library' && !file.name.split('/').at(-1)?.startsWith('_')) continue;
      const place = { Name: `${path}/${file.name}`, BasePath: `${path}/templates` };
      all.push({ path: place.Name, file, data: { ...data, Template: place } });
    }
    return data;
  };
  add(chart, values, chart.metadata.name);
  return all;
}

/** The fields of Chart.yaml under the names that Go gives them; those that are missing are empty. */
function chartData({ metadata }: Chart): { [name: string]: Value } {
  const names = [
    'name',
    'home',
    'version',
    'description',
    'icon',
    'apiVersion',
    'condition',
    'tags',
    'appVersion',
    'kubeVersion',
    'type',
  ];
  const all = { ...Object.fromEntries(names.map((name) => [name, ''])), ...metadata };
  const capital = (name: string): string =>
    name === 'apiVersion' ? 'APIVersion' : name.charAt(0).toUpperCase() + name.slice(1);
  return Object.fromEntries(Object.entries(all).map(([name, value]) => [capital(name), valueOf(value)]));
}

function filesData(files: readonly ChartFile[]): Struct {
  const find = (name: Value): string => {
    const found = files.find((one) => one.name === printed(name));
    return found === undefined ? '' : textOf(found);
  };
  const base = (name: string): string => name.split('/').at(-1) ?? '';
  const inYaml = (entries: [string, string][]): string =>
    entries.length === 0
      ? ''
      : (printed(FUNCTIONS['toYaml']?.(undefined as never, Object.fromEntries(entries)) ?? '') as string);
  return new Struct(
    {
      Get: find,
      GetBytes: find,
      Lines: (name) => find(name).replace(/\n$/, '').split('\n'),
      Glob: (pattern) => filesData(files.filter(({ name }) => globOf(printed(pattern)).test(name))),
      AsConfig: () => inYaml(files.map((one) => [base(one.name), textOf(one)])),
      AsSecrets: () => inYaml(files.map(({ name, data }) => [base(name), data.toBase64()])),
    },
    '',
    Object.fromEntries(files.map((one) => [one.name, textOf(one)])),
  );
}

/** `*` stops at a slash, `**` does not. */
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

// The manifest: the documents of all templates, in the order in which Helm makes objects.

const ORDER = [
  ...['PriorityClass', 'Namespace', 'NetworkPolicy', 'ResourceQuota', 'LimitRange', 'PodSecurityPolicy'],
  ...['PodDisruptionBudget', 'ServiceAccount', 'Secret', 'SecretList', 'ConfigMap', 'StorageClass', 'PersistentVolume'],
  ...['PersistentVolumeClaim', 'CustomResourceDefinition', 'ClusterRole', 'ClusterRoleList', 'ClusterRoleBinding'],
  ...['ClusterRoleBindingList', 'Role', 'RoleList', 'RoleBinding', 'RoleBindingList', 'Service', 'DaemonSet', 'Pod'],
  ...['ReplicationController', 'ReplicaSet', 'Deployment', 'HorizontalPodAutoscaler', 'StatefulSet', 'Job', 'CronJob'],
  ...['IngressClass', 'Ingress', 'APIService', 'MutatingWebhookConfiguration', 'ValidatingWebhookConfiguration'],
];
const HOOK = 'helm.sh/hook';

interface Document {
  kind?: string;
  metadata?: { name?: string; annotations?: Record<string, string> | null };
}

function manifestOf(pages: ReadonlyMap<string, string>): Pick<Rendered, 'manifest' | 'hooks'> {
  const objects: { kind: string; text: string }[] = [];
  const hooks: Hook[] = [];
  for (const path of [...pages.keys()].toSorted()) {
    if (path.endsWith('.txt')) continue;
    for (const text of (pages.get(path) ?? '').split(/^---(?=\s|$)/m)) {
      if (text.trim() === '') continue;
      const { kind = '', metadata } = documentIn(text, path);
      const notes = metadata?.annotations ?? {};
      const events = notes[HOOK]?.split(',').map((one) => one.trim().toLowerCase());
      const manifest = `# Source: ${path}\n${text.trim()}`;
      if (events === undefined) objects.push({ kind, text: manifest });
      else {
        const policies = notes[`${HOOK}-delete-policy`]?.split(',').map((one) => one.trim());
        hooks.push({
          ...{ name: metadata?.name ?? '', kind, path, manifest, events, weight: Number(notes[`${HOOK}-weight`] ?? 0) },
          ...(policies && { delete_policies: policies }),
        });
      }
    }
  }
  const rank = ({ kind }: { kind: string }): number => (ORDER.includes(kind) ? ORDER.indexOf(kind) : ORDER.length);
  const inOrder = objects.toSorted(
    (a, b) => rank(a) - rank(b) || (rank(a) === ORDER.length && a.kind < b.kind ? -1 : 0),
  );
  return { manifest: inOrder.map(({ text }) => `---\n${text}\n`).join(''), hooks };
}

/** Some have only a comment. */
function documentIn(text: string, path: string): Document {
  try {
    const value = readYaml(text);
    return isFields(value) ? (value as Document) : {};
  } catch (error) {
    throw new ChartProblem(`${path} gives no YAML: ${error instanceof Error ? error.message : String(error)}`);
  }
}
