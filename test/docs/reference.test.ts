/** Checks that the hand-written pages in docs/reference/ list what the code has, and nothing else. */
import { readdirSync, readFileSync } from 'node:fs';
import test from 'ava';
import { CLUSTER_CHECK_NODE_TESTS } from '#src/cli/check/node-tests.ts';
import { SIM_SEARCH_WORLDS } from '#src/lab/real/simulation/worlds.ts';
import { TODAYS_RULES } from '#src/consensus/raft/rules.ts';
import { PROBLEMS_FILE } from '#src/host/problems-file.ts';
import { FAULT_DESCRIPTIONS } from '#src/sim/fault-kinds.ts';
import { BUILTIN_METRIC_RULES } from '#src/telemetry/rules/built-in.ts';
import { renderAnnotationDocs } from '#test/support/annotations-page.ts';
import { partOf } from '#test/support/page-part.ts';
import { renderNodeSettingDocs } from '#test/support/settings-page.ts';

const root = new URL('../../', import.meta.url);
const read = (path: string): string => readFileSync(new URL(path, root), 'utf8');
const all = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, one = '']) => one);
const spans = (text: string): string[] => all(text, /`([^`]+)`/g);
const sorted = (names: readonly string[]): string[] => [...new Set(names)].toSorted();

function section(page: string, heading: string): string {
  const found = read(`docs/reference/${page}.md`)
    .split(/^#+ /m)
    .find((part) => part.startsWith(`${heading}\n`));
  if (found === undefined) throw new Error(`${page}.md has no section '${heading}'`);
  return found;
}

/** The code spans in the first column of the section's tables. */
const firstColumn = (page: string, heading: string): string[] =>
  all(section(page, heading), /^\| ([^|]*)\|/gm).flatMap(spans);

test('node-settings.md shows the table of settings; .build/generators/node-settings.ts writes it', (t) => {
  t.is(partOf('node-settings.ts'), renderNodeSettingDocs());
});

test('checks.md lists every check of kontiki doctor, every test of kontiki check and every file of kontiki report', (t) => {
  const examinations = readdirSync(new URL('src/host/examination/', root)).map((name) => `host/examination/${name}`);
  const others = [
    'health/examination.ts',
    'cluster/findings.ts',
    'cli/commands/diagnosis/doctor.ts',
    'cli/machine/preflight.ts',
  ];
  const code = [...examinations, ...others].map((path) => read(`src/${path}`)).join('\n');
  const checks = all(code, /\b(?:check: |check = |part\()['`]([^'`]+)/g).map((name) =>
    name.replace(/\$\{.*/, name.startsWith('port ') ? 'NUMBER' : 'NAME'),
  );
  // `pod-routes` and `firewall` are self-tests, and are named after the problems that they report.
  t.deepEqual(sorted(firstColumn('checks', 'doctor')), sorted([...checks, 'pod-routes', 'firewall']));
  t.deepEqual(
    sorted(firstColumn('checks', 'check')),
    sorted(['pods', ...Object.keys(CLUSTER_CHECK_NODE_TESTS), 'claim/CLASS']),
  );
  const files = all(read('src/cli/report/contents.ts'), /(?:add|files\.set)\(\s*['`](?:\$\{folder\}\/)?([\w.-]+)/g);
  const listed = firstColumn('checks', 'report').map((name) => name.replace('NODE/', ''));
  t.deepEqual(sorted(listed), sorted([...files, PROBLEMS_FILE]));
});

test('ingress.md shows the table of annotations; .build/generators/annotations.ts writes it', (t) => {
  t.is(partOf('annotations.ts'), renderAnnotationDocs());
});

test('metrics.md lists the built-in alerts with the correct waiting time of each', (t) => {
  const alerts = BUILTIN_METRIC_RULES.flatMap(({ rules }) => rules ?? []).filter(({ alert }) => alert !== undefined);
  t.deepEqual(sorted(firstColumn('metrics', 'Built-in alerts')), sorted(alerts.map(({ alert }) => alert!)));
  const rows = section('metrics', 'Built-in alerts').split('\n');
  for (const rule of alerts) {
    const minutes = /for (\d+) minutes/.exec(rows.find((row) => row.includes(`\`${rule.alert}\``)) ?? '')?.[1];
    if (minutes !== undefined) t.is(rule.for, `${minutes}m`, rule.alert);
  }
});

test("simulation.md lists the environments that the simulator's search runs, and every fault that it names exists", (t) => {
  t.deepEqual(sorted(firstColumn('simulation', 'Worlds of the search')), sorted(Object.keys(SIM_SEARCH_WORLDS)));
  const faults = spans(section('simulation', 'Faults').split('single connections:')[1] ?? '');
  t.true(faults.length >= 5);
  for (const name of faults) t.true(name in FAULT_DESCRIPTIONS, `${name} is not a fault`);
});

test('experiments.md has every rule, verdict and included experiment', (t) => {
  t.deepEqual(sorted(firstColumn('experiments', 'Rules')), sorted(Object.keys(TODAYS_RULES)));
  const endings = all(
    /type ExperimentRunEnding =[^;]*/.exec(read('src/lab/measurement/experiment.ts'))?.[0] ?? '',
    /'([\w-]+)'/g,
  );
  t.deepEqual(sorted(['measured', ...firstColumn('experiments', 'Verdicts')]), sorted(endings));
  const files = readdirSync(new URL('cluster-config/experiments/', root), { recursive: true, encoding: 'utf8' });
  const named = all(section('experiments', 'Included experiments'), /`([\w-]+\.yaml|incidents)`/g);
  t.true(named.length > 10);
  for (const name of named) t.true(files.includes(name), `${name} is not in cluster-config/experiments`);
});

test('clients.md lists the client versions that the tests install', (t) => {
  const pins = ['prepare', 'java/fabric8.xml', 'java/official.xml', 'rust/Cargo.toml'].map((name) =>
    read(`test/compat/clients/${name}`),
  );
  const versions = all(
    [...pins, read('package.json')].join('\n'),
    /(?:kopf==|kubernetes==|(?:kubernetes-client|client-java)<\/artifactId>\s+<version>|^kube = \{ version = "|client-node": ")([\d.]+)/gm,
  );
  t.true(versions.length >= 6, 'the pattern finds the versions');
  for (const version of versions)
    t.true(section('clients', 'Tested clients').includes(`| ${version}`), `${version} is missing`);
});
