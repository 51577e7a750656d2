/** Checks that a node restarted without address flags keeps its previous address. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { resolveNodeAddress } from '#src/cli/commands/node/last-address.ts';
import { NODE_INLINE_FLAGS } from '#src/cli/commands/node/node-settings.ts';
import { readFlags } from '#src/cli/usage.ts';

function directoryWith(t: ExecutionContext, files: Record<string, string>): string {
  const directory = mkdtempSync(join(tmpdir(), 'kept-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  for (const [name, text] of Object.entries(files)) writeFileSync(join(directory, name), text);
  return directory;
}

const identity = JSON.stringify({
  nodeName: 'b',
  member: 'b.2',
  peers: { 'b.2': '192.0.2.2:8000', a: '192.0.2.1:7443' },
});
const was = { 'api-address': '192.0.2.9:7000\n', 'peer-address': '192.0.2.9:8100\n', 'identity.json': identity };

const cases: [title: string, files: Record<string, string>, args: string[], want: [string, number, number]][] = [
  ['a new node', {}, [], ['127.0.0.1', 6443, 7443]],
  ['a restarted node', was, [], ['192.0.2.9', 7000, 8100]],
  ['a node with a new --host', was, ['--host', '192.0.2.7'], ['192.0.2.7', 7000, 8100]],
  ['a node with a new --port', was, ['--port', '6000'], ['192.0.2.9', 6000, 7000]],
  ['a node of an earlier release', { ...was, 'peer-address': '' }, [], ['192.0.2.9', 7000, 8000]],
  [
    'a node for which an earlier release recorded a loopback address',
    { 'api-address': '127.0.0.1:6443', 'identity.json': identity },
    [],
    ['192.0.2.2', 6443, 8000],
  ],
  ['a restored node', { 'identity.json': identity }, [], ['192.0.2.2', 6443, 8000]],
  ['a node whose files are damaged', { 'identity.json': '{', 'api-address': 'x' }, [], ['127.0.0.1', 6443, 7443]],
];
for (const [title, files, args, [host, port, peerPort]] of cases)
  test(`resolveNodeAddress returns the expected host and ports for ${title}`, (t) => {
    t.deepEqual(resolveNodeAddress(readFlags(args, NODE_INLINE_FLAGS), directoryWith(t, files)), {
      host,
      port,
      peerPort,
    });
  });
