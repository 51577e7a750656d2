/**
 * The cluster for a story on real server processes. Its worker nodes are fakes that run no containers, so that any
 * image will do, unless `pods` is `real`.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { type ActorStory, neverBecomesReady, storyNodeName } from '#src/search/model-checker/story.ts';
import { manifestsOfStory } from '#src/sim/story/steps.ts';
import type { StoryNodes } from './on-nodes.ts';
import { FakeNodes, isDueToSucceed } from './pretended-nodes.ts';
import { provisionVolumes, taintServers } from './worker-nodes.ts';

const RESTART_MS = 1000;
/** As a simulated machine has. */
const CAPACITY = { cpu: '8', memory: '16Gi' };

export function storyNodesOnServers({ api, time, faults }: Omit<StoryNodes, 'prepare'>, story: ActorStory): StoryNodes {
  const prepare: StoryNodes['prepare'] = async (cluster, failed) => {
    const nodes = new FakeNodes(cluster, failed);
    const models = [];
    if (story.pods !== 'real') {
      await taintServers(cluster, faults.nodes);
      for (let at = 0; at < story.nodes; at += 1) await nodes.add(storyNodeName(at), { capacity: CAPACITY });
      models.push(...FakeNodes.models, provisionVolumes(cluster, failed, manifestsOfStory(story)));
    }
    nodes.behavior.rule = (pod) => {
      if (neverBecomesReady(story, pod.spec)) return 'unready';
      return isDueToSucceed(pod) ? 'exit:0' : 'ready';
    };
    const crash = async ({ metadata: { uid = '' }, spec, status }: Pod): Promise<void> => {
      const restarts = status?.containerStatuses?.[0]?.restartCount ?? 0;
      nodes.states.set(uid, spec?.restartPolicy === 'Never' ? 'exit:1' : `restarts:${restarts}`);
      nodes.tendAll();
      await time.sleep(RESTART_MS);
      nodes.states.delete(uid);
      nodes.tendAll();
    };
    return { models, loseNode: (name) => nodes.silence(name), crashContainer: (pod) => void crash(pod).catch(failed) };
  };
  return { api, time, faults, prepare };
}
