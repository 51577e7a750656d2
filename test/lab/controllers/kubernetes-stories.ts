/**
 * Adapts the scenarios that compare Kontiki with Kubernetes (test/kubernetes/stories) for use in controller
 * experiments.
 */
import type { ControllerScenario, ControllerScenarioContext } from '#src/lab/controllers/run.ts';
import { Cluster, pathOf, type Seen } from '#test/kubernetes/stories/cluster.ts';
import { definition, exists, object } from '#test/kubernetes/stories/make.ts';
import { Steps, type Story as Compared } from '#test/kubernetes/stories/steps.ts';

const NAMESPACE = 'story12345o';
const SCALE = { specReplicasPath: '.spec.replicas', statusReplicasPath: '.status.replicas' };

/**
 * Scenario steps that hand over to the experiment's checks wherever the scenario waits for the cluster or compares it.
 */
class JudgedSteps extends Steps {
  endStep: ControllerScenarioContext['endStep'] = () => Promise.resolve();

  override settle(): Promise<void> {
    return this.endStep('settle');
  }

  override look(title: string): Promise<void> {
    return this.endStep(title);
  }
}

export function storyFrom(name: string, story: Compared): ControllerScenario {
  return {
    async prepare({ cluster }) {
      if (!story.play.toString().includes('Widget')) return;
      const widgets = definition('Widget', 'stories.example', { subresources: { status: {}, scale: SCALE } });
      await cluster.send('POST', pathOf(widgets.kind), widgets);
    },
    async play(scene) {
      const steps = new JudgedSteps(
        name,
        { ...story, isUnobserved: true },
        { ours: clusterOf(scene), real: {}, namespace: NAMESPACE },
      );
      steps.endStep = (title) => scene.endStep(title);
      await steps.create(object('Namespace', '~'));
      await steps.until('ServiceAccount/default', exists);
      for (const [letter, node] of Object.entries(story.nodes ?? { a: {} })) await steps.addNode(letter, node);
      await steps.look('a namespace and nodes');
      await story.play(steps);
    },
  };
}

function clusterOf({ cluster: observed }: ControllerScenarioContext): Cluster {
  const lines = (): never => {
    throw new Error('the experiment watches');
  };
  const cluster = new Cluster('ours', { send: observed.send, lines, close: () => undefined }, observed.time);
  const see = (one: Seen, isGone = false): void => {
    if (isGone) cluster.objects.delete(one.metadata.uid);
    else cluster.objects.set(one.metadata.uid, one);
    for (const listener of cluster.listeners) listener(one, isGone);
  };
  for (const one of observed.objects.values()) see(one);
  observed.listeners.add(see);
  return cluster;
}
