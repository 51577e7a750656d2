/** Builds the scenario of an experiment's file: its setup, its fake nodes, and its steps as API requests. */
import type { KubeObject } from '#src/api/object.ts';
import { assertUnreachable, Fault, isFault } from '#src/base/fault.ts';
import { discoveredObjectPath, ResourceDiscovery } from '#src/lab/story/discovery.ts';
import type {
  ControllerExperiment,
  ControllerScenarioStep,
  ControllerVariant,
  ScenarioObjectSelector,
} from './experiment.ts';
import { serverSideApplyRequest, STRICT_VALIDATION_QUERY } from '#src/lab/story/manifests.ts';
import type { ObservedCluster } from '#src/lab/story/observed.ts';
import { FakeNodes, type ObservedObject } from '#src/lab/story/pretended-nodes.ts';
import type { ControllerScenario, ControllerScenarioContext } from './run.ts';

const POLL_MS = 100;
/** The cluster's own controllers have done their part of the setup when nothing has changed for this long. */
const SETUP_QUIET_MS = 500;
const SETUP_MS_MAX = 60_000;
const MERGE = 'application/merge-patch+json';
const PROPAGATION = { background: 'Background', foreground: 'Foreground', orphan: 'Orphan' };

export function buildControllerScenario(
  experiment: ControllerExperiment,
  { controller }: ControllerVariant,
): ControllerScenario {
  const discovery = new ResourceDiscovery();
  const players = new WeakMap<ControllerScenarioContext, Player>();
  // Identifies the controller's own Deployment, which the stage runs itself.
  const isController = ({ kind, metadata }: KubeObject): boolean =>
    controller.type === 'deployment' &&
    kind === 'Deployment' &&
    metadata?.name === controller.name &&
    (metadata.namespace ?? 'default') === controller.namespace;
  return {
    async prepare(scene) {
      const { cluster, failed } = scene;
      const nodes = new FakeNodes(cluster, failed);
      const player = new Player(cluster, { discovery, nodes });
      players.set(scene, player);
      if (experiment.pods === 'pretended') await nodes.addNumbered(experiment.nodes);
      await within(
        'setup',
        player.take({ type: 'apply', objects: experiment.setup.filter((one) => !isController(one)) }),
      );
      await cluster.quiet(SETUP_QUIET_MS, SETUP_MS_MAX);
    },
    async play(scene) {
      for (const [at, step] of experiment.story.entries()) {
        await within(`step ${at + 1} (${titleOf(step)})`, players.get(scene)!.take(step));
        await scene.endStep(titleOf(step));
      }
    },
  };
}

async function within(place: string, work: Promise<void>): Promise<void> {
  try {
    await work;
  } catch (error) {
    throw isFault(error, 'LAB_STORY') ? new Fault('LAB_STORY', `${place}: ${error.message}`, 'never') : error;
  }
}

function titleOf(step: ControllerScenarioStep): string {
  if (step.type === 'sleep') return `sleep ${step.ms / 1000}s`;
  if (step.type !== 'apply') return `${step.type} ${selectionText(step.target)}`;
  const [first, ...others] = step.objects;
  return `apply ${first?.kind}/${first?.metadata?.name}${others.length > 0 ? ` and ${others.length} more` : ''}`;
}

const selectionText = ({ kind, name }: ScenarioObjectSelector): string =>
  name === undefined ? kind : `${kind}/${name}`;

class Player {
  readonly #cluster: ObservedCluster;
  readonly #discovery: ResourceDiscovery;
  readonly #nodes: FakeNodes;

  constructor(cluster: ObservedCluster, { discovery, nodes }: { discovery: ResourceDiscovery; nodes: FakeNodes }) {
    this.#cluster = cluster;
    this.#discovery = discovery;
    this.#nodes = nodes;
  }

