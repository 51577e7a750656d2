/** The list of all scenarios, and the function that runs one. */
import { deployments } from './cases/deployments.ts';
import { jobs } from './cases/jobs.ts';
import { nodes } from './cases/nodes.ts';
import { owners } from './cases/owners.ts';
import { scheduler } from './cases/scheduler.ts';
import { services } from './cases/services.ts';
import { statefulSets } from './cases/stateful-sets.ts';
import { volumes } from './cases/volumes.ts';
import { API_VERSIONS, pathOf, type Cluster } from './cluster.ts';
import { lineOf } from './differences.ts';
import { definition, exists, object } from './make.ts';
import { SimulatedNodes } from './nodes.ts';
import { Steps, type Stage, type Stories, type Story } from './steps.ts';

export const STORIES: Stories = {
  ...jobs,
  ...nodes,
  ...owners,
  ...deployments,
  ...scheduler,
  ...services,
  ...statefulSets,
  ...volumes,
};

/** Defines the custom kind Widget and starts watching all kinds. */
export async function prepare(cluster: Cluster): Promise<void> {
  const scale = { specReplicasPath: '.spec.replicas', statusReplicasPath: '.status.replicas' };
  const widgets = definition('Widget', 'stories.example', { subresources: { status: {}, scale } });
  await cluster.send('POST', pathOf(widgets.kind), widgets);
  for (let tries = 0; tries < 120 && (await cluster.send('GET', pathOf('Widget'))).code !== 200; tries += 1)
    await cluster.time.sleep(250);
  const kinds = Object.keys(API_VERSIONS).filter((kind) => kind !== 'Lease');
  await Promise.all(kinds.map((kind) => cluster.follow(kind)));
}

/** Adds a cordoned node that matches Kontiki's own node, because the scheduler's messages count all nodes. */
export const addIdleNode = (cluster: Cluster, name: string): Promise<void> =>
  new SimulatedNodes(cluster).add(name, {
    labels: { story: 'none', 'node-role.kubernetes.io/control-plane': '' },
    spec: { unschedulable: true },
  });

export async function playStory(name: string, story: Story, stage: Stage): Promise<Steps> {
  const steps = new Steps(name, story, stage);
  await steps.create(object('Namespace', '~'));
  await steps.until('ServiceAccount/default', exists);
  for (const [letter, node] of Object.entries(story.nodes ?? { a: {} })) await steps.addNode(letter, node);
  await story.play(steps);
  await steps.lookAtEvents();
  return steps;
}

export const reportOf = ({ found }: Steps): string[] => found.map((one) => `[${one.look}] ${lineOf(one)}`);
