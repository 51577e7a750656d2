/**
 * Renders waterfalls, the latency breakdowns of a Pod's start or a rollout: as figures of the report, and as a table
 * for a terminal. Pure.
 */
import { type Drawing, type DrawingColour, type DrawingShape, estimateTextWidth } from '../drawing.ts';
import { axisTicks } from '#src/lab/measurement/plots.ts';
import { disqualifyingOutcome, type ExperimentResults, formatMeasurement } from '#src/lab/measurement/results.ts';
import { WAIT_KINDS, waitedMs, type WaitKind, type Waterfall, waterfallMs, type WaterfallWait } from './waterfall.ts';

const WIDTH = 760;
const ACTOR_WIDTH = 150;
const LEFT = 340;
const RIGHT = 56;
const ROW = 16;
const LEGEND_COLUMNS = 2;
/** The number of waterfalls in a report. */
const FIGURES_MAX = 12;
/** Real nodes have a little work between any two calls. A wait below this part of the whole gets no row of its own. */
const ROW_PART_MIN = 0.005;
/** A long rollout has thousands of waits. The figure then shows its beginning, and says so. */
const ROWS_MAX = 120;
/** Colours that colour-blind users can distinguish (Okabe and Ito). Each row names its wait too. */
const INKS: Readonly<Record<WaitKind, DrawingColour>> = {
  commit: '#0072b2',
  link: '#56b4e9',
  read: '#cc79a7',
  queue: '#d55e00',
  runtime: '#009e73',
  timer: '#e69f00',
  work: '#808080',
};
const ENDS = { traffic: "a Pod's first traffic", rollout: 'the end of a rollout' } as const;

interface ShownWaterfall {
  variant: string;
  waterfall: Waterfall;
  title: string;
}

function waterfallsOf(results: ExperimentResults): ShownWaterfall[] {
  return results.experiment.variants.flatMap(({ name }) => {
    const outcome = results.outcomes.find((one) => one.variant === name && one.waterfalls !== undefined);
    if (outcome === undefined || disqualifyingOutcome(results, name) !== undefined) return [];
    return (outcome.waterfalls ?? []).map((waterfall) => ({
      variant: name,
      waterfall,
      title: `From the user's write to ${ENDS[waterfall.to]}: ${name}, seed ${outcome.seed}`,
    }));
  });
}

/** Returns a figure for each waterfall of the first variants. */
export function waterfallFigures(
  results: ExperimentResults,
): { name: string; title: string; text: string; drawing: Drawing }[] {
  return waterfallsOf(results)
    .slice(0, FIGURES_MAX)
    .map(({ waterfall, title }, at) => ({
      name: `waterfall-${at + 1}`,
      title,
      text: `The way of median length in this run. Each row is one wait of one actor. ${omissionsOf(waterfall)}`.trim(),
      drawing: drawWaterfall(waterfall),
    }));
}

/** Returns the first variant's waterfalls as tables. The report has those of the others. */
export function waterfallTables(results: ExperimentResults): { title: string; rows: string[][]; note: string }[] {
  const all = waterfallsOf(results);
  return all
    .filter(({ variant }) => variant === all[0]!.variant)
    .map(({ waterfall, title }) => ({
      title,
      rows: [
        ['AT MS', 'TOOK MS', 'ACTOR', 'NODE', 'KIND', 'WAITED FOR'],
        ...rowsOf(waterfall).map(({ fromMs, toMs, actor, node, kind, what }) => [
          fromMs.toFixed(1),
          (toMs - fromMs).toFixed(1),
          actor,
          node,
          kind,
          what,
        ]),
      ],
      note: `${formatMeasurement(waterfallMs(waterfall))} ms: ${sharesOf(waterfall)
        .map(({ kind, percent }) => `${kind} ${percent} %`)
        .join(', ')}. ${omissionsOf(waterfall)}`.trim(),
    }));
}