  async take(step: ControllerScenarioStep): Promise<void> {
    switch (step.type) {
      case 'apply':
        for (const object of step.objects) await this.#apply(object);
        return;
      case 'patch':
        for (const path of await this.#paths(step.target)) {
          const whole = step.subresource ? `${path}/${step.subresource}` : path;
          await this.#ask('PATCH', `${whole}?${STRICT_VALIDATION_QUERY}`, step.patch, MERGE);
        }
        return;
      case 'scale':
        return this.take({
          type: 'patch',
          target: step.target,
          patch: { spec: { replicas: step.replicas } },
          subresource: 'scale',
        });
      case 'delete':
        for (const path of await this.#paths(step.target))
          await this.#ask('DELETE', path, { propagationPolicy: PROPAGATION[step.cascade] });
        return;
      case 'pods':
        for (const pod of await this.#require(step.target)) this.#nodes.states.set(pod.metadata.uid, step.state);
        return this.#nodes.tendAll();
      case 'wait':
        return this.#wait(step);
      case 'sleep':
        return this.#cluster.time.sleep(step.ms);
      default:
        assertUnreachable(step);
    }
  }

  async #apply(object: KubeObject): Promise<void> {
    const resource = await this.#discovery.find(this.#cluster, object.kind ?? '', object.apiVersion);
    await this.#ask(...serverSideApplyRequest(object, resource, 'story'));
  }

  async #wait({ target, until, timeoutMs }: Extract<ControllerScenarioStep, { type: 'wait' }>): Promise<void> {
    const { time } = this.#cluster;
    for (const endMs = time.nowMs() + timeoutMs; time.nowMs() <= endMs; await time.sleep(POLL_MS)) {
      const objects = await this.#select(target);
      if (until === 'deleted' ? objects.length === 0 : objects.some((object) => hasFields(object, until))) return;
    }
    const lack =
      (await this.#select(target)).length === 0 ? 'does not exist' : `does not have ${JSON.stringify(until)}`;
    const what = until === 'deleted' ? 'is not deleted' : lack;
    throw new Fault('LAB_STORY', `${selectionText(target)} ${what} after ${timeoutMs / 1000}s`, 'never');
  }

  async #select({ kind, namespace, name, selector = {} }: ScenarioObjectSelector): Promise<ObservedObject[]> {
    const resource = await this.#discovery.find(this.#cluster, kind);
    return [...this.#cluster.objects.values()].filter(
      (object) =>
        object.kind === resource.kind &&
        (!resource.namespaced || object.metadata.namespace === namespace) &&
        (name === undefined || object.metadata.name === name) &&
        hasFields(object.metadata.labels ?? {}, selector),
    );
  }

  async #require(target: ScenarioObjectSelector): Promise<ObservedObject[]> {
    const objects = await this.#select(target);
    if (objects.length > 0) return objects;
    throw new Fault('LAB_STORY', `no ${selectionText(target)} matches in the namespace ${target.namespace}`, 'never');
  }

  async #paths(target: ScenarioObjectSelector): Promise<string[]> {
    const resource = await this.#discovery.find(this.#cluster, target.kind);
    const names =
      target.name === undefined ? (await this.#require(target)).map(({ metadata }) => metadata.name) : [target.name];
    return names.map((name) => discoveredObjectPath(resource, target.namespace, name));
  }

  async #ask(...request: Parameters<ObservedCluster['send']>): Promise<void> {
    const { code, body } = await this.#cluster.send(...request);
    if (code >= 300)
      throw new Fault('LAB_STORY', `the API answers ${code}: ${(body as { message?: string }).message}`, 'never');
  }
}

/**
 * Returns true if `value` contains the fields of `wanted`. A list matches if each wanted item matches one of its items,
 * as in `conditions: [{type: Ready, status: "True"}]`.
 */
function hasFields(value: unknown, wanted: unknown): boolean {
  if (Array.isArray(wanted))
    return Array.isArray(value) && wanted.every((one) => value.some((item) => hasFields(item, one)));
  if (typeof wanted !== 'object' || wanted === null) return (value ?? null) === wanted;
  return Object.entries(wanted).every(([name, one]) =>
    hasFields((value as Record<string, unknown> | undefined)?.[name], one),
  );
}
