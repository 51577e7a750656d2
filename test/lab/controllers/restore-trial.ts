/**
 * Runs an in-place restore, its undo and `--forget` as the controller under test. As the manual advises, a run that
 * failed or was killed is started again. A restore has no cache and no watch, so the stale-state and missed-state
 * faults do not apply.
 */
import {
  planPreRestoreStateDeletion,
  planRestore,
  planRestoreUndo,
  type PreparedRestore,
} from '#src/backups/restore/restore.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import { runAsyncSimulation } from '#src/lab/real/simulation/event-loop.ts';
import { type ControllerVerdict, runControllerTrial } from '#src/lab/controllers/controllers.ts';
import { FakeNodes } from '#src/lab/story/pretended-nodes.ts';
import type { ClusterInvariant, ControllerScenario, DifferenceFilter } from '#src/lab/controllers/run.ts';
import { API_ONLY_CLUSTER_ADMIN } from '#src/sim/admin.ts';
import { type ControllerSimContext, createSimControllerTarget } from '#src/lab/controllers/simulated/controllers.ts';
import { BUILT_INS, type Program } from '#src/lab/controllers/simulated/programs.ts';
import {
  type Backup,
  claimText,
  type Plane,
  podSpecText,
  RestoreWorld,
  workloadText,
} from '#test/backups/restore-world.ts';
import type { Choice } from './built-in-trials.ts';

const TASKS = ['restore', 'undo', 'forget'] as const;
const LOOK_MS = 1000;
const AGAIN_MS = 3000;
/** This wait is longer than a restore's Lease, so that a new instance can take over from a frozen one. */
const CALM_MS = 35_000;
const TASK_MS_MAX = 600_000;

/** The state on the side of the user who runs the restore. It survives when a restore instance is killed. */
interface Shared {
  ground: ControllerSimContext;
  world: RestoreWorld<Plane>;
  saved: Backup;
  wanted: (typeof TASKS)[number] | undefined;
  /** The most recently requested task. */
  last: Shared['wanted'];
}

export async function tryRestore(choose: Choice): Promise<ControllerVerdict> {
  const shared = {} as Shared;
  return await runControllerTrial({
    target: createSimControllerTarget({
      subject: restorer(shared),
      withTurns: runAsyncSimulation,
      others: BUILT_INS.filter((name) => name !== 'scheduler'),
      surround: (ground) => Promise.resolve(void Object.assign(shared, { ground, wanted: undefined, last: undefined })),
    }),
    variant: {
      name: 'restore',
      controller: { type: 'builtIn', name: 'restore' },
      expect: [],
      faults: ['kill', 'lost-answer', 'leader-change', 'second-instance'],
    },
    story: storyOf(shared),
    invariants: { volumesHaveTheirContent: contentOf(shared), nothingIsLeft: leftoversOf(shared) },
    excuse,
    choose,
    seed: 1,
    references: 2,
    runsMax: 10_000,
    quietMs: 3000,
    calmMs: CALM_MS,
  });
}

/**
 * Excuses higher object counts: they only grow, and `nothingIsLeft` checks that `--forget` removes the extra objects.
 */
const excuse: DifferenceFilter = ({ object, field, expected, found }) => {
  if (!/^(count|created|deleted)$/.test(field) || Number(found) < Number.parseInt(expected)) return undefined;
  if (object.startsWith('Secret/kube-system/restore-saved.'))
    return 'a restore that is started again saves the state that it finds';
  if (object.startsWith('PersistentVolume/')) return 'it fills new volumes, and sets aside those that it finds';
  const isReplaced = field !== 'count' && /^(PersistentVolumeClaim|Pod|VolumeAttachment)\//.test(object);
  return isReplaced ? 'it replaces the claims again, and with them their Pods' : undefined;
};

