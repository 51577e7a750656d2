/** Executes a story's steps, such as `apply` and `wait`, through the API of a simulated or real cluster. */
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { computeApplyPatch } from '#src/api/patch/apply-patch.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { describeStuckDrain, evictionOf, type EvictionRefusal, isDrainedFrom } from '#src/sim/story/drain.ts';
import {
  awaitsDeletion,
  CASCADES,
  containsFields,
  patchOfStep,
  type StepOf,
  type StepTarget,
  type StoryStep,
  whatWaitLacks,
  manifestsOfStory,
  manifestWithNulls,
} from '#src/sim/story/steps.ts';
import { discoveredObjectPath, type ResourceDiscovery } from './discovery.ts';
import { serverSideApplyRequest, STRICT_VALIDATION_QUERY } from './manifests.ts';
import type { ObservedCluster } from './observed.ts';
import type { ObservedObject } from './pretended-nodes.ts';

const POLL_MS = 100;
const EVICTION_RETRY_MS = 500;
const WAIT_MS = 60_000;
const ADVANCING_MS_MAX = 3_600_000;
const QUERY = `fieldManager=story&${STRICT_VALIDATION_QUERY}`;
const CONTENT_TYPES = {
  merge: 'application/merge-patch+json',
  strategic: 'application/strategic-merge-patch+json',
  json: 'application/json-patch+json',
};

export interface StoryPlayerParts {
  discovery: ResourceDiscovery;
  /** Called before a kind is used, for a cluster that does not watch all kinds. */
  follow?: (kind: string, apiVersion?: string) => Promise<void>;
  /** Returns the time of a `wait` without `timeout`, from the last change of any object. */
  patienceMs?: () => number;
  /** The engines that take the steps `lose`, `load` and `pods` have these. */
  setLoad?: (step: StepOf<'load'>) => void;
  loseNode?: (name: string) => void;
  setPodState?: (uid: string, state: string) => void;
}

export class StoryPlayer {
  readonly #cluster: ObservedCluster;
  readonly #parts: StoryPlayerParts;
  /** By an object's path: its last manifest, and the versions that steps have found. */
  readonly #applied = new Map<string, KubeObject>();
  readonly #versions = new Map<string, KubeObject[]>();

  constructor(cluster: ObservedCluster, parts: StoryPlayerParts) {
    this.#cluster = cluster;
    this.#parts = parts;
  }

  /** @throws LAB_STORY, and LAB_WAIT for a `wait` or `drain` in vain. Their messages begin with `place`. */
  async take(step: StoryStep, place: string): Promise<void> {
    try {
      await this.#take(step);
    } catch (error) {
      const isOfStep = isKontikiError(error) && ['LAB_STORY', 'LAB_WAIT'].includes(error.code);
      throw isOfStep ? new KontikiError(error.code, `${place}: ${error.message}`, 'never') : error;
    }
  }

  /** Creates the namespaces that the manifests are in, as the exhaustive search does. */
  async createNamespacesOf(story: Parameters<typeof manifestsOfStory>[0]): Promise<void> {
    // If this is refused, so is the first object in it, with the reason.
    for (const name of new Set(manifestsOfStory(story).flatMap(({ metadata }) => metadata?.namespace ?? [])))
      await this.#cluster.send('POST', '/api/v1/namespaces', { metadata: { name } });
  }

