/** Tests how the CLI tools copy a data directory before they change it. */
import { mkdirSync, mkdtempSync, readFileSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { copyDurably } from '#src/cli/local/data-directory.ts';

test("copying a data directory skips containers' files, including their symlinks, and sockets", async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'kontiki-copy-'));
  t.teardown(() => rmSync(root, { recursive: true }));
  const volume = join(root, 'n1/runtime/volumes/cache');
  mkdirSync(volume, { recursive: true });
  writeFileSync(join(root, 'n1/identity.json'), '{}');
  const links = { inside: '/app/only/in/the/container', circle: '..', data: '../cache' };
  for (const [name, target] of Object.entries(links)) symlinkSync(target, join(volume, name));
  // These folders may be in use by a volume driver, or left over from a killed node.
  for (const name of ['kubelet/pods/u1', 'logs/pods']) mkdirSync(join(root, 'n1', name), { recursive: true });
  // The folder with the API workers' socket.
  mkdirSync(join(root, 'n1/api-worker'));
  const server = createServer();
  await new Promise<void>((resolve) => void server.listen(join(root, 'n1/api-worker/node.sock'), resolve));
  t.teardown(() => server.close());
  copyDurably(join(root, 'n1'), join(root, 'copy'));
  t.is(readFileSync(join(root, 'copy/identity.json'), 'utf8'), '{}');
  t.deepEqual(readdirSync(join(root, 'copy')).toSorted(), ['api-worker', 'identity.json']);
  t.deepEqual(readdirSync(join(root, 'copy/api-worker')), []);
});
