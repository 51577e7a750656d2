/**
 * Produces the disk state that follows one failed write or flush (an injected I/O error). The error changes what the
 * application does next, so the fault-free recording cannot show it. Each error needs a run of its own, which continues
 * from the end of that recording, and ends with a power cut that drops all unflushed writes.
 */
import { runEndError } from '../run-control.ts';
import { listDiskFiles } from './files.ts';
import { CrashRecord, firstOfTurn } from './record.ts';
import type { CrashRecorder } from './recording.ts';
import type { RecoveryJudge } from './recovery.ts';
import type { CandidateState, CrashRoundPlayer } from './rounds.ts';
import type { CrashTestbed } from './testbed.ts';

/** The failing request is one of those of this many writes of one client, or then of all at once, as in a group commit. */
const AIMED_WRITES = 2;
const LATER_WRITES = 2;

interface FailedRequestParts {
  testbed: CrashTestbed;
  judge: RecoveryJudge;
  recorder: CrashRecorder;
  rounds: Pick<CrashRoundPlayer, 'limitsOf'>;
}

/**
 * Lets `after` requests pass, and fails the next. Returns undefined if the aimed writes have no more requests than that.
 *
 * If the application acknowledges the very write whose request has failed, the power is cut at once: a later write to the
 * same page would store the lost data after all, and hide an ignored error. If it reports the error, it gets more writes.
 * The kernel has marked the failed page as clean by then, so an application that simply goes on can build on a hole.
 */
export async function runWithFailedRequest(
  parts: FailedRequestParts,
  { end, after, clients }: { end: CandidateState; after: number; clients: number },
): Promise<CandidateState | undefined> {
  const { testbed, judge, recorder, rounds } = parts;
  const record = new CrashRecord(end);
  await judge.start(end, 'late');
  const recovery = await judge.judge(end, rounds.limitsOf('crash'));
  if (recovery.type !== 'good')
    throw runEndError('nobody', `at the end of the recording, the application ${recovery.reason}`);
  await testbed.failRequest(after);
  const isAnyStored = async (writers: number): Promise<boolean> => {
    // The judge tells by their numbers which writes may change places.
    while (firstOfTurn(judge.lastNumber + 1, end.acknowledged, clients) <= judge.lastNumber) judge.takeNumber();
    const writes = Array.from({ length: writers }, (_, at) => recorder.write(record, { client: at + 1 }));
    return (await Promise.all(writes)).some(({ isOk }) => isOk);
  };
  for (let turn = 1; turn <= AIMED_WRITES + (clients > 1 ? 1 : 0); turn += 1) {
    const isOk = await isAnyStored(turn <= AIMED_WRITES ? 1 : clients);
    const failed = await recorder.take(record);
    if (failed === undefined) continue;
    for (let later = 1; !isOk && later <= LATER_WRITES; later += 1) {
      await waitForRestart(parts);
      await isAnyStored(1);
    }
    const images = record.imagesAt(record.cutCount, []);
    return {
      kind: 'failed-sync',
      images,
      diskBytes: end.diskBytes,
      acknowledged: [...end.acknowledged, ...record.acknowledged],
      unwritten: end.unwritten,
      moment: `the failure of request ${after + 1} to the disk, and a later power cut`,
      explain: (wording) => ({
        details: [wording.describeFailedRequest(failed, listDiskFiles(testbed.store, images))],
        order: [],
        looksLike: 'ignored-sync-error',
      }),
      undamaged: () => end.images,
    };
  }
  return undefined;
}

/** An application that exits on a failed sync is restarted with the same page cache. */
async function waitForRestart({ testbed, judge, rounds }: FailedRequestParts): Promise<void> {
  const limits = rounds.limitsOf('failed-sync');
  for (const beganMs = testbed.nowMs(); testbed.nowMs() - beganMs < limits.ms; await judge.pause(beganMs)) {
    const { isReady, exits } = await testbed.progress();
    if (isReady || exits >= limits.exits) return;
  }
}
