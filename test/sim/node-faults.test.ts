/**
 * Seeded tests of full nodes under crashes, power cuts, partitions, pauses and slow disks. Hostile seeds add power cuts
 * of all nodes, one-way partitions, failing syncs, full disks and clock jumps. determinism.test.ts checks that a seed
 * gives the same events twice.
 */
import test from 'ava';
import { testSeeds } from './node-seeds.ts';
import { isLong, seedsOf } from './seeds.ts';

if (isLong) {
  testSeeds(test, { profile: 'flaky', first: 1, count: seedsOf(0.6) });
  testSeeds(test, { profile: 'calm', first: 1, count: seedsOf(0.05) });
  testSeeds(test, { profile: 'hostile', first: 1001, count: seedsOf(0.35) });
} else testSeeds(test, { profile: 'hostile', first: 1003, count: 1, writes: 100 });
