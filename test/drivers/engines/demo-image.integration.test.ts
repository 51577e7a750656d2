/** Tests of what the built-in images take from the host. */
import { execFileSync } from 'node:child_process';
import test from 'ava';
import { demoImageVersion, parseLddOutput } from '#src/drivers/engines/demo-image.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

const busybox = findProgram('busybox');

needs('root and busybox', isPrivilegedRoot && busybox !== undefined)(
  'kontiki/demo gets another version, and so is rebuilt, once busybox is installed',
  (t) => {
    const print = "import('#src/drivers/engines/demo-image.ts').then((m) => console.log(m.demoImageVersion()))";
    const versionAfter = (command: string): string =>
      execFileSync('unshare', ['-m', 'sh', '-ec', `${command}; "$0" -e "$1"`, process.execPath, print], {
        encoding: 'utf8',
      }).trim();
    t.is(versionAfter('true'), demoImageVersion());
    t.not(versionAfter(`mount --bind /dev/null ${busybox}`), demoImageVersion());
  },
);

for (const [system, loader] of [
  ['Debian', '/lib64/ld-linux-x86-64.so.2'],
  ['Arch Linux', '/lib64/ld-linux-x86-64.so.2 => /usr/lib64/ld-linux-x86-64.so.2'],
])
  test(`on ${system} the loader is taken at the path that programs name`, (t) => {
    const text = `\tlinux-vdso.so.1 (0x01)\n\tlibc.so.6 => /usr/lib/libc.so.6 (0x02)\n\t${loader} (0x03)\n`;
    t.deepEqual(parseLddOutput(text), ['/usr/lib/libc.so.6', '/lib64/ld-linux-x86-64.so.2']);
  });
