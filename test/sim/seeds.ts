/**
 * Settings for how many seeds a test run uses. This file imports nothing, so that tests of replicas alone start without
 * loading the whole program.
 */

/** Whether to run the tests that take many minutes. True under `npm run test:long` or when KONTIKI_SEEDS is set. */
export const isLong = process.env['KONTIKI_SEEDS'] !== undefined;

/** The seed from which tests derive new cases. `npm run test:long` chooses and records it. */
export const suiteSeed = Number(process.env['KONTIKI_PROPERTY_SEED'] ?? 1);

/** The number of seeds to run. An ordinary test run uses one seed of each kind. */
const seedsWanted = Number(process.env['KONTIKI_SEEDS'] ?? 1);

/** Returns the fraction `share` of the configured number of seeds, and at least one. */
export const seedsOf = (share: number): number => Math.max(1, Math.round(seedsWanted * share));
