/**
 * Whole simulated nodes judge the scheduler and the kubelets of the search. Stories with drawn Pod fields are played on
 * both, and each state in which the nodes come to rest must be one in which the search does.
 */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { createPrng } from '#src/sim/random.ts';
import { fileWith, lab, removeFolder } from '#test/lab/story/play.ts';
import { isLong } from '#test/sim/seeds.ts';
import { workloadWith } from './support.ts';

test.after.always(removeFolder);

const HOST = 'kubernetes.io/hostname';
const labelSelector = { matchLabels: { app: 'web' } };
const required = { requiredDuringSchedulingIgnoredDuringExecution: [{ labelSelector, topologyKey: HOST }] };
const spread = { labelSelector, maxSkew: 1, topologyKey: HOST, whenUnsatisfiable: 'DoNotSchedule' };
const FIELDS: Record<string, { pod?: object; container?: object }> = {
  'anti-affinity': { pod: { affinity: { podAntiAffinity: required } } },
  'a missing Secret': { container: { envFrom: [{ secretRef: { name: 'none' } }] } },
  'a hostPort': { container: { ports: [{ containerPort: 80, hostPort: 8000 }] } },
  'a nodeSelector': { pod: { nodeSelector: { [HOST]: 'node-2', 'kubernetes.io/arch': 'amd64' } } },
  'large requests': { container: { resources: { requests: { cpu: '5' } } } },
  'a readiness gate': { pod: { readinessGates: [{ conditionType: 'mine' }] } },
  affinity: { pod: { affinity: { podAffinity: required } } },
  'topology spread': { pod: { topologySpreadConstraints: [{ ...spread, nodeTaintsPolicy: 'Honor' }] } },
};

/** Returns the Pods of each state at rest. */
async function endsOf(story: object, ...flags: string[]): Promise<Set<string>> {
  const log = fileWith('', 'txt');
  const invariants = fileWith(
    `import { appendFileSync } from 'node:fs';
    const isReady = ({ status }) => status.conditions?.some((one) => one.type === 'Ready' && one.status === 'True') === true;
    const tell = (pod) => [pod.metadata.name, pod.spec.containers[0].image, pod.spec.nodeName, isReady(pod)].join(' ');
    export default {
      note({ pods, isQuiet }) {
        if (isQuiet) appendFileSync(${JSON.stringify(log)}, pods.map(tell).sort().join(', ') + '\\n');
        return true;
      },
    };`,
    'mjs',
  );
  const { code, text } = await lab('run', fileWith({ ...story, invariants, waive: ['converges'] }), ...flags);
  if (code !== 0) throw new Error(text);
  return new Set(readFileSync(log, 'utf8').split('\n').filter(Boolean));
}

for (let seed = 0; seed < (isLong ? 8 : 2); seed += 1) {
  const prng = createPrng(seed);
  const [name, fields] = Object.entries(FIELDS)[seed]!;
  const effect = ['NoSchedule', 'PreferNoSchedule', 'NoExecute'][prng.below(3)];
  const taint = { patch: `Node/node-${1 + prng.below(2)}`, with: { spec: { taints: [{ key: 'a', effect }] } } };
  const spec = { replicas: 2, podManagementPolicy: 'Parallel' };
  const steps: object[] = [{ apply: workloadWith({ kind: 'StatefulSet', spec, ...fields }) }];
  steps.splice(prng.below(2), 0, taint);
  test.serial(`whole nodes rest only where the search does: ${name} and ${effect}, seed ${seed}`, async (t) => {
    t.timeout(300_000);
    const story = { story: steps, exhaustive: { lag: 0 } };
    const searched = await endsOf(story);
    const played = [...(await endsOf(story, '--target', 'simulator', '--seeds', '1'))];
    t.true(played.length > 0);
    t.deepEqual(
      played.filter((end) => !searched.has(end)),
      [],
      `the search has ${[...searched].join('; ')}`,
    );
  });
}
