/**
 * Tests that the dashboard renders charts to the same objects as Helm. The manifests in test/fixtures/helm are from
 * Helm 4.1.4:
 *   helm template r1 CHART -n shop --is-upgrade --no-hooks --kube-version v1.35.0 [-f VALUES]
 */
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { createChartFetcher, parseChartRepositories, type ChartFetcher } from '#src/dashboard/charts.ts';
import {
  HelmChartError,
  readHelmChartArchive,
  applyChartValues,
  type HelmChartFields,
} from '#src/dashboard/helm/chart.ts';
import { checkReleaseReproducible } from '#src/dashboard/helm/installed.ts';
import { parseChartVersions } from '#src/dashboard/helm/repository.ts';
import { renderChart, type HelmTargetCluster } from '#src/dashboard/helm/render.ts';
import { type RenderedHelmRelease } from '#src/dashboard/helm/manifest.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createPrng } from '#src/sim/random.ts';
import { archiveOf, filesOf, type ChartFiles } from '#test/support/charts.ts';

const fixture = (name: string): string => readFileSync(new URL(`../fixtures/helm/${name}`, import.meta.url), 'utf8');

async function rendered(
  files: ChartFiles,
  values: HelmChartFields = {},
  lookup: HelmTargetCluster['lookup'] = async () => ({}),
) {
  const chart = await readHelmChartArchive(new Uint8Array(await archiveOf('any', files)));
  const prng = createPrng(3);
  return await renderChart({
    ...applyChartValues(chart, values),
    release: { name: 'r1', namespace: 'shop', revision: 1 },
    cluster: { version: 'v1.35.0', apis: ['v1', 'apps/v1'], lookup },
    nowMs: Date.UTC(2026, 0, 1),
    random: (count) => Uint32Array.from({ length: count }, () => prng.uint32()),
  });
}

const CHART = { 'Chart.yaml': 'name: boat\nversion: 1.0.0\n' };
const one = async (template: string, lookup?: HelmTargetCluster['lookup']): Promise<RenderedHelmRelease> =>
  await rendered({ ...CHART, 'templates/a.yaml': template }, {}, lookup);

test("a chart with subcharts, a library chart and most template functions renders to exactly Helm's manifest", async (t) => {
  const files = filesOf(fixture('chart.txtar'));
  t.is((await rendered(files)).manifest.trim(), fixture('manifest.txt').trim());
  // A null value removes a default of the chart or its subchart.
  const values = { gone: { x: null }, other: { deep: { a: null }, colour: 'green' }, nameOverride: 'changed-' };
  t.is((await rendered(files, values)).manifest.trim(), fixture('manifest-with-values.txt').trim());
});

test("a chart template's lookup returns cluster objects, and hooks and notes are kept separate from the manifest", async (t) => {
  const asked: string[] = [];
  const text = `a: {{ (lookup "v1" "Secret" "shop" "db").data.a }}{{ (lookup "v1" "Secret" "shop" "db").data.a }}
---
kind: Job
metadata: { name: move, annotations: { helm.sh/hook: "pre-upgrade, post-install", helm.sh/hook-weight: "-5" } }`;
  const files = { ...CHART, 'templates/a.yaml': text, 'templates/NOTES.txt': 'Go to {{ .Release.Name }}' };
  const found = await rendered(files, {}, async (...question) => {
    asked.push(question.join('/'));
    return { data: { a: 'x' } };
  });
  t.deepEqual(asked, ['v1/Secret/shop/db']);
  t.is(found.manifest, '---\n# Source: boat/templates/a.yaml\na: xx\n');
  t.like(found.hooks[0], { name: 'move', events: ['pre-upgrade', 'post-install'], weight: -5 });
  t.is(found.notes, 'Go to r1');
});

test('in chart templates, randAlphaNum returns the requested length and uuidv4 a well-formed UUID', async (t) => {
  const { manifest } = await one('a: "{{ randAlphaNum 12 }}"\nb: {{ uuidv4 }}');
  t.regex(manifest, /a: "[a-zA-Z\d]{12}"\nb: [\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}\n/);
});

