/** Tests the options of a temporary test cluster: what they select, and how invalid options are rejected. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { parseTestClusterOptions } from '#src/cli/run/options.ts';

const folder = mkdtempSync(join(tmpdir(), 'kt-run-options-'));
test.after.always(() => rmSync(folder, { recursive: true, force: true }));
mkdirSync(join(folder, 'empty'));
writeFileSync(join(folder, 'kustomization.yaml'), 'resources: [bases]\n');

const MISTAKES: [unknown, RegExp][] = [
  ['crds', /^options are 'crds'; they must be an object/],
  [{ crds: [] }, /^crds is not an option; the options are apply,/],
  [{ nodes: '2x' }, /^nodes is '2x'; with pretended Pods it must be a whole number from 0 to 100/],
  [{ pods: 'real', nodes: 0 }, /^nodes is 0; with real Pods it must be a whole number from 1 to 9/],
  [{ faults: true }, /^faults needs real Pods/],
  [{ pods: 'fake' }, /^pods is 'fake'; it must be pretended or real/],
  [{ without: ['deployments'] }, /^without has 'deployments', which is not a controller; .* deployment,/],
  [{ without: 'job', only: 'job' }, /^only cannot be combined with 'without'/],
  [{ without: 'job', pods: 'real' }, /^without needs pretended Pods/],
  [{ apply: join(folder, 'absent') }, /^apply \S+absent cannot be read: ENOENT/],
  [{ apply: join(folder, 'empty') }, /^apply \S+empty has no manifests/],
  [{ apply: folder }, /^apply \S+kustomization.yaml is a kustomization; name the folder with the manifests/],
  [{ apply: [{ kind: 'Pod' }] }, /^apply item 1: manifest 1 needs apiVersion, metadata.name/],
  [{ log: join(folder, 'absent/log') }, /^log \S+ cannot be written/],
];

for (const [options, message] of MISTAKES)
  test(`parseTestClusterOptions rejects invalid options with the message ${message.source}`, (t) => {
    t.throws(() => parseTestClusterOptions(options), { code: 'TEST_CLUSTER_OPTION', message });
  });

test('the options `without` and `only` select the controllers that run', (t) => {
  const all = parseTestClusterOptions({}).controllers;
  t.deepEqual(
    all.filter((name) => !parseTestClusterOptions({ without: ['job', 'scheduler'] }).controllers.includes(name)),
    ['job', 'scheduler'],
  );
  t.deepEqual(parseTestClusterOptions({ without: 'all' }).controllers, []);
  t.deepEqual(parseTestClusterOptions({ only: ['namespace'] }).controllers, ['namespace']);
});
