/** Tests how `kontiki join` parses its input before it contacts the cluster. */
import { Readable } from 'node:stream';
import test from 'ava';
import { targetFrom, targetIn } from '#src/cli/commands/join.ts';
import { addressTowards, ownName } from '#src/cli/commands/own-address.ts';

test('targetIn parses TOKEN@HOST:PORT with a default port of 6443, and rejects malformed targets', (t) => {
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

test("ownName derives a valid node name from the machine's host name", (t) => {
  t.is(ownName('Box1.example.org'), 'box1');
  t.is(ownName('my_box'), 'my-box');
  t.is(ownName('_'), '');
});

test('addressTowards returns the local address that routes to the given host', async (t) => {
  t.is(await addressTowards('127.0.0.1'), '127.0.0.1');
});

test('the join target can be read from standard input, where other users cannot see it', async (t) => {
  t.is(await targetFrom('-', Readable.from(['kontiki1.a@192.0.2.1\n'])), 'kontiki1.a@192.0.2.1');
  t.is(await targetFrom('kontiki1.b@192.0.2.1', Readable.from([])), 'kontiki1.b@192.0.2.1');
});