test('a Helm upgrade requires that the renderer reproduces the stored manifest, except for random and time-dependent values', async (t) => {
  const template =
    'a: {{ .Values.a | title }}\nb: {{ randAlpha 4 }}\nc: {{ now | date "2006" }}\nd: {{ .Release.IsInstall }}';
  const next = await readHelmChartArchive(new Uint8Array(await archiveOf('boat', CHART)));
  const check = async (stored: string, description = 'Install complete'): Promise<void> => {
    const chart = { metadata: next.metadata, templates: [{ name: 'templates/a.yaml', data: btoa(template) }] };
    const manifest = `---\n# Source: boat/templates/a.yaml\n${stored}\n`;
    const record = {
      name: 'r',
      namespace: 'shop',
      version: 1,
      info: { description },
      config: { a: 'x-y' },
      chart,
      manifest,
    };
    await checkReleaseReproducible(record, next, { version: 'v1.35.0', apis: [], lookup: async () => ({}) });
  };
  await check('a: X-Y\nb: qwer\nc: 2025\nd: true');
  await check('a: X-Y\nb: qwer\nc: 2025\nd: false', 'Rollback to 2');
  await t.throwsAsync(check('a: X-y\nb: qwer\nc: 2025\nd: true'), {
    instanceOf: HelmChartError,
    message: /cannot reproduce revision 1 .*a\.yaml differs at line 1, in a\)$/,
  });
  await t.throwsAsync(check('a: X-Y\nb: qwer\nc: 2025\nd: true\ne: 1'), { message: /differs at line 5/ });
});

