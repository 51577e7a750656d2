/** Test steps for dashboard tasks that usually need separate tools, each done as a user would do it. */
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { gzipSync } from 'node:zlib';
import type { ExecutionContext } from 'ava';
import type { Page } from 'playwright-core';
import { archiveOf, type ChartFiles } from '#test/support/charts.ts';
import { goTo } from '#test/support/dashboard.ts';
import { eventually, type Lab } from '#test/support/lab.ts';
import { requireFair } from './fair.ts';

export const valueOf = async (lab: Lab, ...what: string[]): Promise<string> =>
  (await lab.kubectl('get', ...what)).stdout;

/** Confirms a write in the dashboard's confirmation dialog. */
export const agree = async (page: Page, act: string): Promise<void> =>
  await page.getByRole('dialog').getByRole('button', { name: act, exact: true }).click();

/** Checks that Secret values are edited as plain text and that files can be uploaded. */
export async function editEntries(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await goTo(page, '#/object/core/secrets/default/key');
  await page.getByRole('button', { name: 'Edit password' }).click();
  await page.getByRole('textbox', { name: 'password' }).fill('shark');
  const file = { name: 'logo.png', mimeType: 'image/png', buffer: Buffer.from([137, 80, 0, 255]) };
  await page.getByText('New entry').click();
  await page.getByLabel('Upload files').setInputFiles(file);
  await page.getByText('4 B, binary').waitFor();
  await requireFair(t, page, 'the entries of a Secret');
  await page.getByRole('button', { name: 'Preview changes' }).click();
  const difference = page.getByLabel('What would change');
  await difference.waitFor();
  t.regex((await difference.textContent()) ?? '', /- {3}password: swordfish\n\+ {3}password: shark/);
  await agree(page, 'Save');
  await page.getByText('Saved (').waitFor();
  t.deepEqual(JSON.parse(await valueOf(lab, 'secret', 'key', '-o', 'jsonpath={.data}')), {
    password: btoa('shark'),
    'logo.png': file.buffer.toString('base64'),
  });
}

/** Checks the combined log of a workload's Pods, which follows the newest line until the user scrolls up. */
export async function readTogether(t: ExecutionContext, page: Page): Promise<void> {
  await goTo(page, '#/object/apps/deployments/default/talker/logs');
  await page.getByText('all 2 Pods').waitFor({ state: 'attached' });
  const log = page.getByRole('log');
  await log.getByText('"late"').first().waitFor();
  const above = async (): Promise<number> =>
    await log.evaluate((box) => {
      const { scrollHeight, clientHeight, scrollTop } = box as unknown as Record<string, number>;
      return (scrollHeight ?? 0) - (clientHeight ?? 0) - (scrollTop ?? 0);
    });
  t.true((await above()) < 30, 'it opens at its end');
  await page.getByLabel('Levels').selectOption('errors');
  await log.getByText('old 1').first().waitFor({ state: 'detached' });
  await log.getByText('"late"').last().click();
  await page.getByRole('dialog').getByText('user').waitFor();
  await page.keyboard.press('Escape');
  // The accessibility of lines at the other log levels is checked in the log of a single Pod.
  await requireFair(t, page, 'the logs of a workload');
  await page.getByLabel('Levels').selectOption('all levels');
  await log.hover();
  await page.mouse.wheel(0, -600);
  await page.waitForTimeout(1_000);
  t.true((await above()) > 200, 'who reads is left alone');
}

