/** Tests the errors for a data directory whose identity files are unreadable. */
import test from 'ava';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import { readNodeIdentity, recordNodeStart } from '#src/cluster/identity.ts';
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
