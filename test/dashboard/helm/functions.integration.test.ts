/**
 * Compares the dashboard's chart renderer with Helm. Every function is called with generated arguments, and every
 * construct is tried. Any template that the renderer accepts must give exactly the output of `helm template`.
 * KONTIKI_SEED selects other arguments.
 */
import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import {
  HelmChartError,
  readHelmChartArchive,
  applyChartValues,
  type HelmChart,
  type HelmChartFields,
} from '#src/dashboard/helm/chart.ts';
import { HELM_TEMPLATE_FUNCTIONS } from '#src/dashboard/helm/functions.ts';
import { renderChart } from '#src/dashboard/helm/render.ts';
import { createPrng } from '#src/sim/random.ts';
import { archiveOf, HELM, type ChartFiles } from '#test/support/charts.ts';
import { needs } from '#test/support/needs.ts';

const SEED = Number(process.env['KONTIKI_SEED'] ?? 1);
const CALLS = 40;
const withHelm = needs('helm', HELM !== undefined, { serial: true });

let prng = createPrng(SEED);
const below = (count: number): number => prng.uint32() % count;
const pick = <T>(all: readonly T[]): T => all[below(all.length)] as T;
const some = <T>(most: number, make: () => T): T[] => Array.from({ length: below(most + 1) }, make);

const WORDS = [
  ...'a b web Web HTTPServer myApp first_name x-y 0 1 7 10 010 08 0x1F 1.5 2.0 1e3 1_000 -3 true no null ~ 12:30 2026-01-31'.split(
    ' ',
  ),
  ...String.raw`- -- --- : # ' " \ / . .. , < & % * = ? [ { | é ß 日本 😀`.split(' '),
  ...['', ' ', ' ', '  ', '\n', '\t', '\r', '\u0001', '\u00A0', ': ', ' #'],
];
const text = (): string => (below(2) === 0 ? pick(WORDS) : some(4, () => pick(WORDS)).join(''));
const prose = (): string =>
  some(40, () => (below(12) === 0 ? pick(WORDS) : pick(['lorem', 'ipsum dolor', 'a']))).join(' ');
const KEYS = ['a', 'b', 'c', 'a2', 'a10', 'a02', 'B', '_', '10', '9', 'on', 'a.b', 'é', 'a b', ''];
const INTS = ['0', '1', '2', '3', '5', '8', '-1', '-2', '63', '010'];
const FLOATS = ['0.0', '0.1', '0.2', '1.5', '2.5', '-2.5', '3.0', '1000000.0', '1234567.5', '0.00001', '1e21', '1.005'];

const several = (most: number, make: () => string): string => some(most, make).join(' ');
const of =
  (...all: string[]) =>
  (): string =>
    JSON.stringify(pick(all));
const string = (): string => JSON.stringify(text());
const key = of(...KEYS);
const scalar = (): string =>
  pick([string, string, () => pick(INTS), () => pick(FLOATS), () => pick(['true', 'false', '.Values.none'])])();
const list = (depth = 2): string =>
  below(6) === 0 ? `(splitList "," ${of('b,a', 'a', '1,c,b')()})` : `(list ${several(3, () => any(depth - 1))})`;
const map = (depth = 2, name = key): string => `(dict ${several(4, () => `${name()} ${any(depth - 1, name)}`)})`;
const any = (depth = 2, name = key): string =>
  depth <= 0 ? scalar() : pick([scalar, scalar, () => list(depth), () => map(depth, name)])();
const version = (): string =>
  pick(['0.0.3', '0.2.3', '1.2', 'v1.2.3', '1.2.3-rc.1', '1.3.0-0', '1.3.0', '2.0.0+b', '2.0.0-a', '1']);
const range = (): string =>
  pick(['', '=', '!=', '>', '<', '>=', '<=', '~', '^']) +
  pick([version(), version(), '1.x', '1.2.x', '*', '0.2', '1.2-0']);

