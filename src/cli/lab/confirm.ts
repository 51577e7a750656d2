/** `kontiki lab replay FINDING --target local` for a reconciler: plays the finding's fault against the real program. */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isRecord } from '#src/base/is-record.ts';
import { planConfirmation, type SearchFindingFacts } from '#src/lab/exhaustive/confirmation.ts';
import { runControllerTrial } from '#src/lab/controllers/controllers.ts';
import { judgeControllerTrial } from '#src/lab/controllers/evidence.ts';
import type { ControllerExperiment, ControllerVariant } from '#src/lab/controllers/experiment.ts';
import { RestlessClusterError } from '#src/lab/controllers/run.ts';
import { decideVerdict, type LabVerdict } from '#src/lab/verdict/verdict.ts';
import { readExperimentFileText } from '#src/lab/real/file.ts';
import { readSavedSimulationCase } from '#src/lab/real/simulation/saved-case.ts';
import { kindOfReconcilerCache } from '#src/search/model-checker/whole-runs/deviations.ts';
import type { ActorStep } from '#src/search/model-checker/steps.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { type ParsedFlags, readChoiceFlag, readTextFlag, UsageError } from '../usage.ts';
import { loadControllerExperiment, titleOfVariant, variantOf, withTargets } from './controllers.ts';
import { replayCommandOf } from './finding-files.ts';
import { readLiveFinding } from './live-replay.ts';
import { refuseOtherFlags } from './run-flags.ts';
import { VERDICT_FLAGS, VerdictWriter } from './verdict-writer.ts';

const NOT_SHOWN = 'the finding did not show, but a cluster cannot be made to take its order of steps';
const NOT_SHOWN_CALMLY =
  'the finding did not show, although it needs no fault; webhooks and stand-ins may differ there';

export const isReconcilerFinding = (saved: Record<string, unknown>): boolean =>
  isRecord(saved['setup']) && 'reconciler' in saved['setup'];

export async function confirmReconcilerFinding(
  path: string,
  saved: Record<string, unknown>,
  { flags, signal }: { flags: ParsedFlags; signal: AbortSignal },
): Promise<number> {
  refuseOtherFlags(flags, [...Object.keys(VERDICT_FLAGS), 'target', 'data', 'port', 'workers'], 'this finding');
  readChoiceFlag(flags, 'target', 'local', ['local']);
  const { story, ...facts } = await readFacts(path, saved);
  const { directory, origin } = story.reconciler!;
  if (origin === undefined)
    throw new UsageError(`${path} is of an earlier release, and does not name its experiment; search again`);
  const file = join(directory, origin.file);
  const experiment = loadControllerExperiment(file);
  const writer = await VerdictWriter.open(flags);
  writer.add(await playOnCluster(experiment, variantOf(experiment, origin.variant), facts, { flags, signal }));
  const again = `${replayCommandOf(path)} --target local`;
  return writer.finish({ ...experiment, again, source: readExperimentFileText(file) });
}

async function playOnCluster(
  experiment: ControllerExperiment,
  searched: ControllerVariant,
  facts: SearchFindingFacts,
  { flags, signal }: { flags: ParsedFlags; signal: AbortSignal },
): Promise<LabVerdict> {
  const { cause, message = '', isCalm } = facts;
  const { faults, invariants, errorWords, isShownByRestlessness, prefers, likenessOf } = planConfirmation(facts);
  const variant = { ...searched, expect: [], faults, namesFaults: false };
  const title = titleOfVariant(experiment, variant);
  const startedMs = performance.now();
  const confirmedBy = (evidence: string): LabVerdict =>
    decideVerdict({
      title,
      tookMs: performance.now() - startedMs,
      summary: '',
      checks: [],
      models: [],
      findings: [{ cause, message: `${cause.split(' of ')[0]}: ${message}`, lines: [`on the cluster, ${evidence}`] }],
    });
  const seen = await withTargets(experiment, { flags, signal }, async (trialOf) => {
    const trial = await trialOf(variant, 1);
    const all = { ...invariants, ...trial.invariants };
    return await runControllerTrial({ ...trial, invariants: all, accept: [], prefers, stopsAtFinding: true });
  }).catch((error: unknown) => {
    if (isShownByRestlessness && error instanceof RestlessClusterError) return error;
    throw error;
  });
  if (seen instanceof RestlessClusterError) return confirmedBy(`${seen.changing} keeps changing without any fault`);
  const log = `${readTextFlag(flags, 'data', '')}.log`;
  if (isCalm === true && errorWords !== undefined && existsSync(log) && readFileSync(log, 'utf8').includes(errorWords))
    return confirmedBy(`the operator logs that error without any fault: ${log}`);
  for (const { differences } of seen.findings) differences.sort((a, b) => likenessOf(b) - likenessOf(a));
  const isShown = seen.findings.length > 0;
  const [first] = seen.findings[0]?.differences ?? [];
  const verdict = judgeControllerTrial(isShown ? { ...seen, notPlayed: [] } : seen, {
    variant,
    title,
    doubts: isShown ? [] : [isCalm === true ? NOT_SHOWN_CALMLY : NOT_SHOWN],
    tookMs: performance.now() - startedMs,
  });
  const isOther = first !== undefined && likenessOf(first) === 0 && cause !== '';
  return isOther ? { ...verdict, notes: [`! this is another finding than '${cause}'`, ...verdict.notes] } : verdict;
}

async function readFacts(
  path: string,
  saved: Record<string, unknown>,
): Promise<SearchFindingFacts & { story: ActorStory }> {
  const broken = isRecord(saved['broken']) ? saved['broken'] : {};
  const [cause = '', message = '', other, owner, error] = ['cause', 'message', 'other', 'owner', 'error'].map((key) =>
    typeof broken[key] === 'string' ? broken[key] : undefined,
  );
  const told = { cause, message, other, owner, error, isCalm: saved['isCalm'] === true };
  if (!('deviations' in saved)) {
    const { setup, steps } = await readSavedSimulationCase(path);
    return { story: setup as ActorStory, steps: steps as ActorStep[], ...told, slowKinds: [] };
  }
  const { setup, deviations } = readLiveFinding(path, saved);
  return {
    story: setup,
    ...told,
    steps: deviations.flatMap(({ step }) => step ?? []),
    slowKinds: deviations.flatMap(({ slow = [] }) => slow.flatMap((party) => kindOfReconcilerCache(party) ?? [])),
  };
}
