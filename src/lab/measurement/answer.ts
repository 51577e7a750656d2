/**
 * The summary of a measurement, printed before its tables and figures: each variant's mean for the main measures. Pure.
 */
import { worldOfVariant } from './experiment.ts';
import { definitionOfMeasure } from './measures.ts';
import {
  disqualifyingOutcome,
  type ExperimentResults,
  formatMeasurement,
  meanIntervalOfMeasure,
  measuredOutcomesOf,
  pairedDifference,
  reportedMeasures,
  significantDirection,
} from './results.ts';
import { comparedPairs, describeUnclearDifference } from './text.ts';

const MEASURES_MAX = 3;
const STEPS_MAX = 6;
/** More variants are a grid or a curve, and the tables are the better answer. */
const VARIANTS_MAX = 12;
/** What a file that lists no measures most likely asks for. */
const USUAL_MEASURES = 'stepMs rolloutMs podStartMs replacedMs failoverMs goodput writeMs readMs unplacedPods'.split(
  ' ',
);

/** Each measure has a heading, and a line for each variant: its mean, and how that differs from the variant's control. */
export function formatAnswer(results: ExperimentResults): string[] {
  const { measures, variants } = results.experiment;
  const names = variants.map(({ name }) => name).filter((name) => disqualifyingOutcome(results, name) === undefined);
  const reported = reportedMeasures(results);
  const asked = measures.length > 0 ? measures : USUAL_MEASURES.filter((one) => reported.includes(one));
  const ofSteps = reported.filter((one) => one.startsWith('stepMs@')).slice(0, STEPS_MAX);
  const shown = asked.slice(0, MEASURES_MAX).flatMap((one) => (one === 'stepMs' && ofSteps.length > 0 ? ofSteps : one));
  const pairs = comparedPairs(results);
  const failed = variants.flatMap(({ name }) => {
    const found = disqualifyingOutcome(results, name);
    return found === undefined ? [] : `${name} has no figures: ${found.why[0]?.split('\n')[0] ?? found.ending}`;
  });
  const figures = [...new Set(shown)].flatMap((measure) => {
    const { label = measure, unit = '' } =
      definitionOfMeasure(measure, worldOfVariant(results.experiment, variants[0])) ?? {};
    const meanOf = (name: string): number => meanIntervalOfMeasure(measuredOutcomesOf(results, name), measure).mean;
    const means = new Map(names.map((name) => [name, meanOf(name)]));
    const ranked = names.filter((name) => !Number.isNaN(means.get(name))).sort((a, b) => means.get(a)! - means.get(b)!);
    if (ranked.length === 0) return [];
    const figureOf = (name: string): string =>
      ranked.includes(name)
        ? `${formatMeasurement(means.get(name)!)} ${unit.replace('1/s', 'a second')}`.trim()
        : 'no figure';
    const compare = (second: string): string => {
      const first = pairs.find((pair) => pair.second === second)?.first;
      if (first === undefined) return '';
      const difference = pairedDifference(results, { first, second, measure });
      if (difference.count === 0) return '';
      if (difference.low === 0 && difference.high === 0) return `as ${first}`;
      const direction = significantDirection(difference);
      if (direction === undefined) return `against ${first}: ${describeUnclearDifference(difference)}`;
      // The means are over all values, and the pairs over runs, so the two can disagree where runs have unequal counts.
      const share = means.get(second)! / means.get(first)! - 1;
      const hasShare = Number.isFinite(share) && share > 0 === (direction === 'more');
      return `${hasShare ? `${formatMeasurement(Math.abs(100 * share))} % ` : ''}${direction} than ${first}`;
    };
    const isBrief = names.length > VARIANTS_MAX;
    const rows = (isBrief ? [ranked[0]!, ranked.at(-1)!] : names).map(
      (name, at) => [name, figureOf(name), isBrief ? ['the least', 'the most'][at]! : compare(name)] as const,
    );
    const widthOf = (column: 0 | 1): number => Math.max(...rows.map((row) => row[column].length));
    return [
      `${label}${label.includes('mean') ? '' : ', mean'}:`,
      ...rows.map(([name, figure, remark]) =>
        `  ${`${name}:`.padEnd(widthOf(0) + 1)}  ${figure.padStart(widthOf(1))}  ${remark}`.trimEnd(),
      ),
    ];
  });
  // Without any figure, the verdict is the first thing to read.
  return figures.length === 0 ? [] : [...failed.slice(0, VARIANTS_MAX), ...figures];
}
