import { readFileSync } from 'node:fs';
import test from 'ava';
import { findCleanFileMappings, releaseUnusedMemory } from '#src/host/release-memory.ts';

const mapping = (head: string, { anonymous = 0, swap = 0 } = {}): string =>
  [head, 'Size: 8 kB', 'Rss: 8 kB', `Anonymous: ${anonymous} kB`, 'AnonHugePages: 0 kB', `Swap: ${swap} kB`].join('\n');

const FILE = '08:01 4711 /usr/bin/node';

for (const [what, text, isGivenBack] of [
  ['code', mapping(`1000-3000 r-xp 00000000 ${FILE}`), true],
  ['constants', mapping(`1000-3000 r--p 00000000 ${FILE}`), true],
  ['constants that the loader has filled in', mapping(`1000-3000 r--p 00000000 ${FILE}`, { anonymous: 4 }), false],
  ['such constants, swapped out', mapping(`1000-3000 r--p 00000000 ${FILE}`, { swap: 4 }), false],
  ['variables', mapping(`1000-3000 rw-p 00000000 ${FILE}`), false],
  ['memory that other processes write to', mapping(`1000-3000 r--s 00000000 ${FILE}`), false],
  ['memory of no file', mapping('1000-3000 r--p 00000000 00:00 0 '), false],
  ['a page of the kernel', mapping('1000-3000 r-xp 00000000 00:00 0 [vdso]'), false],
] as const)
  test(`findCleanFileMappings ${isGivenBack ? 'selects' : 'skips'} ${what}`, (t) => {
    const around = mapping('9000-a000 rw-p 00000000 00:00 0 [heap]', { anonymous: 4 });
    t.deepEqual(
      findCleanFileMappings(`${around}\n${text}\n${around}\n`),
      isGivenBack ? [{ start: 0x1000n, bytes: 0x2000n }] : [],
    );
  });

const filePagesKb = (): number => Number(/^RssFile:\s+(\d+)/m.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]);

if (process.platform === 'linux')
  test('releaseUnusedMemory reduces the resident file-backed pages, and the process keeps working', (t) => {
    const before = filePagesKb();
    releaseUnusedMemory();
    t.true(filePagesKb() < before);
    // Code that is called now is paged in from the executable again.
    t.is(new Intl.NumberFormat('en').format(1234.5), '1,234.5');
  });
