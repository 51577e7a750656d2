/**
 * Checks that data written by earlier releases opens intact. `test/fixtures/format-N.tgz` was written by the release
 * that introduced format N. It holds `node`, the directory of a killed node (without its reserve files), and `backup`,
 * a snapshot from shortly before, with its key.
 *
 *   1   the first format
 *   2   Secrets are encrypted in log, snapshots and backups; the key of a backup is a file beside it
 */
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { background, canMakeFullLab, createLab, eventually, FULL_LAB, MAIN } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const FIXTURES = fileURLToPath(new URL('../fixtures/', import.meta.url));
/** The port on which the fixture's node listened, as recorded in its kubeconfig. */
const PORT = 21_950;

for (const fixture of readdirSync(FIXTURES).filter((name) => /^format-\d+\.tgz$/.test(name))) {
  needs(FULL_LAB, canMakeFullLab(), {
    serial: true,
  })(
    `${fixture}: a node starts from the old data directory with all acknowledged writes, and the old backup can be restored`,
    async (t) => {
      t.timeout(600_000);
      const lab = await createLab({ runtime: 'process', nodes: 1 });
      try {
        mkdirSync(lab.data, { recursive: true });
        t.is((await lab.exec('tar', '-xzf', join(FIXTURES, fixture), '-C', lab.data)).code, 0);
        // This test needs no metrics, so telemetry is off.
        const file = join(lab.data, 'settings.yaml');
        const settings = { name: 'n1', api: { port: PORT }, peer: { port: PORT + 1000 }, runtime: 'process' };
        writeFileSync(file, JSON.stringify({ ...settings, telemetry: false }));
        const server = async (directory: string): Promise<void> => {
          const node = background(lab, process.execPath, MAIN, 'server', '--data', directory, '--config', file);
          const get = async (...what: string[]): Promise<string> =>
            (await lab.kubectl('--kubeconfig', join(directory, 'kubeconfig'), 'get', '-o', 'name', ...what)).stdout;
          // Wait for the node's log line first. That is free, while each kubectl call costs as much CPU as the start
          // itself.
          await eventually('the node has started', 60_000, () => Promise.resolve(/\bstarted\b/.test(node.output())))
            .then(() => eventually('the API answers', 60_000, async () => (await get('namespace', 'default')) !== ''))
            .catch((error: unknown) => t.fail(`${String(error)}\n${node.output()}`));
          t.is(await get('configmap', '-l', 'tier=one'), 'configmap/first\n');
          const all = (await get('configmap,deployment,secret')).split('\n');
          const kept = (kind: string): string[] => all.filter((name) => name.startsWith(kind));
          t.deepEqual(kept('deployment'), ['deployment.apps/web']);
          // After the backup, a ConfigMap was created and the Secret was deleted.
          const isBackup = directory.endsWith('restored');
          t.is(all.includes('configmap/last'), !isBackup);
          t.deepEqual(kept('secret'), isBackup ? ['secret/s'] : []);
          // The node soon adds the default objects of new clusters. The fixture's release had neither of the two
          // objects listed here.
          const added = ['storageclass/local-path', 'clusterrole/system:auth-delegator'];
          await eventually(
            'the first objects of this release',
            30_000,
            async () => (await get(...added)).trim().split('\n').length === added.length,
          );
          // Format 1 stored the Secret in plain text. It is now encrypted, and the older files can be deleted
          // immediately.
          if (isBackup) {
            const value = (
              await lab.kubectl(
                '--kubeconfig',
                join(directory, 'kubeconfig'),
                'get',
                'secret',
                's',
                '-o',
                'jsonpath={.data.*}',
              )
            ).stdout;
            t.true(value.length > 3);
            const searched = async (): Promise<number> =>
              (await lab.exec('grep', '-rlF', value, join(directory, 'consensus'))).code;
            t.is(await searched(), fixture === 'format-1.tgz' ? 0 : 1, 'only the snapshot from an old backup has it');
            t.is((await lab.tool('secrets', 'purge', '--data', directory)).code, 0);
            await eventually('its value is in no log and no snapshot', 60_000, async () => (await searched()) === 1);
          }
          t.is(await node.end('SIGTERM'), 0);
        };
        await server(join(lab.data, 'node'));

        const restored = join(lab.data, 'restored');
        const ports = ['--port', String(PORT), '--peer-port', String(PORT + 1000)];
        const backup = join(lab.data, 'backup');
        const restore = await lab.tool('snapshot', 'restore', backup, '--to', restored, '--name', 'n1', ...ports);
        t.is(restore.code, 0, restore.stderr);
        await server(restored);
      } finally {
        await lab.close();
      }
    },
  );
}