const REFUSED: [title: string, template: string, why: RegExp][] = [
  [
    'a value is required',
    '{{ required "set a colour" .Values.colour }}',
    /boat\/templates\/a\.yaml: required: set a colour/,
  ],
  ['a function makes certificates', '{{ genCA "a" 1 }}', /a\.yaml: there is no function 'genCA'/],
  ['a map is missing', '{{ .Values.a.b }}', /a\.yaml: can't evaluate field b/],
  ['an action without {{ end }}', '{{ if true }}', /a\.yaml: .*has no end/],
  ['the result is not valid YAML', 'a: [', /a\.yaml does not render to valid YAML/],
  [
    'a template includes itself without end',
    '{{ define "a" }}{{ include "a" . }}{{ end }}{{ include "a" . }}',
    /templates inside each other/,
  ],
];
for (const [title, template, why] of REFUSED)
  test(`the chart renderer rejects a template and names it in the error: ${title}`, async (t) => {
    await t.throwsAsync(one(template), { instanceOf: HelmChartError, message: why });
  });

test('an archive that is not a valid chart is rejected, and so is a chart that lacks a subchart', async (t) => {
  const bytes = new Uint8Array(await archiveOf('boat', CHART));
  const why = async (archive: Uint8Array<ArrayBuffer>): Promise<string> =>
    (await t.throwsAsync(readHelmChartArchive(archive), { instanceOf: HelmChartError }))?.message ?? '';
  t.regex(await why(new TextEncoder().encode('name: boat')), /not a chart archive; 'helm package'/);
  t.regex(await why(bytes.slice(0, 40)), /the archive is damaged/);
  t.regex(await why(new Uint8Array(await archiveOf('boat', { 'a.txt': '' }))), /no Chart\.yaml/);
  t.regex(
    await why(new Uint8Array(await archiveOf('boat', { ...CHART, 'values.yaml': '- a' }))),
    /values\.yaml is not a map/,
  );
  const lacking = { 'Chart.yaml': 'name: boat\nversion: 1.0.0\ndependencies: [{ name: sail, version: 1.0.0 }]\n' };
  const chart = await readHelmChartArchive(new Uint8Array(await archiveOf('boat', lacking)));
  t.throws(() => applyChartValues(chart, {}), { instanceOf: HelmChartError, message: /lacks the chart sail/ });
});

type Answers = Record<string, string | Uint8Array | { status: number; location?: string }>;

/**
 * Starts a test HTTP server on the loopback interface. Requests to `localhost` go to the address on which it listens.
 */
async function serverOf(t: ExecutionContext, answers: Answers) {
  const asked: string[] = [];
  const server = createServer(({ url = '' }, response) => {
    asked.push(url);
    const answer = answers[url] ?? { status: 404 };
    if (typeof answer === 'string' || answer instanceof Uint8Array) response.end(answer);
    else response.writeHead(answer.status, answer.location === undefined ? {} : { location: answer.location }).end();
  });
  await new Promise<void>((resolve) => server.listen(0, 'localhost', resolve));
  t.teardown(() => server.close());
  const { address, port, family } = server.address() as AddressInfo;
  const byAddress = `http://${family === 'IPv6' ? `[${address}]` : address}:${port}`;
  return { asked, byAddress, byName: `http://localhost:${port}` };
}

function chartsOf(data: Record<string, string> | undefined): ChartFetcher {
  const get = async () => await Promise.resolve({ data });
  const registry = { clientFor: () => ({ get, kinds: () => [] }) } as never;
  return createChartFetcher({ registry, http: createHttp(), clock: createClock() });
}

const entry = (version: string, url: string, more = ''): string =>
  `  - annotations:\n      version: 'no'\n    appVersion: 1.10\n${more}    urls:\n    - ${url}\n    version: ${version}\n`;
const indexWith = (...entries: string[]): string =>
  `apiVersion: v1\nentries:\n  boa:\n${entry('9.0.0', 'boa.tgz')}  boat:\n${entries.join('')}  boats:\n${entry('8.0.0', 'boats.tgz')}generated: now\n`;

test("a configured chart repository provides a chart's versions and archive, even on a loopback address", async (t) => {
  const archive = new Uint8Array(await archiveOf('boat', CHART));
  const digest = createHash('sha256').update(archive).digest('hex');
  const answers: Answers = {
    '/charts/a/boat-2.tgz': archive,
    '/charts/moved.tgz': { status: 302, location: 'a/boat-2.tgz' },
  };
  const { byAddress, asked } = await serverOf(t, answers);
  answers['/charts/index.yaml'] = indexWith(
    entry('2.0.0', 'a/boat-2.tgz', `    digest: ${digest}\n`),
    entry('1.10', `${byAddress}/charts/moved.tgz`),
    entry('1.0.0', 'a/boat-2.tgz', `    digest: ${'0'.repeat(64)}\n`),
    entry('0.9.0', 'oci://charts.example/boat'),
    entry('0.8.0;id', 'a/boat-2.tgz'),
  );
  const charts = chartsOf({ shop: `${byAddress}/charts/` });
  const [shop] = await charts.versions('boat');
  t.deepEqual(shop?.versions[0], { version: '2.0.0', appVersion: '1.10' });
  t.deepEqual(
    shop?.versions.map(({ version }) => version),
    ['2.0.0', '1.10', '1.0.0'],
  );
  t.regex(shop?.problem ?? '', /OCI registry/);
  const take = async (version: string, repository = 'shop') =>
    await charts.archive({ repository, chart: 'boat', version });
  t.deepEqual(new Uint8Array(await take('2.0.0')), archive);
  t.deepEqual(new Uint8Array(await take('1.10')), archive);
  await t.throwsAsync(take('1.0.0'), { message: /repository shop: .* SHA-256 differs/ });
  await t.throwsAsync(take('0.9.0'), { message: /oci:.* is not an https:\/\/ or http:\/\/ URL/ });
  await t.throwsAsync(take('7.0.0'), { message: 'the repository shop has no chart boat 7.0.0' });
  await t.throwsAsync(take('2.0.0', 'other'), { message: /there is no repository 'other'/ });
  await t.throwsAsync(charts.versions('../boat'), { message: /'chart' is '\.\.\/boat'/ });
  t.is(asked.filter((url) => url.endsWith('index.yaml')).length, 1, 'the index is asked for once');
  t.deepEqual(await chartsOf(undefined).versions('boat'), []);
});

test('a repository index cannot direct a download to another local server, by IP address, host name or redirect', async (t) => {
  const other = await serverOf(t, { '/boat.tgz': 'secret' });
  const answers: Answers = {
    '/detour.tgz': { status: 302, location: `${other.byName}/boat.tgz` },
    '/round.tgz': { status: 302, location: '/round.tgz' },
    '/large.tgz': new Uint8Array(10 * 1024 * 1024 + 1),
  };
  const { byAddress } = await serverOf(t, answers);
  const urls = [`${other.byAddress}/boat.tgz`, `${other.byName}/boat.tgz`, 'detour.tgz', 'round.tgz', 'large.tgz'];
  answers['/index.yaml'] = indexWith(...urls.map((url, at) => entry(`${at}.0.0`, url)));
  const charts = chartsOf({ shop: byAddress });
  const why = [
    /address of the node itself/,
    /address of the node itself/,
    /address of the node itself/,
    /redirects more than/,
    /more than/,
  ];
  for (const [at, message] of why.entries())
    await t.throwsAsync(charts.archive({ repository: 'shop', chart: 'boat', version: `${at}.0.0` }), { message });
  t.deepEqual(other.asked, []);
});

test('parseChartVersions accepts a JSON or empty repository index and rejects text that is not an index', (t) => {
  const json = JSON.stringify({ entries: { boat: [{ version: '1.0.0', urls: ['a.tgz'] }, { version: 1 }, null] } });
  t.is(parseChartVersions(json, 'boat').length, 1);
  t.deepEqual(parseChartVersions(json, 'constructor'), []);
  t.deepEqual(parseChartVersions('apiVersion: v1\nentries: {}\n', 'boat'), []);
  t.throws(() => parseChartVersions('<html>', 'boat'), { message: /no entries/ });
});

for (const url of [
  'charts.example',
  'oci://charts.example/a',
  'https://ann:secret@charts.example',
  'https://a.example/$(id)',
])
  test(`an invalid chart repository URL is rejected: ${url}`, (t) => {
    t.throws(() => parseChartRepositories({ shop: url }), {
      message: /^'shop' is '.*'; it must be the https:\/\/ or http:/,
    });
  });
