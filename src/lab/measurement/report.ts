/** Draws the results of a measurement, for its HTML report and for papers. Pure. */
import { DURATION_UNITS_MS } from '#src/base/durations.ts';
import { type Drawing, escapeMarkup, renderSvg } from '#src/lab/drawing.ts';
import { formatAnswer } from './answer.ts';
import { definitionOfMeasure, factorAxisLabel, legendOf, measureAxisLabel } from './measures.ts';
import {
  cumulativeSeries,
  isSpacedLogarithmically,
  plotHeatMap,
  plotLines,
  plotMeans,
  type PlotSeries,
} from './plots.ts';
import {
  experimentResultRows,
  experimentWarnings,
  initialLeaderTableRows,
  pairedDifferenceRows,
  provenanceLines,
} from './text.ts';
import {
  disqualifyingOutcome,
  meanIntervalOfMeasure,
  reportedMeasures,
  measuredOutcomesOf,
  summarizeMeasure,
  measureValuesByRun,
  type ExperimentResults,
} from './results.ts';
import { isScarce } from './overload.ts';
import { parseBandwidth } from './read-bandwidth.ts';
import { type ExperimentRunOutcome, type LabVariant, worldOfVariant } from './experiment.ts';
import { drawTimeline } from '#src/lab/timeline.ts';
import { renderTextBox } from '#src/lab/verdict/html.ts';
import { waterfallFigures } from '#src/lab/waterfall/figure.ts';

/** Returns the answer and the first figure, which come before the verdict. */
export const renderMeasurementLead = (results: ExperimentResults): string[] => [
  renderTextBox(formatAnswer(results)),
  ...buildReportFigures(results).slice(0, 1).map(figure),
];

/** Returns the other figures and the tables of the HTML report, which follow its verdict. */
export function renderMeasurementSections(results: ExperimentResults): string[] {
  const { experiment, outcomes, version, tookMs } = results;
  const { first, count } = experiment.seeds;
  const names = experiment.variants.filter(({ name }) => disqualifyingOutcome(results, name) === undefined);
  const virtualS = outcomes.reduce((sum, one) => sum + one.virtualMs, 0) / 1000;
  return [
    ...buildReportFigures(results).slice(1).map(figure),
    '<h2>Figures</h2>',
    table(experimentResultRows(results)),
    ...(names.length > 1 ? ['<h2>In pairs of one seed</h2>', table(pairedDifferenceRows(results))] : []),
    leadersTable(results),
    renderTextBox(provenanceLines(results)),
    `<p>Kontiki ${escapeMarkup(version)}; seeds ${first} to ${first + count - 1}; ${outcomes.length} runs, ${virtualS.toFixed(0)} s of virtual time${tookMs === 0 ? '' : ` in ${(tookMs / 1000).toFixed(1)} s`}.</p>`,
  ];
}

const figure = ({ title, text, drawing }: Figure): string =>
  `<h2>${escapeMarkup(title)}</h2><p>${escapeMarkup(text)}</p>${renderSvg(drawing)}`;

/** Renders a table of how often each member became leader, and which member led first, for each variant. */
function leadersTable(results: ExperimentResults): string {
  const rows = initialLeaderTableRows(results);
  return rows.length < 2 ? '' : `<h2>Who led</h2>${table(rows)}`;
}

function table([head = [], ...rows]: string[][]): string {
  const cells = (row: string[], tag: string): string =>
    row.map((cell) => `<${tag}>${escapeMarkup(cell)}</${tag}>`).join('');
  return `<table><tr>${cells(head, 'th')}</tr>${rows.map((row) => `<tr>${cells(row, 'td')}</tr>`).join('')}</table>`;
}

interface Figure {
  /** The name of the figure, which is also its file name. */
  name: string;
  title: string;
  text: string;
  drawing: Drawing;
}

/** The number of measures with figures; the table has all measures. */
const MEASURES_MAX = 4;
const SLOTS = 200;

