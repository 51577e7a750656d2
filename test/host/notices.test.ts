/** What stops a build because its licence is unknown. test/e2e/package.test.ts reads the notices in each form of a release. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { noticesOfDefinitions } from '../../.build/definition-notices.ts';
import { noticesOfInstalledPackages } from '../../.build/notices.ts';

function folderWith(t: ExecutionContext, files: Record<string, string>): string {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-notices-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true });
    writeFileSync(join(folder, path), text);
  }
  return folder;
}

test('a nested package gets its notice, also from its README', (t) => {
  const folder = folderWith(t, {
    'node_modules/@a/b/package.json': '{"name":"@a/b","version":"1"}',
    'node_modules/@a/b/LICENCE.md': 'Copyright Ann',
    'node_modules/@a/b/node_modules/c/package.json': '{"name":"c","version":"2","license":"MIT"}',
    'node_modules/@a/b/node_modules/c/README.md': '# c\n\nLicense\n-------\nCopyright Bob',
  });
  t.regex(noticesOfInstalledPackages(folder).join(), /^@a\/b 1\n\nCopyright Ann,c 2 \(MIT\).*Copyright Bob$/s);
});

test('the notices credit the sources that behaviour and messages follow', (t) => {
  const notices = noticesOfDefinitions(folderWith(t, {})).join();
  t.regex(notices, /behaviour and messages.*\n\n.*The Kubernetes Authors/);
  for (const name of ['Prometheus', 'Helm', 'Go']) t.true(notices.includes(`The ${name} Authors`), name);
});

test('a package without a licence, and a definition of unknown origin, stop the build', (t) => {
  const folder = folderWith(t, {
    'node_modules/a/package.json': '{"name":"a","version":"1"}',
    'cluster-config/manifests/new.jsonl': '{"kind":"CustomResourceDefinition","spec":{"group":"cert-manager.io"}}\n',
  });
  t.throws(() => noticesOfInstalledPackages(folder), { message: /node_modules\/a has no licence file/ });
  t.throws(() => noticesOfDefinitions(folder), { message: /new\.jsonl defines cert-manager\.io; add its origin/ });
});
