/** Formats the table of each fault's impact on the HTTP requests to a service under test. Pure. */
import { escapeMarkup } from '../../drawing.ts';
import { formatTimelineSeconds } from '../../timeline.ts';
import type { ApplicationExperiment } from '../experiment.ts';
import { describeRestartTime, labelOfFaultEntry, listApplicationFindings, whyFaultIsUnmeasured } from '../findings.ts';
import { outagesOf } from '../outages.ts';
import type { ApplicationRun, InjectedFault } from '../testbed.ts';
import { didWithoutDns, whyFaultProvesNothing } from '../verdict.ts';
import { ACCIDENT_RECOVERY_MS } from './accidents.ts';
import {
  allowedOutageMsOf,
  costOfBaseline,
  costOfPlays,
  formatVisitLatency,
  hasAccidentGoal,
  judgedPlaysOf,
  type VisitorCost,
} from './costs.ts';
import type { ServiceGoal } from './service.ts';

export const formatCostTable = (experiment: ApplicationExperiment, run: ApplicationRun): string[] =>
  alignColumns(costRowsOf(experiment, run));

export function renderCostTable(experiment: ApplicationExperiment, run: ApplicationRun): string {
  const rows = costRowsOf(experiment, run).map((row, at) => {
    const tag = at === 0 ? 'th' : 'td';
    const cells = row.map((cell) => `<${tag}>${escapeMarkup(cell)}</${tag}>`);
    return `<tr${row[0]!.startsWith('✘') ? ' class="bad"' : ''}>${cells.join('')}</tr>`;
  });
  return rows.length === 0 ? '' : `<table class="remarks">${rows.join('')}</table>`;
}

/** Returns no row if there are no visitors, or nothing can be said of them. */
function costRowsOf(experiment: ApplicationExperiment, run: ApplicationRun): string[][] {
  const goal = experiment.visitors?.goal;
  const hasBaseline = run.faults.length > 0 || run.end === undefined;
  if (goal === undefined || !hasBaseline || run.instrumentFailure !== undefined) return [];
  const baseline = costOfBaseline(goal, run);
  const outages = outagesOf(run);
  const findings = listApplicationFindings(experiment, run);
  const numbered = (number: number | string): string => String(number).padStart(String(run.faults.length).length);
  const rows = listShownPlays(goal, run).map((plays) => {
    const at = plays[0]!;
    const fault = run.faults[at]!;
    const cost = costOfPlays(goal, run, plays);
    const end = plays.includes(run.faults.length - 1) ? run.end : undefined;
    const idle = plays.map((play) => whyFaultProvesNothing(run.faults[play]!));
    const remark = end
      ? end.outcome === 'failed'
        ? 'no recovery'
        : 'not finished'
      : (whyFaultIsUnmeasured(experiment, run, at) ?? (idle.includes(undefined) ? undefined : `it ${idle[0]}`));
    const hasFailed = end?.outcome === 'failed' || findings.some((one) => plays.includes(one.fault));
    const outageMs = Math.max(...plays.map((play) => outages[play]!));
    // Even without a fault, there is a gap between two answers, and slow answers are no outage.
    const isOutage =
      (cost.failed > 0 || hasFailed) && outageMs >= 500 + 1000 / (run.loweredRate ?? experiment.visitors!.rate);
    return [
      `${hasFailed ? '✘' : remark === undefined ? '✔' : '?'} ${numbered(at + 1)} ${labelOfFaultEntry(fault)}`,
      hasAccidentGoal(goal, fault) ? 'accident' : `${goal.successPercent}%`,
      ...cellsOf(goal, cost),
      isOutage ? formatTimelineSeconds(outageMs) : '',
      [remark, (end || remark === undefined) && describeCost(fault, cost, plays.length)].filter(Boolean).join('; '),
    ];
  });
  const percentiles = Object.keys(baseline.latencyMs).map((name) => name.toUpperCase());
  return [
    [`  ${numbered('#')} FAULT`, 'GOAL', 'REQUESTS', 'FAILED', 'SUCCESS', ...percentiles, 'OUTAGE', ''],
    [`  ${numbered('')} none`, '', ...cellsOf(goal, baseline), '', baseline.errors.join(', ')],
    ...rows,
  ];
}

/** A fault has one row, with those of its plays that were judged, or else its last. A play that has ended the run has its own. */
function listShownPlays(goal: ServiceGoal, run: ApplicationRun): number[][] {
  const byFault = Map.groupBy(run.faults.keys(), (at) => run.faults[at]!.firstPlay ?? at);
  return [...byFault.values()].flatMap((plays) => {
    const last = plays.at(-1)!;
    const judged = judgedPlaysOf(goal, run, last);
    const isEnd = run.end !== undefined && last === run.faults.length - 1 && !judged.includes(last);
    return judged.length === 0 ? [[last]] : [judged, ...(isEnd ? [[last]] : [])];
  });
}

/** Explains a lowered rate, and the word in the column GOAL. */
export function formatGoalLegend({ visitors }: ApplicationExperiment, run: ApplicationRun): string[] {
  const { faults, loweredRate } = run;
  const ofRate =
    loweredRate === undefined || faults.length === 0
      ? []
      : [`It got ${loweredRate} requests a second, since it did not keep up with ${visitors?.rate} on this machine.`];
  if (visitors === undefined || !faults.some((fault) => hasAccidentGoal(visitors.goal, fault))) return ofRate;
  const outageMs = allowedOutageMsOf(visitors.goal, run);
  const outage =
    outageMs === Infinity ? '' : `the service must not be down for ${Math.round(outageMs / 100) / 10} s, and `;
  return [
    ...ofRate,
    `In an accident requests may fail, but ${outage}none may fail ${ACCIDENT_RECOVERY_MS / 1000} s after it.`,
  ];
}

function describeCost(fault: InjectedFault, cost: VisitorCost, plays: number): string {
  const { errors, misses, disturbed, failed, isAtEdge } = cost;
  // A pass covers only as much as the fault has reached.
  const partial = fault.effects.find(({ hasRemark }) => hasRemark || fault.entry.request.kind === 'memory-pressure');
  return [
    errors.join(', ') + (failed > 0 ? describeRestartTime(fault) : ''),
    disturbed > 0 && `Kontiki was late for ${disturbed}`,
    plays > 1 && `${plays} plays`,
    isAtEdge && 'at the edge: another run may differ',
    misses.some(({ kind }) => kind === 'latency') && 'too slow',
    didWithoutDns(fault) && 'DNS was down, and the Pods made no lookup',
    partial && `it ${partial.did}`,
  ]
    .filter(Boolean)
    .join('; ');
}

const cellsOf = (goal: ServiceGoal, { requests, failed, latencyMs }: VisitorCost): string[] => [
  String(requests),
  String(failed),
  // Rounded down, so that 100% means all.
  requests === 0 ? '' : `${Math.floor((1000 * (requests - failed)) / requests) / 10}%`,
  ...Object.values(latencyMs).map((ms) => formatVisitLatency(goal, ms)),
];

/** The first and the last column have words, and the others numbers. */
export function alignColumns(rows: readonly string[][]): string[] {
  const widths = (rows[0] ?? []).slice(0, -1).map((_, at) => Math.max(...rows.map((row) => row[at]!.length)));
  const align = (cell: string, at: number): string =>
    at === 0 ? cell.padEnd(widths[0]!) : cell.padStart(widths[at] ?? 0);
  return rows.map((row) => row.map(align).join('  ').trimEnd());
}
