/**
 * Experiments: a world, variants and seeds go in, a verdict and a plot come out (docs/developers/laboratory.md).
 * Owns: the experiment's file, the streams of chance, the order of runs, statistics, reports.
 * Imports: std, the simulator's generator. Never: Raft, files, processes; the caller passes in what plays a run (Target).
 * Read next: experiment.ts (the data), read.ts (the file), chance.ts (why pairs are pairs), campaign.ts, results.ts, report.ts.
 */
export { Campaign } from './campaign.ts';
export type { Experiment, Outcome, Run, Target } from './experiment.ts';
export { readExperiment } from './read.ts';
export { reportOf } from './report.ts';
