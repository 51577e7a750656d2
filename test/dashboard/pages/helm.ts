/** Test steps in which Helm and the dashboard take turns to upgrade and roll back one release. */
import { mkdtemp, rm, writeFile, chmod } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Page } from 'playwright-core';
import { archiveOf, HELM } from '#test/support/charts.ts';
import { goTo } from '#test/support/dashboard.ts';
import type { Lab } from '#test/support/lab.ts';
import { has } from '#test/support/needs.ts';
import { agree, valueOf } from './work.ts';

const CHART = {
  'Chart.yaml': 'apiVersion: v2\nname: turns\nversion: 1.0.0\n',
  'templates/a.yaml': `apiVersion: v1
kind: ConfigMap
metadata: { name: {{ .Release.Name }} }
data:
  word: {{ .Values.word }}
  {{ .Values.word }}: {{ randAlpha 5 | quote }}
---
apiVersion: v1
kind: ConfigMap
metadata: { name: {{ .Release.Name }}-{{ .Values.word }} }
`,
};

export async function takeTurnsWithHelm(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  if (HELM === undefined) return void has(t, 'helm', false);
  const folder = await mkdtemp(join(tmpdir(), 'kontiki-turns-'));
  t.teardown(() => rm(folder, { recursive: true }));
  const file = join(folder, 'turns.tgz');
  const buffer = await archiveOf('turns', CHART);
  await writeFile(file, buffer);
  // The lab's commands run as another user.
  await chmod(folder, 0o755);
  for (const [name, isServerSide] of [
    ['ssa', true],
    ['csa', false],
  ] as const) {
    const helm = async (...args: string[]): Promise<void> => {
      const { code, stderr } = await lab.exec(HELM ?? '', ...args);
      t.is(code, 0, stderr);
    };
    const has = async (word: string): Promise<void> => {
      const { items } = JSON.parse(await valueOf(lab, 'cm', '-o', 'json')) as {
        items: { metadata: { name: string }; data?: object }[];
      };
      const own = items.filter(({ metadata }) => metadata.name.startsWith(name));
      t.deepEqual(
        own.map(({ metadata, data }) => [metadata.name, ...Object.keys(data ?? {}).toSorted()]),
        [[name, word, 'word'], [`${name}-${word}`]],
      );
    };
    await helm('install', name, file, '--set=word=one', `--server-side=${isServerSide}`);
    await goTo(page, `#/helm/default/${name}`);
    await page.getByRole('link', { name: `${name}-one` }).waitFor();
    await page
      .getByLabel('Upgrade from an archive')
      .setInputFiles({ name: 'turns.tgz', mimeType: 'application/gzip', buffer });
    await page.getByLabel('Overrides').fill('word: two');
    await page.getByRole('button', { name: 'Preview changes' }).click();
    await agree(page, 'Upgrade');
    await page.getByText(`Upgraded ${name} to`).waitFor();
    await has('two');
    await helm('upgrade', name, file, '--set=word=three');
    await has('three');
    await page.getByRole('button', { name: 'Undo' }).waitFor({ state: 'detached' });
    await page.getByRole('link', { name: 'History' }).click();
    await page.getByRole('row', { name: /^3 deployed.*Upgrade complete/ }).waitFor();
    await page.getByRole('button', { name: 'Roll back to revision 1' }).click();
    await agree(page, 'Roll back');
    await page.getByText(`Rolled ${name} back`).waitFor();
    await has('one');
    await page.getByRole('button', { name: 'Undo' }).click();
    await page
      .getByRole('dialog')
      .getByRole('link', { name: `ConfigMap ${name}-three` })
      .waitFor();
    await agree(page, 'Undo');
    await page.getByText('Undone').waitFor();
    await has('three');
    await helm('rollback', name, '2');
    await has('two');
  }
  // The Undo button applies only to the release that was changed.
  await goTo(page, '#/helm/default/ssa');
  await page.getByRole('heading', { name: 'ssa' }).waitFor();
  t.is(await page.getByText('Undone').count(), 0);
}
