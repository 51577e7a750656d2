/** Checks that the cluster-wide Settings object is explained, validated and applied, from a user's point of view. */
import type { ExecutionContext } from 'ava';
import { mkdirSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { eventually, type Lab } from '#test/support/lab.ts';

const settings = (backups: string): string =>
  `apiVersion: kontiki.io/v1\nkind: Settings\nmetadata: { name: cluster }\nspec: { backups: ${backups} }\n`;

export async function clusterSettings(t: ExecutionContext, lab: Lab): Promise<void> {
  const explained = await lab.kubectl('explain', 'settings.spec.backups');
  t.regex(explained.stdout, /schedule\s+<string>\s+When backups are written: five fields of cron/, explained.stderr);

  const misspelt = await lab.apply(settings("{ schedul: '@daily' }"));
  t.regex(misspelt.stderr, /unknown field "spec\.backups\.schedul"/);
  const wrong = await lab.apply(settings("{ schedule: '@dayly', directory: /mnt }"));
  t.regex(wrong.stderr, /spec\.backups: Invalid value: 'schedule' is "@dayly"; it must be five fields of cron/);

  const directory = join(lab.data, '../scheduled');
  mkdirSync(directory);
  const right = await lab.apply(settings(`{ schedule: '@daily', rehearse: false, directory: '${directory}' }`));
  t.is(right.code, 0, right.stderr);
  t.is(right.stderr, '', 'without a warning, though the cluster made the object');
  await eventually('the first backup', 60_000, async () =>
    readdirSync(directory).some((name) => name.endsWith('.backup')),
  );
  const old = `{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"backups","namespace":"kube-system"},"data":{"backups.yaml":"schedule: '@daily'\\ndirectory: /mnt"}}`;
  const sentence = /spec\.backups of the Settings cluster counts, and backups\.yaml of the ConfigMap backups/;
  t.regex((await lab.apply(old)).stderr, sentence);
  // Patch a field that is not a section of the Settings object.
  await lab.kubectl('patch', 'settings', 'cluster', '--type=merge', '-p', '{"spec":{"omitDefinitions":[]}}');
  t.regex((await lab.tool('status', '--data', lab.data)).stdout, sentence);
  t.is((await lab.kubectl('delete', 'configmap', 'backups', '-n', 'kube-system')).code, 0);
  t.regex((await lab.apply(settings('{}').replace('backups: {}', ''))).stderr, /spec\.backups is no longer set/);
}
