/** Tests the preflight checks of a machine: ports in use and a full disk. */
import { existsSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { createServer } from 'node:net';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { measureDiskSyncP99Ms, findNextFreeBasePort, requireFreePorts } from '#src/local/preflight.ts';
import { needs } from '#test/support/needs.ts';

const FULL = '/dev/full';

needs(FULL, existsSync(FULL))('the preflight check reports a full disk and leaves no probe file behind', (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-full-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  symlinkSync(FULL, join(directory, '.preflight'));
  t.throws(() => measureDiskSyncP99Ms(directory), { code: 'CLI_DATA_DIRECTORY', message: /ENOSPC.*; free some space/ });
  t.deepEqual(readdirSync(directory), []);
});

test('the preflight check names a port in use, and suggests a base port whose whole range is free', async (t) => {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  try {
    const needed = (from: number): { port: number }[] => [{ port: from }, { port: from + 1 }];
    // The search for a free base port goes in steps of ten, and its candidate just below `port` would need the occupied
    // port.
    const free = (await findNextFreeBasePort(port - 11, 65_000, needed)) ?? 0;
    t.true(free > port && (free - port + 11) % 10 === 0, `${free} instead of ${port}`);
    const instead = (): Promise<string> => Promise.resolve(`or use --port ${free}`);
    await t.throwsAsync(requireFreePorts([{ port, use: 'API of n1' }], instead), {
      code: 'CLI_PORT_TAKEN',
      message: `port ${port} (API of n1) is in use by another process; stop it, or use --port ${free}`,
    });
    t.is(await findNextFreeBasePort(port - 11, port, needed), undefined, 'none up to there');
  } finally {
    server.close();
  }
});
