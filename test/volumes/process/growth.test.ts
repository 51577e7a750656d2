/**
 * Tests that a shared volume's file system grows to the size in its record, and that a failure is reported until it is
 * resolved.
 */
import test from 'ava';
import { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';
import { SharedVolumeGrower } from '#src/volumes/shared/growth.ts';
import { byHand } from '#test/support/hand-clock.ts';

function home() {
  const { clock, move } = byHand();
  const problems = new VolumeProcessProblems();
  const volume = { wanted: 2, has: 1, isHere: true, isBusy: true, remounts: 0 };
  const growth = new SharedVolumeGrower({
    clock,
    problems,
    log: () => undefined,
    missingSize: () => (volume.isHere && volume.has < volume.wanted ? volume.wanted : undefined),
    growMounted: () => Promise.reject(new Error('Permission denied')),
    mountAnew() {
      volume.remounts += 1;
      if (!volume.isBusy) volume.has = volume.wanted;
      return Promise.resolve();
    },
  });
  const pass = async (seconds: number): Promise<void> => {
    for (let left = seconds; left > 0; left -= 1) {
      await new Promise((resolve) => setImmediate(resolve));
      move(1000);
    }
  };
  return { growth, problems, volume, pass };
}

test('a remount that fails to grow a shared volume is reported as a problem, and is retried with backoff until it works', async (t) => {
  const { growth, problems, volume, pass } = home();
  growth.check('pvc-1');
  await pass(5);
  growth.check('pvc-1');
  await pass(55);
  t.is(volume.remounts, 5, 'after 0, 2, 6, 14 and 30 seconds');
  t.deepEqual(problems.report, { growth: { 'pvc-1': 'failed to expand volume pvc-1: Permission denied' } });
  volume.isBusy = false;
  await pass(60);
  t.deepEqual([volume.has, volume.remounts, problems.report], [2, 6, { growth: {} }]);
});

test('a shared volume also grows to a size that is requested while it is already growing', async (t) => {
  const { growth, volume, pass } = home();
  volume.isBusy = false;
  growth.check('pvc-1');
  while (volume.has < 2) await Promise.resolve();
  volume.wanted = 3;
  growth.check('pvc-1');
  await pass(1);
  t.is(volume.has, 3);
});

test("the problem about a failed growth is cleared as soon as the volume's file server moves to another node", async (t) => {
  const { growth, problems, volume, pass } = home();
  growth.check('pvc-1');
  await pass(40);
  volume.isHere = false;
  growth.check('pvc-1');
  t.deepEqual(problems.report, { growth: {} });
});
