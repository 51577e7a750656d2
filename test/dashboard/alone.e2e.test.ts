/**
 * Browser tests of the dashboard against API servers without nodes: additional clusters, large clusters, load time and
 * memory use.
 */
import { randomUUID } from 'node:crypto';
import { brotliCompressSync } from 'node:zlib';
import test, { type ExecutionContext } from 'ava';
import type { Browser, Page } from 'playwright-core';
import type { KubeObject } from '#src/api/object.ts';
import { parseKubeconfigAccess } from '#src/dashboard/clusters.ts';
import { decodeStoredObject, splitAroundRevision } from '#src/server/registry/bytes.ts';
import { CHROMIUM, goTo, launchBrowser } from '#test/support/dashboard.ts';
import { needs } from '#test/support/needs.ts';
import { pageServer, type PageServer } from '#test/support/page-server.ts';
import { realServer } from '#test/support/real-server.ts';
import { requireFair, visit } from './pages/fair.ts';

const ADMIN = { user: 'ann', groups: ['system:masters', 'system:authenticated'] };
const NODES = { group: '', version: 'v1', resource: 'nodes' };
const CONFIG_MAPS = { group: '', version: 'v1', resource: 'configmaps' };

const base64 = (text: string): string => Buffer.from(text).toString('base64');

const kubeconfigOf = (of: {
  port: number;
  authorityPem: string;
  certificatePem: string;
  privateKeyPem: string;
}): string =>
  JSON.stringify({
    'current-context': 'it',
    contexts: [{ name: 'it', context: { cluster: 'there', user: 'me' } }],
    clusters: [
      {
        name: 'there',
        cluster: { server: `https://127.0.0.1:${of.port}`, 'certificate-authority-data': base64(of.authorityPem) },
      },
    ],
    users: [
      {
        name: 'me',
        user: { 'client-certificate-data': base64(of.certificatePem), 'client-key-data': base64(of.privateKeyPem) },
      },
    ],
  });

async function opened(
  t: ExecutionContext,
  { server, browser }: { server: PageServer; browser: Browser },
): Promise<Page> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true, viewport: { width: 1280, height: 800 } });
  const page = await context.newPage();
  page.on('pageerror', (error) => t.fail(`a mistake in the page: ${error.stack}`));
  await visit(page, await server.login());
  await page.getByRole('heading', { level: 1 }).waitFor();
  return page;
}

