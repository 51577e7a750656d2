/**
 * The values that a release ships, for the share of simulated runs that replace none. Other runs shorten timeouts and
 * shrink limits to reach rare states sooner, which can hide a fault that only the real values have
 * (docs/developers/simulator.md lists them).
 */
import { DEFAULT_REPLICA_SETTINGS, type ReplicaSettings } from '#src/consensus/replica/settings.ts';
import { KUBERNETES_DEFAULT_TIMINGS, replicaSettingsFromTimes } from '#src/node/settings/times.ts';
import { createPrng } from './random.ts';

/** The share of runs that use the shipped values. */
export const SHIPPED_SHARE = 0.1;

/** The replica settings of an installed server with 8 GiB of memory or more. */
export const SHIPPED_REPLICA_SETTINGS: ReplicaSettings = {
  ...DEFAULT_REPLICA_SETTINGS,
  ...replicaSettingsFromTimes(KUBERNETES_DEFAULT_TIMINGS),
};

/** Returns true if the run of this seed uses the shipped values. It draws nothing from the run's other streams. */
export const usesShippedValues = (seed: number): boolean => createPrng(seed, 'shipped').chance(SHIPPED_SHARE);
