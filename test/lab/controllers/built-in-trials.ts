/**
 * Runs a scenario on all built-in controllers together, as a leader runs them, injecting a fault at some or all
 * injection points.
 */
import { readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { loadControllerExperiment } from '#src/cli/lab/controllers.ts';
import { runAsyncSimulation } from '#src/lab/real/simulation/event-loop.ts';
import { type ControllerVerdict, runControllerTrial } from '#src/lab/controllers/controllers.ts';
import { CONTROLLER_FAULT_KINDS } from '#src/lab/controllers/experiment.ts';
import type { PlannedControllerFault } from '#src/lab/controllers/faults.ts';
import type { ControllerScenario } from '#src/lab/controllers/run.ts';
import { buildControllerScenario } from '#src/lab/controllers/steps.ts';
import { type ControllerSimulation, createSimControllerTarget } from '#src/lab/controllers/simulated/controllers.ts';
import { fnv1aHashOfText } from '#src/sim/random.ts';
import { STORIES } from '#test/kubernetes/stories/stories.ts';
import { definitions as snapshotDefinitions } from '../../../.build/generators/snapshots/definitions.ts';
import { TestDriver } from '#test/support/csi-driver.ts';
import { tokenKeys } from '#test/support/token-keys.ts';
import { excuseFor } from './built-in-excuses.ts';
import { storyFrom } from './kubernetes-stories.ts';

export type Choice = (planned: PlannedControllerFault[]) => PlannedControllerFault[];

/** How long to wait for the final state. A new leader deletes the Pods of a deleted node only in its second sweep. */
const PATIENCE_MS = 130_000;
/** The scenario in which a Pod waits out the scheduler's longest back-off. */
const WITH_BACKOFF = 'scheduler-tries-again';
const FOLDER = new URL('stories/', import.meta.url);
/** The scenario that also includes the one-time writes that controllers make in a new cluster. */
const IN_NEW_CLUSTER = 'small-controllers';

function ownStory(file: string): ControllerScenario {
  const experiment = loadControllerExperiment(fileURLToPath(new URL(file, FOLDER)));
  const setup = [...(file.startsWith('csi') ? snapshotDefinitions() : []), ...experiment.setup];
  return buildControllerScenario({ ...experiment, setup }, experiment.variants[0]!);
}

/** All scenarios: those compared with Kubernetes, plus a few for the controllers that those do not cover. */
export const ALL_STORIES: ReadonlyMap<string, ControllerScenario> = new Map([
  ...readdirSync(FOLDER).map((file) => [file.replace('.yaml', ''), ownStory(file)] as const),
  ...Object.entries(STORIES).map(([name, story]) => [name, storyFrom(name, story)] as const),
]);

let driver: TestDriver;
const simulation: ControllerSimulation = {
  subject: 'all',
  withTurns: runAsyncSimulation,
  registry: { tokens: await tokenKeys() },
  surround: () => Promise.resolve(void (driver = new TestDriver('disk.example.com'))),
  builtIn: {
    config: { balancerAddresses: ['192.0.2.0/28'] },
    callDriver: async ({ method, request }) => await Promise.resolve(driver.answer(method, request as never)),
    signRequest: () => Promise.resolve('-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n'),
  },
};
const target = createSimControllerTarget(simulation);

export async function tryBuiltIns(name: string, choose: Choice): Promise<ControllerVerdict> {
  return await runControllerTrial({
    target: name === IN_NEW_CLUSTER ? createSimControllerTarget({ ...simulation, isNew: true }) : target,
    variant: { name, controller: { type: 'builtIn', name: 'all' }, faults: [...CONTROLLER_FAULT_KINDS], expect: [] },
    story: ALL_STORIES.get(name)!,
    excuse: excuseFor(name),
    seed: 1,
    references: 2,
    runsMax: 10_000,
    quietMs: name === WITH_BACKOFF ? 12_000 : 3000,
    patienceMs: PATIENCE_MS,
    // Skip the missed-state faults that last through the next step. These scenarios compare every state that they set,
    // and most later comparisons depend on that history.
    choose: (planned) => choose(planned.filter((fault) => fault.kind !== 'missed-state' || !fault.throughNextStep)),
  });
}

/**
 * Returns a coverage key: the kind of fault, plus the controller that makes the write or the resource of the watch
 * event.
 */
export const meetingOf = ({ kind, what }: PlannedControllerFault): string =>
  `${kind} ${kind === 'missed-state' ? what.split(' ')[1] : (/ by (\S+)$/.exec(what)?.[1] ?? '')}`;

/**
 * Chooses `count` injection points per scenario, preferring the combinations of write and fault that earlier scenarios
 * covered least. `seed` breaks ties. With `meetsAll` it chooses more, until each controller of the scenario has had
 * each kind of fault in some scenario.
 */
export function rarestFirst(count: number, { seed = 0, meetsAll = false } = {}): Choice {
  const played = new Map<string, number>();
  const met = new Set<string>();
  const sortOf = ({ kind, what }: PlannedControllerFault): string =>
    `${kind} ${what.split(' ').toSpliced(2, 1).join(' ')}`;
  return (planned) => {
    const left = planned
      .map((fault) => ({ fault, sort: sortOf(fault), order: fnv1aHashOfText(`${seed} ${JSON.stringify(fault)}`) }))
      .toSorted((a, b) => a.order - b.order);
    const timesOf = ({ sort }: { sort: string }): number => played.get(sort) ?? 0;
    const chosen: PlannedControllerFault[] = [];
    const take = (one: (typeof left)[number]): void => {
      chosen.push(one.fault);
      played.set(one.sort, timesOf(one) + 1);
      met.add(meetingOf(one.fault));
    };
    while (chosen.length < count && left.length > 0) {
      const rarest = left.reduce((best, one) => (timesOf(one) < timesOf(best) ? one : best));
      take(left.splice(left.indexOf(rarest), 1)[0]!);
    }
    for (const one of meetsAll ? left : []) if (!met.has(meetingOf(one.fault))) take(one);
    return chosen;
  };
}
