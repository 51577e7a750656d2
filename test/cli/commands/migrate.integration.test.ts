/** Runs `kontiki migrate check` as a program, by itself and as the release that an upgrade's plan asks. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test, { type ExecutionContext } from 'ava';
import { readYamlDocuments, writeYamlDocument } from '#src/base/kubernetes-yaml.ts';
import { fetchSiteObjects, findSitesAtRisk } from '#src/cli/upgrade/sites.ts';
import { ingressAt, ingressClass } from '#test/support/ingress-objects.ts';
import { k3sTraefik, serviceOf } from '#test/support/k3s-objects.ts';

const MAIN = fileURLToPath(new URL('../../../src/main.ts', import.meta.url));
const OPEN = ingressAt('shop', 'shop.example/', {}, { className: 'traefik' });
const CLOSED = ingressAt(
  'admin',
  'shop.example/admin',
  { 'haproxy.org/auth-type': 'basic-auth' },
  { className: 'traefik' },
);

const check = (input: string | Buffer, ...flags: string[]) =>
  spawnSync(process.execPath, [MAIN, 'migrate', 'check', ...flags, '-'], { input, encoding: 'utf8' });
const listOf = (...items: object[]): string => writeYamlDocument({ apiVersion: 'v1', kind: 'List', items });

const K3S = [...k3sTraefik(), serviceOf('web/app')];

test.serial(
  'it names each site with its verdict, exits with 1 if one is down, and prints classes that can be applied',
  (t) => {
    t.timeout(120_000);
    const { status, stdout } = check(listOf(...K3S, OPEN, CLOSED));
    t.is(status, 1);
    t.regex(
      stdout,
      /^down +web\/admin\n +annotation haproxy.*\nsame +web\/shop\nTaken as private: none\n\n2 sites: 0 exposed, 1 down, 0 unknown, 0 changed, 1 same$/m,
    );
    const classes = check(listOf(...K3S, OPEN, CLOSED), '--classes');
    t.is(classes.status, 0);
    t.like(readYamlDocuments(classes.stdout), [
      { metadata: { name: 'traefik' }, spec: { controller: 'kontiki/ingress' } },
    ]);
  },
);

test.serial(
  'it exits with 0 only if all was understood, with 3 if not, and with 2 for a file that it cannot read',
  (t) => {
    t.timeout(120_000);
    t.is(check(listOf(...K3S, OPEN)).status, 0);
    const unknown = check(listOf(OPEN), '--json');
    t.is(unknown.status, 3);
    t.like(JSON.parse(unknown.stdout), { sites: [{ verdict: 'changed' }] });
    const bad = check('a: b');
    t.is(bad.status, 2);
    t.regex(bad.stderr, /-: document 1 has no kind or no metadata/);
  },
);

test.serial('it reads an export in UTF-16, as PowerShell writes it, and exits with 1 if a site opens', (t) => {
  t.timeout(120_000);
  const config = {
    kind: 'ConfigMap',
    metadata: { name: 'ingress-nginx-controller' },
    data: { 'block-user-agents': '~*badbot' },
  };
  const list = listOf(ingressAt('shop', 'shop.example/', {}, { className: 'nginx' }), config);
  const { status, stdout } = check(Buffer.from(`\uFEFF${list.replaceAll('\n', '\r\n')}`, 'utf16le'));
  t.regex(stdout, /^exposed +web\/shop\n.*block-user-agents/);
  t.is(status, 1);
});

function releaseWith(t: ExecutionContext, script: string) {
  const folder = mkdtempSync(join(tmpdir(), 'kt-release-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'kontiki'), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  return { path: join(folder, 'kontiki'), form: 'executable' as const };
}

const STORED: Record<string, unknown> = {
  '/apis/networking.k8s.io/v1/ingresses': {
    items: [OPEN, CLOSED, ingressAt('bank', 'bank.example/', { 'auth-tls-secret': 'ca' })],
  },
  '/apis/networking.k8s.io/v1/ingressclasses': {
    items: [ingressClass('traefik', { 'allowlist-source-range': '10.0.0.0/8' })],
  },
  '/api/v1/namespaces/web/secrets/ca': {
    data: { 'ca.crt': btoa('-----BEGIN CERTIFICATE-----'), 'ca.crl': btoa('no list'), 'ca.key': btoa('private') },
  },
};
const objects = await fetchSiteObjects(async (path) => STORED[path]);

test.serial(
  "an upgrade's plan asks the new program which sites it closes, and leaves out those that are closed already",
  async (t) => {
    t.timeout(120_000);
    t.false(JSON.stringify(objects).includes(btoa('private')));
    const same = releaseWith(t, `exec '${process.execPath}' '${MAIN}' "$@"`);
    const lines = await findSitesAtRisk(objects, { version: '9.0.0', release: same, isRunning: false });
    t.deepEqual(
      lines.map((line) => line.split(':')[0]),
      [
        '9.0.0 would close Ingress web/admin at shop.example/admin',
        '9.0.0 would close Ingress web/bank at bank.example/',
      ],
    );
    t.deepEqual(await findSitesAtRisk(objects, { version: '9.0.0', release: undefined, isRunning: false }), lines);
    // This release reads more as a protection than the running one does.
    const stricter = releaseWith(
      t,
      `sed 's|"annotations":{}|"annotations":{"haproxy.org/auth-type":"a"}|' | '${process.execPath}' '${MAIN}' "$@"`,
    );
    t.regex(
      (await findSitesAtRisk(objects, { version: '9.0.0', release: stricter, isRunning: true })).join('\n'),
      /^9\.0\.0 would close Ingress web\/shop at [^\n]+$/,
    );
  },
);

test.serial(
  'a release without the command is said to lose protections, and one whose check fails is unknown',
  async (t) => {
    const linesOf = (script: string) =>
      findSitesAtRisk(objects, { version: '0.5.0', release: releaseWith(t, script), isRunning: true });
    t.regex(
      (await linesOf(`echo "kontiki: unknown command '$1'" >&2; exit 2`)).join('\n'),
      /^0\.5\.0 ignores the annotations of IngressClass traefik.*\n0\.5\.0 ignores ca\.crl in Secret web\/ca/,
    );
    t.deepEqual(await linesOf('echo crashed >&2; exit 1'), [
      'unknown: which sites 0.5.0 would close; its check failed: crashed',
    ]);
  },
);
