/**
 * Tests the loss of a machine with all its data. A StatefulSet's Pod resumes on another machine, and files shared by
 * Pods of several nodes stay available, with every acknowledged line.
 */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { canMakeFullLab, eventually, FULL_LAB, type Lab } from '#test/support/lab.ts';
import { loseMachine } from '#test/support/lost-machine.ts';
import { needs } from '#test/support/needs.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';
import { s3ServerProgram } from '#test/support/s3-servers.ts';
import { bringShopBack, closeShop, moveShop } from './restored.ts';
import type { VolumesView } from '#src/node/storage/volumes.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { livePathsBelow } from '#test/support/live-tree.ts';

/**
 * The path of a flag file that makes the Pods write without pause, so that the machine is lost in the middle of a
 * write. Without it they write three lines per second, because each line puts load on three nodes.
 */
const hurryOf = ({ data }: Lab): string => join(data, '../hurry');
const pause = (lab: Lab): string => `[ -e ${hurryOf(lab)} ] || sleep 0.3`;

/**
 * Returns a program that prints how many lines it found and whether any is missing. It then keeps writing, and
 * acknowledges each line once it is on disk.
 */
const programOf = (lab: Lab): string =>
  [
    'f=$KONTIKI_VOLUME_DATA/lines',
    'touch $f',
    `awk '$1 != NR { wrong = 1 } END { print "found", NR, wrong + 0 }' $f`,
    'i=$(wc -l < $f)',
    `while i=$((i+1)); do echo $i >> $f && sync $f && echo wrote $i; ${pause(lab)}; done`,
  ].join('; ');
const setOf = (lab: Lab): string => `
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db }
spec:
  serviceName: db
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: c
          image: host
          command: [sh, -c, ${JSON.stringify(programOf(lab))}]
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], storageClassName: replicated, resources: { requests: { storage: 32Mi } } }
`;

const SNAPSHOT = `
apiVersion: snapshot.storage.k8s.io/v1
kind: VolumeSnapshot
metadata: { name: lines }
spec: { source: { persistentVolumeClaimName: data-db-0 } }
`;
const LOOK = `awk '$1 != NR { wrong = 1 } END { print NR, wrong + 0 }'`;
/** Returns a Pod that prints the initial contents of its new volume. */
const begunWith = (name: string, source: string): string => `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: ${name} }
spec:
  { storageClassName: replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 48Mi } }, dataSource: ${source} }
---
apiVersion: v1
kind: Pod
metadata: { name: ${name} }
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: c
      image: host
      command: [sh, -c, ${JSON.stringify(`${LOOK} $KONTIKI_VOLUME_DATA/lines; exec sleep 1000`)}]
      volumeMounts: [{ name: data, mountPath: /data }]
  volumes: [{ name: data, persistentVolumeClaim: { claimName: ${name} } }]
`;

/**
 * Checks that the database keeps running while its volume is copied, once from a snapshot and once as a direct clone.
 */
async function copies(t: ExecutionContext, lab: Lab): Promise<void> {
  await lab.apply(begunWith('restored', '{ apiGroup: snapshot.storage.k8s.io, kind: VolumeSnapshot, name: lines }'));
  await lab.apply(begunWith('cloned', '{ kind: PersistentVolumeClaim, name: data-db-0 }'));
  for (const name of ['restored', 'cloned']) {
    const said = async () => /^(\d+) (\d)$/m.exec((await lab.kubectl('logs', name)).stdout) ?? undefined;
    const [, lines, wrong] = await eventually(`${name} has lines`, 30_000, said);
    t.true(Number(lines) > 9, `${name} has ${lines} lines`);
    t.is(wrong, '0', name);
  }
  t.is((await lab.kubectl('delete', 'vs/lines', 'pod/restored', 'pod/cloned', 'pvc/restored', 'pvc/cloned')).code, 0);
}

/**
 * While the database writes, moves its second volume copy and a snapshot to the third machine. After the machine loss,
 * that copy is the only one left.
 */
async function moveCopy(t: ExecutionContext, lab: Lab, writer: string): Promise<void> {
  const { volumes } = JSON.parse((await lab.kontiki('volume', '--json')).stdout) as VolumesView;
  const here = volumes.find(({ claim }) => claim === 'default/data-db-0')!.copies.map(({ node }) => node);
  const from = here.find((node) => node !== writer)!;
  const to = ['n1', 'n2', 'n3'].find((node) => !here.includes(node))!;
  t.is((await lab.apply(SNAPSHOT)).code, 0);
  const ready = ['get', 'vs', 'lines', '-o', 'jsonpath={.status.readyToUse} {.status.restoreSize}'];
  await eventually('the snapshot is ready', 60_000, async () => (await lab.kubectl(...ready)).stdout === 'true 32Mi');
  const moved = await lab.kontiki('volume', 'move', 'data-db-0', from, to);
  t.is(moved.code, 0, moved.stderr);
  t.regex(moved.stdout, new RegExp(`data-db-0 .* ${writer}, ${to} +any node may be lost`));
  t.regex(
    (await lab.kontiki('volume', 'remove', 'data-db-0', from)).stderr,
    new RegExp(`${from} has no replica of it`),
  );
  t.is((await lab.kubectl('cordon', to)).stderr, '');
  const { stderr } = await lab.kubectl('cordon', writer);
  t.regex(stderr, new RegExp(`^Warning: ${writer} has the last replica of default/data-db-0`));
  await lab.kubectl('uncordon', to, writer);
}

