/** Test steps checking that dashboard writes behave like kubectl's, even when a name is taken or a response is lost. */
import type { ExecutionContext } from 'ava';
import type { Page } from 'playwright-core';
import { goTo } from '#test/support/dashboard.ts';
import type { Lab } from '#test/support/lab.ts';
import { agree, valueOf } from './work.ts';

const preview = async (page: Page): Promise<void> =>
  await page.getByRole('button', { name: 'Preview changes' }).click();

async function finish(page: Page, title: string): Promise<void> {
  await page.getByRole('heading', { name: title, exact: true }).waitFor();
  await page.keyboard.press('Escape');
}

const templateOf = (name: string): string => `apiVersion: v1
kind: PodTemplate
metadata: { name: ${name} }
template:
  spec:
    hostIPC: no
    activeDeadlineSeconds: 1_000
    containers: [&first { name: a, image: any, tty: on, env: [{ name: A, value: "no" }, { name: B, value: "0400" }] }, { image: other, <<: *first, name: b }]
    volumes: [{ name: v, secret: { secretName: s, defaultMode: 0400 } }]
`;

/**
 * Checks that the same YAML creates the same object through the dashboard and through kubectl, and that the editor's
 * YAML parses back to that object.
 */
export async function pasteOctal(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await goTo(page, '#/new');
  await page
    .getByLabel('Open a file')
    .setInputFiles({ name: 'a.yaml', mimeType: 'application/yaml', buffer: Buffer.from(templateOf('page')) });
  await page.getByRole('textbox', { name: 'The object as YAML' }).getByText('PodTemplate').waitFor();
  await preview(page);
  await agree(page, 'Apply');
  await finish(page, 'Applied');
  t.is((await lab.apply(templateOf('kubectl'))).code, 0);
  const stored = async (name: string): Promise<string> =>
    await valueOf(lab, 'podtemplate', name, '-o', 'jsonpath={.template}');
  t.regex(await stored('page'), /"defaultMode":256/);
  t.is(await stored('page'), await stored('kubectl'));
  await goTo(page, '#/object/core/podtemplates/default/page/yaml');
  await page.locator('.cm-line', { hasText: 'value: "no"' }).first().waitFor();
}

export async function createTwice(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await lab.kubectl('create', 'secret', 'generic', 'database', '--from-literal=password=first');
  await lab.apply(
    '{ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "data-database-0" }, "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Mi" } } } }',
  );
  await goTo(page, '#/new?form=database');
  await page.getByLabel('Engine').selectOption('mariadb');
  await page.getByRole('textbox', { name: 'The object as YAML' }).getByText('mariadb:11').waitFor();
  t.is(await page.getByLabel('Image').inputValue(), 'mariadb:11');
  await preview(page);
  await page.getByText('The name is taken: Secret database already exists.').waitFor();
  await page.getByText('the claim data-database-0 still holds the data').waitFor();
  await page.getByText('will be created').nth(1).waitFor();
  t.true(await page.getByRole('dialog').getByRole('button', { name: 'Create' }).isDisabled());
  await page.keyboard.press('Escape');
}

/**
 * The Service is created but the response is lost. The request for the Ingress does not arrive until the user retries.
 */
export async function cutOff(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await goTo(page, '#/new?form=site');
  let isCut = true;
  const writes = /\/(services|ingresses)\?fieldManager=[\w-]+$/;
  await page.route(writes, async (route) => {
    if (!isCut) return await route.continue();
    if (route.request().url().includes('/services')) await route.fetch();
    return await route.abort('connectionreset');
  });
  await page.getByLabel('Name', { exact: true }).fill('cut');
  await page.getByLabel('Pods', { exact: true }).fill('0');
  await page.getByLabel('HTTPS').selectOption('none');
  await page.getByRole('textbox', { name: 'The object as YAML' }).getByText('replicas: 0').waitFor();
  await preview(page);
  await agree(page, 'Create');
  await page.getByRole('heading', { name: 'Not completed' }).waitFor();
  t.regex(
    await page.getByRole('dialog').innerText(),
    /Service cut in default\s+created[^]*Ingress cut in default\s+no answer/,
  );
  isCut = false;
  await agree(page, 'Try again');
  await finish(page, 'Created');
  await page.unroute(writes);
  t.is(await valueOf(lab, 'ingress', 'cut', '-o', 'jsonpath={.spec.rules[0].host}'), 'site.example.org');
}

export async function seeIngress(t: ExecutionContext, page: Page): Promise<void> {
  await goTo(page, '#/object/networking.k8s.io/ingresses/default/cut');
  t.regex(await page.getByRole('table', { name: 'Rules' }).innerText(), /site\.example\.org\s+\/\s+cut:80/);
}

/** Runs the CronJob that `fillForm` created. */
export async function runNow(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await goTo(page, '#/object/batch/cronjobs/default/sweep');
  await page.locator('.why.calm').getByText('its next scheduled run').waitFor();
  await page.getByRole('button', { name: 'Run now' }).click();
  await agree(page, 'Run now');
  await finish(page, 'Started');
  t.regex(await valueOf(lab, 'jobs', '-o', 'name'), /sweep-manual-/);
  await page
    .locator('.card', { has: page.getByRole('heading', { name: 'Jobs' }) })
    .getByText('sweep-manual-')
    .waitFor();
}

/** Opens a shell whose Pod exits immediately. */
export async function failShell(page: Page): Promise<void> {
  const jobs = /\/kube-system\/jobs$/;
  await page.route(jobs, (route) =>
    route.continue({ postData: route.request().postData()?.replace('["sh"]', '["/no/such/shell"]') ?? '' }),
  );
  await goTo(page, '#/object/core/nodes/-/n2/shell');
  await page.getByRole('button', { name: 'Open a shell' }).click();
  await page.getByText('The shell failed to start: ').waitFor();
  await page.unroute(jobs);
}
