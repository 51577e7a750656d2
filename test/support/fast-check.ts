/** Configures fast-check with a fixed seed, so that runs are repeatable. KONTIKI_PROPERTY_SEED selects another seed. */
import * as fc from 'fast-check';
import { isLong, suiteSeed } from '#test/sim/seeds.ts';

fc.configureGlobal({ seed: suiteSeed });
// AVA does not print the cause of an error.
fc.installGlobalPlugin(fc.defaultReporter({ includeErrorInReport: true }));

/**
 * Returns the number of runs of a property: `count` under `npm run test:long`, and an eighth of it in an ordinary test
 * run.
 */
export const runs = (count: number): number => (isLong ? count : Math.ceil(count / 8));

export default fc;
