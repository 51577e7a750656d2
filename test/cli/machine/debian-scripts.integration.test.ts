/** Tests the package's maintainer scripts with the real dpkg, in a root directory of the test's own. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { needs } from '#test/support/needs.ts';
import { DEBIAN_MAINTAINER_SCRIPTS } from '../../../.build/debian-scripts.ts';

const withDpkg = needs('dpkg', existsSync('/usr/bin/dpkg'));
const CONTROL = 'Package: kontiki\nVersion: 1\nArchitecture: all\nMaintainer: Test\nDescription: test\n';
const ADDED = ['usr/lib/kontiki/app/cache.code', 'usr/lib/kontiki.before/program'];
const DATA = 'var/lib/kontiki/wal';

function installed(t: ExecutionContext) {
  const top = mkdtempSync(join(tmpdir(), 'kt-dpkg-'));
  t.teardown(() => rmSync(top, { recursive: true }));
  const put = (path: string, text = '', mode = 0o644): void => {
    mkdirSync(dirname(join(top, path)), { recursive: true });
    writeFileSync(join(top, path), text, { mode });
  };
  put('package/DEBIAN/control', CONTROL);
  put('package/DEBIAN/conffiles', '/etc/kontiki/node.yaml\n');
  for (const [name, script] of Object.entries(DEBIAN_MAINTAINER_SCRIPTS)) put(`package/DEBIAN/${name}`, script, 0o755);
  put('package/etc/kontiki/node.yaml', '# name: a\n');
  put('package/usr/lib/kontiki/app/program');
  execFileSync('dpkg-deb', ['--nocheck', '--build', 'package', 'kontiki.deb'], { cwd: top });
  put('root/var/lib/dpkg/status');
  function dpkg(...args: string[]): string {
    const own = [`--root=${top}/root`, `--log=${top}/log`, '--force-script-chrootless,not-root,bad-path'];
    const { status, stderr } = spawnSync('dpkg', [...own, ...args], { cwd: top, encoding: 'utf8' });
    t.is(status, 0, stderr);
    return stderr;
  }
  dpkg('--install', 'kontiki.deb');
  for (const path of [...ADDED, DATA]) put(`root/${path}`);
  return { dpkg, put, has: (path: string) => existsSync(join(top, 'root', path)) };
}

for (const action of ['--remove', '--purge'])
  withDpkg(`dpkg ${action} says what keeps running, leaves nothing in /usr, and keeps the data`, (t) => {
    const { dpkg, put, has } = installed(t);
    put('root/etc/kontiki/node.yaml', 'name: a\n');
    t.regex(dpkg(action, 'kontiki'), /containers keep running.*'kontiki uninstall'/s);
    t.deepEqual([...ADDED, 'usr/lib/kontiki', DATA].filter(has), [DATA]);
  });

withDpkg('an upgrade keeps the copy for its undoing, and a machine without a node gets no warning', (t) => {
  const { dpkg, has } = installed(t);
  dpkg('--install', 'kontiki.deb');
  t.deepEqual(ADDED.filter(has), ADDED);
  t.notRegex(dpkg('--purge', 'kontiki'), /keep running/);
});
