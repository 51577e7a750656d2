/** `kontiki lab replay` for the finding of a reconciler that needs a live process. */
import { errorMessageOf } from '#src/base/errors.ts';
import {
  booleanValidator,
  listValidator,
  mapValidator,
  objectValidator,
  optionalValidator,
  stringValidator,
} from '#src/base/validators.ts';
import { stopLineProcesses } from '#src/drivers/experiment/line-process.ts';
import { LIVE_REPLAYS, replayLiveFinding, type SavedLiveFinding, tellLiveFinding } from '#src/lab/exhaustive/live.ts';
import { runWithWatchdog } from '#src/lab/real/simulation/watchdog.ts';
import { loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import { decideVerdict, type LabVerdict } from '#src/lab/verdict/verdict.ts';
import { ACTORS_SIM_CASE_SCHEMA, deviationValidator } from '#src/search/model-checker/saved-case.ts';
import { userModulesOf } from '../sim/search.ts';
import { UsageError } from '../usage.ts';

export function replayLiveFile(path: string, file: object): Promise<LabVerdict> {
  const saved = readLiveFinding(path, file);
  return runWithWatchdog(userModulesOf({}, [saved.setup]), () => replay(path, saved)).finally(stopLineProcesses);
}

async function replay(title: string, saved: SavedLiveFinding): Promise<LabVerdict> {
  const startedMs = performance.now();
  const model = await loadActorsSimWorld({}, [saved.setup]).graph.begin(saved.setup, () => undefined);
  model.tally.require(saved.rule);
  const { findings, passedCount } = await replayLiveFinding(model, saved.deviations, ({ rule }) => rule === saved.rule);
  const isDecided = findings.length > 0 || passedCount === LIVE_REPLAYS;
  return decideVerdict({
    title,
    tookMs: performance.now() - startedMs,
    summary: `the finding came back in none of ${LIVE_REPLAYS} replays`,
    findings: findings.slice(0, 1).map((one) => tellLiveFinding(saved.setup, one, findings.length)),
    doubts: isDecided
      ? []
      : [`${LIVE_REPLAYS - passedCount} of ${LIVE_REPLAYS} replays were not the saved run; search again`],
    checks: model.tally.checks().map((one) => ({ ...one, isRequired: one.name === saved.rule })),
    models: [...model.tally.models],
  });
}

export function readLiveFinding(path: string, file: object): SavedLiveFinding {
  try {
    const fields = {
      setup: ACTORS_SIM_CASE_SCHEMA.setup,
      deviations: listValidator(deviationValidator),
      rule: stringValidator,
      broken: optionalValidator(mapValidator(stringValidator)),
      isCalm: optionalValidator(booleanValidator),
      trace: optionalValidator(listValidator(stringValidator)),
    };
    return objectValidator(fields)(file, '') as SavedLiveFinding;
  } catch (error) {
    throw new UsageError(`${path} is damaged: ${errorMessageOf(error)}; run the experiment again`);
  }
}
