/** Stories whose Pods have rules or needs get the same verdict from the search and from simulated nodes. */
import test from 'ava';
import { fileWith, lab, removeFolder } from './play.ts';

test.after.always(removeFolder);

const TARGETS = { exhaustive: [], simulator: ['--target', 'simulator', '--seeds', '1'] };
const labels = { app: 'web' };
const podSpec = (spec: object = {}, container: object = {}) => ({
  containers: [{ name: 'app', image: 'app:1', ...container }],
  ...spec,
});
const deployment = (spec: object, replicas = 1) => ({
  apiVersion: 'apps/v1',
  kind: 'Deployment',
  metadata: { name: 'web' },
  spec: { replicas, selector: { matchLabels: labels }, template: { metadata: { labels }, spec } },
});
const NEEDS_SECRET = podSpec({}, { envFrom: [{ secretRef: { name: 'key' } }] });
const SECRET = { apiVersion: 'v1', kind: 'Secret', metadata: { name: 'key' } };
const SPREAD = {
  maxSkew: 1,
  topologyKey: 'kubernetes.io/hostname',
  whenUnsatisfiable: 'DoNotSchedule',
  labelSelector: { matchLabels: labels },
};
const TOLERATES_ALL = deployment(podSpec({ tolerations: [{ operator: 'Exists', effect: 'NoSchedule' }] }));
const play = async (story: object, flags: string[]): Promise<string> =>
  (await lab('run', fileWith({ exhaustive: { lag: 0 }, ...story }), ...flags)).text;

const STORIES: [title: string, story: object, verdict: RegExp][] = [
  [
    'Pods that are spread over the nodes pass',
    {
      setup: deployment(podSpec({ topologySpreadConstraints: [SPREAD] }), 2),
      story: [{ scale: 'deploy/web', replicas: 3 }],
    },
    /^✔/,
  ],
  [
    'a request of ephemeral storage passes',
    { story: [{ apply: deployment(podSpec({}, { resources: { requests: { 'ephemeral-storage': '50Mi' } } })) }] },
    /^✔/,
  ],
  ['a Secret may come after its workload', { story: [{ apply: deployment(NEEDS_SECRET) }, { apply: SECRET }] }, /^✔/],
  [
    'a Secret may come after a workload of the setup',
    { setup: deployment(NEEDS_SECRET), story: [{ apply: SECRET }, { image: 'deploy/web', to: 'app:2' }] },
    /^✔/,
  ],
  [
    'a Pod without a controller must start',
    { story: [{ apply: { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'a' }, spec: NEEDS_SECRET } }] },
    /^✘ .*converges: Pod\/a has not started/,
  ],
];

for (const [target, flags] of Object.entries(TARGETS))
  for (const [title, story, verdict] of STORIES)
    test.serial(`${target}: ${title}`, async (t) => t.regex(await play(story, flags), verdict));

test.serial('a toleration of NoSchedule does not delay an eviction', async (t) =>
  t.regex(await play({ setup: TOLERATES_ALL, story: [{ lose: 'Node/node-1' }] }, []), /^✔/),
);

test.serial('whole nodes refuse Pods that could run on the servers', async (t) =>
  t.regex(
    await play({ story: [{ apply: TOLERATES_ALL }] }, TARGETS.simulator),
    /Deployment\/web tolerates every taint/,
  ),
);
