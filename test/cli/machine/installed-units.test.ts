/**
 * Tests how a stopped node is found from its systemd unit files. test/e2e/installed.long.test.ts gives the same files
 * to a real systemd.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { noSystemdUnitReason, updateEnvironmentFile } from '#src/cli/machine/install.ts';
import { findNodeSystemdUnits, type InstalledSystemdUnit, unitHasConfiguredNode } from '#src/local/installed-units.ts';
import { DEBIAN_SYSTEMD_UNIT, formatSystemdUnit, systemdDataDirectoryDropIn } from '#src/local/unit.ts';

function folderWith(t: ExecutionContext, files: Record<string, string>): string {
  const root = mkdtempSync(join(tmpdir(), 'kt-units-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), text);
  }
  return root;
}

function unitsOf(t: ExecutionContext, files: Record<string, string>): InstalledSystemdUnit[] {
  const root = folderWith(t, files);
  return findNodeSystemdUnits([join(root, 'etc'), join(root, 'lib')]);
}

for (const data of ['/var/lib/kontiki', '/srv/my node', '/srv/100%$HOME', String.raw`/srv/a"b\c'd`])
  test(`a systemd unit written for ${data} is parsed back with that data directory`, (t) => {
    const program = ['/opt/my kontiki/node', '--flag=1', '/opt/my kontiki/src/main.ts'];
    t.like(unitsOf(t, { 'etc/kontiki.service': formatSystemdUnit({ program, data }) }), [
      { name: 'kontiki.service', program, data, settings: '/etc/kontiki/node.yaml' },
    ]);
  });

test('the systemd unit of a checkout is found even if none of its paths contains "kontiki"', (t) => {
  const program = ['/srv/checkout/node_modules/.bin/node', '/srv/checkout/src/main.ts'];
  t.like(unitsOf(t, { 'etc/kontiki.service': formatSystemdUnit({ program, data: '/srv/data' }) }), [
    { program, data: '/srv/data' },
  ]);
});

test("a drop-in changes the data directory of the package's unit", (t) => {
  const files = {
    'lib/kontiki.service': DEBIAN_SYSTEMD_UNIT,
    'etc/kontiki.service.d/data.conf': systemdDataDirectoryDropIn('/srv/k'),
  };
  t.like(unitsOf(t, files), [{ program: ['/usr/bin/kontiki'], data: '/srv/k' }]);
});

test("a masked systemd unit hides the package's unit", (t) => {
  t.deepEqual(unitsOf(t, { 'lib/kontiki.service': DEBIAN_SYSTEMD_UNIT, 'etc/kontiki.service': '' }), []);
});

test('a hand-written unit is found under another name, with continued lines and relative paths', (t) => {
  const unit = `[Service]
WorkingDirectory=/opt/kontiki
# ExecStart=/usr/bin/kontiki server --data /old
ExecStart=/usr/bin/node \\
  src/main.ts agent --data=state --name a
`;
  t.like(unitsOf(t, { 'etc/cluster.service': unit }), [
    { name: 'cluster.service', data: '/opt/kontiki/state', settings: undefined },
  ]);
});

test('units of other programs, and units whose data path is a variable, are not treated as nodes', (t) => {
  const files = {
    'etc/other.service': '[Service]\nExecStart=/usr/bin/other server --data /var/lib/kontiki-like\n',
    'etc/backup.service': '[Service]\nExecStart=/usr/bin/kontiki backup now --data /var/lib/kontiki\n',
    'etc/kontiki.service': '[Service]\nExecStart=/usr/bin/kontiki server --data $DATA\n',
  };
  t.deepEqual(unitsOf(t, files), []);
});

test("unitHasConfiguredNode is true only if the unit's settings file contains more than comments", (t) => {
  const root = folderWith(t, { sample: '# name: a\n\n', real: '# mine\nname: a\n' });
  const has = (file: string): boolean =>
    unitHasConfiguredNode({ name: '', files: [], program: [], data: '', settings: join(root, file) });
  t.deepEqual(['missing', 'sample', 'real'].map(has), [false, false, true]);
});

test("the unit's environment file inherits the proxy and engine variables, and keeps the operator's own lines", (t) => {
  const environment = { HTTPS_PROXY: 'http://u:p$"@proxy:3128', DOCKER_HOST: '', AWS_SECRET_ACCESS_KEY: 'secret' };
  t.is(
    updateEnvironmentFile('HTTPS_PROXY=old\nOWN=1\n', environment),
    String.raw`OWN=1
HTTPS_PROXY="http://u:p\$\"@proxy:3128"
`,
  );
});

test('KONTIKI_SYSTEMD is off in tests, so that no test installs a unit on the machine that runs it', (t) => {
  t.is(noSystemdUnitReason({ host: '192.0.2.1', isBackground: false }), 'KONTIKI_SYSTEMD is off');
});
