/**
 * Property tests from fixed seeds: the scheduler's cached and incrementally updated state must always equal a fresh
 * computation.
 */
import test from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { PodAffinityTerm } from '#src/api/objects/placement.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { schedulePodGroup } from '#actors/scheduler/decide.ts';
import { explainPodPlacement } from '#actors/scheduler/explain.ts';
import { FeasibleNodeSearchState } from '#actors/scheduler/node-result-cache.ts';
import { findBestNode } from '#actors/scheduler/place.ts';
import { buildPodInfo } from '#actors/scheduler/pod-info.ts';
import type { PreemptionVictim } from '#actors/scheduler/preemption.ts';
import { profileOf } from '#actors/scheduler/profiles.ts';
import { SchedulerSnapshot } from '#actors/scheduler/snapshot.ts';
import { createPrng, type Prng } from '#src/sim/random.ts';
import { isLong, seedsOf } from '#test/sim/seeds.ts';

const SEEDS = isLong ? seedsOf(1) : 12;
const STEPS = 120;
const profile = profileOf(undefined);
if (profile === undefined) throw new Error('no default profile');

const pick = <T>(random: Prng, choices: readonly T[]): T => choices[random.below(choices.length)] as T;
const hostname = 'kubernetes.io/hostname';

function randomNode(random: Prng, name: string): Node {
  const labels: Record<string, string> = { [hostname]: name, disk: pick(random, ['ssd', 'tape']) };
  if (random.chance(0.8)) labels['zone'] = pick(random, ['1', '2', '3']);
  const effect = pick(random, ['NoSchedule', 'PreferNoSchedule']);
  const taints = random.chance(0.2) ? [{ key: 'k', value: 'v', effect }] : [];
  const allocatable = { cpu: pick(random, ['1', '4']), memory: '8Gi', pods: pick(random, ['3', '110']) };
  return { metadata: { name, labels }, spec: { taints, unschedulable: random.chance(0.1) }, status: { allocatable } };
}

function randomPod(random: Prng, name: string): Pod {
  const selector = () => ({ matchLabels: { app: pick(random, ['a', 'b']) } });
  const topologyKey = () => pick(random, [hostname, 'zone']);
  const term = (): PodAffinityTerm => ({ labelSelector: selector(), topologyKey: topologyKey() });
  const hard = (chance: number) =>
    random.chance(chance) ? { requiredDuringSchedulingIgnoredDuringExecution: [term()] } : {};
  const soft = () =>
    random.chance(0.2)
      ? { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 5, podAffinityTerm: term() }] }
      : {};
  const whenUnsatisfiable = pick(random, ['DoNotSchedule', 'ScheduleAnyway']);
  const spec: PodSpec = {
    priority: pick(random, [0, 0, 10]),
    containers: [
      {
        name: 'c',
        image: 'i',
        resources: { requests: { cpu: pick(random, ['100m', '500m', '2']) } },
        ports: random.chance(0.1) ? [{ containerPort: 80, hostPort: 80 }] : [],
      },
    ],
    affinity: { podAffinity: { ...hard(0.1), ...soft() }, podAntiAffinity: { ...hard(0.2), ...soft() } },
    ...(random.chance(0.2) ? { nodeSelector: { disk: 'ssd' } } : {}),
    ...(random.chance(0.3) ? { tolerations: [{ operator: 'Exists' }] } : {}),
    ...(random.chance(0.3)
      ? {
          topologySpreadConstraints: [
            { maxSkew: 1, topologyKey: topologyKey(), whenUnsatisfiable, labelSelector: selector() },
          ],
        }
      : {}),
  };
  const owner = {
    apiVersion: 'apps/v1',
    kind: 'ReplicaSet',
    name: 'r',
    uid: pick(random, ['r1', 'r2']),
    controller: true,
  };
  const labels = { app: pick(random, ['a', 'b']) };
  const ownerReferences = random.chance(0.6) ? [owner] : [];
  return { metadata: { name, namespace: 'default', uid: name, labels, ownerReferences }, spec };
}

/** Rebuilds the snapshot from its nodes, without any cached state. */
function fresh(snapshot: SchedulerSnapshot): SchedulerSnapshot {
  return SchedulerSnapshot.of(snapshot.nodes);
}

for (let seed = 1; seed <= SEEDS; seed += 1)
  test(`seed ${seed}: the scheduler's incremental state equals a fresh computation, and no capacity is reserved twice`, (t) => {
    const random = createPrng(seed, 'scheduler');
    const snapshot = new SchedulerSnapshot();
    const search = new FeasibleNodeSearchState();
    const pendingVictims = new Map<string, PreemptionVictim>();
    const pods: string[] = [];
    for (let step = 0; step < STEPS; step += 1) {
      const name = `n${random.below(8)}`;
      const dice = random.below(20);
      if (dice < 4) snapshot.setNode(randomNode(random, name));
      else if (dice === 4) snapshot.removeNode(name);
      else if (dice < 8 && pods.length > 0) snapshot.removePod(`default/${pick(random, pods)}`);
      else {
        const pod = buildPodInfo(randomPod(random, `p${step}`));
        const other = fresh(snapshot);
        const expected = findBestNode(pod, other, profile);
        const fits = explainPodPlacement(pod.pod, other).fits.map(({ node }) => node);
        t.is(expected.node?.name, fits[0], 'the best of those that fit');
        const [decision] = schedulePodGroup({ pods: [pod], needed: 1 }, profile, {
          snapshot,
          search,
          pendingVictims,
          budgets: [],
        });
        t.is(decision?.node, expected.node?.name, `step ${step}`);
        snapshot.denominate(pod.key);
        pendingVictims.clear();
        if (decision?.node === undefined) continue;
        pods.push(`p${step}`);
        const { used = {}, allocatable = {} } = snapshot.node(decision.node) ?? {};
        for (const [what] of pod.wants) t.true((used[what] ?? 0) <= (allocatable[what] ?? 0), `step ${step}, ${what}`);
      }
      const again = fresh(snapshot);
      const inUse = ({ used }: { used: Record<string, number> }) =>
        Object.entries(used).filter(([, amount]) => amount > 0);
      for (const node of snapshot.nodes) {
        const anew = again.node(node.name);
        t.deepEqual(new Map(inUse(node)), new Map(inUse(anew ?? { used: {} })), `step ${step}, ${node.name}`);
      }
    }
  });