/** Returns one of two Pods that append to the same file. Each line that a Pod has acknowledged is on disk. */
const adder = (lab: Lab, name: string, node: string): string => `
apiVersion: v1
kind: Pod
metadata: { name: ${name} }
spec:
  terminationGracePeriodSeconds: 1
  nodeSelector: { kubernetes.io/hostname: ${node} }
  containers:
    - name: c
      image: host
      command: [sh, -c, 'f=$KONTIKI_VOLUME_DATA/common; while i=$((i+1)); do echo ${name} $i >> $f && sync $f && echo added $i; ${pause(lab)}; done']
      volumeMounts: [{ name: data, mountPath: /data }]
  volumes: [{ name: data, persistentVolumeClaim: { claimName: common } }]
`;
const COMMON = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: common }
spec: { accessModes: [ReadWriteMany], storageClassName: replicated, resources: { requests: { storage: 32Mi } } }
`;

/** Returns the last line that a program acknowledged, from its log file, which is still readable for a lost machine. */
function lastWritten({ data }: Lab, node: string, word = 'wrote'): number {
  const logs = join(data, node, 'logs/pods');
  const files = livePathsBelow(logs).filter((name) => name.endsWith('.log'));
  const text = files.map((name) => readFileSync(join(logs, name), 'utf8')).join('');
  return Math.max(0, ...[...text.matchAll(new RegExp(`${word} (\\d+)$`, 'gm'))].map(([, line]) => Number(line)));
}

/**
 * Short timeouts, so that the Pods of a lost machine are replaced soon. The three nodes keep running during that wait.
 */
const SOON = { leaseRenewMs: 2000, nodeGraceMs: 6000, podEvictionMs: 2000 };

const canRun = missingHere() === undefined && canMakeFullLab() && s3ServerProgram('MinIO') !== undefined;

needs(missingHere() ?? `${FULL_LAB}, FUSE, loop devices and MinIO`, canRun)(
  'a replicated volume and a shared volume survive the loss of their machine with every acknowledged line',
  async (t) => {
    t.timeout(900_000);
    const lab = await createQuickLab({ runtime: 'process', times: SOON });
    const nodeOfPod = async (at: string): Promise<string> =>
      (await lab.kubectlAt(at, 'get', 'pod', 'db-0', '-o', 'jsonpath={.status.phase} {.spec.nodeName}')).stdout;
    try {
      const up = await lab.up();
      t.is(up.code, 0, up.stdout + up.stderr);
      await bringShopBack(t, lab);
      await Promise.all([moveShop(t, lab), closeShop(lab)]);
      t.is((await lab.apply(setOf(lab))).code, 0);
      const [, lost = ''] = await eventually(
        'it writes',
        60_000,
        async () => /^Running (n\d)$/.exec(await nodeOfPod('n1')) ?? undefined,
      );
      await eventually('two copies are whole', 30_000, async () =>
        (await lab.kontiki('volume')).stdout.includes('any node may be lost'),
      );
      await eventually('ten lines', 30_000, async () => await Promise.resolve(lastWritten(lab, lost) > 9));
      await moveCopy(t, lab, lost);
      await copies(t, lab);
      const left = ['n1', 'n2', 'n3'].find((name) => name !== lost)!;
      const added = (node: string): number => lastWritten(lab, node, 'added');
      // The first node to use a shared volume becomes its file server, so the file server is on the machine that will
      // be lost.
      t.is((await lab.apply(COMMON + '---' + adder(lab, 'first', lost))).code, 0);
      await eventually('the first Pod adds', 60_000, async () => await Promise.resolve(added(lost) > 0));
      t.is((await lab.apply(adder(lab, 'second', left))).code, 0);
      await eventually('both add', 60_000, async () => await Promise.resolve(added(lost) > 5 && added(left) > 5));
      const wroteBefore = lastWritten(lab, lost);
      const addedBefore = added(lost);
      writeFileSync(hurryOf(lab), '');
      await eventually(
        'they write without a pause',
        60_000,
        async () => await Promise.resolve(lastWritten(lab, lost) > wroteBefore + 30 && added(lost) > addedBefore + 30),
      );
      loseMachine(lab, lost);
      rmSync(hurryOf(lab));
      const lostAt = added(lost);
      const leftAt = added(left);
      await eventually('it runs elsewhere', 60_000, async () => {
        const [phase, node] = (await nodeOfPod(left)).split(' ');
        return phase === 'Running' && node !== lost;
      });
      const log = await eventually(
        'it has looked at its lines',
        30_000,
        async () => /^found (\d+) (\d)$/m.exec((await lab.kubectlAt(left, 'logs', 'db-0')).stdout) ?? undefined,
      );
      const written = lastWritten(lab, lost);
      t.is(log[2], '0', 'no line is missing between others');
      t.true(Number(log[1]) >= written, `${log[1]} lines are there, and ${written} were acknowledged`);
      await eventually('the second Pod adds', 60_000, async () => await Promise.resolve(added(left) > leftAt + 5));
      const pods = join(lab.data, left, 'kubelet/pods');
      const file = (await readdir(pods, { recursive: true })).find((name) => name.endsWith('/common'))!;
      const common = new Set((await readFile(join(pods, file), 'utf8')).split('\n'));
      const missing = (name: string, count: number): number[] =>
        Array.from({ length: count }, (_, index) => index + 1).filter((line) => !common.has(`${name} ${line}`));
      t.deepEqual([missing('first', lostAt), missing('second', leftAt)], [[], []], 'every acknowledged line is there');
      t.regex((await lab.kontiki('status')).stdout, /volume default\/data-db-0: the loss of n\d loses the data/);
    } finally {
      await lab.close();
    }
  },
);
