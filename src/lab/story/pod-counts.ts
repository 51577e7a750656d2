/**
 * Counts Pods from watch events during a measured story: the fewest ready, the most at once, and all that were
 * created. Pure.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { isServingPod } from '#src/search/model-checker/guarantees.ts';

export class StoryPodCounts {
  /** By uid. Pods that are terminating or have finished are not live. */
  readonly #live = new Map<string, Pod>();
  readonly #ready = new Set<string>();
  readonly #known = new Set<string>();
  readonly #lostNodes: ReadonlySet<string | undefined>;
  #values: { fewestReadyPods: number; mostPods: number; createdPods: number } | undefined;

  /** The Pods of `lostNodes` are not ready, whatever their status still says. */
  constructor(lostNodes: ReadonlySet<string | undefined>) {
    this.#lostNodes = lostNodes;
  }

  begin(): void {
    this.#values = { fewestReadyPods: this.#ready.size, mostPods: this.#live.size, createdPods: 0 };
  }

  see(pod: Pod, isDeleted: boolean): void {
    const { uid = '', deletionTimestamp } = pod.metadata;
    const hasFinished = ['Succeeded', 'Failed'].includes(pod.status?.phase ?? '');
    if (isDeleted || hasFinished || deletionTimestamp !== undefined) this.#live.delete(uid);
    else this.#live.set(uid, pod);
    if (this.#live.has(uid) && isServingPod(pod) && !this.#lostNodes.has(pod.spec?.nodeName)) this.#ready.add(uid);
    else this.#ready.delete(uid);
    if (this.#values !== undefined && !this.#known.has(uid)) this.#values.createdPods += 1;
    this.#known.add(uid);
    this.#sample();
  }

  /** Call it when `lostNodes` has grown. */
  dropLostPods(): void {
    for (const [uid, pod] of this.#live) if (this.#lostNodes.has(pod.spec?.nodeName)) this.#ready.delete(uid);
    this.#sample();
  }

  values(): Record<string, number> {
    return { ...this.#values };
  }

  #sample(): void {
    if (this.#values === undefined) return;
    this.#values.fewestReadyPods = Math.min(this.#values.fewestReadyPods, this.#ready.size);
    this.#values.mostPods = Math.max(this.#values.mostPods, this.#live.size);
  }
}
