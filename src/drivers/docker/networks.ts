/** The Docker network of a cluster, for nodes that are not allowed to create network devices themselves. */
import type { Log } from '#src/base/ports/log.ts';
import {
  callDockerEngine,
  callDockerOrDefault,
  type DockerEngine,
  dockerEngineError,
  dockerErrorStatus,
} from './engine.ts';
import { runOnceWithDockerLock } from './engine-lock.ts';

interface Networks {
  ensure(): Promise<void>;
  /** Removes the network once its last Pod is gone, because the engine has only a few address ranges. */
  removeWhenEmpty(): Promise<void>;
}

/** The name of the Docker network that nodes with this cluster label share. */
export const dockerNetworkName = (clusterLabel: string): string => `kontiki-${clusterLabel}`;

export function createDockerNetworks(options: {
  engine: DockerEngine;
  clusterLabel: string;
  /** Returns any image that is present, for the lock container. */
  image: () => Promise<string>;
  log: Log;
}): Networks {
  const { engine, clusterLabel, image, log } = options;
  const name = dockerNetworkName(clusterLabel);
  const wanted = { Name: name, Driver: 'bridge', CheckDuplicate: true, Labels: { 'kontiki.cluster': clusterLabel } };
  const inspectNetwork = (): Promise<object | undefined> =>
    callDockerOrDefault(
      engine,
      `network ${name}`,
      engine.calls.getNetwork(name).inspect() as Promise<object>,
      undefined,
    );
  return {
    async ensure() {
      await runOnceWithDockerLock(engine, log, {
        name: `${name}-network`,
        image,
        done: inspectNetwork,
        work: async () => void (await callDockerEngine(engine, `network ${name}`, engine.calls.createNetwork(wanted))),
      });
    },
    async removeWhenEmpty() {
      const filters = { network: [name] };
      const users = await callDockerEngine(engine, 'list', engine.calls.listContainers({ all: true, filters }));
      if (users.length > 0) return;
      try {
        await engine.calls.getNetwork(name).remove();
      } catch (error) {
        // The network is already removed, or a new Pod has joined it in the meantime.
        if (dockerErrorStatus(error) === undefined) throw dockerEngineError(engine, error, `network ${name}`);
      }
    },
  };
}
