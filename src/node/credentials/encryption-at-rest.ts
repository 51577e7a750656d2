/**
 * A node's part in encryption at rest (src/server/registry/encryption/encryption.ts): the leader re-encrypts objects,
 * and each node removes the logs and snapshots that contain older versions of them.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import { createLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import type { Replica } from '#src/consensus/replica/replica.ts';
import type { EncryptionAtRest } from '#src/server/registry/encryption/encryption.ts';

const POLL_MS = 2000;
/**
 * The file with the log index up to which this disk has been purged, so that a node that was down or interrupted
 * catches up later.
 */
const CLEANED = 'cleaned';
const CLEANED_BYTES_MAX = 32;

export interface EncryptionAtRestWorker {
  start(): void;
  stop(): void;
}

export function createEncryptionAtRestWorker(options: {
  sealing: Pick<EncryptionAtRest, 'reconciler' | 'cleanIndex'>;
  replica: Replica;
  disk: Disk;
  clock: Clock;
  log: Log;
}): EncryptionAtRestWorker {
  const { sealing, replica, disk, clock } = options;
  const log = options.log.scope('sealing');
  let unsubscribe: (() => void) | undefined;
  let cleaned: number | undefined;

  async function purgeOldVersions(): Promise<void> {
    const wanted = sealing.cleanIndex();
    cleaned ??= await readCleaned(disk);
    if (wanted <= cleaned || !(await replica.state.purge())) return;
    await writeFileAtomic(disk, CLEANED, `${wanted}\n`);
    cleaned = wanted;
    log.info('removed the Raft logs and snapshots that may hold Secrets unencrypted or under an old key', {
      index: wanted,
    });
  }

  const loop = createLoop({
    clock,
    run: purgeOldVersions,
    pauseMs: POLL_MS,
    failed: (error) =>
      log.warn('failed to remove the Raft logs that may hold Secrets unencrypted or under an old key; retrying', {
        error: errorMessageOf(error),
      }),
    log,
    problem: {
      part: 'encryption',
      effect: 'Old logs and snapshots with unencrypted Secrets stay on this disk.',
      remedy: 'Check the free space and the permissions of the data directory.',
    },
  });
  return {
    start() {
      unsubscribe = replica.members.onLeadership((term) => {
        if (term === undefined) sealing.reconciler.stop();
        else sealing.reconciler.start(term);
      });
      loop.start();
    },
    stop() {
      loop.stop();
      unsubscribe?.();
      sealing.reconciler.stop();
    },
  };
}

async function readCleaned(disk: Disk): Promise<number> {
  if (!(await disk.exists(CLEANED))) return 0;
  const file = await disk.open(CLEANED);
  try {
    const index = Number(new TextDecoder().decode(await file.read(0, CLEANED_BYTES_MAX)));
    // An unreadable index is treated as 0; purging again only costs a snapshot.
    return Number.isSafeInteger(index) ? index : 0;
  } finally {
    await file.close();
  }
}