/** The argument generator for each letter of a signature. */
const ARGUMENTS: Record<string, () => string> = {
  s: string,
  k: key,
  a: any,
  c: scalar,
  l: list,
  m: map,
  i: () => pick(INTS),
  b: () => pick(['true', 'false']),
  w: () =>
    JSON.stringify(some(3, () => pick(['a', 'web', 'Web', 'HTTP', 'myApp', 'X', '_', '-', ' ', '.', '2'])).join('')),
  n: () => pick([...INTS, ...FLOATS, string()]),
  N: () => pick(FLOATS),
  M: () => map(2, of('a', 'b')),
  K: of('a', 'b'),
  y: () =>
    pick([
      any,
      () => JSON.stringify(prose()),
      () => `(dict "k" (list ${JSON.stringify(prose())} (dict ${key()} ${JSON.stringify(prose())})))`,
    ])(),
  r: of('a', 'b*', '[0-9]+', '^.', '(w)(e)?', String.raw`\s`, '', '.$', '[^a-z]', 'e|eb'),
  R: of('', 'x', '$1', '${1}x', '$1x', '$$', '[$0]', '$2'),
  f: of('%s', '%v', '%d', '%q', 'a%sb', '%5s', '%-5s|', '%03d', '%.2f', '%f', '%t', '%x', '100%% %v', '%g'),
  p: () => JSON.stringify(some(5, () => pick(['/', '/', 'a', 'b.c', '.', '..'])).join('')),
  v: () => JSON.stringify(version()),
  V: () => JSON.stringify(pick([range(), range(), `${range()}, ${range()}`, `${range()} || ${range()}`, '1.2 - 1.3'])),
  t: of('string', 'map', 'slice', 'float64', 'bool', 'invalid', 'int', '[]interface {}', 'map[string]interface {}'),
  d: of('2006-01-02', '15:04:05', '2006-01-02T15:04:05Z07:00', '20060102150405', 'Mon Jan 2 MST', '02.01.2006'),
  T: () => String(below(2_000_000_000)),
  U: of('UTC'),
  e: () => `(b64enc ${string()})`,
  o: of('644', '0', '17'),
  j: () => `(toJson ${map()})`,
  J: () => `(toJson ${list()})`,
  Y: () => JSON.stringify(`a: ${pick(WORDS)}\nb: [1, on, 0400]`),
  L: () => JSON.stringify(`- ${pick(WORDS)}\n- {a: 1}`),
};

/** Template function names, keyed by signature. */
const SIGNATURES: Record<string, string> = {
  s: 'trim upper lower title untitle nospace initials regexQuoteMeta b64enc sha256sum atoi html urlquery getHostByName len',
  w: 'snakecase kebabcase camelcase title',
  ss: 'trimAll trimPrefix trimSuffix contains hasPrefix hasSuffix splitList split lt le gt ge',
  is: 'repeat trunc abbrev indent nindent',
  a: 'toString toStrings sortAlpha empty not toJson toRawJson toPrettyJson toYaml kindOf typeOf deepCopy len quote',
  aa: 'cat quote squote print println list tuple default coalesce all any deepEqual and or',
  cc: 'eq ne',
  n: 'int int64 float64 add1 floor ceil',
  nn: 'add sub mul div mod max min addf subf mulf divf maxf minf',
  NN: 'eq lt ge',
  l: 'first last rest initial reverse uniq compact',
  la: 'append push prepend without',
  p: 'base dir clean ext isAbs',
  rs: 'regexMatch regexFind',
  rsi: 'regexFindAll regexSplit',
  rsR: 'regexReplaceAll regexReplaceAllLiteral',
  mk: 'get unset hasKey pick omit index',
  MM: 'merge mergeOverwrite',
  ta: 'kindIs typeIs typeIsLike',
  iis: 'substr',
  sss: 'replace',
  ssi: 'plural',
  sis: 'splitn',
  sa: 'join required',
  ni: 'round',
  i: 'until seq',
  ii: 'seq',
  iii: 'untilStep seq',
  ll: 'concat',
  cl: 'has',
  il: 'chunk',
  li: 'index slice',
  lii: 'slice',
  kaka: 'dict',
  mka: 'set',
  KMM: 'pluck',
  KKcM: 'dig',
  aab: 'ternary',
  y: 'toYaml toYaml toYaml toYaml',
  fc: 'printf printf printf',
  v: 'semver',
  Vv: 'semverCompare semverCompare semverCompare',
  dT: 'date',
  dTU: 'dateInZone',
  T: 'htmlDate',
  e: 'b64dec',
  o: 'toDecimal',
  j: 'fromJson',
  J: 'fromJsonArray',
  Y: 'fromYaml',
  L: 'fromYamlArray',
};
/**
 * Functions that depend on order, time or other templates, and are therefore tested in `CONSTRUCTS`. `fail` is always
 * rejected.
 */
