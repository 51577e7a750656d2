/** `kontiki lab replay`: plays any saved finding again. It fails if the finding shows, and passes only if the run was the same. */
import { errorMessageOf } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { enumValidator, objectValidator, stringValidator } from '#src/base/validators.ts';
import { tellCounterexample } from '#src/lab/exhaustive/exhaustive.ts';
import { modelOfWorld } from '#src/lab/exhaustive/search-evidence.ts';
import { PLAYGROUND_FORMAT } from '#src/lab/playground/script.ts';
import { storyForNodes } from '#src/lab/story/other-target.ts';
import type { SavedStoryRun } from '#src/lab/story/seeds.ts';
import { decideVerdict, type LabEvidence, type LabVerdict } from '#src/lab/verdict/verdict.ts';
import { ACTORS_SIM_CASE_SCHEMA } from '#src/search/model-checker/saved-case.ts';
import type { ActorStep } from '#src/search/model-checker/steps.ts';
import type { ActorStory } from '#src/search/model-checker/story.ts';
import { wholeNumberValidator } from '#src/search/case-fields.ts';
import { replaySimCase } from '#src/search/finding.ts';
import type { SearchableSimWorld } from '#src/search/world.ts';
import { listRunChecks } from '#src/sim/run-checks.ts';
import { runConsensusCase } from '#src/lab/real/simulation/consensus-case.ts';
import { readConsensusCaseFile } from '../sim/consensus.ts';
import { readSavedSimulationCase } from '#src/lab/real/simulation/saved-case.ts';
import { userModulesOf, readCaseToReplay } from '../sim/search.ts';
import { runWithWatchdog } from '#src/lab/real/simulation/watchdog.ts';
import { loadSimWorld, loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { type ParsedFlags, readChoiceFlag, UsageError } from '../usage.ts';
import { replayApplicationFinding } from './application/replay.ts';
import { confirmReconcilerFinding, isReconcilerFinding } from './confirm.ts';
import { replayControllerFinding } from './controllers.ts';
import { readJsonObject, replayCommandOf } from './finding-files.ts';
import { replayLiveFile } from './live-replay.ts';
import { replayMeasurementFinding } from './measurement-replay.ts';
import { refuseOtherFlags, REPLAY_FLAGS } from './run-flags.ts';
import { createStoryRunner } from './story.ts';
import { VERDICT_FLAGS, VerdictWriter } from './verdict-writer.ts';

const NODE_TARGETS = REPLAY_FLAGS.target.choices;

export async function replayFinding(path: string, flags: ParsedFlags, signal: AbortSignal): Promise<number> {
  const link = /^(https?|file):\/\//.test(path) ? URL.parse(path) : null;
  for (const replay of link ? [] : [replayApplicationFinding, replayMeasurementFinding, replayControllerFinding]) {
    const code = await replay(path, flags, signal);
    if (code !== undefined) return code;
  }
  const saved = link ? {} : (readJsonObject(path) ?? {});
  if ('target' in flags.values && isReconcilerFinding(saved))
    return confirmReconcilerFinding(path, saved, { flags, signal });
  const writer = await VerdictWriter.open(flags);
  if (link || saved['format'] === PLAYGROUND_FORMAT) {
    refuseOtherFlags(flags, Object.keys(VERDICT_FLAGS), 'a run of the playground');
    const { replayPlaygroundRun } = await import('./playground-replay.ts');
    writer.add(await replayPlaygroundRun(link ? 'the link' : path, link ?? saved, signal));
  } else if ('deviations' in saved) {
    refuseOtherFlags(flags, Object.keys(VERDICT_FLAGS), 'this finding');
    writer.add(await replayLiveFile(path, saved));
  } else if ('target' in saved || (saved['world'] === 'actors' && 'target' in flags.values))
    writer.add(await replayOnNodes(path, saved, { flags, signal }));
  else if ('world' in saved || 'knobs' in saved || 'case' in saved) {
    refuseOtherFlags(
      flags,
      [...Object.keys(VERDICT_FLAGS), ...('world' in saved ? ['rules', 'core'] : [])],
      'this finding',
    );
    const startedMs = performance.now();
    const evidence = await ('world' in saved
      ? replaySearchCase(path, flags, ruleOf(saved['broken']))
      : replayConsensusCase(path));
    writer.add(
      decideVerdict({
        title: path,
        summary: 'the finding is gone',
        tookMs: performance.now() - startedMs,
        ...evidence,
      }),
    );
  } else throw new UsageError(`${path} is no finding; a failed run prints the command that replays it, after 'again:'`);
  return writer.finish({ name: path, question: '', again: replayCommandOf(path), source: '' });
}

const ruleOf = (broken: unknown): string | undefined => (isRecord(broken) ? String(broken['rule']) : undefined);

type ReplayEvidence = Omit<LabEvidence, 'title' | 'summary' | 'tookMs'>;

async function replaySearchCase(path: string, flags: ParsedFlags, rule: string | undefined): Promise<ReplayEvidence> {
  const read = await readCaseToReplay(path, flags);
  // A reconciler is judged at rest. After a change of its code or of the cluster's model, that may take further steps.
  const hasReconciler = read.world === 'actors' && (read.setup as ActorStory).reconciler !== undefined;
  const saved = hasReconciler ? { ...read, steps: [...read.steps, { do: 'heal' }] } : read;
  const replay = async (): Promise<ReplayEvidence> => {
    const ofStory = saved.world === 'actors' ? loadActorsSimWorld(saved.code, [saved.setup as ActorStory]) : undefined;
    const tally = ofStory?.tallies.get(saved.setup as ActorStory);
    // A finding is not gone because its invariant is.
    if (rule !== undefined) tally?.require(rule);
    const world: SearchableSimWorld = ofStory ?? (await loadSimWorld(saved.world, saved.code));
    const { broken, steps, skipped } = await replaySimCase(world, saved);
    const checks = tally?.checks().map((one) => ({ ...one, isRequired: one.name === rule }));
    return {
      findings: broken === undefined ? [] : [await tellCounterexample(world, { ...saved, broken })],
      doubts:
        skipped === 0
          ? []
          : [`${skipped} of ${saved.steps.length} steps were not possible, so this is not the saved run; search again`],
      checks: checks ?? [
        { name: `the guarantees of the world ${saved.world}`, unit: 'state', applied: steps.length + 1 },
      ],
      models: [...(tally?.models ?? [modelOfWorld(saved.world)])],
    };
  };
  const modules = userModulesOf(saved.code, saved.world === 'actors' ? [saved.setup as ActorStory] : []);
  return runWithWatchdog(modules, replay);
}

async function replayConsensusCase(path: string): Promise<ReplayEvidence> {
  const { violations, applied, models } = await runConsensusCase(await readConsensusCaseFile(path));
  return {
    findings: violations.map(({ kind, message }) => ({ cause: kind, message: `${kind}: ${message}` })),
    checks: listRunChecks([applied]),
    models,
  };
}

async function replayOnNodes(
  path: string,
  file: Record<string, unknown>,
  { flags, signal }: { flags: ParsedFlags; signal: AbortSignal },
): Promise<LabVerdict> {
  const run = 'target' in file ? readSavedRun(path, file) : undefined;
  const { setup, steps } = run === undefined ? await readSavedSimulationCase(path) : { ...run, steps: undefined };
  const target = readChoiceFlag(flags, 'target', run?.target ?? 'simulator', NODE_TARGETS);
  const isExact = target === 'simulator' && run?.target === target;
  const values = { ...(run && { seed: `${run.seed}` }), ...(isExact && { seeds: '1' }), ...flags.values };
  const play = createStoryRunner({ target, flags: { ...flags, values }, signal });
  const doubts = isExact
    ? []
    : ['the finding did not show, but these nodes cannot be made to take its order of steps; more --seeds may meet it'];
  const story = storyForNodes(setup as ActorStory, target, steps as ActorStep[] | undefined);
  return play({ ...story, require: run === undefined ? [] : [run.rule] }, doubts);
}

function readSavedRun(path: string, file: Record<string, unknown>): SavedStoryRun {
  try {
    const fields = {
      target: enumValidator(NODE_TARGETS),
      seed: wholeNumberValidator,
      rule: stringValidator,
      setup: ACTORS_SIM_CASE_SCHEMA.setup,
    };
    return objectValidator(fields)(file, '') as SavedStoryRun;
  } catch (error) {
    throw new UsageError(`${path} is damaged: ${errorMessageOf(error)}; run the experiment again`);
  }
}
