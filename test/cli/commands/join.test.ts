/** Tests how `kontiki join` parses its input before it contacts the cluster. */
import { Readable } from 'node:stream';
import test from 'ava';
import { parseJoinTarget, readJoinTarget } from '#src/cli/commands/cluster/join.ts';
import { defaultNodeName, localAddressTowards } from '#src/cli/commands/node/own-address.ts';

test('parseJoinTarget parses TOKEN@HOST:PORT with a default port of 6443, and rejects malformed targets', (t) => {
  const token = `kontiki1.${'a'.repeat(64)}.b`;
  t.deepEqual(parseJoinTarget(`${token}@192.0.2.1:7000`), { token, host: '192.0.2.1', port: 7000 });
  t.deepEqual(parseJoinTarget(`${token}@db.example`), { token, host: 'db.example', port: 6443 });
  for (const wrong of [
    '',
    token,
    `${token}@`,
    `${token}@host:port`,
    `${token}@host:99999`,
    '192.0.2.1:6443',
    `x@${token}`,
  ])
    t.throws(() => parseJoinTarget(wrong), { message: /the target must be TOKEN@HOST:PORT/ }, wrong);
});

test("ownName derives a valid node name from the machine's host name", (t) => {
  t.is(defaultNodeName('Box1.example.org'), 'box1');
  t.is(defaultNodeName('my_box'), 'my-box');
  t.is(defaultNodeName('_'), '');
});

test('localAddressTowards returns the local address that routes to the given host', async (t) => {
  t.is(await localAddressTowards('127.0.0.1'), '127.0.0.1');
});

test('the join target can be read from standard input, where other users cannot see it', async (t) => {
  t.is(await readJoinTarget('-', Readable.from(['kontiki1.a@192.0.2.1\n'])), 'kontiki1.a@192.0.2.1');
  t.is(await readJoinTarget('kontiki1.b@192.0.2.1', Readable.from([])), 'kontiki1.b@192.0.2.1');
});
