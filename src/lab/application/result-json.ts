/** The JSON form of an application run's result, which `--json` prints and a failed run saves. Pure. */
import type { LabVerdict } from '../verdict/verdict.ts';
import type { ApplicationExperiment } from './experiment.ts';
import { listApplicationFindings, lostByFault } from './findings.ts';
import type { InjectedFault } from './testbed.ts';
import type { ApplicationResult } from './text.ts';
import { outagesOf } from './outages.ts';
import { costOfBaseline, costOfFault } from './service/costs.ts';

export function applicationResultAsJson(
  experiment: ApplicationExperiment,
  { variant, seed, run, verdict, afterwards, fixes }: Omit<ApplicationResult, 'title' | 'tookMs'>,
): object {
  const { writes, reads, audits, probes, notes, visits, stalls } = run;
  const goal = experiment.visitors?.goal;
  const outages = outagesOf(run);
  const lostAfter = lostByFault(run);
  const faults = run.faults.map((fault, at) => ({
    ...faultAsJson(fault),
    overlapping: fault.overlapping.map(faultAsJson),
    lost: lostAfter(at),
    outageMs: outages[at],
    ...(goal && { visitors: costOfFault(goal, run, at) }),
  }));
  const findings = verdict.outcome === 'failed' ? listApplicationFindings(experiment, run) : [];
  const { model } = experiment.client;
  return {
    variant,
    seed,
    ...verdictFieldsOf(verdict),
    findings,
    afterwards,
    faults,
    model,
    writes,
    reads,
    audits,
    probes,
    notes,
    stalls,
    untested: run.untested,
    loweredRate: run.loweredRate,
    fixes,
    ...(goal && { baseline: costOfBaseline(goal, run), visits }),
  };
}

const faultAsJson = ({ entry, ...fault }: InjectedFault): object => ({ ...entry.given, ...fault });

/** In `results`, a mistake is a kind of `not-judged`. */
export const verdictFieldsOf = ({ outcome, reasons }: LabVerdict): object =>
  outcome === 'mistake' ? { outcome: 'not-judged', reasons, isMistake: true } : { outcome, reasons };
