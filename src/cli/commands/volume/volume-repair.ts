/** `kontiki volume repair`: has a server take a snapshot of a volume and run e2fsck on it, and waits for the result. */
import { setTimeout as sleep } from 'node:timers/promises';
import { KontikiError } from '#src/base/errors.ts';
import type { FileSystemRepairState } from '#src/node/storage/file-system-repair.ts';

const POLL_MS = 1000;
const OUTCOMES = {
  clean: 'the file system has no errors',
  repaired: 'the file system was repaired; files that lost their names are in lost+found',
  failed: 'e2fsck could not repair the file system; restore a snapshot or a backup',
};

/** Returns the exit code: 0 only if the last run of e2fsck found no error. @throws VOLUME_REPAIR. */
export async function repairVolumeFileSystem(
  claim: string,
  { ask, isJson }: { ask: (body: object) => Promise<FileSystemRepairState>; isJson: boolean },
): Promise<number> {
  let repair = await ask({ claim });
  for (let shown = ''; repair.state !== 'finished'; repair = await ask({ claim, snapshot: repair.snapshot })) {
    if (repair.state === 'failed') throw new KontikiError('VOLUME_REPAIR', repair.message, 'later');
    const step = repair.state === 'checking' ? 'running e2fsck' : `taking the VolumeSnapshot ${repair.snapshot}`;
    if (step !== shown) console.error(step);
    shown = step;
    await sleep(POLL_MS);
  }
  const { outcome, output, snapshot } = repair;
  if (isJson) console.log(JSON.stringify({ outcome, snapshot, output }, null, 2));
  else {
    if (outcome !== 'clean') console.log(output);
    console.log(`${claim}: ${OUTCOMES[outcome]}`);
    console.log(`the VolumeSnapshot ${snapshot} has the state before; delete it when you no longer need it`);
  }
  return outcome === 'failed' ? 1 : 0;
}