/** Adds another cluster in the dashboard by its kubeconfig, then views and changes it. */
async function seeAnother(t: ExecutionContext, page: Page): Promise<void> {
  const far = await realServer();
  t.teardown(async () => await far.stop());
  const client = far.registry.clientFor(ADMIN);
  await client.create(NODES, { metadata: { name: 'far-1' } } as KubeObject, {});
  await client.create(
    CONFIG_MAPS,
    { metadata: { name: 'there', namespace: 'default' }, data: { a: 'b' } } as KubeObject,
    {},
  );
  await goTo(page, '#/clusters');
  await page.getByLabel('Name').fill('berlin');
  const buffer = Buffer.from(kubeconfigOf(far));
  await page.getByLabel('Upload kubeconfig').setInputFiles({ name: 'config', mimeType: 'text/plain', buffer });
  await page.getByRole('button', { name: 'Add', exact: true }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Close' }).last().click();
  await page.getByRole('row', { name: 'berlin' }).getByText('0/1').waitFor();
  await requireFair(t, page, 'clusters');
  await page.getByRole('link', { name: 'berlin' }).click();
  await page.getByText('Viewing berlin').waitFor();
  await page.getByRole('link', { name: 'ConfigMaps' }).click();
  await page.getByRole('link', { name: 'there' }).click();
  await page.getByRole('heading', { name: 'there' }).waitFor();
  t.true(
    page.url().includes('#/with/berlin/object/core/configmaps/default/there'),
    'people can send each other the address',
  );
  await page.getByRole('link', { name: 'Back', exact: true }).click();
  await page.getByText('Viewing berlin').waitFor({ state: 'detached' });
  await far.stop();
  await goTo(page, '#/clusters');
  await page.getByRole('row', { name: 'berlin' }).getByText('Unreachable', { exact: true }).waitFor();
}

const PODS_MANY = 10_000;
const KINDS_MANY = 300;

/** Fills the cluster with as many Pods as a large Deployment has, and as many kinds as operators install. */
async function fill({ registry, replica }: PageServer): Promise<void> {
  const client = registry.clientFor(ADMIN);
  const pods = { group: '', version: 'v1', resource: 'pods' };
  const definitions = { group: 'apiextensions.k8s.io', version: 'v1', resource: 'customresourcedefinitions' };
  const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
  for (let at = 0; at < KINDS_MANY; at += 1) {
    const names = { plural: `boats${at}`, singular: `boat${at}`, kind: `Boat${at}` };
    const spec = {
      group: `g${at % 30}.example`,
      scope: 'Namespaced',
      names,
      versions: [{ name: 'v1', served: true, storage: true, schema }],
    };
    const metadata = { name: `${names.plural}.${spec.group}` };
    await client.create(definitions, { metadata, spec } as unknown as KubeObject, {});
  }
  const spec = { nodeName: 'n1', containers: [{ name: 'web', image: 'web:1' }] };
  const owner = { apiVersion: 'apps/v1', kind: 'ReplicaSet', name: 'web', uid: randomUUID(), controller: true };
  const owned = { name: 'web-0', namespace: 'default', ownerReferences: [owner] };
  await client.create(pods, { metadata: owned, spec } as KubeObject, {});
  // Pods that do not start get a diagnosis after a minute. On a slow machine, their marks would look like a leak.
  const state = { running: { startedAt: new Date().toISOString() } };
  const status = {
    phase: 'Running',
    conditions: [{ type: 'Ready', status: 'True' }],
    containerStatuses: [{ name: 'web', image: 'web:1', imageID: '', ready: true, restartCount: 0, state }],
  };
  const inStatus = { namespace: 'default', subresource: 'status' };
  await client.patch(pods, 'web-0', { type: 'merge', body: { status } }, inStatus);
  // The other Pods are copied directly into the store, because creating them through the API would take longer than the
  // rest of the test.
  const key = '/registry/core/pods/default/web-';
  const first = decodeStoredObject(replica.store.get(`${key}0`)!);
  const copies = Array.from({ length: PODS_MANY - 1 }, (_, at) => {
    const metadata = { ...first.metadata, name: `web-${at + 1}`, uid: randomUUID() };
    const put = { type: 'put' as const, key: `${key}${at + 1}`, ...splitAroundRevision({ ...first, metadata }) };
    return { conditions: [], operations: [put] };
  });
  replica.apply(copies);
}

/**
 * Checks the bytes transferred and the time until a first-time visitor sees content. A released package serves its
 * files compressed.
 */
async function requireQuick(
  t: ExecutionContext,
  { server, browser }: { server: PageServer; browser: Browser },
): Promise<void> {
  const context = await browser.newContext({ ignoreHTTPSErrors: true });
  const page = await context.newPage();
  const files: Promise<number>[] = [];
  page.on('response', (response) => {
    if (/\/ui\/([\w-]+\.(js|css))?$/.test(new URL(response.url()).pathname))
      files.push(response.body().then((body) => brotliCompressSync(body).length));
  });
  await visit(page, await server.login(), { waitUntil: 'load' });
  const bytes = (await Promise.all(files)).reduce((sum, one) => sum + one, 0);
  const paintMs = await page.evaluate(() => performance.getEntriesByName('first-contentful-paint')[0]?.startTime ?? 0);
  t.log(`first paint after ${Math.round(paintMs)} ms; ${files.length} files with ${Math.round(bytes / 1024)} KB`);
  t.true(bytes > 0 && bytes < 100 * 1024, `${bytes} bytes`);
  await context.close();
}

const STEPS_AN_HOUR = 6;
/** Simulates a day with the page open on a list that changes constantly, and checks memory use. */
async function leaveOpen(t: ExecutionContext, { server, page }: { server: PageServer; page: Page }): Promise<void> {
  const session = await page.context().newCDPSession(page);
  const heap = async (): Promise<number> => {
    await session.send('HeapProfiler.collectGarbage');
    return (await session.send('Runtime.getHeapUsage')).usedSize / 1024 / 1024;
  };
  const client = server.registry.clientFor(ADMIN);
  const change = async (at: number): Promise<void> => {
    const patch = { type: 'merge', body: { metadata: { labels: { at: String(at) } } } } as const;
    await client.patch({ group: '', version: 'v1', resource: 'pods' }, `web-${at % 100}`, patch, {
      namespace: 'default',
    });
  };
  const pass = async (hours: number): Promise<void> => {
    for (let at = 0; at < hours * STEPS_AN_HOUR; at += 1) {
      for (let one = 0; one < 5; one += 1) await change(at * 5 + one);
      await page.clock.fastForward(3_600_000 / STEPS_AN_HOUR);
    }
  };
  await pass(2);
  const before = await heap();
  await pass(22);
  const after = await heap();
  t.log(`${before.toFixed(1)} MB after two hours, ${after.toFixed(1)} MB after a day`);
  // The margin equals a leak of 2 KB per change.
  t.true(after < before * 1.1 + 0.7, `${before} MB became ${after} MB`);
}

needs('chromium', CHROMIUM !== undefined)(
  'the dashboard shows other clusters, handles 10,000 Pods and 300 kinds, and leaks no memory when open for a day',
  async (t) => {
    t.timeout(400_000);
    const server = await pageServer();
    t.teardown(async () => await server.stop());
    const browser = await launchBrowser();
    t.teardown(async () => await browser.close());
    await requireQuick(t, { server, browser });
    const page = await opened(t, { server, browser });
    await seeAnother(t, page);
    let beganMs = performance.now();
    const lap = (what: string): void => {
      t.log(`${what}: ${Math.round(performance.now() - beganMs)} ms`);
      beganMs = performance.now();
    };
    await fill(server);
    lap('filled');
    await page.clock.install();
    await visit(page, `${server.url}#/overview`);
    await page.reload();
    await goTo(page, '#/list/core/pods');
    await page.getByText('10,000').first().waitFor();
    lap('10,000 Pods are listed');
    await page.keyboard.press('f');
    await page.keyboard.type('web-9999');
    await page.getByRole('link', { name: 'web-9999' }).waitFor();
    lap('one of them is found');
    await goTo(page, '#/kinds');
    await page.getByRole('link', { name: 'Boat299' }).waitFor();
    await goTo(page, '#/list/core/pods');
    await leaveOpen(t, { server, page });
    lap('a day has passed');
  },
);

const wrong: [what: string, change: (text: string) => string, says: RegExp][] = [
  [
    'a CA given as a file path',
    (text) => text.replace('certificate-authority-data', 'certificate-authority'),
    /--flatten/,
  ],
  ['no TLS', (text) => text.replace('https:', 'http:'), /names the server 'http:.* must be an https/],
  [
    'a context that is not there',
    (text) => text.replace('"current-context":"it"', '"current-context":"x"'),
    /has no context 'x'/,
  ],
  [
    'an exec credential plugin',
    (text) => text.replace('"client-key-data"', '"exec"'),
    /has exec, which cannot be used/,
  ],
];
for (const [what, change, says] of wrong)
  test(`an unusable kubeconfig is rejected with a specific message: ${what}`, (t) => {
    const pems = { authorityPem: 'a', certificatePem: 'b', privateKeyPem: 'c' };
    const text = change(kubeconfigOf({ port: 1, ...pems }));
    t.throws(() => parseKubeconfigAccess('berlin', new TextEncoder().encode(text)), { message: says });
  });
