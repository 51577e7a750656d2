/** Tests of how the libraries of the built-in images are found. */
import test from 'ava';
import { parseLddOutput } from '#src/drivers/engines/demo-image.ts';

for (const [system, loader] of [
  ['Debian', '/lib64/ld-linux-x86-64.so.2'],
  ['Arch Linux', '/lib64/ld-linux-x86-64.so.2 => /usr/lib64/ld-linux-x86-64.so.2'],
])
  test(`on ${system} the loader is taken at the path that programs name`, (t) => {
    const text = `\tlinux-vdso.so.1 (0x01)\n\tlibc.so.6 => /usr/lib/libc.so.6 (0x02)\n\t${loader} (0x03)\n`;
    t.deepEqual(parseLddOutput(text), ['/usr/lib/libc.so.6', '/lib64/ld-linux-x86-64.so.2']);
  });
