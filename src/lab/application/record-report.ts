/**
 * The chart of a crash-consistency test in the HTML report: the recorded file changes and flushes, and the result of
 * each simulated power cut. The axis counts steps and not seconds, since only their order matters. The disk states of a
 * power cut are drawn right after the last step before it. Pure.
 */
import {
  type Drawing,
  type DrawingColour,
  type DrawingShape,
  escapeMarkup,
  estimateTextWidth,
  renderSvg,
} from '../drawing.ts';
import { legendShapes, shortenLaneName } from '../timeline.ts';
import { renderTextBox } from '../verdict/html.ts';
import type { CrashRound } from './crash-states/testbed.ts';
import type { RecordStep, RecordTimeline, TriedCrashState } from './crash-states/timeline.ts';
import { counted } from './findings.ts';

const WIDTH = 760;
const RIGHT = 16;
const LANE = 18;
const MARK = { min: 2, max: 10 };
const CUT_LABEL_SPACE = 40;
const FILE_LANES_MAX = 12;
const TITLE_LINES_MAX = 6;
const LISTED_LINES_MAX = 2000;
const INKS = {
  data: '#0072b2',
  name: '#cc79a7',
  plain: '#808080',
  good: '#009e73',
  bad: '#d62728',
  accepted: '#e69f00',
  unconfirmed: '#e69f00',
} as const;
const SIGNS = { good: '✔', bad: '✘', accepted: '!', unconfirmed: '?' };
const LEGEND = [
  [INKS.data, "a file's content changes"],
  [INKS.name, 'its name or attributes change'],
] as const;
const OTHER_FILES = 'other files';
const FIRST_LANES = ['write begins', 'acknowledged', 'write fails'];
const LAST_LANES = [OTHER_FILES, 'flush', ...Object.keys(SIGNS).map((outcome) => `${outcome} states`)];

interface RecordMark {
  cut: number;
  lane: string;
  ink: DrawingColour;
  text: string;
}

export function renderRecordSections(
  title: string,
  rounds: readonly CrashRound[],
  claims: readonly string[],
): string[] {
  return rounds.flatMap(({ recorded, timeline }) => {
    if (recorded === undefined || timeline === undefined) return [];
    const marks = [...stepMarks(timeline, claims), ...stateMarks(timeline.states)].sort((a, b) => a.cut - b.cut);
    return [
      `<h2>${escapeMarkup(title)}: the recording with ${recorded.commits} commits</h2>`,
      renderSvg(drawRecord(marks)),
      `<details><summary>Steps and states, by power cut</summary>${renderTextBox(listRecord(marks))}</details>`,
    ];
  });
}

/** The files that change nearest to the first bad state get lanes of their own, or else those that change last. */
function stepMarks({ steps, states }: RecordTimeline, claims: readonly string[]): RecordMark[] {
  // The slash keeps a file apart from a lane of the same name.
  const fileOf = ({ disk, path }: { disk: number; path: string }): string =>
    `${claims.length > 1 ? `${claims[disk]}:` : ''}/${path}`;
  const focus = (states.find(({ outcome }) => outcome === 'bad') ?? steps.at(-1))?.cut ?? 0;
  const changes = steps
    .filter((step) => 'path' in step)
    .sort((a, b) => Math.abs(a.cut - focus) - Math.abs(b.cut - focus));
  const shown = [...new Set(changes.map(fileOf))].slice(0, FILE_LANES_MAX);
  const placeOf = (step: RecordStep): Pick<RecordMark, 'lane' | 'ink'> => {
    if ('path' in step) {
      const isOfName = ['create', 'rename', 'delete', 'attributes'].includes(step.type);
      return { lane: shown.includes(fileOf(step)) ? fileOf(step) : OTHER_FILES, ink: isOfName ? INKS.name : INKS.data };
    }
    const lanes = { attempt: 'write begins', acknowledged: 'acknowledged', failed: 'write fails', flush: 'flush' };
    return { lane: lanes[step.type], ink: INKS.plain };
  };
  return steps.map((step) => ({ cut: step.cut, text: step.text, ...placeOf(step) }));
}