/** Commits always get a row, so that they can be counted. */
const longWaitsOf = (waterfall: Waterfall): WaterfallWait[] =>
  waterfall.waits.filter(
    ({ kind, fromMs, toMs }) => kind === 'commit' || toMs - fromMs >= ROW_PART_MIN * waterfallMs(waterfall),
  );

const rowsOf = (waterfall: Waterfall): WaterfallWait[] => longWaitsOf(waterfall).slice(0, ROWS_MAX);

function omissionsOf(waterfall: Waterfall): string {
  const omitted = waterfall.waits.length - rowsOf(waterfall).length;
  const which = longWaitsOf(waterfall).length > ROWS_MAX ? 'short or later' : 'short';
  return omitted === 0 ? '' : `Waits without a row, which are ${which}: ${omitted}.`;
}

function sharesOf(waterfall: Waterfall): { kind: WaitKind; ms: number; percent: number }[] {
  return (Object.keys(WAIT_KINDS) as WaitKind[]).flatMap((kind) => {
    const ms = waitedMs(waterfall, [kind]);
    return ms === 0 ? [] : [{ kind, ms, percent: Math.round((100 * ms) / waterfallMs(waterfall)) }];
  });
}

export function drawWaterfall(waterfall: Waterfall): Drawing {
  const rows = rowsOf(waterfall);
  const totalMs = waterfallMs(waterfall);
  const placeX = (ms: number): number => LEFT + (ms / totalMs) * (WIDTH - LEFT - RIGHT);
  const bottom = ROW * rows.length + 6;
  const shares = sharesOf(waterfall);
  const legendTop = bottom + 48;
  const shapes: DrawingShape[] = [
    ...axisTicks(0, totalMs, false).flatMap((ms): DrawingShape[] => [
      { type: 'line', from: [placeX(ms), 0], to: [placeX(ms), bottom], ink: 'grid' },
      { type: 'text', at: [placeX(ms), bottom + 14], text: formatMeasurement(ms), anchor: 'middle' },
    ]),
    {
      type: 'text',
      at: [placeX(totalMs / 2), bottom + 32],
      text: "Time since the user's write (ms)",
      anchor: 'middle',
    },
    ...rows.flatMap(({ actor, node, kind, what, fromMs, toMs }, row): DrawingShape[] => {
      const y = ROW * row + 3;
      const who = actor === 'user' ? actor : `${actor} on ${node}`;
      const isNewActor = rows[row - 1]?.actor !== actor;
      const width = Math.max(1, placeX(toMs) - placeX(fromMs));
      return [
        ...(isNewActor ? [{ type: 'text', at: [0, y + 11], text: who, anchor: 'start' } as const] : []),
        { type: 'text', at: [Math.max(ACTOR_WIDTH, estimateTextWidth(who) + 8), y + 11], text: what, anchor: 'start' },
        { type: 'box', at: [placeX(fromMs), y + 1], width, height: ROW - 4, ink: INKS[kind] },
        { type: 'text', at: [placeX(fromMs) + width + 4, y + 11], text: (toMs - fromMs).toFixed(1), anchor: 'start' },
      ];
    }),
    ...shares.flatMap(({ kind, ms, percent }, at): DrawingShape[] => {
      const x = ((at % LEGEND_COLUMNS) * WIDTH) / LEGEND_COLUMNS;
      const y = legendTop + ROW * Math.floor(at / LEGEND_COLUMNS);
      const text = `${WAIT_KINDS[kind]}: ${formatMeasurement(ms)} ms, ${percent} %`;
      return [
        { type: 'box', at: [x, y], width: ROW - 4, height: ROW - 4, ink: INKS[kind] },
        { type: 'text', at: [x + ROW + 2, y + 10], text, anchor: 'start' },
      ];
    }),
  ];
  const label = `Waterfall of ${formatMeasurement(totalMs)} ms from the user's write to ${ENDS[waterfall.to]}`;
  return { width: WIDTH, height: legendTop + ROW * Math.ceil(shares.length / LEGEND_COLUMNS) + 4, label, shapes };
}
