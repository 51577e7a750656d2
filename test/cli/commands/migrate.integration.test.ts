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

test.serial(
  'it names each site with its verdict, exits with 1 if one closes, and prints classes that can be applied',
  (t) => {
    t.timeout(120_000);
    const { status, stdout } = check(listOf(OPEN, CLOSED));
    t.is(status, 1);
    t.regex(
      stdout,
      /^closed +Ingress web\/admin at shop\.example\/admin\n +annotation haproxy.*\nsame +Ingress web\/shop\n\n1 closed, 0 open, 0 changed, 1 same$/m,
    );
    const classes = check(listOf(OPEN, CLOSED), '--classes');
    t.is(classes.status, 0);
    t.deepEqual(readYamlDocuments(classes.stdout), [ingressClass('traefik', { 'proxy-body-size': '0' })]);
  },
);

test.serial('it refuses a file that is no export, and names the object with a wrong value', (t) => {
  t.timeout(120_000);
  t.regex(
    check(listOf({ kind: 'HTTPRoute', metadata: { name: 'a' }, spec: { rules: 1 } })).stderr,
    /-: HTTPRoute a: its spec is not valid/,
  );
  t.regex(check('a: b').stderr, /-: a document has no kind or no metadata/);
  t.regex(
    check(listOf({ ...OPEN, metadata: { name: 'shop', annotations: { a: true } } })).stderr,
    /-: Ingress shop: .*annotations/,
  );
});

test.serial('it reads an export in UTF-16, as PowerShell writes it, and exits with 1 if a site opens', (t) => {
  t.timeout(120_000);
  const config = {
    kind: 'ConfigMap',
    metadata: { name: 'ingress-nginx-controller' },
    data: { 'block-user-agents': '~*badbot' },
  };
  const list = listOf(ingressAt('shop', 'shop.example/', {}, { className: 'nginx' }), config);
  const { status, stdout } = check(Buffer.from(`\uFEFF${list.replaceAll('\n', '\r\n')}`, 'utf16le'));
  t.regex(stdout, /^open +Ingress web\/shop\n.*block-user-agents/);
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