const legendIn = ({ experiment }: ExperimentResults, variant: string): string =>
  legendOf(experiment.variants.find(({ name }) => name === variant)!);

/** The figures of a result. Pure. */
export function buildReportFigures(results: ExperimentResults): Figure[] {
  const names = results.experiment.variants
    .filter(({ name }) => disqualifyingOutcome(results, name) === undefined)
    .map(({ name }) => name);
  const measures = reportedMeasures(results).slice(0, MEASURES_MAX);
  const figures = measures.flatMap((measure) => {
    const { meaning, better } = definitionOfMeasure(measure) ?? {};
    const what =
      meaning === undefined ? '' : `Measured: ${meaning}. ${better === 'more' ? 'Higher' : 'Lower'} is better. `;
    const meansText = `${what}Dots are means, and bars their 95 % confidence intervals.`;
    const label = measureAxisLabel(measure, worldOfVariant(results.experiment, results.experiment.variants[0]));
    const rows = names.map((name) => ({
      name: legendIn(results, name),
      interval: meanIntervalOfMeasure(measuredOutcomesOf(results, name), measure),
    }));
    const series = names.map((name) =>
      cumulativeSeries(legendIn(results, name), measureValuesByRun(measuredOutcomesOf(results, name), measure)),
    );
    const isMany = series.some(({ points }) => points.length > 1);
    const spread = isMany ? plotLines(series, { x: label, y: 'Cumulative fraction', log: true, yMax: 1 }) : undefined;
    const curves = curvesOf(results, measure, label);
    const grid = curves === undefined ? gridOf(results, measure) : undefined;
    return [
      { name: `${measure}-curve`, title: `Mean ${measure}`, text: meansText, drawing: curves },
      { name: `${measure}-grid`, title: `Mean ${measure}`, text: `${what}Darker cells are higher.`, drawing: grid },
      {
        name: measure,
        title: `Mean ${measure}`,
        text: meansText,
        drawing: curves === undefined ? plotMeans(rows, label) : undefined,
      },
      {
        name: `${measure}-distribution`,
        title: `Cumulative distribution of ${measure}`,
        text: `${what}Each line has all values of one variant.`,
        drawing: spread,
      },
    ];
  });
  return [
    ...figures,
    ...waterfallFigures(results),
    ...figuresOverTime(results, names),
    timeLine(results, names),
    ...runTimelines(results),
  ].flatMap(({ drawing, ...figure }) => (drawing === undefined ? [] : [{ ...figure, drawing }]));
}

/**
 * Returns the figures for a paper. Each has a caption that names the experiment and the content, apart from the
 * drawing, since a paper sets its own. Pure.
 */
export function buildFigureFiles(results: ExperimentResults): { name: string; drawing: Drawing; caption: string }[] {
  const { name: experiment, seeds } = results.experiment;
  const isPartial = results.planned !== undefined || (results.merge?.doubts ?? []).length > 0;
  const source = `Experiment ${experiment}, ${seeds.count} ${seeds.count === 1 ? 'seed' : 'seeds'}${isPartial ? ', but not all runs are there' : ''}.`;
  // A caption travels without the terminal's output.
  const caveats = experimentWarnings(results)
    .map((line) => `\n${line}`)
    .join('');
  return buildReportFigures(results).map(({ name, title, text, drawing }) => ({
    name,
    drawing,
    caption: `${title}. ${text} ${source}${caveats}`,
  }));
}

/** The number in a varied value: `50ms`, `0.1`, `130 %`. Times are in ms. */
function numberIn(text: string, field: string): number | undefined {
  // In the units of their axes.
  if (field.endsWith('.bandwidth'))
    return parseBandwidth(text) && parseBandwidth(text)! / (field === 'disk.bandwidth' ? 1e6 : 125_000);
  const found = /^(-?\d+(?:\.\d+)?) ?(us|ms|s|m|h|%)?$/.exec(text);
  if (found === null) return undefined;
  return Number(found[1]) * (DURATION_UNITS_MS[found[2] as keyof typeof DURATION_UNITS_MS] ?? 1);
}

