/** The limits of the Pods' cgroup. What the kernel does with them is in test/vm. */
import test from 'ava';
import { podsMemoryLimit, podsPidsLimit, unreclaimableBytesOf } from '#src/drivers/pods-cgroup/limits.ts';
import { detectResourcePressure } from '#src/kubelet/eviction/pressure.ts';

const MIB = 1024 * 1024;
const limitMib = (available: number, used: number, limit = Infinity): number =>
  podsMemoryLimit({ availableBytes: available * MIB, usedBytes: used * MIB, limitBytes: limit * MIB }) / MIB;

test('Pods reach their common limits only after eviction has begun, and before the machine has nothing left', (t) => {
  for (const available of [101, 333, 1400, 250_000]) {
    const leftMib = available - (limitMib(available, 200) - 200);
    t.true(leftMib >= 64, `${leftMib} MiB are left`);
    t.true(detectResourcePressure({ memoryAvailableBytes: leftMib * MIB }).has('memory'));
  }
  for (const max of [3000, 15_000, 4_194_304]) {
    const used = 200 + podsPidsLimit({ max, used: 250 }, 50);
    t.true(max - used >= 90, `${max - used} process ids are left`);
    t.true(detectResourcePressure({ memoryAvailableBytes: Infinity, pids: { max, used } }).has('pids'));
  }
});

test('the memory limit follows other programs, but never falls below what Pods use, nor rises with a leak', (t) => {
  t.is(limitMib(1000, 400, 800), 1320);
  t.is(limitMib(500, 400, 1320), 820);
  t.is(limitMib(10, 400, 820), 416);
  t.is(limitMib(10, 412, 416), 416);
});

test('caches of files and of the kernel do not count as used, and shared memory does', (t) => {
  const stat = 'anon 100\nfile 750\nshmem 50\ninactive_file 400\nactive_file 300\nslab_reclaimable 20\n';
  t.is(unreclaimableBytesOf('900\n', stat), 180);
});
