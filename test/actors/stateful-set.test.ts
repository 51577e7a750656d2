/**
 * Tests the StatefulSet planner as a pure function. A property test checks that it keeps the Pod order and converges,
 * whatever the Pods do.
 */
import test from 'ava';
import fc, { runs } from '#test/support/fast-check.ts';
import type { StatefulSetPlan } from '#actors/statefulset/facts.ts';
import { desiredClaimOwners, podOrdinalOf } from '#actors/statefulset/identity.ts';
import { planStatefulSet } from '#actors/statefulset/plan.ts';
import { planControllerRevisions, podTemplateOfRevision, surplusControllerRevisions } from '#actors/revisions.ts';
import { controllerReference } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ControllerRevision, StatefulSet, StatefulSetSpec } from '#src/api/objects/workloads.ts';

const NOW_MS = Date.parse('2026-11-23T12:00:00Z');
const labels = { app: 'db' };
const template = (image: string) => ({ metadata: { labels }, spec: { containers: [{ name: 'c', image }] } });

function setOf(spec: Partial<StatefulSetSpec> = {}): StatefulSet {
  return {
    metadata: { name: 'db', namespace: 'default', uid: 's', generation: 1 },
    spec: { replicas: 3, selector: { matchLabels: labels }, template: template('one'), ...spec },
  };
}

/** An in-memory cluster model that applies every plan immediately. */
class World {
  set: StatefulSet;
  pods: Pod[] = [];
  revisions: ControllerRevision[] = [];

  constructor(set: StatefulSet) {
    this.set = set;
  }

  plan(): StatefulSetPlan {
    const { set, pods, revisions } = this;
    const isTaken = (name: string): boolean => revisions.some(({ metadata }) => metadata.name === name);
    return planStatefulSet({ set, pods, revisions, isTaken, claimOf: () => undefined }, { nowMs: NOW_MS });
  }

  /**
   * Applies one plan and returns its Pod changes, such as `+db-0` or `-db-2`. Returns undefined if the plan only waits.
   */
  step(): string[] | undefined {
    const { intents, status } = this.plan();
    const done: string[] = [];
    for (const intent of intents) {
      if (intent.kind === 'createRevision') this.revisions = [...this.revisions, intent.revision];
      else if (intent.kind === 'createPods')
        for (const { pod } of intent.pods) {
          this.pods = [...this.pods, { ...pod, status: { phase: 'Pending' } }];
          done.push(`+${pod.metadata.name}`);
        }
      else if (intent.kind === 'deletePods')
        for (const pod of intent.pods) {
          pod.metadata.deletionTimestamp = 'now';
          done.push(`-${pod.metadata.name}`);
        }
      else if (intent.kind === 'renumberRevision')
        this.revisions = this.revisions.map((one) => (one === intent.revision ? { ...one, revision: intent.to } : one));
      else if (intent.kind !== 'deleteRevisions') throw new Error(intent.kind);
      else this.revisions = this.revisions.filter((one) => !intent.revisions.includes(one));
    }
    if (intents.length === 0 && status === undefined) return undefined;
    if (intents.length === 0) this.set = { ...this.set, status } as StatefulSet;
    return done;
  }

  run(): string[] {
    const done: string[] = [];
    for (let steps = 0; steps < 20; steps += 1) {
      const more = this.step();
      if (more === undefined) return done;
      done.push(...more);
    }
    throw new Error('it never comes to rest');
  }

  /** Acts as the kubelet: removes terminating Pods and marks the others ready or not ready. */
  all(isReady: boolean, ordinals?: readonly number[]): void {
    this.pods = this.pods.filter(({ metadata }) => metadata.deletionTimestamp === undefined);
    for (const pod of this.pods) {
      if (ordinals?.includes(podOrdinalOf(this.set, pod) ?? -1) === false) continue;
      const conditions = [{ type: 'Ready', status: isReady ? 'True' : 'False' }];
      pod.status = { phase: 'Running', conditions };
    }
  }