/**
 * Plots curves. A field that varies over at least three numbers is the horizontal axis, and each combination of the
 * other fields is a line.
 */
function curvesOf(results: ExperimentResults, measure: string, y: string): Drawing | undefined {
  const { variants } = results.experiment;
  const axes = Object.keys(variants[0]?.factors ?? {});
  const valuesAlong = (axis: string): string[] => [...new Set(variants.map(({ factors }) => factors[axis] ?? ''))];
  const axis = axes.find((one) => {
    const values = valuesAlong(one);
    return values.length > 2 && values.every((value) => numberIn(value, one) !== undefined);
  });
  if (axis === undefined) return undefined;
  const othersOf = (variant: LabVariant): string => legendOf(variant, axis);
  const series = [...Map.groupBy(variants, othersOf)].flatMap(([name, alike]): PlotSeries[] => {
    const points = alike
      .filter((one) => disqualifyingOutcome(results, one.name) === undefined)
      .map((one) => ({
        x: numberIn(one.factors[axis] ?? '', axis) ?? 0,
        ...meanIntervalOfMeasure(measuredOutcomesOf(results, one.name), measure),
      }))
      .filter(({ mean }) => Number.isFinite(mean))
      .sort((a, b) => a.x - b.x);
    if (points.length === 0) return [];
    return [
      {
        name,
        points: points.map(({ x, mean }) => [x, mean] as const),
        bars: points.map(({ low, high }) => [low, high] as const),
      },
    ];
  });
  const log = isSpacedLogarithmically(valuesAlong(axis).map((value) => numberIn(value, axis) ?? 0));
  return plotLines(series, { x: factorAxisLabel(axis), y, log });
}

/** A grid with the mean for each pair of values, when exactly two fields vary. */
function gridOf(results: ExperimentResults, measure: string): Drawing | undefined {
  const { variants } = results.experiment;
  const axes = Object.keys(variants[0]?.factors ?? {});
  const [across, down] = axes;
  if (across === undefined || down === undefined || axes.length !== 2) return undefined;
  const valuesAlong = (axis: string): string[] => [...new Set(variants.map(({ factors }) => factors[axis] ?? ''))];
  const cells = valuesAlong(down).map((y) =>
    valuesAlong(across).map((x) => {
      const found = variants.find(({ factors }) => factors[across] === x && factors[down] === y);
      if (found === undefined || disqualifyingOutcome(results, found.name) !== undefined) return undefined;
      const { mean } = summarizeMeasure(measuredOutcomesOf(results, found.name), measure);
      return Number.isNaN(mean) ? undefined : mean;
    }),
  );
  return plotHeatMap({
    across: { name: factorAxisLabel(across), values: valuesAlong(across) },
    down: { name: factorAxisLabel(down), values: valuesAlong(down) },
    cells,
    unit: measureAxisLabel(measure, worldOfVariant(results.experiment, results.experiment.variants[0])),
  });
}

