/** The verdict and the page of a measurement's results, as `lab run` writes them. */
import { measurementReportOf } from '#src/cli/lab/measurement.ts';
import { judgeMeasurement } from '#src/lab/measurement/verdict.ts';
import type { ExperimentResults } from '#src/lab/measurement/results.ts';
import { renderVerdictPage } from '#src/lab/verdict/html.ts';
import { formatVerdict } from '#src/lab/verdict/text.ts';

export const verdictLinesOf = (results: ExperimentResults): string[] => formatVerdict(judgeMeasurement(results));
export const reportPageOf = (results: ExperimentResults): string =>
  renderVerdictPage([judgeMeasurement(results)], measurementReportOf(results, 'again'));