/** Changes several objects at once using only the keyboard, then undoes the change. */
export async function changeMany(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await goTo(page, '#/list/core/configmaps?ns=default&q=many');
  await page.getByRole('link', { name: 'many-1' }).focus();
  await page.keyboard.press('x');
  await page.keyboard.press('ArrowDown');
  await page.getByRole('link', { name: 'many-2' }).and(page.locator(':focus')).waitFor();
  await page.keyboard.press('x');
  await page.getByText('2 selected').waitFor();
  await requireFair(t, page, 'chosen rows');
  await page.getByRole('button', { name: 'Label' }).click();
  await page.getByRole('textbox', { name: 'Label' }).fill('team=shop');
  await page.getByText('will be updated').first().waitFor();
  await agree(page, 'Label');
  await page.getByText('Labelled 2 ConfigMaps').waitFor();
  t.is((await valueOf(lab, 'cm', '-l', 'team=shop', '-o', 'name')).trim().split('\n').length, 2);
  await page.getByLabel('Select all').click();
  await page.getByRole('button', { name: 'Delete' }).click();
  await page.getByText('No dependent objects.').waitFor();
  await agree(page, 'Delete');
  await page.getByText('Deleted 2 ConfigMaps').waitFor();
  t.is(await valueOf(lab, 'cm', '-l', 'team=shop', '-o', 'name'), '');
  await page.getByRole('button', { name: 'Undo' }).click();
  await agree(page, 'Undo');
  await page.getByText('Undone').waitFor();
  t.is((await valueOf(lab, 'cm', '-l', 'team=shop', '-o', 'name')).trim().split('\n').length, 2);
}

export async function seeContainer(t: ExecutionContext, page: Page): Promise<void> {
  await goTo(page, '#/object/apps/deployments/default/talker');
  await page.getByText('Readiness probe, every 20 s: true').waitFor();
  await page.locator('summary', { hasText: 'COLOUR' }).click();
  await page.getByRole('row', { name: 'COLOUR blue ConfigMap notes' }).waitFor();
  await requireFair(t, page, 'a container');
}

export async function fillForm(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await goTo(page, '#/new?form=job');
  await page.getByLabel('Name', { exact: true }).fill('Sweep');
  await page.getByText('lowercase letters, digits').waitFor();
  await page.getByLabel('Name', { exact: true }).fill('sweep');
  await page.getByLabel('At').fill('03:15');
  await page.getByRole('textbox', { name: 'The object as YAML' }).getByText('15 3 * * *').waitFor();
  await requireFair(t, page, 'a form');
  await page.getByRole('button', { name: 'Preview changes' }).click();
  await agree(page, 'Create');
  await page.getByRole('heading', { name: 'Created' }).waitFor();
  t.is(await valueOf(lab, 'cronjob', 'sweep', '-o', 'jsonpath={.spec.schedule}'), '15 3 * * *');
  await page.keyboard.press('Escape');
}

const manifestOf = (colour: string): string =>
  JSON.stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'sail' }, data: { colour } });

/** Builds a release record in Helm's format. */
function recordOf(version: number, status: string, colour: string): object {
  const info = { status, last_deployed: '2026-01-01T00:00:00Z', description: 'Upgrade complete' };
  const templates = [{ name: 'templates/sail.yaml', data: btoa(manifestOf('{{ .Values.colour }}')) }];
  const chart = {
    metadata: { name: 'boat', version: `1.${version}.0`, appVersion: '7' },
    values: { crew: 6 },
    templates,
  };
  const release = {
    name: 'boat',
    namespace: 'default',
    version,
    info,
    chart,
    config: { colour },
    manifest: `---\n# Source: boat/templates/sail.yaml\n${manifestOf(colour)}\n`,
  };
  return {
    apiVersion: 'v1',
    kind: 'Secret',
    type: 'helm.sh/release.v1',
    metadata: {
      name: `sh.helm.release.v1.boat.v${version}`,
      labels: { name: 'boat', owner: 'helm', status, version: String(version) },
    },
    data: { release: btoa(gzipSync(JSON.stringify(release)).toString('base64')) },
  };
}

/** A Helm release with two revisions, and the objects that it created. */
export const RELEASE = {
  apiVersion: 'v1',
  kind: 'List',
  items: [recordOf(1, 'superseded', 'white'), recordOf(2, 'deployed', 'red'), JSON.parse(manifestOf('red')) as object],
};

