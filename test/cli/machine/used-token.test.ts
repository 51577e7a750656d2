/** Tests whether a machine removes its join token after joining. */
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { removeUsedJoinToken } from '#src/cli/machine/used-token.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const SETTINGS = '# my node\nname: a\njoin:\n  server: https://192.0.2.1:6443\n  token: kontiki1.a.b\n';

function machine(t: ExecutionContext): { data: string; write: (path: string, text: string) => string } {
  const root = mkdtempSync(join(tmpdir(), 'kontiki-token-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, 'data'));
  const write = (path: string, text: string): string => {
    writeFileSync(join(root, path), text);
    return join(root, path);
  };
  return { data: join(root, 'data'), write };
}

for (const [path, isAgent, isRemoved] of [
  ['data/settings.yaml', true, true],
  ['data/settings.yaml', false, true],
  ['etc.yaml', true, true],
  ['etc.yaml', false, false],
] as const)
  test(`${isAgent ? 'an agent' : 'a server'} that has joined ${isRemoved ? 'removes' : 'leaves'} the token in ${path}`, async (t) => {
    const { data, write } = machine(t);
    const settingsFile = write(path, SETTINGS);
    await removeUsedJoinToken({ data, isAgent, settingsFile, tokenFile: '' }, memoryLog());
    t.is(readFileSync(settingsFile, 'utf8'), isRemoved ? SETTINGS.replace('kontiki1.a.b', 'used') : SETTINGS);
  });

test('an agent removes a token file in its data directory, and leaves one that other nodes may need', async (t) => {
  const { data, write } = machine(t);
  const files = [write('data/token', 'kontiki1.a.b'), write('data-token', 'kontiki1.a.b')];
  for (const tokenFile of files)
    await removeUsedJoinToken({ data, isAgent: true, settingsFile: '', tokenFile }, memoryLog());
  t.deepEqual(files.map(existsSync), [false, true]);
});
