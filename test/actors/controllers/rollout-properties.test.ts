/**
 * Randomized rollouts from fixed seeds, with new templates, pauses, stale caches and leader changes at any moment.
 * Safety properties are checked continuously, and liveness properties once the cluster has settled.
 */
import test from 'ava';
import { isConditionTrue, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Deployment, ReplicaSet } from '#src/api/objects/workloads.ts';
import { DEPLOYMENTS, PODS, REPLICA_SETS } from '#src/api/resources.ts';
import { createInformer } from '#src/client/informer.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { controlPlane } from '#test/support/control-plane.ts';

const SEEDS = [1, 2, 19, 39];
const namespace = 'default';
const labels = { app: 'web' };
const REPLICAS = 6;
const rollingUpdate = { maxSurge: 2, maxUnavailable: 1 };

interface History {
  /** The safety violations that were observed. */
  broken: string[];
  wanted: string;
  images: string[];
  deployment: Deployment;
  sets: ReplicaSet[];
}

async function live(seed: number): Promise<History> {
  const plane = await controlPlane();
  const { admin, clock, log } = plane;
  const random = createSimRandom(createPrng(seed));
  let term = 1;
  plane.controllers.start(term);
  await plane.pass(1_000);
  const template = (image: string) => ({ metadata: { labels }, spec: { containers: [{ name: 'c', image }] } });
  const spec = {
    replicas: REPLICAS,
    selector: { matchLabels: labels },
    strategy: { type: 'RollingUpdate', rollingUpdate },
    template: template('0'),
  };
  await plane.run(admin.create(DEPLOYMENTS, { metadata: { name: 'web', namespace }, spec } as KubeObject));
  await plane.pass(5_000);

  const broken: string[] = [];
  const pods = createInformer<Pod>({ client: admin, clock, log, random, resource: PODS });
  const check = (): void => {
    const active = pods.list().filter(({ metadata }) => metadata.deletionTimestamp === undefined);
    const ready = active.filter(({ status }) => isConditionTrue(status?.conditions, 'Ready')).length;
    if (active.length > REPLICAS + rollingUpdate.maxSurge) broken.push(`${active.length} Pods`);
    if (ready < REPLICAS - rollingUpdate.maxUnavailable) broken.push(`${ready} ready`);
  };
  pods.start();
  await plane.run(pods.synced());
  pods.onChange(check);

  let wanted = '0';
  const patch = async (body: object): Promise<void> => {
    await plane.run(admin.patch(DEPLOYMENTS, 'web', { type: 'merge', body: { spec: body } }, { namespace }));
  };
  for (let step = 0; step < 12; step += 1) {
    const choice = random.below(5);
    if (choice <= 1) {
      wanted = String(random.below(4));
      await patch({ template: template(wanted) });
    } else if (choice === 2) await patch({ paused: random.below(2) === 0 });
    else if (choice === 3) {
      // Stalls the informer cache of one resource, as happens while a long list is loaded.
      const late = ['pods', 'replicasets', 'deployments'][random.below(3)] ?? '';
      plane.behind.add(late);
      clock.after(random.below(3_000), () => plane.behind.delete(late));
    } else {
      term += 1;
      plane.replica.setTerm(term);
      plane.controllers.stop();
      plane.controllers.start(term);
    }
    await plane.pass(random.below(1_500));
  }
  await patch({ paused: false });
  await plane.pass(60_000);
  const { items: sets } = await plane.run(admin.list<ReplicaSet>(REPLICA_SETS, { namespace }));
  const deployment = await plane.run(admin.get<Deployment>(DEPLOYMENTS, 'web', { namespace }));
  return { broken, wanted, images: pods.list().map((pod) => pod.spec?.containers[0]?.image ?? ''), deployment, sets };
}

const histories = new Map<number, Promise<History>>();
const historyOf = (seed: number): Promise<History> => {
  const known = histories.get(seed) ?? live(seed);
  histories.set(seed, known);
  return known;
};

test('safety: a rollout never exceeds maxSurge or maxUnavailable', async (t) => {
  for (const seed of SEEDS) t.deepEqual((await historyOf(seed)).broken, [], `seed ${seed}`);
});

test('safety: a Deployment has one ReplicaSet per template, and no two share a revision', async (t) => {
  for (const seed of SEEDS) {
    const { sets } = await historyOf(seed);
    const images = sets.map(({ spec }) => spec?.template?.spec?.containers[0]?.image);
    const revisions = sets.map(({ metadata }) => metadata.annotations?.['deployment.kubernetes.io/revision']);
    t.is(new Set(images).size, sets.length, `seed ${seed}`);
    t.is(new Set(revisions).size, sets.length, `seed ${seed}`);
  }
});

test("liveness: every Pod eventually runs the desired template, and the Deployment's status reports completion", async (t) => {
  for (const seed of SEEDS) {
    const { images, wanted, deployment } = await historyOf(seed);
    t.deepEqual(
      images,
      Array.from({ length: REPLICAS }, () => wanted),
      `seed ${seed}`,
    );
    t.like(deployment.status, { replicas: REPLICAS, updatedReplicas: REPLICAS, availableReplicas: REPLICAS });
    t.is(deployment.status?.conditions?.find(({ type }) => type === 'Progressing')?.reason, 'NewReplicaSetAvailable');
  }
});
