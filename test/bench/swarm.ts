/** Runs a single-node Docker Swarm on the given engine, and starts and removes Swarm services. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { ServiceSpec } from 'dockerode';
import type { DockerEngine } from '#src/drivers/docker/engine.ts';
import { untilGone, untilStarted } from './engine-events.ts';

const POLL_MS = 10;
/** The label that the engine puts on a Swarm service's containers. */
export const SERVICE_LABEL = 'com.docker.swarm.service.name';

export interface Swarm {
  /**
   * Creates a service and waits until all its containers run. Without `hostNetwork` each gets its own network namespace
   * on the engine's bridge.
   */
  start(name: string, replicas: number, options?: { hostNetwork?: boolean }): Promise<void>;
  /** Removes a service and waits until its containers are gone from the engine. */
  remove(name: string): Promise<void>;
}

interface Task {
  Status?: { State?: string };
}

/** Starts Swarm. `image` must be an id, because Swarm looks up a name in a registry each time. */
export async function startSwarm(
  engine: DockerEngine,
  { image, command }: { image: string; command: string[] },
): Promise<Swarm> {
  const { calls } = engine;
  await calls.swarmInit({ AdvertiseAddr: '127.0.0.1', ListenAddr: '127.0.0.1:2377' });
  return {
    async start(name, replicas, { hostNetwork = false } = {}) {
      const spec: ServiceSpec = {
        Name: name,
        TaskTemplate: {
          ContainerSpec: { Image: image, Command: command },
          ...(hostNetwork ? { Networks: [{ Target: 'host' }] } : {}),
          RestartPolicy: { Condition: 'any', Delay: 0 },
        },
        Mode: { Replicated: { Replicas: replicas } },
      };
      const started = await untilStarted(engine, `${SERVICE_LABEL}=${name}`, replicas);
      await calls.createService(spec);
      await started.done;
      for (;;) {
        const tasks = (await calls.listTasks({ filters: { service: [name] } })) as Task[];
        if (tasks.filter(({ Status }) => Status?.State === 'running').length === replicas) return;
        await sleep(POLL_MS);
      }
    },
    async remove(name) {
      const gone = await untilGone(engine, `${SERVICE_LABEL}=${name}`);
      await calls.getService(name).remove();
      await gone.done;
    },
  };
}