function stateMarks(states: readonly TriedCrashState[]): RecordMark[] {
  return [...Map.groupBy(states, ({ cut, outcome, cause }) => `${cut} ${outcome} ${cause}`).values()].map((same) => {
    const { cut, outcome, cause } = same[0]!;
    const text = `${SIGNS[outcome]} ${counted(same.length, `${outcome} state`)}${cause === undefined ? '' : `: ${cause}`}`;
    return { cut, lane: `${outcome} states`, ink: INKS[outcome], text };
  });
}

function drawRecord(marks: readonly RecordMark[]): Drawing {
  const used = new Set(marks.map(({ lane }) => lane));
  const files = used.difference(new Set([...FIRST_LANES, ...LAST_LANES]));
  const lanes = [...FIRST_LANES, ...files, ...LAST_LANES].filter((lane) => used.has(lane));
  const left = Math.max(0, ...lanes.map((lane) => estimateTextWidth(shortenLaneName(lane)))) + 20;
  const pitch = (WIDTH - left - RIGHT) / marks.length;
  const width = Math.max(MARK.min, Math.min(MARK.max, pitch - 1));
  const bottom = LANE * lanes.length;
  // Marks are drawn by column, so the size of a drawing does not grow with their number.
  const placed = marks.map((mark, at) => ({ ...mark, x: left + Math.floor((at * pitch) / MARK.min) * MARK.min }));
  const shapes = lanes.flatMap((lane, row): DrawingShape[] => [
    { type: 'text', at: [left - 6, LANE * row + 13], text: shortenLaneName(lane), anchor: 'end' },
    { type: 'line', from: [left, LANE * (row + 1)], to: [WIDTH - RIGHT, LANE * (row + 1)], ink: 'grid' },
  ]);
  let freeX = 0;
  for (const [at, { cut, x }] of placed.entries()) {
    if (placed[at + 1]?.cut === cut || x < freeX) continue;
    freeX = x + CUT_LABEL_SPACE;
    shapes.push({ type: 'text', at: [x + width / 2, bottom + 14], text: String(cut), anchor: 'middle' });
  }
  for (const same of Map.groupBy(placed, ({ x, lane }) => `${x} ${lane}`).values()) {
    const { x, lane, ink } = same[0]!;
    const y = LANE * lanes.indexOf(lane) + 2;
    const lines = same.slice(0, TITLE_LINES_MAX).map(({ cut, text }) => `cut ${cut}: ${text}`);
    const title = lines.join('\n') + (same.length > lines.length ? '\n…' : '');
    if (ink === INKS.bad)
      shapes.unshift({ type: 'line', from: [x + width / 2, 0], to: [x + width / 2, y], ink, dash: [4, 3] });
    shapes.push({ type: 'box', at: [x, y], width, height: LANE - 4, ink, title });
  }
  shapes.push(
    { type: 'text', at: [left - 12, bottom + 14], text: 'Cut', anchor: 'end' },
    ...legendShapes(LEGEND, bottom + 26),
  );
  return {
    width: WIDTH,
    height: bottom + 44,
    label: 'Writes, changes of files, flushes and tried states, in their order',
    shapes,
  };
}

/** Of a long record it lists the part around the first bad state, or else the end. */
function listRecord(marks: readonly RecordMark[]): string[] {
  const bad = marks.findIndex(({ ink }) => ink === INKS.bad);
  const from = Math.max(0, Math.min(bad < 0 ? Infinity : bad - LISTED_LINES_MAX / 2, marks.length - LISTED_LINES_MAX));
  const lines = marks
    .slice(from, from + LISTED_LINES_MAX)
    .map(({ cut, text }) => `${String(cut).padStart(5)}  ${text}`);
  return marks.length > lines.length ? [`${lines.length} of ${marks.length} lines; --json has all`, ...lines] : lines;
}
