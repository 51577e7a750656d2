/** `kontiki lab replay` for a finding of a measurement: plays its run, or the runs of its `expect`, with today's file. */
import type { Experiment } from '#src/lab/measurement/experiment.ts';
import { measurementEvidenceOf } from '#src/lab/measurement/verdict.ts';
import { checkExpectations } from '#src/lab/measurement/results.ts';
import { decideVerdict } from '#src/lab/verdict/verdict.ts';
import { type ParsedFlags, UsageError } from '../usage.ts';
import { loadExperimentFile } from '#src/lab/real/file.ts';
import { replayCommandOf } from './finding-files.ts';
import { measurementReportOf, playMeasurement } from './measurement.ts';
import { MEASUREMENT_FLAGS, refuseOtherFlags } from './run-flags.ts';
import { readRunFinding, type SavedRunFinding } from './saved-finding.ts';
import { VerdictWriter } from './verdict-writer.ts';

const TAKEN_FLAGS = ['json', 'junit', 'html', 'quiet', 'workers', 'data', 'port', 'target'];

/** Returns the exit code, or undefined if `path` is no such finding. @throws UsageError, LAB_FILE. */
export async function replayMeasurementFinding(
  path: string,
  flags: ParsedFlags,
  signal: AbortSignal,
): Promise<number | undefined> {
  const saved = readRunFinding(path);
  if (saved === undefined || saved.engine === 'application' || saved.engine === 'crash-states') return undefined;
  refuseOtherFlags(flags, TAKEN_FLAGS, 'this finding');
  const experiment = narrowedTo(saved, await loadExperimentFile(saved.experiment));
  const writer = await VerdictWriter.open(flags);
  const values = { target: saved.engine === 'local' ? 'local' : 'simulator', ...flags.values };
  const results = await playMeasurement(experiment, {
    path: saved.experiment,
    flags: { ...flags, values, table: MEASUREMENT_FLAGS },
    signal,
  });
  const evidence = measurementEvidenceOf(results);
  const doubts = [...(evidence.doubts ?? [])];
  if (saved.engine === 'local' || values.target === 'local')
    doubts.push('the finding did not show, but real nodes do not repeat exactly');
  else if (saved.worldHash && results.outcomes.some(({ worldHash }) => worldHash && worldHash !== saved.worldHash))
    doubts.push(`the faults or the load of ${saved.experiment} have changed, so this was another run`);
  writer.add(decideVerdict({ ...evidence, doubts, summary: `the finding is gone: ${saved.cause}` }));
  return await writer.finish(measurementReportOf(results, replayCommandOf(path)));
}

function narrowedTo(
  { experiment: file, engine, cause, variant, seed, seeds }: SavedRunFinding,
  whole: Experiment,
): Experiment {
  const expectations = whole.expectations
    .filter((one) =>
      checkExpectations({ experiment: { ...whole, expectations: [one] }, outcomes: [] }).some(
        ({ name }) => cause === `expected ${name}`,
      ),
    )
    .map((one) => ({ ...one, variant }));
  const names = [variant, ...expectations.flatMap(({ lessThan, moreThan }) => [lessThan, moreThan])];
  const variants = whole.variants.filter(({ name }) => names.includes(name));
  if (variants.length === 0 || (seeds !== undefined && expectations.length === 0))
    throw new UsageError(
      `${file} no longer has the variant or the 'expect' of the finding '${cause}'; run the experiment again`,
    );
  return {
    ...whole,
    variants,
    expectations,
    measures: [],
    accept: [],
    safety: { ...whole.safety, first: seed, count: engine === 'safety' ? 1 : 0 },
    seeds: { first: seed, count: engine === 'safety' ? 0 : (seeds ?? 1) },
  };
}
