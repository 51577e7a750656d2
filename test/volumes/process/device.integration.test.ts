/** Tests the removal of loop devices on the real kernel. */
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { VOLUME_COMMAND_ENV } from '#src/volumes/process/commands.ts';
import {
  cleanUp,
  detach,
  listMountPoints,
  loopDevicesBelow,
  missingHere,
} from '#src/volumes/process/devices/device.ts';
import { needs } from '#test/support/needs.ts';

const run = (program: string, ...args: string[]): unknown => execFileSync(program, args, { env: VOLUME_COMMAND_ENV });

for (const remove of [cleanUp, detach])
  needs(missingHere() ?? 'loop devices', missingHere() === undefined)(
    `${remove.name} leaves a loop device alone whose number has passed to another volume meanwhile`,
    async (t) => {
      const root = mkdtempSync(join(tmpdir(), 'kt-device-'));
      const [own, other, mounted] = ['own', 'other', 'mounted'].map((name) => join(root, name)) as [
        string,
        string,
        string,
      ];
      t.teardown(async () => {
        spawnSync('umount', [mounted]);
        await cleanUp(root);
        rmSync(root, { recursive: true });
      });
      for (const folder of [own, other, mounted]) mkdirSync(folder);
      for (const file of [join(own, 'a'), join(own, 'b')]) {
        writeFileSync(file, Buffer.alloc(2 ** 20));
        run('mkfs.ext4', '-q', '-O', '^has_journal', file);
        run('losetup', '--find', file);
      }
      const last = loopDevicesBelow(own).at(-1)!;

      const removal = remove(own);
      // The removal has listed both devices, and waits for the first. After a rename the other looks like one that has
      // detached itself and was attached anew, and no other test can take its number in between.
      renameSync(last.file, join(other, 'disk'));
      run('mount', last.device, mounted);
      await removal;
      t.true(listMountPoints().some(({ path }) => path === mounted));
      spawnSync('umount', [mounted]);
      t.deepEqual(loopDevicesBelow(other), [{ ...last, file: join(other, 'disk') }]);
    },
  );