  change(spec: Partial<StatefulSetSpec>): void {
    const { metadata } = this.set;
    const generation = (metadata.generation ?? 0) + 1;
    this.set = { ...this.set, metadata: { ...metadata, generation }, spec: { ...this.set.spec!, ...spec } };
  }
}

function grown(spec: Partial<StatefulSetSpec> = {}): World {
  const world = new World(setOf(spec));
  for (let round = 0; round <= (spec.replicas ?? 3); round += 1) {
    world.run();
    world.all(true);
  }
  world.run();
  return world;
}

test("podOrdinalOf accepts only Pod names made of the StatefulSet's name and a canonical ordinal", (t) => {
  const ordinals = ['db-0', 'db-12', 'db-01', 'db-', 'db-x', 'other-1', 'db-1-2'].map((name) =>
    podOrdinalOf(setOf(), { metadata: { name } } as Pod),
  );
  t.deepEqual(ordinals, [0, 12, undefined, undefined, undefined, undefined, undefined]);
});

test('a StatefulSet scaling down waits for lower ordinals to be available, but not for the Pod that it deletes', (t) => {
  const world = grown();
  world.change({ replicas: 1 });
  world.all(false, [2]);
  t.deepEqual(world.run(), ['-db-2']);
  world.all(false, [0]);
  t.deepEqual(world.run(), []);
  t.is(world.plan().waitsFor, 'db-0 to be available');
  world.all(true);
  t.deepEqual(world.run(), ['-db-1']);
});

test('a Parallel StatefulSet update replaces unready Pods first', (t) => {
  const world = grown({ podManagementPolicy: 'Parallel' });
  world.all(false, [0]);
  world.change({ template: template('two') });
  t.deepEqual(world.run(), ['-db-0']);
  world.all(true);
  t.deepEqual(world.run(), ['+db-0']);
  world.all(true);
  t.deepEqual(world.run(), ['-db-2']);
});

test('a StatefulSet with a huge replica count creates Pods in batches of 500', (t) => {
  const world = new World(setOf({ replicas: 2_147_483_647, podManagementPolicy: 'Parallel' }));
  world.step();
  world.step();
  t.is(world.step()?.length, 500);
});

test('property: an OrderedReady StatefulSet creates one Pod at a time after healthy predecessors, and converges', async (t) => {
  const event = fc.record({
    what: fc.constantFrom('ready', 'unready', 'scale', 'image', 'failed'),
    value: fc.integer({ min: 0, max: 4 }),
  });
  await t.notThrowsAsync(
    fc.assert(
      fc.property(fc.array(event, { maxLength: 25 }), (events) => {
        const world = new World(setOf());
        const act = (): void => {
          const before = new Map(world.pods.map((pod) => [pod.metadata.name, pod.status?.conditions?.[0]?.status]));
          const done = world.run();
          if (done.length > 1) throw new Error(`at once: ${done.join(' ')}`);
          const made = /^\+db-(\d+)$/.exec(done[0] ?? '')?.[1];
          for (let lower = 0; lower < Number(made ?? 0); lower += 1)
            if (before.get(`db-${lower}`) !== 'True') throw new Error(`${done[0]} before db-${lower} is ready`);
          const names = new Set(world.pods.map(({ metadata }) => metadata.name));
          if (names.size !== world.pods.length) throw new Error('two of one name');
        };
        for (const { what, value } of events) {
          if (what === 'ready') world.all(true);
          else if (what === 'unready') world.all(false, [value]);
          else if (what === 'scale') world.change({ replicas: value });
          else if (what === 'image') world.change({ template: template(`i${value}`) });
          else for (const pod of world.pods.slice(value, value + 1)) pod.status = { phase: 'Failed' };
          act();
        }
        for (let round = 0; round < 40; round += 1) {
          world.all(true);
          act();
        }
        const { replicas = 0, template: wanted } = world.set.spec ?? {};
        const image = wanted?.spec?.containers[0]?.image;
        const isThere = world.pods.length === replicas && world.plan().state === 'idle';
        return isThere && world.pods.every(({ spec }) => spec?.containers[0]?.image === image);
      }),
      { seed: 22, numRuns: runs(150) },
    ),
  );
});

