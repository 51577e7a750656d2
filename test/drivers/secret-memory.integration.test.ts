import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { createProcessVolumes } from '#src/drivers/process/volumes.ts';
import { removeSecretTmpfs, SECRET_MOUNT_RETRY_MS, secretFolderOf } from '#src/drivers/volumes/secret-memory.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { needs } from '#test/support/needs.ts';
import { isPrivilegedRoot } from '#test/support/privileges.ts';
import { removeTree } from '#test/support/reap.ts';

needs('root, to mount a tmpfs', isPrivilegedRoot)(
  'Secrets that went to the disk are a problem until their Pod is gone, and the mount is tried again',
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-secrets-'));
    t.teardown(async () => {
      await removeSecretTmpfs(directory);
      rmSync(directory, { recursive: true });
    });
    const log = memoryLog();
    const volumes = createProcessVolumes(directory, log);
    const files = { a: { content: new Uint8Array(1), mode: 0o644 } };
    const write = async (podUid: string): Promise<string> =>
      (await volumes.write({ podUid, name: 's', files, isSecret: true })).hostPath;
    const causes = (): string =>
      log.problems
        .list()
        .map(({ cause }) => cause)
        .join();
    async function causesAfterRetry(): Promise<string> {
      const before = causes();
      mock.timers.tick(SECRET_MOUNT_RETRY_MS);
      for (const end = Date.now() + 30_000; causes() === before && Date.now() < end;) await setImmediate();
      return causes();
    }
    // A file in the place of the mount point makes the mount fail.
    const mountPoint = secretFolderOf(directory);
    mkdirSync(dirname(mountPoint), { recursive: true });
    writeFileSync(mountPoint, '');
    mock.timers.enable({ apis: ['setTimeout'] });
    t.teardown(() => mock.timers.reset());

    t.true((await write('early')).startsWith(directory));
    t.regex(causes(), /^the Secrets of 1 Pod are on disk, because no tmpfs can be mounted: EEXIST/);
    rmSync(mountPoint);
    t.regex(await causesAfterRetry(), /1 Pod are on disk, because they started while/);
    t.true((await write('late')).startsWith(mountPoint));
    await volumes.remove('early');
    t.is(await causesAfterRetry(), '');
  },
);

needs('root, to mount a tmpfs', isPrivilegedRoot, { serial: true })(
  "a test that removes the folder of a killed node leaves no mount of that node's Secrets",
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), 'kontiki-secrets-'));
    const folder = join(directory, 'data/n1/runtime/volumes');
    t.teardown(() => removeSecretTmpfs(folder));
    const files = { a: { content: new Uint8Array(1), mode: 0o644 } };
    await createProcessVolumes(folder, memoryLog()).write({ podUid: 'a', name: 's', files, isSecret: true });
    t.true(existsSync(secretFolderOf(folder)));
    removeTree(directory);
    t.false(existsSync(secretFolderOf(folder)));
  },
);
