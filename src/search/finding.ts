/** Replays a saved simulator run, shrinks a run that violated a guarantee, and describes it step by step. */
import { shrinkFailingCase } from '#src/sim/engine.ts';
import type { GuaranteeViolation, ReplayableSimCase, SearchableSimWorld, SimCounterexample } from './world.ts';

export interface SimCaseReplayResult<Step> {
  /** The steps that were possible, up to the one that broke a guarantee. */
  steps: Step[];
  broken: GuaranteeViolation | undefined;
  /** One line of description for each step that was taken, if descriptions were requested. */
  story: string[];
  /** The number of steps that were not possible. */
  skipped: number;
}

export async function replaySimCase<Setup, Step>(
  world: SearchableSimWorld<Setup, Step>,
  { setup, steps }: Pick<ReplayableSimCase<Setup, Step>, 'setup' | 'steps'>,
  { tells = false } = {},
): Promise<SimCaseReplayResult<Step>> {
  const run = await world.begin(setup, () => undefined);
  const taken: Step[] = [];
  const story: string[] = [];
  let skipped = 0;
  try {
    for (const step of steps) {
      if (run.broken !== undefined) break;
      const taking = run.take(step);
      const isPossible = taking instanceof Promise ? await taking : taking;
      if (isPossible) taken.push(step);
      else skipped += 1;
      if (tells) story.push(isPossible ? run.tell(step) : `not possible here: ${JSON.stringify(step)}`);
    }
    return { steps: taken, broken: run.broken, story, skipped };
  } finally {
    run.close?.();
  }
}

/**
 * Shrinks a failing run to the smallest run that breaks the same rule, as far as time allows. Returns undefined if the
 * failure cannot be reproduced.
 */
export function shrinkSimCounterexample<Setup, Step>(
  world: SearchableSimWorld<Setup, Step>,
  found: SimCounterexample<Setup, Step>,
  isOver: () => boolean,
): Promise<SimCounterexample<Setup, Step> | undefined> {
  type Found = SimCounterexample<Setup, Step>;
  const simplerCount = world.simpler?.(found.setup).length ?? 0;
  const signatureOf = (broken: GuaranteeViolation): string => world.signatureOf?.(broken) ?? broken.rule;
  return shrinkFailingCase<Found, Step>(found, {
    async fails(smaller) {
      if (smaller !== found && isOver()) return undefined;
      const { steps, broken } = await replaySimCase(world, smaller);
      const isSame = broken !== undefined && signatureOf(broken) === signatureOf(found.broken);
      return isSame ? { ...smaller, steps, broken } : undefined;
    },
    faultsOf: ({ steps }) => steps,
    withFaults: (of, steps) => ({ ...of, steps }),
    simpler: Array.from({ length: simplerCount }, (_, at) => (of: Found) => {
      const setup = world.simpler?.(of.setup)[at];
      return setup === undefined ? undefined : { ...of, setup };
    }),
  });
}

/** The lines that describe a simulator run: its setup, each step with its effect, and the verdict. */
export async function describeSimCase<Setup, Step>(
  world: SearchableSimWorld<Setup, Step>,
  played: ReplayableSimCase<Setup, Step>,
): Promise<{ lines: string[]; broken: GuaranteeViolation | undefined }> {
  const { story, broken, skipped } = await replaySimCase(world, played, { tells: true });
  const passed =
    skipped === 0
      ? '✔ no guarantee is broken'
      : `? no guarantee is broken, but ${skipped} of ${story.length} steps were not possible: this is not the saved run`;
  const lines = [
    `${world.name}: ${world.describe(played.setup)}`,
    ...(world.legend === undefined ? [] : [world.legend]),
    ...story.map((line, at) => `${String(at + 1).padStart(4)}. ${line}`),
    broken === undefined ? passed : `✘ ${broken.rule}: ${broken.message}`,
  ];
  return { lines, broken };
}
