/** Waits until the Pods that a crash-consistency test targets exist and are ready. */
import { runEndError } from '../run-control.ts';
import { APPLICATION_START_MS } from '../run.ts';
import type { RecoveryJudge } from './recovery.ts';
import type { CrashStatesSpec } from './spec.ts';
import type { CrashTestbed } from './testbed.ts';
import { StuckPods } from '../stuck-pods.ts';

const NO_POD_MS = 15_000;
/** A StatefulSet creates its next Pod only when the one before is ready, so the ready Pods must stay the same this long. */
const SAME_PODS_MS = 500;
const HOPELESS_REASONS = ['ImagePullBackOff', 'InvalidImageName', 'ErrImageNeverPull'];

/** @throws those of RUN_END_CODES. */
export async function waitForTargetPods(
  testbed: CrashTestbed,
  { target, namespace }: CrashStatesSpec,
  { judge, onWait }: { judge: Pick<RecoveryJudge, 'pause'>; onWait: (why: string) => void },
): Promise<void> {
  const stuck = new StuckPods(testbed);
  let same = { names: '', sinceMs: 0 };
  for (const beganMs = testbed.nowMs(); ; await judge.pause(beganMs)) {
    const pods = await testbed.podsOf(target, namespace);
    const nowMs = testbed.nowMs();
    const unready = pods.find(({ isReady }) => !isReady);
    const names = unready === undefined ? pods.map(({ name }) => name).join() : '';
    if (names !== same.names) same = { names, sinceMs: nowMs };
    if (names !== '' && nowMs - same.sinceMs >= SAME_PODS_MS) return;
    if (pods.length === 0 && nowMs - beganMs > NO_POD_MS)
      throw runEndError('experiment', `crashStates.target: ${target} matches no Pod in the namespace ${namespace}`);
    const note = (await testbed.notes()).findLast(({ lane }) => lane === 'Events');
    const what = unready === undefined ? `the Pods of ${target} keep changing` : `the Pod ${unready.name} is not ready`;
    const why = note === undefined ? what : `${what}: ${note.label}`;
    if (HOPELESS_REASONS.includes(unready?.waiting ?? '')) throw runEndError('experiment', why);
    if (nowMs - beganMs > APPLICATION_START_MS)
      throw runEndError('nobody', `after ${APPLICATION_START_MS / 1000} s, ${why}`);
    if (unready !== undefined) onWait((await stuck.look([namespace])).trouble ?? what);
  }
}
