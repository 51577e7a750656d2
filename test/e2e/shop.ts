/**
 * Deploys the example shop in an existing cluster. Its certificate comes from a real ACME authority, and a real browser
 * opens its page. Images that the engine lacks are replaced by the image that every node builds itself.
 */
import { createHash, X509Certificate } from 'node:crypto';
import { chmodSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { chromium } from 'playwright-core';
import { parseAllDocuments, stringify } from 'yaml';
import type { KubeObject } from '#src/api/object.ts';
import type { Secret } from '#src/api/objects/namespace.ts';
import type { Ingress } from '#src/api/objects/networking.ts';
import type { Deployment } from '#src/api/objects/workloads.ts';
import { CHROMIUM } from '#test/support/dashboard.ts';
import { background, eventually, PROJECT, type Lab } from '#test/support/lab.ts';
import { has } from '#test/support/needs.ts';
import { pebblePath } from '#test/support/pebble.ts';

const SHOP = join(PROJECT, 'cluster-config/examples/shop.yaml');
const HOST = 'shop.example';
const BROWSER_MS_MAX = 60_000;

export async function visitShop(t: ExecutionContext, lab: Lab): Promise<void> {
  const { yaml, replaced } = await shopFor(lab);
  if (replaced.length > 0) t.log(`the engine does not have ${replaced.join(', ')}: kontiki/demo stands for them`);
  const applied = await lab.apply(yaml);
  t.is(applied.code, 0, applied.stderr);
  for (const workload of ['statefulset/shop-database', 'deployment/api', 'deployment/web']) {
    const status = await lab.kubectl('rollout', 'status', workload, '--timeout=240s');
    t.is(status.code, 0, status.stdout + status.stderr + (await lab.kubectl('describe', 'pods')).stdout);
  }
  const claim = await lab.kubectl('get', 'pvc', 'data-shop-database-0', '-o', 'jsonpath={.status.phase}');
  t.is(claim.stdout, 'Bound');
  const { ip, ports } = await eventually('the shop has an address', 30_000, async () => {
    const { stdout } = await lab.kubectl('get', 'ingress', 'shop', '-o', 'json');
    return (JSON.parse(stdout) as Ingress).status?.loadBalancer?.ingress?.[0];
  });
  const [http, https] = ports?.map(({ port }) => port) ?? [80, 443];
  if (has(t, 'pebble', pebblePath !== undefined)) {
    const certificate = await certified(lab, http ?? 80, ip ?? '');
    const url = `https://${HOST}:${https}/`;
    const why = await lab.kontiki('net', 'why', url);
    t.regex(why.stdout, /certificate: Secret default\/shop-tls, for shop\.example, valid until .*\n[^]*\npasses: /);
    t.is(why.code, 0, why.stdout + why.stderr);
    if (has(t, 'chromium', CHROMIUM !== undefined)) {
      const text = await opened(lab, { browser: CHROMIUM ?? '', url, ip: ip ?? '', certificate });
      t.regex(text, replaced.includes('nginx:1.25') ? /^hello from web-/ : /Everything for a voyage/);
    }
  }
  t.is((await lab.kubectl('delete', '-f', SHOP, '--wait=false')).code, 0);
}

/** Returns the example's manifest with missing images replaced by an available one. */
async function shopFor(lab: Lab): Promise<{ yaml: string; replaced: string[] }> {
  const replaced = new Set<string>();
  const objects = parseAllDocuments(readFileSync(SHOP, 'utf8')).map((document) => document.toJS() as KubeObject);
  for (const object of objects) {
    for (const container of (object as Deployment).spec?.template?.spec?.containers ?? []) {
      const { image = '' } = container;
      if ((await lab.exec('docker', 'image', 'inspect', image)).code === 0) continue;
      replaced.add(image);
      container.image = 'kontiki/demo';
      container.env = [{ name: 'PORT', value: String(container.ports?.[0]?.containerPort) }];
      delete container.readinessProbe;
    }
  }
  return { yaml: objects.map((object) => stringify(object)).join('---\n'), replaced: [...replaced] };
}

/** Runs the certificate authority in the lab's own network, and returns the certificate that it issued to the shop. */
async function certified(lab: Lab, httpPort: number, ip: string): Promise<X509Certificate> {
  const script = join(PROJECT, 'test/support/pebble-alone.ts');
  const pebble = background(lab, process.execPath, script, String(httpPort), ip);
  try {
    const found = await eventually('pebble', 30_000, async () => /^\{.*\}$/m.exec(pebble.output())?.[0]);
    const { directory, authorityPem } = JSON.parse(found) as { directory: string; authorityPem: string };
    const metadata = { namespace: 'kube-system', name: 'kontiki-acme' };
    const data = { directory, agreeToTerms: 'true', authority: authorityPem };
    await lab.apply(stringify({ apiVersion: 'v1', kind: 'ConfigMap', metadata, data }));
    const secret = await eventually('the shop has a certificate', 60_000, async () => {
      const { stdout, code } = await lab.kubectl('get', 'secret', 'shop-tls', '-o', 'json');
      if (code === 0) return JSON.parse(stdout) as Secret;
      throw new Error((await lab.kubectl('describe', 'ingress', 'shop')).stdout);
    });
    return new X509Certificate(Buffer.from(secret.data?.['tls.crt'] ?? '', 'base64'));
  } finally {
    await pebble.end('SIGTERM');
  }
}

/**
 * Opens a page and returns its text. The browser trusts only this certificate, and resolves every name to this address.
 */
async function opened(
  lab: Lab,
  { browser, url, ip, certificate }: { browser: string; url: string; ip: string; certificate: X509Certificate },
): Promise<string> {
  const program = join(lab.data, 'browser');
  const inNetns = existsSync(`/run/netns/${lab.id}`) ? `nsenter --net=/run/netns/${lab.id}` : '';
  writeFileSync(program, `#!/bin/sh\nexec ${inNetns} ${browser} "$@"\n`);
  chmodSync(program, 0o755);
  const key = certificate.publicKey.export({ type: 'spki', format: 'der' });
  const shown = await chromium.launch({
    executablePath: program,
    args: [
      ...['--no-sandbox', '--disable-background-networking', `--host-resolver-rules=MAP * ${ip}`],
      `--ignore-certificate-errors-spki-list=${createHash('sha256').update(key).digest('base64')}`,
    ],
    env: { ...process.env, KONTIKI_LAB: lab.id },
  });
  try {
    const page = await shown.newPage();
    return await eventually('the shop opens in a browser', BROWSER_MS_MAX, async () => {
      const answer = await page.goto(url);
      return answer?.status() === 200 && (await page.locator('body').innerText());
    });
  } finally {
    await shown.close();
  }
}
