/** Draws results: lines with their intervals, means, distributions and grids. Pure. */
import {
  type Drawing,
  type DrawingColour,
  type DrawingPoint,
  type DrawingShape,
  estimateTextWidth,
} from '#src/lab/drawing.ts';
import { formatMeasurement } from './results.ts';
import { type ConfidenceInterval, sortAscending } from './statistics.ts';
import { countValues, pooledQuantiles, type ValueGroups } from './pooled-values.ts';

export interface PlotSeries {
  name: string;
  points: readonly (readonly [x: number, y: number])[];
  /** The interval of each point, drawn as a bar. */
  bars?: readonly (readonly [low: number, high: number])[];
}

const WIDTH = 760;
const HEIGHT = 280;
const LEFT = 64;
const BOTTOM = 40;
const TOP = 12;
const RIGHT = 16;
const ROW = 20;
/** The length of a line in the legend: enough for the longest pattern of dashes to repeat. */
const SAMPLE = 42;
/** Colours that colour-blind users can distinguish (Okabe and Ito); the dashes of the lines differ, too. */
const COLOURS = ['#0072b2', '#d55e00', '#009e73', '#cc79a7', '#e69f00', '#56b4e9', '#808080'] as const;
/**
 * The dash patterns. There is one more than there are colours, so that 56 lines are distinct and any eight consecutive
 * lines differ in black and white.
 */
const DASHES = [[], [8, 4], [2, 3], [10, 3, 2, 3], [4, 7], [16, 4], [8, 3, 2, 3, 2, 3], [2, 8]] as const;
const POINTS_MAX = 400;
const TICKS = 5;
const TICK_LABEL_WIDTH = 32;

export const seriesColour = (at: number): DrawingColour => COLOURS[at % COLOURS.length] ?? '#808080';
export const seriesDashPattern = (at: number): readonly number[] => DASHES[at % DASHES.length] ?? [];

/** Builds a cumulative distribution: for each value, the fraction of all values that are less than or equal to it. */
export function cumulativeSeries(name: string, groups: ValueGroups): PlotSeries {
  const count = Math.min(POINTS_MAX, countValues(groups));
  const parts = Array.from({ length: count }, (_, i) => (count === 1 ? 1 : i / (count - 1)));
  return { name, points: pooledQuantiles(groups, parts).map((value, i) => [value, parts[i]!] as const) };
}

/** Draws several lines in one plot, with a legend below. `log` is for the horizontal axis, if all its values are above 0. */
export function plotLines(
  series: readonly PlotSeries[],
  { x, y, log = false, yMax, yMin = 0 }: { x: string; y: string; log?: boolean; yMax?: number; yMin?: number },
): Drawing | undefined {
  const all = series.flatMap(({ points }) => points);
  if (all.length === 0) return undefined;
  const xs = all.map(([value]) => value);
  const ys = [...all.map(([, value]) => value), ...series.flatMap(({ bars = [] }) => bars.flat())].filter(
    Number.isFinite,
  );
  const isLog = log && least(xs) > 0 && most(xs) > 10 * least(xs);
  const scaled = (value: number): number => (isLog ? Math.log10(value) : value);
  const low = isLog ? scaled(least(xs)) : Math.min(0, least(xs));
  const high = scaled(most(xs)) || 1;
  const bottom = Math.min(yMin, least(ys));
  const top = yMax ?? (most(ys) || 1);
  const placeX = (value: number): number => LEFT + ((scaled(value) - low) / (high - low || 1)) * (WIDTH - LEFT - RIGHT);
  const placeY = (value: number): number =>
    HEIGHT - BOTTOM - ((value - bottom) / (top - bottom || 1)) * (HEIGHT - BOTTOM - TOP);
  // The few values of a varied field are the ticks, if their labels have room.
  const marked = sortAscending([...new Set(xs)]);
  const hasRoom = marked.every((value, at) => at === 0 || placeX(value) - placeX(marked[at - 1]!) >= TICK_LABEL_WIDTH);
  const isMarked = hasRoom && series.every(({ bars }) => bars !== undefined);
  const shapes: DrawingShape[] = [
    ...(isMarked ? marked : axisTicks(low, high, isLog)).flatMap((value) =>
      upright(placeX(value), formatMeasurement(value)),
    ),
    ...axisTicks(bottom, top, false).flatMap((value): DrawingShape[] => [
      { type: 'line', from: [LEFT, placeY(value)], to: [WIDTH - RIGHT, placeY(value)], ink: 'grid' },
      { type: 'text', at: [LEFT - 6, placeY(value) + 4], text: formatTick(value), anchor: 'end' },
    ]),
    ...series.flatMap(({ name, points, bars = [] }, i): DrawingShape[] => [
      {
        type: 'path',
        points: points.map(([a, b]): DrawingPoint => [placeX(a), placeY(b)]),
        ink: seriesColour(i),
        dash: seriesDashPattern(i),
        title: name,
      },
      ...(points.length <= TICKS * 4 ? points : []).flatMap(([a, b], at): DrawingShape[] => {
        const [from = b, to = b] = bars[at] ?? [];
        const x1 = placeX(a);
        const ink = seriesColour(i);
        const ends = [from, to].filter(Number.isFinite).map((value) => placeY(Math.min(value, top)));
        const bar: DrawingShape[] = ends.length < 2 || from === to ? [] : barOf([x1, ends[0]!], [x1, ends[1]!], ink);
        return bars.length === 0 ? [] : [{ type: 'dot', at: [x1, placeY(b)], ink }, ...bar];
      }),
    ]),
    { type: 'text', at: [(WIDTH + LEFT) / 2, HEIGHT - 4], text: isLog ? `${x}, log scale` : x, anchor: 'middle' },
    { type: 'text', at: [14, HEIGHT / 2], text: y, anchor: 'middle', isUpwards: true },
  ];
  const legend = legendOf(series.map(({ name }) => name).filter((name) => name !== ''));
  return {
    width: WIDTH,
    height: HEIGHT + legend.height,
    label: `${y} over ${x}`,
    shapes: [...shapes, ...legend.shapes],
  };
}

