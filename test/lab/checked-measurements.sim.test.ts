/** Every measurement on whole nodes has the controllers' checks, and a value for each Pod and each step. */
import test from 'ava';
import { formatAnswer } from '#src/lab/measurement/answer.ts';
import { ExperimentCampaign } from '#src/lab/measurement/campaign.ts';
import { ExperimentRunner } from '#src/lab/real/simulation/player.ts';
import { playTrial, readTrial } from './play.ts';

const EAGER = 'tier: nodes\nmembers: 1\nduration: 1s\nlifecycle: ../../test/lab/rules/eager-rollout.ts\n';
const deployment = (spec = ''): string => `setup:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web }
    spec:
      replicas: 3
      selector: { matchLabels: { app: web } }
      template: { metadata: { labels: { app: web } }, spec: { ${spec} containers: [{ name: web, image: 'web:1' }] } }\n`;
const FINDING = { ending: 'unsafe', cause: 'maxUnavailable of Deployment/web' };

test.serial(
  'a controller that breaks maxUnavailable has no figure, with pods and with a story, unless that is waived',
  async (t) => {
    const pods = `${EAGER}pods: { replicas: 3, rollouts: 1 }`;
    t.like((await playTrial(pods))[0], FINDING);
    t.like((await playTrial(`${EAGER}${deployment()}story: [{ image: Deployment/web, to: 'web:2' }]`))[0], FINDING);
    const [waived] = await playTrial(`${pods}\nwaive: [maxUnavailable]`);
    t.deepEqual([waived!.ending, waived!.samples['rolloutMs']!.length], ['measured', 1]);
  },
);

test.serial('a changed controller gets a rollout under random faults, also if the measurement has none', async (t) => {
  const first = new ExperimentCampaign(readTrial(`${EAGER}pods: { starts: 1 }`)).next()!;
  t.like(await new ExperimentRunner().play(first), { ...FINDING, isHunt: true });
});

test.serial('a start is seen to finish after every member has once been without power', async (t) => {
  const faults = [1, 2, 3].map((at) => `{ at: ${2 * at - 2}s, power: n${at}, for: 500ms }`).join(', ');
  const story = 'story: [{ sleep: 7s }, { scale: Deployment/web, replicas: 4 }]';
  const [run] = await playTrial(`tier: nodes\nduration: 8s\n${deployment()}${story}\nfaults: [${faults}]`);
  t.deepEqual([run!.ending, run!.values['unfinishedSteps']], ['measured', 0]);
});

test.serial('each Pod of a burst has its own time, and the burst ends after the last', async (t) => {
  const [run] = await playTrial(
    'tier: nodes\nwork: fitted\npods: { replicas: 1, cpu: 10, starts: 1, burst: 20 }\nduration: 1s',
  );
  const { podStartMs = [], burstMs = [] } = run!.samples;
  t.is(podStartMs.length, 20);
  t.true(Math.min(...podStartMs) < Math.max(...podStartMs) && Math.max(...podStartMs) <= burstMs[0]!);
});

test.serial('the answer has the time of each step, and no mean over them', async (t) => {
  const steps = "[{ scale: Deployment/web, replicas: 4 }, { sleep: 1s }, { image: Deployment/web, to: 'web:2' }]";
  const file = `tier: nodes\nmembers: 1\nduration: 1s\n${deployment()}story: ${steps}\nmeasures: [stepMs]`;
  const outcomes = await playTrial(file);
  const answer = formatAnswer({ experiment: readTrial(file), outcomes, version: '', tookMs: 0, cases: {} });
  t.deepEqual(
    answer.filter((line) => line.startsWith('Duration')),
    ['Duration of step 1, scale Deployment/web, mean:', 'Duration of step 3, image Deployment/web, mean:'],
  );
  t.is(outcomes[0]!.samples['podReadyMs']!.length, 1 + 4);
});

test.serial('a place is the zone of its nodes', async (t) => {
  const [run] = await playTrial(`tier: nodes
agents: 2
places: { home: n1 n2 n3 a1, far away: a2 }
network: { betweenPlaces: 1ms }
duration: 1s
${deployment('nodeSelector: { topology.kubernetes.io/zone: far-away },')}
story: [{ wait: Pod, until: { spec: { nodeName: a2 } } }]`);
  t.deepEqual([run!.ending, run!.values['unfinishedSteps']], ['measured', 0], run!.why.join());
});
