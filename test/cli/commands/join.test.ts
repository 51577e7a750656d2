/** What `kontiki join` reads before it asks anybody. */
import { Readable } from 'node:stream';
import test from 'ava';
import { targetFrom, targetIn } from '#src/cli/commands/join.ts';
import { addressTowards, ownName } from '#src/cli/commands/own-address.ts';

test('the target names a token and the API of a node', (t) => {
  const token = `kontiki1.${'a'.repeat(64)}.b`;
  t.deepEqual(targetIn(`${token}@192.0.2.1:7000`), { token, host: '192.0.2.1', port: 7000 });
  t.deepEqual(targetIn(`${token}@db.example`), { token, host: 'db.example', port: 6443 });
  for (const wrong of [
    '',
    token,
    `${token}@`,
    `${token}@host:port`,
    `${token}@host:99999`,
    '192.0.2.1:6443',
    `x@${token}`,
  ])
    t.throws(() => targetIn(wrong), { message: /the target must be TOKEN@HOST:PORT/ }, wrong);
});

test('a node is named after its machine', (t) => {
  t.is(ownName('Box1.example.org'), 'box1');
  t.is(ownName('my_box'), 'my-box');
  t.is(ownName('_'), '');
});

test('the own address is the one that leads there', async (t) => {
  t.is(await addressTowards('127.0.0.1'), '127.0.0.1');
});

test('the target can come from standard input, where other users do not see it', async (t) => {
  t.is(await targetFrom('-', Readable.from(['kontiki1.a@192.0.2.1\n'])), 'kontiki1.a@192.0.2.1');
  t.is(await targetFrom('kontiki1.b@192.0.2.1', Readable.from([])), 'kontiki1.b@192.0.2.1');
});
