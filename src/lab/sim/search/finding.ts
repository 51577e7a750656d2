/** Plays a case again, shrinks a finding, and describes it step by step. */
import { smallest } from '../engine.ts';
import type { Broken, Case, Finding, World } from './world.ts';

export interface Replayed<Step> {
  /** The steps that were possible, up to the one that broke a guarantee. */
  steps: Step[];
  broken: Broken | undefined;
  /** One line for each of them, if a story was asked for. */
  story: string[];
}

export async function replay<Setup, Step>(
  world: World<Setup, Step>,
  { setup, steps }: Pick<Case<Setup, Step>, 'setup' | 'steps'>,
  { tells = false } = {},
): Promise<Replayed<Step>> {
  const run = await world.begin(setup, () => undefined);
  const taken: Step[] = [];
  const story: string[] = [];
  try {
    for (const step of steps) {
      if (run.broken !== undefined) break;
      const taking = run.take(step);
      if (!(taking instanceof Promise ? await taking : taking)) continue;
      taken.push(step);
      if (tells) story.push(run.tell(step));
    }
    return { steps: taken, broken: run.broken, story };
  } finally {
    run.close?.();
  }
}

/** The smallest case that breaks the same rule, as far as the time allows. Undefined when the finding does not replay. */
export function shrunk<Setup, Step>(
  world: World<Setup, Step>,
  found: Finding<Setup, Step>,
  isOver: () => boolean,
): Promise<Finding<Setup, Step> | undefined> {
  type Found = Finding<Setup, Step>;
  const simplerCount = world.simpler?.(found.setup).length ?? 0;
  return smallest<Found, Step>(found, {
    async fails(smaller) {
      if (smaller !== found && isOver()) return undefined;
      const { steps, broken } = await replay(world, smaller);
      return broken?.rule === found.broken.rule ? { ...smaller, steps, broken } : undefined;
    },
    faultsOf: ({ steps }) => steps,
    withFaults: (of, steps) => ({ ...of, steps }),
    simpler: Array.from({ length: simplerCount }, (_, at) => (of: Found) => {
      const setup = world.simpler?.(of.setup)[at];
      return setup === undefined ? undefined : { ...of, setup };
    }),
  });
}

/** The lines that describe a case: its setup, each step with its effect, and the verdict. */
export async function storyOf<Setup, Step>(
  world: World<Setup, Step>,
  played: Case<Setup, Step>,
): Promise<{ lines: string[]; broken: Broken | undefined }> {
  const { story, broken } = await replay(world, played, { tells: true });
  const lines = [
    `${world.name}: ${world.describe(played.setup)}`,
    ...story.map((line, at) => `${String(at + 1).padStart(4)}. ${line}`),
    broken === undefined ? '✔ no guarantee is broken' : `✘ ${broken.rule}: ${broken.message}`,
  ];
  return { lines, broken };
}