/** Plots the answered reads and writes over time, and with a scarce resource also the offered load and the queues. */
function figuresOverTime(
  results: ExperimentResults,
  names: readonly string[],
): (Omit<Figure, 'drawing'> & { drawing: Drawing | undefined })[] {
  const { experiment, outcomes } = results;
  const plot = (y: string, slotsOf: (run: ExperimentRunOutcome) => number[] | undefined): Drawing | undefined => {
    const series = names.flatMap((name): PlotSeries[] => {
      const runs = measuredOutcomesOf(results, name).filter((run) => slotsOf(run) !== undefined);
      const sums = runs.reduce<number[]>((before, run) => slotsOf(run)!.map((one, at) => (before[at] ?? 0) + one), []);
      const { durationMs } = worldOfVariant(
        experiment,
        experiment.variants.find((one) => one.name === name),
      );
      const points = sums.map(
        (sum, at, { length }) => [((at + 0.5) * durationMs) / length / 1000, sum / runs.length] as const,
      );
      return points.some(([, mean]) => mean > 0) ? [{ name: legendIn(results, name), points }] : [];
    });
    return plotLines(series, { x: 'Time since the load began (s)', y });
  };
  const hasScarcity = experiment.variants.some((variant) => isScarce(worldOfVariant(experiment, variant)));
  const measures = new Set([
    ...experiment.measures,
    ...(hasScarcity ? outcomes.flatMap(({ overTime = {} }) => Object.keys(overTime)) : []),
  ]);
  return [
    ...[...measures].map((measure) => ({
      name: `${measure}-over-time`,
      title: `${definitionOfMeasure(measure)?.label} over time`,
      text: 'The mean of all runs.',
      drawing: plot(measureAxisLabel(measure), ({ overTime }) => overTime?.[measure]),
    })),
    ...(['reads', 'writes'] as const).map((kind) => ({
      name: `${kind}-over-time`,
      title: `Answered ${kind} over time`,
      text: 'The mean of all runs. A request counts at the time of its answer.',
      drawing: plot(`Answered ${kind} per second`, ({ throughput }) => throughput?.[kind]),
    })),
  ];
}

/** The number of variants whose timeline is drawn. */
const TIMELINES_MAX = 12;

/** Draws the first run of each variant that has both requests and faults. */
function runTimelines({ outcomes }: ExperimentResults): Figure[] {
  const drawn = outcomes.flatMap(({ variant, seed, timeline }) =>
    timeline !== undefined && timeline.requests.length > 0 && timeline.faults.length > 0
      ? { variant, seed, timeline }
      : [],
  );
  return drawn.slice(0, TIMELINES_MAX).map(({ variant, seed, timeline }, at) => ({
    name: `timeline-${at + 1}`,
    title: `Timeline of ${variant}, seed ${seed}`,
    text: 'Bars reach from the fastest to the slowest request that began at that time. Dashed lines are faults.',
    drawing: drawTimeline(timeline),
  }));
}

/** Plots, over time, the fraction of runs that had no leader or were missing Pods. */
function timeLine(
  results: ExperimentResults,
  names: readonly string[],
): Omit<Figure, 'drawing'> & { drawing: Drawing | undefined } {
  const { durationMs, tier } = results.experiment.world;
  const series = names.map((name): PlotSeries => {
    const outcomes = measuredOutcomesOf(results, name);
    const counts = new Float64Array(SLOTS);
    for (const { gaps = [] } of outcomes) {
      // A run counts once per time slot, even if it has two gaps in that slot.
      const slots = new Set<number>();
      for (const [fromMs, toMs] of gaps)
        for (
          let at = Math.floor((fromMs / durationMs) * SLOTS);
          at <= (toMs / durationMs) * SLOTS && at < SLOTS;
          at += 1
        )
          slots.add(at);
      for (const at of slots) counts[at]! += 1;
    }
    return {
      name: legendIn(results, name),
      points: [...counts].map((value, i) => [(i * durationMs) / SLOTS / 1000, value / outcomes.length]),
    };
  });
  const isEmpty = series.every(({ points }) => points.every(([, part]) => part === 0));
  const [title, what] =
    tier === 'consensus' ? ['Without a leader', 'nobody led'] : ['With too few Pods', 'Pods were missing'];
  const axes = {
    x: 'Time since the load began (s)',
    y: `Fraction of runs ${title.charAt(0).toLowerCase()}${title.slice(1)}`,
  };
  return {
    name: 'over-time',
    title,
    text: `The fraction of each variant's runs in which ${what} at that moment.`,
    drawing: isEmpty ? undefined : plotLines(series, axes),
  };
}