/**
 * Returns true if a logarithmic axis spreads these values more evenly than a linear one, as it does for 1, 10 and 100.
 * Values such as 1, 10 and 20 keep a linear axis, on which a straight line stays straight.
 */
export function isSpacedLogarithmically(values: readonly number[]): boolean {
  const sorted = sortAscending([...new Set(values)]);
  const smallestShare = (places: readonly number[]): number =>
    least(places.slice(1).map((place, at) => place - places[at]!)) / (places.at(-1)! - places[0]!);
  return sorted[0]! > 0 && smallestShare(Array.from(sorted, Math.log10)) > smallestShare([...sorted]);
}

/** Seven digits would reach the title of the axis. */
const formatTick = (value: number): string =>
  value >= 1e6 ? `${Number((value / 1e6).toPrecision(3))} M` : formatMeasurement(value);

/** Draws a vertical grid line, with its label, at a value of the horizontal axis. */
const upright = (x: number, text: string, bottom = HEIGHT - BOTTOM): DrawingShape[] => [
  { type: 'line', from: [x, TOP], to: [x, bottom], ink: 'grid' },
  { type: 'text', at: [x, bottom + 16], text, anchor: 'middle' },
];

/** Draws an error bar: a line with a short cap at each end. */
function barOf([x1, y1]: DrawingPoint, [x2, y2]: DrawingPoint, ink: DrawingColour): DrawingShape[] {
  const [dx, dy] = x1 === x2 ? [4, 0] : [0, 4];
  const line = (from: DrawingPoint, to: DrawingPoint): DrawingShape => ({ type: 'line', from, to, ink, width: 1.5 });
  return [
    line([x1, y1], [x2, y2]),
    line([x1 - dx, y1 - dy], [x1 + dx, y1 + dy]),
    line([x2 - dx, y2 - dy], [x2 + dx, y2 + dy]),
  ];
}

function legendOf(names: readonly string[]): { height: number; shapes: DrawingShape[] } {
  let x = LEFT;
  let y = HEIGHT + 14;
  const shapes = names.flatMap((name, i): DrawingShape[] => {
    const width = SAMPLE + 8 + estimateTextWidth(name) + 18;
    if (x > LEFT && x + width > WIDTH) [x, y] = [LEFT, y + ROW];
    const start = x;
    x += width;
    return [
      {
        type: 'line',
        from: [start, y - 4],
        to: [start + SAMPLE, y - 4],
        ink: seriesColour(i),
        width: 2,
        dash: seriesDashPattern(i),
      },
      { type: 'text', at: [start + SAMPLE + 8, y], text: name, anchor: 'start' },
    ];
  });
  return { height: y + 8 - HEIGHT, shapes };
}

/** Plots the mean of each variant with its interval, one row per variant. */
export function plotMeans(
  rows: readonly { name: string; interval: ConfidenceInterval }[],
  x: string,
): Drawing | undefined {
  const ends = rows.flatMap(({ interval: { mean, low, high } }) => [mean, low, high]).filter(Number.isFinite);
  if (ends.length === 0) return undefined;
  const left = 16 + Math.min(WIDTH / 2, most(rows.map(({ name }) => estimateTextWidth(name))));
  const low = Math.min(0, least(ends));
  const high = most(ends) || 1;
  const bottom = TOP + rows.length * ROW + 4;
  const place = (value: number): number => left + ((value - low) / (high - low || 1)) * (WIDTH - left - RIGHT);
  const shapes: DrawingShape[] = [
    ...axisTicks(low, high, false).flatMap((value) => upright(place(value), formatMeasurement(value), bottom)),
    ...rows.flatMap(({ name, interval }, i): DrawingShape[] => {
      const y = TOP + (i + 0.5) * ROW;
      const text: DrawingShape = { type: 'text', at: [left - 8, y + 4], text: name, anchor: 'end' };
      if (!Number.isFinite(interval.mean)) return [text];
      const bar = Number.isFinite(interval.low)
        ? barOf([place(interval.low), y], [place(interval.high), y], seriesColour(i))
        : [];
      return [text, ...bar, { type: 'dot', at: [place(interval.mean), y], ink: seriesColour(i) }];
    }),
    { type: 'text', at: [(WIDTH + left) / 2, bottom + 34], text: x, anchor: 'middle' },
  ];
  return { width: WIDTH, height: bottom + 40, label: x, shapes };
}

