/**
 * A simulation of the controller runtime, the "host" (`--world host`): the production controller manager, actor host,
 * work queue, writer and informers, between a model of the API and a controller that checks their promises. The
 * controllers' model checker (`--world actors`) has a model of the host that assumes those promises.
 * Read next: probe.ts (the promises), run.ts (the steps), schedules.ts (the orders that are tried).
 */
import type { HostSafeguardName } from '#actors/safeguards.ts';
import type { SearchableSimWorld } from '#src/search/world.ts';
import { HostRun, type HostWorldOptions } from './run.ts';
import { createHostScheduleTree } from './schedules.ts';
import {
  describeHostSetup,
  HOST_EVENT_NAMES,
  HOST_TRAITS,
  type HostStep,
  type HostWorldSetup,
  SMALL_HOST_SETUPS,
} from './setups.ts';

/** The safeguard that each planted bug switches off. */
export const PLANTED_HOST_BUGS: Readonly<Record<string, HostSafeguardName>> = {
  'host-without-fence': 'fence',
  'host-without-catch-up': 'catchUp',
  'host-without-own-writes': 'ownWrites',
  'host-without-create-once': 'createOnce',
};

export function createHostSimWorld(options: HostWorldOptions): SearchableSimWorld<HostWorldSetup, HostStep> {
  return {
    name: 'host',
    marks: [],
    stepsPerSetup: 2000,
    drawSetup(prng) {
      const owners = 1 + prng.below(2);
      const pods = prng.below(3);
      const replicas = prng.below(4);
      return {
        name: `${owners === 1 ? 'one owner' : 'two owners'} with ${pods} of ${replicas} Pods`,
        owners,
        pods,
        replicas,
        traits: HOST_TRAITS.filter(() => prng.below(4) === 0),
        events: Array.from({ length: 3 }, () => HOST_EVENT_NAMES[prng.below(HOST_EVENT_NAMES.length)]!),
        delays: 0,
      };
    },
    begin: (setup) => HostRun.begin(setup, options),
    describe: describeHostSetup,
    graph: { setups: SMALL_HOST_SETUPS, begin: (setup) => Promise.resolve(createHostScheduleTree(setup, options)) },
  };
}
