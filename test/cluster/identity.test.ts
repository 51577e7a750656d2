/** Reads the identity files of a data directory. */
import test from 'ava';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import { readNodeIdentity, recordNodeStart } from '#src/cluster/identity.ts';
import { siteAddressOf } from '#src/node/network/moving-addresses.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import stored from '#test/fixtures/identity-with-site-address.json' with { type: 'json' };
import { createLab } from '#test/support/wal-lab.ts';

test('the error for unreadable identity files never suggests removing the directory, which may hold the last copy', async (t) => {
  for (const [file, text] of [
    ['boots', '1x\n'],
    ['identity.json', '{"nodeName'],
  ] as const) {
    const { disk, run } = createLab();
    await run(writeFileAtomic(disk, file, text));
    const reading = file === 'boots' ? recordNodeStart(disk, 'run') : readNodeIdentity(disk, 'n1');
    const { message } = (await t.throwsAsync(run<unknown>(reading), { code: 'CLUSTER_IDENTITY_BROKEN' })) ?? {};
    t.notRegex(message ?? '', /remove the directory/);
    t.regex(message ?? '', file === 'boots' ? /kontiki recover DIR/ : /while other nodes have a leader/);
  }
});

test("a stored identity gives a server the sites' address that it learned when it joined", async (t) => {
  const { disk, run } = createLab();
  await run(writeFileAtomic(disk, 'identity.json', JSON.stringify(stored)));
  await run(writeFileAtomic(disk, 'pki.json', '{}'));
  const { identity } = (await run(readNodeIdentity(disk, 'n2')))!;
  t.is(siteAddressOf({ network: {} as NodeConfig['network'] }, identity), '192.0.2.100');
});
