/** Reads the files of the laboratory: results of experiments, and traces of runs (docs/laboratory.md). Pure. */
import { judgeMeasurement } from '#src/lab/measurement/verdict.ts';
import { mergeExperimentResults } from '#src/lab/measurement/merge.ts';
import {
  reportedMeasures,
  measuredOutcomesOf,
  allMeasureValues,
  disqualifyingOutcome,
  type ExperimentResults,
} from '#src/lab/measurement/results.ts';
import { experimentResultRows, pairedDifferenceRows } from '#src/lab/measurement/text.ts';
import type { RunTrace, TraceStep } from '#src/lab/trace.ts';
import { formatVerdict } from '#src/lab/verdict/text.ts';

export interface OpenedFileText {
  name: string;
  text: string;
}

/** The results as the page shows them. They are computed once, so that a malformed file is rejected as a whole. */
export interface LabResultsView {
  title: string;
  question: string;
  isAsExpected: boolean;
  headline: string;
  verdicts: string[];
  /** The tables of figures and differences. The first row of each holds the column titles. */
  figures: string[][];
  differences: string[][];
  measures: { measure: string; variants: { name: string; values: number[] }[] }[];
  about: string;
}

export type OpenedLabFile = { kind: 'results'; results: LabResultsView } | { kind: 'trace'; trace: RunTrace };

/** The maximum number of measures that get a plot; the table lists all of them. */
const PLOTS_MAX = 6;
const FORMAT = 'kontiki-trace-1';

/**
 * Opens a trace or results files; several results are compared with each other. @throws Error with the name of the file
 * that cannot be used.
 */
export function parseLabFiles(texts: readonly OpenedFileText[]): OpenedLabFile {
  const parsed = texts.map(({ name, text }) => ({ name, value: parse(name, text) }));
  const trace = parsed.find(({ value }) => value['format'] === FORMAT);
  if (trace !== undefined) {
    if (parsed.length > 1) throw new Error(`${trace.name} is the trace of a run: open it alone`);
    return { kind: 'trace', trace: traceIn(trace.name, trace.value) };
  }
  const all = parsed.map(({ name, value }) => {
    const { outcomes, experiment } = value as Partial<ExperimentResults>;
    if (!Array.isArray(outcomes) || outcomes.length === 0 || !Array.isArray(experiment?.variants))
      throw new Error(
        `${name} has neither results nor a trace: \`kontiki lab run FILE --json ${name}\` writes results`,
      );
    return { name: name.replace(/\.json$/, ''), results: value as unknown as ExperimentResults };
  });
  const [first] = all;
  if (first === undefined) throw new Error('no file was chosen');
  try {
    return { kind: 'results', results: shownOf(all.length === 1 ? first.results : mergeExperimentResults(all)) };
  } catch (error) {
    // The laboratory's own KontikiErrors are rethrown, because they already include a remedy. Any other error comes from a
    // missing or invalid field.
    if (error instanceof Error && 'code' in error) throw error;
    throw new Error(`${texts.map(({ name }) => name).join(', ')}: the results are incomplete`, { cause: error });
  }
}

function parse(name: string, text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text);
    if (typeof value === 'object' && value !== null) return value as Record<string, unknown>;
  } catch {
    // The error below covers every text that is not a JSON object.
  }
  throw new Error(`${name} is not a JSON object: choose a file that \`kontiki lab\` wrote with --json`);
}

function numbersOf(results: ExperimentResults, variant: string, measure: string): number[] {
  const values = allMeasureValues(measuredOutcomesOf(results, variant), measure);
  if (!values.every((value) => typeof value === 'number'))
    throw new TypeError(`${measure} has values that are not numbers`);
  return values;
}

function shownOf(results: ExperimentResults): LabResultsView {
  const { experiment, outcomes, version, tookMs } = results;
  const { first, count } = experiment.seeds;
  const names = experiment.variants
    .map(({ name }) => name)
    .filter((name) => disqualifyingOutcome(results, name) === undefined);
  const verdict = judgeMeasurement(results);
  return {
    title: experiment.name,
    question: experiment.question,
    isAsExpected: verdict.outcome === 'passed',
    headline: verdict.outcome.replace('-', ' '),
    verdicts: formatVerdict(verdict),
    figures: experimentResultRows(results),
    differences: names.length > 1 ? pairedDifferenceRows(results) : [],
    measures: reportedMeasures(results)
      .slice(0, PLOTS_MAX)
      .map((measure) => ({
        measure,
        variants: names.map((name) => ({ name, values: numbersOf(results, name, measure) })),
      })),
    about: `Kontiki ${version}; seeds ${first} to ${first + count - 1}; ${outcomes.length} runs in ${(tookMs / 1000).toFixed(1)} s`,
  };
}

const areTexts = (values: readonly unknown[]): boolean => values.every((value) => typeof value === 'string');

/** Validates a trace step, so that the page can render it without further checks. */
function isStep(step: TraceStep | null): boolean {
  if (typeof step !== 'object' || step === null || typeof step.atMs !== 'number') return false;
  if (step.type === 'fault') return areTexts([step.text]);
  if (step.type === 'state')
    return areTexts([step.member]) && (step.state === undefined || areTexts([step.state?.role]));
  const { type, from, to, text, arrivesMs } = step;
  return type === 'message' && areTexts([from, to, text]) && ['undefined', 'number'].includes(typeof arrivesMs);
}

function traceIn(name: string, value: Record<string, unknown>): RunTrace {
  const { title, members, steps } = value as Partial<RunTrace>;
  if (!Array.isArray(members) || !Array.isArray(steps) || steps.length === 0)
    throw new Error(`${name}: the trace has no members or no steps`);
  const wrong = steps.findIndex((step) => !isStep(step));
  if (wrong !== -1) throw new Error(`${name}: the trace is damaged at step ${wrong + 1} of ${steps.length}`);
  if (!areTexts([title, ...members])) throw new Error(`${name}: the trace has no title, or members without a name`);
  return value as unknown as RunTrace;
}
