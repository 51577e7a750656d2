/**
 * Models the containers of a story on simulated nodes. As in the model checker, each does what its Pod expects: a
 * Job's container succeeds, for example.
 */
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { SimCluster } from '#src/sim/cluster.ts';
import type { SimNode } from '#src/sim/node.ts';
import { exitSimContainer, setSimContainerUsage, simHostWallMs } from '#src/sim/runtime-host.ts';
import { NO_USAGE, shareLoads } from '#src/sim/story/load.ts';
import type { StoryStep } from '#src/sim/story/steps.ts';
import type { ObservedCluster } from './observed.ts';
import { sleepTimeMsOf } from './sleep-time.ts';

const TURN_MS = 500;

/** The containers that will end when their sleep is over. One that was stopped earlier stays until then. */
export type SleepingContainers = Set<{ state: { state: string } }>;

/**
 * Lets init containers and those of Jobs succeed after a moment. With `sleeping`, which a measurement gives, one whose
 * command sleeps runs for that time. Returns the name of this model.
 */
export function runStoryContainers(
  sim: SimCluster,
  cluster: { objects: { get(uid: string): unknown } },
  neverReady: readonly string[],
  sleeping?: SleepingContainers,
): string {
  const engines = [...sim.nodes, ...sim.agents].map(({ engine }) => engine);
  for (const engine of engines) {
    // Any image is taken to suit `runAsNonRoot`.
    engine.imageUser = '1000';
    for (const image of neverReady) engine.programs.set(image, { pull: 'fails' });
  }
  const seen = new WeakSet<object>();
  const turn = (): void => {
    for (const engine of engines)
      for (const container of engine.containers.values()) {
        const { state, spec } = container;
        if (state.state !== 'running') continue;
        const pod = cluster.objects.get(state.podUid) as Pod | undefined;
        if (!isMeantToEnd(pod, spec.name)) continue;
        const sleepMs = sleeping && sleepTimeMsOf(containerOf(pod!, spec.name));
        if (sleeping !== undefined && sleepMs === undefined)
          sim.models.add('containers without a sleep that end at once');
        if (sleepMs === undefined && seen.has(container)) exitSimContainer(engine, state.id, 0);
        if (sleepMs !== undefined && !seen.has(container)) {
          const leftMs = Math.max(0, sleepMs - (simHostWallMs(engine) - state.startedAtMs!));
          sleeping!.add(container);
          sim.world.after(leftMs, () => {
            sleeping!.delete(container);
            if (container.state.state === 'running') exitSimContainer(engine, state.id, 0);
          });
        }
        seen.add(container);
      }
    sim.world.after(TURN_MS, turn);
  };
  turn();
  return 'containers';
}

/** Lets the containers use their share of `loads`, which are the steps taken so far, and nothing else. */
export function loadStoryContainers(sim: SimCluster, cluster: ObservedCluster, loads: readonly StoryStep[]): void {
  const turn = (): void => {
    const shares = shareLoads(loads, [...cluster.objects.values()]);
    for (const { engine } of sim.agents)
      for (const container of engine.containers.values()) {
        const { state, spec } = container;
        const isFirst = (cluster.objects.get(state.podUid) as Pod | undefined)?.spec?.containers[0]?.name === spec.name;
        if (state.state === 'running')
          setSimContainerUsage(engine, container, (isFirst ? shares.get(state.podUid) : undefined) ?? NO_USAGE);
      }
    sim.world.after(TURN_MS, turn);
  };
  turn();
}

const containerOf = ({ spec }: Pod, name: string): Pick<Container, 'command' | 'args'> =>
  [...(spec?.initContainers ?? []), ...(spec?.containers ?? [])].find((one) => one.name === name) ?? {};

function isMeantToEnd(pod: Pod | undefined, container: string): boolean {
  if (pod?.spec === undefined || pod.metadata.deletionTimestamp !== undefined) return false;
  const init = pod.spec.initContainers?.find(({ name }) => name === container);
  return (init ?? pod.spec).restartPolicy !== 'Always';
}

export function crashSimContainer({ engine }: SimNode, { metadata, spec }: Pod): void {
  for (const { state, spec: own } of engine.containers.values())
    if (state.podUid === metadata.uid && own.name === spec?.containers[0]?.name) exitSimContainer(engine, state.id, 1);
}
