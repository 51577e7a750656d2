/** `user` and `defaultUser` of volumes, on the real file system. */
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Pod } from '#src/api/objects/pod.ts';
import { createProcessVolumes } from '#src/drivers/process/volumes.ts';
import { removeSecretTmpfs } from '#src/drivers/volumes/secret-memory.ts';
import { mountVolumes, type VolumeSources } from '#src/kubelet/volumes/volumes.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';

const FIXTURE = new URL('../../fixtures/objects-of-1.38.json', import.meta.url);

needs('root', isPrivilegedRoot)(
  "a file belongs to its own user, else to its volume's, and keeps its mode",
  async (t) => {
    const data = mkdtempSync(join(tmpdir(), 'kontiki-users-'));
    const directory = join(data, 'volumes');
    t.teardown(async () => {
      rmSync(data, { recursive: true });
      await removeSecretTmpfs(directory);
    });
    const [pod] = JSON.parse(readFileSync(FIXTURE, 'utf8')) as [Pod];
    pod.metadata.uid = 'u';
    const source = () => Promise.resolve({ metadata: {}, data: { a: 'YQ==' } });
    const from: VolumeSources = {
      facts: { podIp: '', hostIp: '', nodeName: '' },
      references: { secret: source, configMap: source } as unknown as VolumeSources['references'],
      tokens: { tokenFor: () => Promise.resolve('token') },
      client: (await apiFixture()).admin,
    };
    const { paths } = await mountVolumes(createProcessVolumes(directory), pod, from);
    for (const [volume, file, uid, mode] of [
      ['config', 'a', 1000, 0o644],
      ['config', 'b', 0, 0o644],
      ['secret', 'a', 1001, 0o400],
      ['downward', 'a', 1002, 0o644],
      ['downward', 'b', 1003, 0o644],
      ['projected', 'a', 1004, 0o644],
      ['projected', 'token', 1005, 0o644],
      ['projected', 'ca', 1006, 0o644],
    ] as const) {
      const stats = statSync(join(paths.get(volume)!, file));
      t.deepEqual([stats.uid, stats.mode & 0o777], [uid, mode], `${volume}/${file}`);
    }
  },
);