const AMONG_CONSTRUCTS = ['keys', 'values', 'include', 'now', 'unixEpoch', 'fail'];

const CONSTRUCTS = String.raw`
{{ keys (dict "b" 1 "a" 2) | sortAlpha }} {{ values (dict "a" 1) }} {{ now | unixEpoch | len }}
{{ (.Values.none).x }}|{{ ((.Values.none).x).y }}|{{ $v := .Values.none }}{{ $v.x.y }}
{{ include "nothing" . }}|{{ include "nothing" . | len }}|{{ tpl "{{ .Values.none }}" . | len }}
{{ template "twice" }} {{ include "blank" . }} {{ tpl "{{ include \"twice\" . }}{{ .Values.big }}" . }}
{{ .Files.Get "key.bin" | b64enc }} {{ .Files.Get "key.bin" | sha256sum }} {{ .Files.Get "key.bin" | len }}
{{ "/u3+7QCA/w==" | b64dec | b64enc }} {{ (.Files.Glob "*.bin").AsSecrets }} {{ .Files.GetBytes "key.bin" }}
{{ (.Files.Glob "conf/*").AsConfig }} {{ (.Files.Glob "none/*").AsConfig }} {{ .Files.Get "none" }}
{{ range $name, $bytes := .Files.Glob "**.{conf,txt}" }}{{ $name }}={{ toString $bytes }}{{ printf "%s" $bytes }}{{ end }}
{{ .Files.Lines "conf/a.conf" | toJson }} {{ .Files.Lines "none" | toJson }} {{ .Files.Get "conf/marked.txt" | len }}
{{ .Chart.Name }} {{ .Chart.AppVersion }} {{ .Chart.Keywords }} {{ .Chart.Annotations.none | quote }} {{ .Chart.IsRoot }} {{ .Chart.APIVersion }}
{{ .Release.Name }} {{ .Release.Namespace }} {{ .Release.Revision }} {{ .Release.IsUpgrade }} {{ .Template.BasePath }}
{{ .Capabilities.KubeVersion }} {{ .Capabilities.KubeVersion.Minor }} {{ .Capabilities.APIVersions.Has "v1" }}
{{ .Values | toYaml }} {{ .Values | toJson }} {{ .Values.big }} {{ .Values.big | int }} {{ .Values.mode }}
{{ 0644 }} {{ 0x1F }} {{ -0x10 }} {{ 1e3 }} {{ 1_000 }} {{ 'a' }} {{ 1.50 }} {{ "\u00e9\x41\n" }}
{{ range $i, $v := list "a" "b" "c" }}{{ if eq $i 1 }}{{ continue }}{{ end }}{{ $v }}{{ else }}none{{ end }}
{{ range $k, $v := dict "b" 1 "10" 2 "9" 3 }}{{ $k }}{{ if eq $k "9" }}{{ break }}{{ end }}{{ end }}{{ range 3 }}{{ . }}{{ end }}
{{ range .Values.none }}a{{ else }}b{{ end }}{{ with .Values.none }}a{{ else with .Values.big }}{{ . }}{{ end }}
{{ $x := 1 }}{{ if true }}{{ $x = 2 }}{{ $x := 3 }}{{ end }}{{ $x }}{{ range list 1 }}{{ $x = 4 }}{{ end }}{{ $x }}
a  {{- " b " -}}  c {{/* }} */}} d {{- /* x */ -}} e {{ if $y := 0 }}f{{ else if not $y }}g{{ end }}
{{ $m := dict "a" (dict) }}{{ $n := merge (dict) $m }}{{ $_ := set $n.a "b" 1 }}{{ $m }} {{ (split "," "a")._3 | quote }}
{{ $m := dict "a" (dict) }}{{ $n := deepCopy $m }}{{ $_ := set $n.a "b" 1 }}{{ $m }} {{ lookup "v1" "Secret" "a" "b" }}
{{ randAlphaNum 7 | len }} {{ randAlpha 3 | len }} {{ regexMatch "^[0-9]{4}$" (randNumeric 4) }} {{ len uuidv4 }}
{{ (semver "v1.2.3-a+b").Minor }} {{ (semver "v1.2.3-a+b").Prerelease }} {{ printf "%s-%s" "a" .Values.none }}
{{ "a-b c.d" | title }} {{ "myHTTPServer" | snakecase }} {{ "1.5" | int }} {{ "<a&b>" | toJson }} {{ addf 0.1 0.2 }}
`
  .trim()
  .split('\n');