export async function rollBackRelease(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  await lab.apply(JSON.stringify(RELEASE));
  await goTo(page, '#/helm');
  await page.getByText('boat 1.2.0').waitFor();
  await requireFair(t, page, 'Helm releases');
  await page.getByRole('link', { name: 'boat' }).click();
  await page.getByRole('link', { name: 'Values' }).click();
  await page.getByText('colour: red').waitFor();
  await page.getByRole('link', { name: 'History' }).click();
  await page.getByRole('button', { name: 'Roll back to revision 1' }).click();
  await page.getByText('colour: white').waitFor();
  await agree(page, 'Roll back');
  await page.getByText('Rolled boat back to revision 1').waitFor();
  t.is(await valueOf(lab, 'cm', 'sail', '-o', 'jsonpath={.data.colour}'), 'white');
  const records = await valueOf(lab, 'secret', '-l', 'owner=helm', '-o', 'jsonpath={.items[*].metadata.labels.status}');
  t.is(records, 'superseded superseded deployed');
}

/** Upgrades the release to a new chart version from an archive, with different values. */
export async function upgradeRelease(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  const sail = 'apiVersion: v1\nkind: ConfigMap\nmetadata: { name: sail }\ndata: { colour: {{ .Values.colour }} }\n';
  const files = { 'Chart.yaml': 'apiVersion: v2\nname: boat\nversion: 2.0.0\n', 'templates/sail.yaml': sail };
  await goTo(page, '#/helm/default/boat');
  const archive = { name: 'boat-2.0.0.tgz', mimeType: 'application/gzip', buffer: await archiveOf('boat', files) };
  await page.getByLabel('Upgrade from an archive').setInputFiles(archive);
  const values = page.getByLabel('Overrides');
  t.is(await values.inputValue(), 'colour: white\n');
  await requireFair(t, page, 'an upgrade');
  await values.fill('colour: [');
  await page.getByRole('button', { name: 'Preview changes' }).click();
  await page.getByText('The overrides cannot be read').waitFor();
  await values.fill('colour: green');
  await page.getByRole('button', { name: 'Preview changes' }).click();
  await page.getByText('colour: green').waitFor();
  await agree(page, 'Upgrade');
  await page.getByText('Upgraded boat to boat 2.0.0').waitFor();
  t.is(await valueOf(lab, 'cm', 'sail', '-o', 'jsonpath={.data.colour}'), 'green');
  await page.keyboard.press('Escape');
  await upgradeFromRepository(t, lab, page, {
    ...files,
    'Chart.yaml': 'apiVersion: v2\nname: boat\nversion: 3.0.0\n',
  });
}

async function upgradeFromRepository(t: ExecutionContext, lab: Lab, page: Page, files: ChartFiles): Promise<void> {
  const archive = await archiveOf('boat', files);
  const index = 'apiVersion: v1\nentries:\n  boat:\n  - urls:\n    - boat-3.0.0.tgz\n    version: 3.0.0\n';
  const server = createServer(({ url }, response) => void response.end(url === '/index.yaml' ? index : archive));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  const look = page.getByRole('button', { name: 'Search repositories' });
  await look.click();
  await page.getByText('No repository is configured. An administrator can add one').waitFor();
  const named = (shop: string): string =>
    JSON.stringify({
      apiVersion: 'v1',
      kind: 'ConfigMap',
      data: { shop },
      metadata: { name: 'helm-repositories', namespace: 'kube-system' },
    });
  t.regex((await lab.apply(named('shop'))).stderr, /'shop' is 'shop'; it must be the https/);
  t.is((await lab.apply(named(`http://127.0.0.1:${(server.address() as AddressInfo).port}`))).code, 0);
  await goTo(page, '#/helm');
  await page.getByRole('heading', { name: 'Helm releases' }).waitFor();
  await goTo(page, '#/helm/default/boat');
  await look.click();
  await page.getByLabel('Version in a repository').getByText('3.0.0, shop').waitFor({ state: 'attached' });
  await requireFair(t, page, 'the versions in a repository');
  await page.getByRole('button', { name: 'Upgrade from the repository' }).click();
  await page.getByLabel('Overrides').fill('colour: blue');
  await page.getByRole('button', { name: 'Preview changes' }).click();
  await agree(page, 'Upgrade');
  await page.getByText('Upgraded boat to boat 3.0.0').waitFor();
  t.is(await valueOf(lab, 'cm', 'sail', '-o', 'jsonpath={.data.colour}'), 'blue');
}

