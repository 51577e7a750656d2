/** A story as the workload of a measurement. */
import test from 'ava';
import { findUnconverged } from '#src/lab/story/convergence.ts';
import { playTrial } from './play.ts';

const SETUP = `setup:
  - apiVersion: apps/v1
    kind: Deployment
    metadata: { name: web }
    spec:
      selector: { matchLabels: { app: web } }
      template: { metadata: { labels: { app: web } }, spec: { containers: [{ name: web, image: kontiki/demo }] } }`;
const play = async (text: string) =>
  (await playTrial(`tier: nodes\nleader: n1\nnetwork: { delay: 10ms }\nduration: 5s\n${text}`))[0]!;

test.serial('a step takes as long as the same change of the built-in Deployment, and a wait can end it', async (t) => {
  const [startMs = 0] = (await play('pods: { replicas: 1, starts: 1 }')).samples['podStartMs']!;
  const { samples, values, why } = await play(`${SETUP}
story:
  - { scale: deploy/web, replicas: 2 }
  - { delete: Pod }
  - { scale: deploy/web, replicas: 3 }
  - { wait: deploy/web, until: { spec: { replicas: 3 } } }
  - { sleep: 1m }`);
  const [scaledMs = 0, replacedMs = 0, writtenMs = 0] = samples['stepMs'] ?? [];
  t.is(values['unfinishedSteps'], 1, why.join());
  t.true(Math.abs(scaledMs - startMs) < 0.2 * startMs, `${scaledMs} and ${startMs}`);
  t.true(replacedMs > startMs / 2 && writtenMs > 20 && writtenMs < 60, `${replacedMs}, ${writtenMs}`);
});

test.serial("a step is seen to finish while the client's server has no power", async (t) => {
  const { values } = await play(
    `${SETUP}\nagents: 1\nload: { via: n2 }\nstory: [{ scale: deploy/web, replicas: 2 }]\nfaults: [{ at: 120ms, power: n2, for: 9s }]`,
  );
  t.is(values['unfinishedSteps'], 0);
});

test.serial('a step that the API refuses is a mistake', async (t) => {
  const { isMistake, why } = await play('members: 1\nstory: [{ scale: deploy/absent, replicas: 2 }]');
  t.true(isMistake);
  t.regex(why.join(), /^step 1 .* 404/);
});

test('a ReplicationController has converged only when its Pods run', (t) => {
  const metadata = { name: 'a', namespace: 'default', generation: 1 };
  const status = { observedGeneration: 1, replicas: 1, availableReplicas: 1 };
  const controller = { kind: 'ReplicationController', metadata, spec: { replicas: 1, selector: { app: 'a' } }, status };
  const podOf = (app: string) => ({
    kind: 'Pod',
    metadata: { ...metadata, labels: { app } },
    status: { phase: 'Running', conditions: [{ type: 'Ready', status: 'True' }] },
  });
  t.is(findUnconverged([controller, podOf('other')]), controller);
  t.is(findUnconverged([controller, podOf('a')]), undefined);
});