const FILES: ChartFiles = {
  'Chart.yaml': 'apiVersion: v2\nname: c\nversion: 1.0.0\nappVersion: 1.10\nkeywords: [a, b]\n',
  'values.yaml': 'big: 1000000\nmode: 0400\nyes: on\nbase: &b { a: 1 }\nmerged: { <<: *b, c: 1_000 }\n',
  'key.bin': Buffer.from([0xfe, 0xed, 0xfe, 0xed, 0, 0x80, 0xff]),
  'conf/a.conf': 'a = 1\n\nb = 2\n',
  'conf/marked.txt': '\uFEFFtext',
  'templates/_a.tpl':
    '{{ define "nothing" }}{{ .Values.none }}{{ end }}{{ define "twice" }}a{{ end }}{{ define "blank" }} {{ end }}',
  'templates/_b.tpl': '{{ define "twice" }}b{{ end }}{{ define "blank" }}b{{ end }}',
};

const chartOf = async (files: ChartFiles): Promise<HelmChart> =>
  await readHelmChartArchive(new Uint8Array(await archiveOf('c', files)));

/** Renders a chart with the dashboard's renderer. Returns undefined if the renderer rejects it. */
async function ours(chart: HelmChart, values: HelmChartFields = {}): Promise<string | undefined> {
  try {
    const { manifest } = await renderChart({
      ...applyChartValues(chart, values),
      release: { name: 'r', namespace: 'shop', revision: 1 },
      cluster: { version: 'v1.35.0', apis: ['v1'], lookup: async () => ({}) },
      nowMs: Date.now(),
      random: (count) => new Uint32Array(count),
    });
    return manifest;
  } catch (error) {
    if (error instanceof HelmChartError) return undefined;
    throw error;
  }
}

async function helms(t: ExecutionContext, files: ChartFiles, values: HelmChartFields = {}): Promise<string> {
  const folder = await mkdtemp(join(tmpdir(), 'kontiki-chart-'));
  t.teardown(() => rm(folder, { recursive: true }));
  await writeFile(join(folder, 'c.tgz'), await archiveOf('c', files));
  await writeFile(join(folder, 'values.json'), JSON.stringify(values));
  const args = 'template r c.tgz -n shop --is-upgrade --kube-version v1.35.0 -f values.json'.split(' ');
  const options = { cwd: folder, env: { HOME: folder, TZ: 'UTC' }, maxBuffer: 1 << 26 };
  return (await promisify(execFile)(HELM ?? '', args, options)).stdout;
}

/** Wraps a template so that its output is base64-encoded and need not be valid YAML or UTF-8. */
const lineOf = (template: string, at: number): string =>
  `{{ define "t${at}" }}${template}{{ end }}t${at}: "{{ include "t${at}" . | b64enc }}"\n`;
const resultsIn = (manifest: string): string[] =>
  Array.from(manifest.matchAll(/^t\d+: "(.*)"$/gm), ([, code = '']) => Buffer.from(code, 'base64').toString('latin1'));

/** Returns the templates that the renderer accepts. */
async function compare(t: ExecutionContext, templates: readonly string[]): Promise<string[]> {
  const chart = await chartOf(FILES);
  const accepted: { template: string; result: string | undefined }[] = [];
  for (const template of templates) {
    const file = { name: 'templates/t.yaml', data: new TextEncoder().encode(lineOf(template, 0)) };
    const manifest = await ours({ ...chart, templates: [...chart.templates, file] });
    if (manifest !== undefined) accepted.push({ template, result: resultsIn(manifest)[0] });
  }
  const all = accepted.map(({ template }, at) => lineOf(template, at)).join('');
  const results = resultsIn(await helms(t, { ...FILES, 'templates/t.yaml': all }));
  const different = accepted
    .map((one, at) => ({ ...one, helm: results[at] }))
    .filter(({ result, helm }) => result !== helm);
  t.deepEqual(
    different.map((one) => JSON.stringify(one)),
    [],
  );
  t.log(`${accepted.length} of ${templates.length} accepted`);
  return accepted.map(({ template }) => template);
}

