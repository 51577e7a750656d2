/** `kontiki lab replay` of a run that the playground has saved, as a file or a link. */
import { errorMessageOf } from '#src/base/errors.ts';
import { readManifests } from '#src/host/manifests.ts';
import { PlaygroundRun } from '#src/lab/playground/playground.ts';
import {
  parsePlaygroundScript,
  type PlaygroundScript,
  scriptFromFragment,
  whyReplayDiffers,
} from '#src/lab/playground/script.ts';
import { runAsyncSimulation } from '#src/lab/real/simulation/event-loop.ts';
import { decideVerdict, type LabVerdict } from '#src/lab/verdict/verdict.ts';
import { listRunChecks } from '#src/sim/run-checks.ts';
import { UsageError } from '../usage.ts';

const SLICE_MS = 5000;

export async function replayPlaygroundRun(title: string, source: unknown, signal: AbortSignal): Promise<LabVerdict> {
  const saved = readScript(title, source);
  const startedMs = performance.now();
  const defaults = await readManifests();
  const { sim, script } = await runAsyncSimulation(async (settle) => {
    const run = await PlaygroundRun.start(saved, { settle, defaults });
    while (run.nowMs < saved.endMs && run.ending === undefined && !signal.aborted)
      await run.advanceTo(Math.min(saved.endMs, run.nowMs + SLICE_MS));
    return run;
  });
  const doubt = signal.aborted ? 'the replay was interrupted' : whyReplayDiffers(saved, script);
  return decideVerdict({
    title,
    summary: 'no check fails',
    tookMs: performance.now() - startedMs,
    findings: sim.violations.map(({ kind, message }) => ({ cause: kind, message })),
    doubts: doubt === undefined ? [] : [doubt],
    notes: [
      `ends after ${script.endMs / 1000} s in the state ${script.digest}${script.digest === saved.digest ? ', as saved' : ''}`,
    ],
    checks: listRunChecks([sim.applied]),
    models: [...sim.models],
  });
}

function readScript(title: string, source: unknown): PlaygroundScript {
  // A shell cuts an unquoted link at its first `&`, and the rest would pass as an empty run.
  if (source instanceof URL && !source.hash.includes('actions='))
    throw new UsageError('the link holds no run; copy it from Share in the playground, and put it in quotes');
  try {
    return source instanceof URL ? scriptFromFragment(source.hash.slice(1)) : parsePlaygroundScript(source);
  } catch (error) {
    throw new UsageError(`${title} is damaged: ${errorMessageOf(error)}; save the run again`);
  }
}