  async #take(step: StoryStep): Promise<void> {
    switch (step.do) {
      case 'apply':
        for (const object of step.objects) await this.#apply(manifestWithNulls([step], object), step);
        return;
      case 'delete':
        for (const path of await this.#paths(step))
          await this.#ask('DELETE', path, { propagationPolicy: CASCADES[step.cascade ?? 'background'] });
        return;
      case 'lose':
        return this.#parts.loseNode!(step.target.split('/')[1]!);
      case 'drain':
        return this.#drain(step);
      case 'load':
        await this.#require(step);
        return this.#parts.setLoad!(step);
      case 'pods':
        for (const pod of await this.#require(step)) this.#parts.setPodState!(pod.metadata.uid, step.state);
        return;
      case 'wait':
        return this.#wait(step);
      case 'sleep':
        return this.#cluster.time.sleep(step.ms);
      default:
        for (const path of await this.#paths(step)) await this.#patch(path, step);
    }
  }

  async #apply(object: KubeObject, { isServerSide }: StepOf<'apply'>): Promise<void> {
    await this.#parts.follow?.(object.kind ?? '', object.apiVersion);
    const resource = await this.#parts.discovery.find(this.#cluster, object.kind ?? '', object.apiVersion);
    const path = discoveredObjectPath(resource, object.metadata?.namespace ?? 'default', object.metadata?.name ?? '');
    const { type, body } = computeApplyPatch(this.#applied.get(path), object);
    this.#applied.set(path, object);
    if (isServerSide)
      return this.#remember(path, await this.#ask(...serverSideApplyRequest(object, resource, 'story')));
    const patch = () => this.#cluster.send('PATCH', `${path}?${QUERY}`, body, CONTENT_TYPES[type]);
    let answer = await patch();
    if (answer.code === 404)
      answer = await this.#cluster.send('POST', `${path.slice(0, path.lastIndexOf('/'))}?${QUERY}`, object);
    // A controller has created it meanwhile, or a first attempt whose answer was lost.
    if (answer.code === 409) answer = await patch();
    this.#remember(path, objectOf(answer));
  }

  async #patch(path: string, step: StepOf<'patch' | 'scale' | 'image' | 'undo' | 'drain'>): Promise<void> {
    if (step.do === 'image' || step.do === 'undo') this.#remember(path, await this.#ask('GET', path));
    const { type, body } = patchOfStep(step, this.#versions.get(path) ?? []);
    const subresource = step.do === 'scale' ? 'scale' : step.do === 'patch' ? step.subresource : undefined;
    const whole = subresource === undefined ? path : `${path}/${subresource}`;
    this.#remember(path, await this.#ask('PATCH', `${whole}?${STRICT_VALIDATION_QUERY}`, body, CONTENT_TYPES[type]));
  }

  async #drain(step: StepOf<'drain'>): Promise<void> {
    const { time } = this.#cluster;
    const node = step.target.split('/')[1]!;
    for (const path of await this.#paths(step)) await this.#patch(path, step);
    const list = async (): Promise<Pod[]> =>
      ((await this.#ask('GET', `/api/v1/pods?fieldSelector=spec.nodeName%3D${node}`)) as { items: Pod[] }).items;
    let left = (await list()).filter((pod) => isDrainedFrom(pod, node));
    const uids = new Set(left.map(({ metadata }) => metadata.uid));
    const beganMs = time.nowMs();
    while (left.length > 0) {
      let lack = describeStuckDrain(left[0]!, undefined);
      for (const pod of left.filter(({ metadata }) => metadata.deletionTimestamp === undefined)) {
        const path = `/api/v1/namespaces/${pod.metadata.namespace}/pods/${pod.metadata.name}/eviction`;
        const { code, body } = await this.#cluster.send('POST', path, evictionOf(pod));
        if (code >= 300) lack = describeStuckDrain(pod, body as EvictionRefusal);
      }
      const patienceMs = this.#parts.patienceMs?.() ?? WAIT_MS;
      if (time.nowMs() > this.#lastProgressMs(beganMs) + patienceMs)
        throw new KontikiError('LAB_WAIT', `${lack} after ${patienceMs / 1000}s`, 'never');
      await time.sleep(EVICTION_RETRY_MS);
      left = (await list()).filter(({ metadata }) => uids.has(metadata.uid));
    }
  }

  #lastProgressMs(beganMs: number): number {
    return Math.min(Math.max(beganMs, this.#cluster.changedAtMs), beganMs + ADVANCING_MS_MAX);
  }

  #remember(path: string, version: KubeObject): void {
    this.#versions.getOrInsert(path, []).push(version);
  }

  async #wait(step: StepOf<'wait'>): Promise<void> {
    const { time, listeners } = this.#cluster;
    const patienceMs = step.timeoutMs === undefined ? this.#parts.patienceMs?.() : undefined;
    const { timeoutMs = patienceMs ?? WAIT_MS } = step;
    const beganMs = time.nowMs();
    const sinceMs = (): number => (patienceMs === undefined ? beganMs : this.#lastProgressMs(beganMs));
    const select = await this.selectorOf(step);
    // The watch may not have brought the story's last write yet.
    const written = new Map(
      this.#versions.values().map((all) => [all.at(-1)?.metadata?.uid, Number(all.at(-1)?.metadata?.resourceVersion)]),
    );
    const isOld = ({ metadata }: ObservedObject): boolean =>
      Number(metadata.resourceVersion) < (written.get(metadata.uid) ?? 0);
    const lackNow = (): string | undefined =>
      select().some(isOld) ? `${step.target} is not seen` : whatWaitLacks(step, select());
    let lack = lackNow();
    // It looks at each change, because a state may last for less than a poll.
    const look = (): void => void (lack &&= lackNow());
    listeners.add(look);
    for (; time.nowMs() <= sinceMs() + timeoutMs; await time.sleep(POLL_MS)) if (lack === undefined) break;
    listeners.delete(look);
    if (lack !== undefined) throw new KontikiError('LAB_WAIT', `${lack} after ${timeoutMs / 1000}s`, 'never');
  }

  /** Returns a function that lists the objects which a step means at that moment. @throws LAB_STORY. */
  async selectorOf(step: StepTarget): Promise<() => ObservedObject[]> {
    const isMeant = await this.#matcherOf(step);
    return () => [...this.#cluster.objects.values()].filter(isMeant);
  }

  /** True if the run has had an object that the step means, now or earlier. */
  async hasSeenTargetOf(step: StepTarget): Promise<boolean> {
    const isMeant = await this.#matcherOf(step);
    // The watch may not have brought the story's own writes yet.
    return [...this.#cluster.everSeen.values(), ...[...this.#versions.values()].flat()].some(isMeant);
  }

  /** What a controller creates and deletes would be gone unseen, if its kind were followed only from the `wait` on. */
  async followAwaitedDeletions(steps: readonly StoryStep[]): Promise<void> {
    for (const { target } of steps.filter(awaitsDeletion)) {
      const [word = ''] = target.split('/');
      // A custom kind is not defined yet. It is followed from the step that applies an object of it.
      if (BUILT_IN_KINDS.some(({ kind }) => kind === word)) await this.#parts.follow?.(word);
    }
  }

  async #matcherOf({
    target,
    namespace = 'default',
    selector = {},
  }: StepTarget): Promise<(one: KubeObject) => boolean> {
    const [word = '', name] = target.split('/');
    await this.#parts.follow?.(word);
    const resource = await this.#parts.discovery.find(this.#cluster, word);
    return ({ kind, metadata }) =>
      kind === resource.kind &&
      (!resource.namespaced || metadata?.namespace === namespace) &&
      (name === undefined || metadata?.name === name) &&
      containsFields(metadata?.labels ?? {}, selector);
  }

  async #require(step: StepTarget): Promise<ObservedObject[]> {
    const objects = (await this.selectorOf(step))();
    if (objects.length > 0) return objects;
    throw new KontikiError(
      'LAB_STORY',
      `no ${step.target} matches in the namespace ${step.namespace ?? 'default'}`,
      'never',
    );
  }

  async #paths(step: StepTarget): Promise<string[]> {
    const [kind = '', name] = step.target.split('/');
    // A custom kind may have the name of a built-in one. Only its group is taken, since patches are in the preferred version.
    const applied = this.#applied.values().filter((one) => one.kind === kind);
    const own = applied.find(({ metadata }) => name === undefined || metadata?.name === name);
    const group = own?.apiVersion?.split('/').at(-2);
    const resource = await this.#parts.discovery.find(this.#cluster, group === undefined ? kind : `${kind}.${group}`);
    const names = name === undefined ? (await this.#require(step)).map(({ metadata }) => metadata.name) : [name];
    return names.map((one) => discoveredObjectPath(resource, step.namespace ?? 'default', one));
  }

  async #ask(...request: Parameters<ObservedCluster['send']>): Promise<KubeObject> {
    return objectOf(await this.#cluster.send(...request));
  }
}

function objectOf({ code, body }: { code: number; body: unknown }): KubeObject {
  if (code < 300) return body as KubeObject;
  throw new KontikiError('LAB_STORY', `the API answers ${code}: ${(body as { message?: string }).message}`, 'never');
}
