/** Writes the results of an application experiment as one HTML page, with a timeline for each run. Pure. */
import { escapeMarkup, renderSvg } from '../drawing.ts';
import { drawTimeline, listTimeline } from '../timeline.ts';
import { renderReportPage } from '../verdict/html.ts';
import type { ApplicationExperiment } from './experiment.ts';
import type { ReportedResult } from './reported-result.ts';
import {
  type ApplicationResult,
  applicationTimelineOf,
  formatCaveats,
  formatTimelineLines,
  SEED_NOTE,
} from './text.ts';
import { injectedFaultsOf } from './verdict.ts';

/** `again` is the command that repeats the experiment; `source` is the text of its file. */
export function renderApplicationReport(
  experiment: ApplicationExperiment,
  results: readonly ApplicationResult[],
  { again, source, crashStates = [] }: { again: string; source: string; crashStates?: readonly ReportedResult[] },
): string {
  const { name, question } = experiment;
  const all = [...results, ...crashStates];
  return renderReportPage(name, [
    `<h1>${escapeMarkup(name)}</h1>`,
    question === '' ? '' : `<p class="question">${escapeMarkup(question)}</p>`,
    all.length > 1 ? `<ul>${all.map(summaryOf).join('')}</ul>` : '',
    ...results.flatMap((result) => sectionsOf(experiment, result)),
    ...crashStates.flatMap((one) => [...headOf(one), `<pre>${escapeMarkup(one.lines.join('\n'))}</pre>`]),
    `<h2>Again</h2><pre>${escapeMarkup(again)}</pre><p>${SEED_NOTE}</p>`,
    `<details><summary>The experiment</summary><pre>${escapeMarkup(source)}</pre></details>`,
  ]);
}

type TitledVerdict = Pick<ReportedResult, 'title' | 'verdict'>;

const headOf = ({ title, verdict: { outcome, reasons } }: TitledVerdict): string[] => [
  `<h2>${escapeMarkup(title)}: ${outcome.replace('-', ' ')}</h2>`,
  ...reasons.map((reason) => `<p class="${outcome === 'passed' ? 'good' : 'bad'}">${escapeMarkup(reason)}</p>`),
];

const summaryOf = ({ title, verdict: { outcome } }: TitledVerdict): string =>
  `<li class="${outcome === 'passed' ? 'good' : 'bad'}">${escapeMarkup(title)}: ${outcome.replace('-', ' ')}</li>`;

function sectionsOf(experiment: ApplicationExperiment, result: ApplicationResult): string[] {
  const { run, verdict, afterwards } = result;
  const timeline = applicationTimelineOf(experiment, run);
  const effects = injectedFaultsOf(run).flatMap(({ toMs, effects }) =>
    effects.map(({ pod, did }) => ({ atMs: toMs, text: `${pod}: ${did}` })),
  );
  const lines = formatTimelineLines([...listTimeline(timeline), ...effects].sort((a, b) => a.atMs - b.atMs));
  const isGood = verdict.outcome === 'passed';
  return [
    ...headOf(result),
    ...formatCaveats(experiment, run).map((caveat) => `<p>${escapeMarkup(caveat)}</p>`),
    afterwards.length === 0 ? '' : `<pre>${escapeMarkup(afterwards.join('\n'))}</pre>`,
    renderSvg(drawTimeline({ ...timeline, marks: timeline.marks.filter(({ lane }) => lane !== 'logs') })),
    `<details${isGood ? '' : ' open'}><summary>What happened</summary><pre>${escapeMarkup(lines.join('\n'))}</pre></details>`,
  ];
}
