/**
 * Delay-bounded scheduling for the simulation of the controller runtime (the "host"): the runs of one configuration, as
 * a tree for the exhaustive search.
 *
 * The host's state is in promises and closures, so it can be neither copied nor compared, and each branch is played
 * from the start. The orders are therefore bounded. The processes have priorities, and the first one that can act does
 * so. A *delay* gives that process the lowest priority from then on. The tree has every run with at most `delays`
 * delays, with each delay and each event at every possible moment.
 */
import { assert } from '#src/base/errors.ts';
import { extendSimStepChain, type SimStepChain, simStepChainToArray } from '#src/search/path.ts';
import type { SimGraphExpansion, SimStateGraph } from '#src/search/world.ts';
import { HOST_GUARANTEES } from './probe.ts';
import { HostRun, type HostWorldOptions } from './run.ts';
import { HOST_PROCESSES, type HostAction, type HostProcess, type HostStep, type HostWorldSetup } from './setups.ts';

interface Schedule {
  readonly id: number;
  readonly path: SimStepChain<HostStep>;
  readonly priorities: readonly HostProcess[];
  readonly delaysLeft: number;
  expansion?: SimGraphExpansion<Schedule, HostStep>;
}

export function createHostScheduleTree(
  setup: HostWorldSetup,
  options: HostWorldOptions,
): SimStateGraph<Schedule, HostStep> {
  let count = 0;
  const expansionOf = (from: Schedule, run: HostRun): SimGraphExpansion<Schedule, HostStep> => {
    if (run.broken !== undefined) return { edges: [], violations: [run.broken] };
    const edgeOf = (action: HostAction, delayed: readonly HostProcess[]) => {
      const step = { do: action };
      const to = {
        id: (count += 1),
        path: extendSimStepChain(from.path, step),
        priorities: [...from.priorities.filter((one) => !delayed.includes(one)), ...delayed],
        delaysLeft: from.delaysLeft - delayed.length,
      };
      // A tree has no cycles, so fairness means nothing here. A run without an end breaks its bound of steps.
      return { step, to, process: undefined };
    };
    const ready = from.priorities.filter((one) => run.can(one));
    const edges = ready.slice(0, from.delaysLeft + 1).map((step, at) => edgeOf(step, ready.slice(0, at)));
    const { event } = run;
    return { edges: event === undefined ? edges : [...edges, edgeOf(event, [])], violations: [] };
  };
  /** Plays up to a state, and on along each first edge to the run's end, so that one run serves all those states. */
  const play = async (from: Schedule): Promise<SimGraphExpansion<Schedule, HostStep>> => {
    const run = await HostRun.begin(setup, options);
    for (const step of simStepChainToArray(from.path))
      assert(await run.take(step), 'the same steps give the same run of the host');
    for (let state = from; ;) {
      state.expansion = expansionOf(state, run);
      const [next] = state.expansion.edges;
      if (next === undefined) return from.expansion!;
      await run.take(next.step);
      state = next.to;
    }
  };
  return {
    first: { id: 0, path: undefined, priorities: HOST_PROCESSES, delaysLeft: setup.delays },
    guarantees: HOST_GUARANTEES,
    keyOf: ({ id }) => String(id),
    expand: (state) => state.expansion ?? play(state),
    findingOfCycle() {
      throw new Error('a tree has no cycle');
    },
    coverage: () => ({ guarantees: HOST_GUARANTEES, models: ['the API', 'the controller'], charts: {} }),
  };
}