test("desiredClaimOwners follows the StatefulSet's retention policy, and leaves a claim with another controller unchanged", (t) => {
  const pod: Pod = { metadata: { name: 'db-2', uid: 'p' } };
  const set = (whenScaled: string, whenDeleted: string) =>
    setOf({ persistentVolumeClaimRetentionPolicy: { whenScaled, whenDeleted } });
  const owners = (policy: StatefulSet, isSurplus: boolean, ...owned: { kind: string; uid: string; name: string }[]) => {
    const ownerReferences = owned.map((one) =>
      controllerReference({ apiVersion: 'v1', kind: one.kind, metadata: one }),
    );
    return desiredClaimOwners(policy, { metadata: { ownerReferences } }, { pod, isSurplus })?.map(({ uid }) => uid);
  };
  const ofSet = { kind: 'StatefulSet', uid: 's', name: 'db' };
  const ofPod = { kind: 'Pod', uid: 'p', name: 'db-2' };
  t.is(owners(set('Retain', 'Retain'), true), undefined);
  t.deepEqual(owners(set('Retain', 'Retain'), false, ofSet), []);
  t.deepEqual(owners(set('Retain', 'Delete'), true), ['s']);
  t.deepEqual(owners(set('Delete', 'Delete'), true, ofSet), ['p']);
  t.deepEqual(owners(set('Delete', 'Retain'), false, ofPod), [], 'wanted again before it was gone');
  t.is(owners(set('Delete', 'Delete'), true, { kind: 'Backup', uid: 'b', name: 'b' }), undefined);
});

test('planControllerRevisions handles a new template, a known template, a rollback and a name collision', (t) => {
  const owner = { ...setOf(), apiVersion: 'apps/v1', kind: 'StatefulSet' };
  const hashLabel = 'controller.kubernetes.io/hash';
  const plan = (image: string, revisions: ControllerRevision[], taken: string[] = [], collisionCount?: number) =>
    planControllerRevisions({
      owner: { ...owner, spec: { ...owner.spec, template: template(image) }, status: { collisionCount } as object },
      revisions,
      isTaken: (name) => taken.includes(name),
      hashLabel,
    });
  const made = (result: ReturnType<typeof plan>): ControllerRevision => {
    const [intent] = result.intents;
    if (intent?.kind !== 'createRevision') throw new Error('none is made');
    return intent.revision;
  };
  const one = made(plan('one', []));
  t.deepEqual(podTemplateOfRevision(one), template('one'));
  t.is(plan('one', [one]).newest, one);
  const containers = [{ name: 'c', image: 'one', resources: {} }];
  const fuller = {
    ...one,
    data: { spec: { template: { ...template('one'), spec: { containers }, $patch: 'replace' } } },
  };
  t.is(plan('one', [fuller]).newest, fuller, 'another release writes more empty fields');
  const two = made(plan('two', [one]));
  t.is(two.revision, 2);
  t.deepEqual(plan('one', [two, one]).intents, [{ kind: 'renumberRevision', revision: one, to: 3 }]);
  const taken = [one.metadata.name ?? ''];
  t.like(plan('one', [], taken), { collisionCount: 1, intents: [] });
  t.not(made(plan('one', [], taken, 1)).metadata.name, taken[0]);
  t.deepEqual(
    surplusControllerRevisions([one, two], (revision) => revision === two, 0),
    [one],
  );
  t.deepEqual(
    surplusControllerRevisions([one, two], () => false, 1),
    [one],
  );
});