withHelm('every template function returns the same result as in Helm, or the renderer rejects the call', async (t) => {
  t.timeout(300_000);
  prng = createPrng(SEED);
  const calls = Object.entries(SIGNATURES).flatMap(([signature, names]) =>
    names.split(' ').flatMap((name) => {
      const strict = `must${name.charAt(0).toUpperCase()}${name.slice(1)}`;
      return Array.from({ length: CALLS }, (_, at) =>
        [
          at % 2 === 1 && strict in HELM_TEMPLATE_FUNCTIONS ? strict : name,
          ...Array.from(signature, (letter) => ARGUMENTS[letter]?.()),
        ].join(' '),
      );
    }),
  );
  // The JSON output distinguishes a string from a number, and nil from an empty list.
  const shown = (call: string): string =>
    `{{ $v := ${call} }}{{ $v }}${call.startsWith('semver ') ? '' : ' {{ toJson $v }}'}`;
  const accepted = new Set((await compare(t, calls.map(shown))).map((template) => template.split(' ')[3]));
  t.deepEqual(
    Object.keys(HELM_TEMPLATE_FUNCTIONS).filter((name) => !accepted.has(name) && !AMONG_CONSTRUCTS.includes(name)),
    [],
    'never compared',
  );
});

withHelm('template constructs, chart files and built-in objects render the same as in Helm', async (t) => {
  const accepted = await compare(t, CONSTRUCTS);
  t.deepEqual(
    CONSTRUCTS.filter((one) => !accepted.includes(one)),
    [],
    'refused',
  );
});

withHelm('values, conditions, tags and aliases of subcharts render to the same manifest as in Helm', async (t) => {
  t.timeout(300_000);
  prng = createPrng(SEED);
  const tree = (depth: number): HelmChartFields =>
    Object.fromEntries(
      some(3, () => [pick(['a', 'b']), depth > 0 && below(2) === 0 ? tree(depth - 1) : pick([1, 'x', null, []])]),
    );
  const maybe = (name: string, make: () => unknown): HelmChartFields => (below(2) === 0 ? {} : { [name]: make() });
  const flag = (): boolean => below(3) > 0;
  const values = (...subcharts: string[]): HelmChartFields => ({
    ...tree(2),
    ...maybe('enabled', flag),
    ...maybe('global', () => tree(1)),
    ...maybe('tags', () => ({ extra: flag() })),
    ...Object.fromEntries(
      subcharts.flatMap((name) => Object.entries(maybe(name, () => (name === 'db' ? values('disk') : values())))),
    ),
  });
  const filesOf = (path: string, name: string, dependencies: HelmChartFields[]): ChartFiles => {
    const isOld = flag();
    const listed = dependencies.length > 0 ? { dependencies } : {};
    return {
      [`${path}Chart.yaml`]: JSON.stringify({
        apiVersion: isOld ? 'v1' : 'v2',
        name,
        version: '1.0.0',
        ...(!isOld && listed),
      }),
      ...(isOld && { [`${path}requirements.yaml`]: JSON.stringify(listed) }),
      [`${path}values.yaml`]: JSON.stringify(values(...dependencies.map((one) => String(one['alias'] ?? one['name'])))),
      [`${path}templates/a.yaml`]: `kind: ${pick(['Secret', 'Job', 'Boat', 'Raft'])}\nvalues: {{ toJson .Values }}\n---\n\n# {{ .Chart.Name }}\n`,
    };
  };
  const on = (name: string, alias?: string): HelmChartFields => ({
    name,
    version: '1.x',
    ...(alias && { alias }),
    ...maybe('condition', () => `${alias ?? name}.enabled`),
    ...maybe('tags', () => ['extra']),
  });
  for (let round = 0; round < 15; round += 1) {
    const files = {
      ...filesOf('', 'c', [on('db'), on('web', 'front')]),
      ...filesOf('charts/db/', 'db', [on('disk')]),
      ...filesOf('charts/web/', 'web', []),
      ...filesOf('charts/db/charts/disk/', 'disk', []),
    };
    const own = values('db', 'front');
    t.is(
      (await ours(await chartOf(files), own))?.trim(),
      (await helms(t, files, own)).trim(),
      JSON.stringify({ own, files }),
    );
  }
});
