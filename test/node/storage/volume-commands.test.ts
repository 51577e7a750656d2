/** Tests that the request bodies of `kontiki volume`, which earlier releases send too, keep their meaning. */
import test from 'ava';
import { parseVolumeCommand } from '#src/node/storage/volume-commands.ts';

for (const [body, command] of [
  [{ add: '' }, { action: 'addCopy', node: '' }],
  [{ remove: 'n1' }, { action: 'removeCopy', node: 'n1', isForced: false }],
  [
    { remove: 'n1', force: true },
    { action: 'removeCopy', node: 'n1', isForced: true },
  ],
  [{ use: 'n1' }, { action: 'useSetAsideCopy', node: 'n1' }],
  [{ discard: 'n1' }, { action: 'discardSetAsideCopy', node: 'n1' }],
  [{ discard: '' }, { action: 'discardFoundVolume' }],
  [{ verify: '' }, { action: 'verify' }],
] as const)
  test(`the volume command ${JSON.stringify(body)} means ${command.action}`, (t) => {
    t.deepEqual(parseVolumeCommand({ claim: 'shop/db', ...body }), { claim: 'shop/db', ...command });
  });

test('a volume command needs a claim and exactly one verb with a name', (t) => {
  for (const body of [null, { add: '' }, { claim: 'db' }, { claim: 'db', add: 1 }, { claim: 'db', add: '', use: 'n1' }])
    t.throws(() => parseVolumeCommand(body), { code: 'VOLUME_COPIES' });
});