const leftoversOf =
  (shared: Shared): ClusterInvariant =>
  ({ objects, isQuiet }) => {
    if (!isQuiet || shared.last !== 'forget') return true;
    const left = objects.filter(
      ({ kind, metadata }) => kind === 'PersistentVolume' || metadata.name.startsWith('restore-saved.'),
    );
    return left.length === 1
      ? true
      : `one volume is in use, and there are ${left.map(({ metadata }) => metadata.name).join(', ')}`;
  };

const contentOf =
  (shared: Shared): ClusterInvariant =>
  ({ objects, isQuiet }) => {
    if (!isQuiet) return true;
    const claims = objects.filter(({ kind }) => kind === 'PersistentVolumeClaim');
    for (const { metadata, spec } of claims) {
      const content = shared.world.content.get((spec as { volumeName?: string }).volumeName ?? '');
      if (content !== `${metadata.name} ${shared.last === 'restore' ? 'then' : 'before'}`)
        return `${metadata.name} holds '${content}'`;
    }
    return true;
  };

function restorer(shared: Shared): Program {
  return ({ clientOf, clock, random }) => {
    const local = { client: clientOf('admin'), clock, to: 'shop' };
    const plans: Record<(typeof TASKS)[number], () => Promise<PreparedRestore>> = {
      restore: () => planRestore({ ...local, ...shared.saved, uuid: () => random.uuid() }),
      // A restore that is restarted after its last write counts as a second restore, and an undo without a number would
      // revert only that one.
      undo: () => planRestoreUndo({ ...local, number: 1 }),
      forget: () => planPreRestoreStateDeletion(local),
    };
    const isDone = async (task: (typeof TASKS)[number]): Promise<boolean> => {
      try {
        return (await (await plans[task]()).run(() => undefined)).length === 0;
      } catch (error) {
        if (!isKontikiError(error)) throw error;
        return false;
      }
    };
    void (async () => {
      for (; ; await pause(clock, LOOK_MS)) {
        const task = shared.wanted;
        if (task === undefined) continue;
        if (!(await isDone(task))) await pause(clock, AGAIN_MS);
        else if (shared.wanted === task) shared.wanted = undefined;
      }
    })();
  };
}

function storyOf(shared: Shared): ControllerScenario {
  return {
    async prepare({ cluster, failed }) {
      await new FakeNodes(cluster, failed).add('n1', {});
      const world = await RestoreWorld.on(planeOf(shared.ground));
      await world.apply(
        [
          '{ apiVersion: v1, kind: Secret, metadata: { name: password }, stringData: { word: one } }',
          '{ apiVersion: v1, kind: ConfigMap, metadata: { name: fixed }, immutable: true, data: { word: one } }',
          workloadText(
            'StatefulSet',
            'db',
            podSpecText([]),
            `volumeClaimTemplates: [${claimText('data', 'replicated')}]`,
          ),
        ].join('\n---\n'),
      );
      await world.plane.pass(3000);
      await world.write('then');
      Object.assign(shared, { world, saved: await world.backUp() });
      await world.patch('Secret', 'password', { data: { word: btoa('two') } });
      await world.delete('ConfigMap', 'fixed');
      await world.apply('{ apiVersion: v1, kind: ConfigMap, metadata: { name: newer } }');
      await world.write('before');
    },
    async play(scene) {
      const { time } = scene.cluster;
      for (const task of TASKS) {
        Object.assign(shared, { wanted: task, last: task });
        for (const endMs = time.nowMs() + TASK_MS_MAX; shared.wanted !== undefined; await time.sleep(LOOK_MS))
          if (time.nowMs() > endMs) throw new KontikiError('LAB_STORY', `the ${task} does not succeed`, 'never');
        await scene.endStep(task);
      }
    },
  };
}

function planeOf({ cluster: { log, registry }, portsOf }: ControllerSimContext): Plane {
  const ports = portsOf('drivers');
  return {
    ...ports,
    admin: registry.clientFor(API_ONLY_CLUSTER_ADMIN),
    run: (promise) => promise,
    pass: (ms) => pause(ports.clock, ms),
    replica: { store: log.store, proposer: { propose: (transactions) => Promise.resolve(log.commit(transactions)) } },
  };
}
