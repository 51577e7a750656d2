/**
 * Experiments: runs variants under the same conditions (a world) and seeds, and produces a verdict and plots
 * (docs/developers/laboratory.md).
 * Owns: the experiment's file, the random streams, the order of runs, statistics, reports.
 * Imports: std, the simulator's generator. Never: Raft, files, processes; the caller passes in the `Target` that
 * executes runs.
 * Read next: experiment.ts (the data), read.ts (the file), chance.ts (why runs with the same seed are comparable),
 * campaign.ts, results.ts, report.ts.
 */
export { ExperimentCampaign } from './campaign.ts';
export type { Experiment, ExperimentRun, ExperimentRunOutcome, ExperimentTarget } from './experiment.ts';
export { readExperiment } from './read.ts';
export { renderExperimentReport } from './report.ts';
