/** Tests, in virtual time, of the leases of Pods that have several volumes, or whose machine stands still. */
import test from 'ava';
import { SimPodPrograms } from '#src/search/worlds/volumes/process/programs.ts';
import { PodFence } from '#src/volumes/fencing/pod-fence.ts';
import { POD_LEASE_MS } from '#src/volumes/fencing/pod-lease.ts';
import { VolumeProcessProblems } from '#src/volumes/records/process-problems.ts';
import { byHand } from '#test/support/hand-clock.ts';

const filesOf = (pod: string) => ({ path: `/data/kubelet/pods/${pod}/volumes/kubernetes.io~csi/pvc-1/mount` });
const deviceOf = (pod: string) => ({
  path: `/data/kubelet/plugins/kubernetes.io/csi/volumeDevices/publish/pvc-2/${pod}`,
});

/** The Pod `db` has the volumes `files` and `device`, and the Pod `web` only `files`. */
function machine() {
  const { clock, move, stand } = byHand();
  const programs = new SimPodPrograms(clock, { acts: () => undefined, fenced: () => undefined });
  const silentSinceMs = new Map<string, number>();
  const failedSinceMs = new Map<string, number>();
  const problems = new VolumeProcessProblems();
  new PodFence({
    clock,
    problems,
    pods: programs.portFor(clock),
    mounts: () => [
      { id: 'device', published: [deviceOf('db')] },
      { id: 'files', published: [filesOf('db'), filesOf('web')] },
    ],
    leaseStateOf: (id) => ({
      name: 'serving',
      confirmedMs: silentSinceMs.get(id) ?? clock.monotonicMs(),
      ownDiskFailedMs: failedSinceMs.get(id),
    }),
    warn: () => undefined,
  }).start();
  for (const pod of ['db', 'web']) programs.start(pod);
  return {
    move,
    stand,
    problems,
    cut: (id: string) => silentSinceMs.set(id, clock.monotonicMs()),
    heal: () => silentSinceMs.clear(),
    failDisk: (id: string) => failedSinceMs.set(id, clock.monotonicMs()),
    excludeCopies: () => failedSinceMs.clear(),
    states: () => ['db', 'web'].map((pod) => programs.stateOf(pod) ?? 'killed').join(),
  };
}

for (const [volume, states] of Object.entries({ device: 'frozen,acting', files: 'frozen,frozen' }))
  test(`the Pods of the volume '${volume}' are frozen when its lease expires, and killed only after Kubernetes would have evicted them`, (t) => {
    const m = machine();
    m.cut(volume);
    m.move(POD_LEASE_MS - 1);
    t.is(m.states(), 'acting,acting');
    m.move(1);
    t.is(m.states(), states);
    t.truthy(m.problems.report.expiredLeases?.['db']);
    m.move(340_000);
    t.is(m.states(), states);
    m.move(21_000);
    t.is(m.states(), states.replaceAll('frozen', 'killed'));
  });

test("a Pod is frozen within a second when its machine's disk fails, until the volume goes on without that copy", (t) => {
  const m = machine();
  m.failDisk('device');
  m.move(1000);
  t.is(m.states(), 'frozen,acting');
  m.excludeCopies();
  m.move(1000);
  t.is(m.states(), 'acting,acting');
});

test('a machine that was paused for an hour kills no Pod whose lease it can renew', (t) => {
  const m = machine();
  m.cut('files');
  m.stand(3_600_000);
  m.move(1000);
  t.is(m.states(), 'frozen,frozen');
  m.heal();
  m.move(1000);
  t.is(m.states(), 'acting,acting');
  t.deepEqual(m.problems.report, {});
});
