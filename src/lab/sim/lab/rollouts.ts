/** Rolls the Deployment of an experiment out again and again, and measures how long each rollout takes. */
import type { Deployment } from '#src/api/objects/workloads.ts';
import { SimApiClient } from '../api-client.ts';
import type { SimCluster } from '../cluster.ts';

/** The resolution of the measured times. */
const POLL_MS = 25;

export class RolloutMeter {
  /** The durations of the rollouts that have finished. */
  readonly finishedMs: number[] = [];
  readonly #cluster: SimCluster;
  readonly #path: string;

  /** `path` is the API path of the Deployment. */
  constructor(cluster: SimCluster, path: string) {
    this.#cluster = cluster;
    this.#path = path;
  }

  /** Performs `count` rollouts, each after the previous one has finished. The cluster must be up. */
  async play(count: number): Promise<void> {
    const { world } = this.#cluster;
    const client = new SimApiClient(this.#cluster, 'rollouts');
    for (let rollout = 1; rollout <= count; rollout += 1) {
      const beganMs = world.nowMs();
      const patch = { spec: { template: { metadata: { annotations: { rollout: String(rollout) } } } } };
      while ((await client.send('PATCH', this.#path, patch, 'application/merge-patch+json')).status !== 200)
        await this.#pause();
      while (!(await this.#isFinished(client, rollout))) await this.#pause();
      this.finishedMs.push(world.nowMs() - beganMs);
    }
  }

  /** Returns true if the rollout is complete, by the same rule as `kubectl rollout status`. */
  async #isFinished(client: SimApiClient, rollout: number): Promise<boolean> {
    const answer = await client.send('GET', this.#path);
    if (answer.status !== 200) return false;
    const { metadata, spec, status } = answer.body as Deployment;
    const isCurrent = spec?.template.metadata?.annotations?.['rollout'] === String(rollout);
    const counts = [status?.replicas, status?.updatedReplicas, status?.availableReplicas];
    return isCurrent && status?.observedGeneration === metadata.generation && counts.every((n) => n === spec.replicas);
  }

  #pause(): Promise<void> {
    return new Promise((resolve) => void this.#cluster.world.after(POLL_MS, resolve));
  }
}