const least = (values: readonly number[]): number => values.reduce((a, b) => Math.min(a, b), Infinity);
const most = (values: readonly number[]): number => values.reduce((a, b) => Math.max(a, b), -Infinity);

export function axisTicks(low: number, high: number, isLog: boolean): number[] {
  if (isLog) {
    const ticks: number[] = [];
    for (let power = Math.floor(low); power <= high; power += 1)
      for (const step of [1, 2, 5]) {
        const value = step * 10 ** power;
        if (Math.log10(value) >= low && Math.log10(value) <= high) ticks.push(value);
      }
    return ticks;
  }
  const rough = (high - low) / TICKS;
  const power = 10 ** Math.floor(Math.log10(rough || 1));
  const step = power * ([1, 2, 5, 10].find((times) => times * power >= rough) ?? 10);
  const first = Math.ceil(low / step);
  // Multiply and round, because summing steps would give values like 0.30000000000000004.
  return Array.from({ length: Math.floor(high / step) - first + 1 }, (_, i) =>
    Number(((first + i) * step).toPrecision(12)),
  );
}

export interface HeatMapGrid {
  across: { name: string; values: readonly string[] };
  down: { name: string; values: readonly string[] };
  /** Values row by row; undefined: not measured. */
  cells: readonly (readonly (number | undefined)[])[];
  /** What the cells show, with its unit. */
  unit: string;
}

/** The room above a grid, for the names and values of its axes. */
const HEAT_TOP = 44;

/** Draws a grid with a number in each cell; larger values are darker. */
export function plotHeatMap({ across, down, cells, unit }: HeatMapGrid): Drawing {
  const known = cells.flat().filter((value) => value !== undefined);
  const low = least(known);
  const high = most(known);
  const width = (WIDTH - 2 * LEFT) / across.values.length;
  const height = 34;
  const parts = cells.flatMap((row, y) =>
    row.flatMap((value, x): DrawingShape[] => {
      const part = value === undefined || high === low ? 0 : (value - low) / (high - low);
      const at: DrawingPoint = [2 * LEFT + x * width, HEAT_TOP + y * height];
      const text = value === undefined ? '–' : formatMeasurement(value);
      return [
        { type: 'box', at, width: width - 2, height: height - 2, ink: value === undefined ? '#eeeeee' : shade(part) },
        {
          type: 'text',
          at: [at[0] + width / 2, at[1] + height / 2 + 4],
          text,
          anchor: 'middle',
          ink: part > 0.6 ? '#ffffff' : '#111111',
        },
      ];
    }),
  );
  const heads = across.values.map((text, x): DrawingShape => ({
    type: 'text',
    at: [2 * LEFT + (x + 0.5) * width, HEAT_TOP - 8],
    text,
    anchor: 'middle',
  }));
  const sides = down.values.map((text, y): DrawingShape => ({
    type: 'text',
    at: [2 * LEFT - 8, HEAT_TOP + 4 + (y + 0.5) * height],
    text,
    anchor: 'end',
  }));
  const bottom = HEAT_TOP + down.values.length * height;
  const axes: DrawingShape[] = [
    { type: 'text', at: [WIDTH / 2 + LEFT, 14], text: across.name, anchor: 'middle' },
    { type: 'text', at: [4, 14], text: down.name, anchor: 'start' },
    { type: 'text', at: [WIDTH / 2 + LEFT, bottom + 16], text: unit, anchor: 'middle' },
  ];
  const label = `${unit} over ${across.name} and ${down.name}`;
  return { width: WIDTH, height: bottom + 24, label, shapes: [...parts, ...heads, ...sides, ...axes] };
}

/** Returns a colour between light blue (0) and dark blue (1). */
function shade(part: number): DrawingColour {
  const [light, dark] = [
    [230, 241, 250],
    [20, 84, 130],
  ] as const;
  const hex = light.map((from, i) =>
    Math.round(from + part * ((dark[i] ?? 0) - from))
      .toString(16)
      .padStart(2, '0'),
  );
  return `#${hex.join('')}`;
}