const SERVER = `require('http').createServer((request, response) => {
  response.setHeader('set-cookie', 'own=1; Path=/');
  response.end(request.url === '/' ? '<h1>Shop</h1><script src="/app.js"></script>' : 'document.title = "Open: " + document.cookie');
}).listen(process.argv[1])`;

/**
 * Opens a Pod's port with one click. Root-relative links on the new page lead to the Pod, and the page cannot access
 * the dashboard.
 */
export async function openPort(t: ExecutionContext, lab: Lab, page: Page): Promise<void> {
  // A port next to those of the nodes, which all run on this machine.
  const port = lab.port + 15;
  const command = [process.execPath, '-e', SERVER, String(port)];
  const container = {
    name: 'site',
    image: 'any',
    command,
    ports: [{ containerPort: port }, { containerPort: port + 1 }],
  };
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'site' }, spec: { containers: [container] } };
  t.is((await lab.apply(JSON.stringify(pod))).code, 0);
  await lab.kubectl('wait', '--for=condition=Ready', 'pod/site', '--timeout=60s');
  await goTo(page, '#/object/core/pods/default/site');
  const opened = page.context().waitForEvent('page');
  await page.getByRole('button', { name: `Open port ${port} in the browser` }).click();
  const site = await opened;
  await site.getByRole('heading', { name: 'Shop' }).waitFor();
  t.is(await site.title(), 'Open: own=1', 'the key to the port is not for its scripts');
  const address = site.url();
  t.is(new URL(address).pathname, '/');
  await site.close();
  const stranger = await page.context().browser()?.newContext({ ignoreHTTPSErrors: true });
  t.is((await (await stranger?.newPage())?.goto(address))?.status(), 403, 'it opens for one browser alone');
  await stranger?.close();
  await page.getByRole('button', { name: `Open port ${port + 1} in the browser` }).click();
  await page.getByText(/cannot be reached|does not speak HTTP/).waitFor();
  await lab.kubectl('label', 'pod', 'site', 'app=open');
  await lab.kubectl('expose', 'pod', 'site', '--name=open', '--port=80', `--target-port=${port}`);
  await eventually('an endpoint', 30_000, async () =>
    (await valueOf(lab, 'endpointslices', '-o', 'json')).includes('"name": "site"'),
  );
  await goTo(page, '#/object/core/services/default/open');
  const throughService = page.context().waitForEvent('page');
  await page.getByRole('button', { name: 'Open port 80 in the browser' }).click();
  await (await throughService).getByRole('heading', { name: 'Shop' }).waitFor();
  await (await throughService).close();
}

/** Checks that a node shell leaves nothing behind, even when its page is closed abruptly. */
export async function openNodeShell(lab: Lab, page: Page): Promise<void> {
  const begin = async (on: Page): Promise<void> => {
    await goTo(on, '#/object/core/nodes/-/n1/shell');
    await on.getByRole('button', { name: 'Open a shell' }).click();
    await on.locator('.xterm-rows').waitFor();
    await on.keyboard.type('echo $((40+2))\n');
    await on.locator('.xterm-rows').getByText(/^42/).waitFor();
  };
  const gone = async (): Promise<boolean> => {
    const { stdout } = await lab.kubectl('get', 'jobs,pods', '-n', 'kube-system', '-o', 'name');
    return !stdout.includes('shell-');
  };
  await begin(page);
  await page.getByRole('button', { name: 'End' }).click();
  await eventually('the Pod of the shell is gone', 30_000, gone);
  const other = await page.context().newPage();
  await other.addInitScript((token) => sessionStorage.setItem('kontiki-session', token ?? ''), await tokenOf(page));
  await other.goto(page.url());
  await begin(other);
  await other.close({ runBeforeUnload: false });
  await eventually('the Pod of a lost page is gone', 30_000, gone);
}

const tokenOf = async (page: Page): Promise<string | null> =>
  await page.evaluate(() => sessionStorage.getItem('kontiki-session'));
