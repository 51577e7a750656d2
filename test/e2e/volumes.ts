/**
 * Checks that a program with a claim writes a file, and after being deleted finds the file again or waits for it. The
 * file is deleted with the claim.
 */
import { renameSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { eventually, type Lab } from '#test/support/lab.ts';
import { livePathsBelow } from '#test/support/live-tree.ts';
import { logOf, make, read } from './reads.ts';

const NOT_THERE = String.raw`the data of persistentvolumeclaim \"data\" is not on the node`;

const CLAIM = `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: data }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
`;
const podOf = (name: string): string => `
apiVersion: v1
kind: Pod
metadata: { name: ${name} }
spec:
  terminationGracePeriodSeconds: 1
  containers:
    - name: c
      image: host
      command: [sh, -c, 'echo ${name} >> $KONTIKI_VOLUME_DATA/log; cat $KONTIKI_VOLUME_DATA/log; exec sleep 1000']
      volumeMounts: [{ name: data, mountPath: /data }]
  volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
`;

export async function volumes(t: ExecutionContext, lab: Lab): Promise<void> {
  await make(lab, CLAIM);
  for (const [name, log] of [
    ['first', 'first\n'],
    ['second', 'first\nsecond\n'],
  ] as const) {
    await make(lab, podOf(name));
    await eventually(`${name} has written`, 120_000, async () => (await logOf(lab, name)) === log);
    await lab.kubectl('delete', 'pod', name);
  }
  const [directory = '', ...others] = directories(lab).map((path) => join(lab.data, path));
  t.deepEqual(others, []);
  // Simulate a volume whose disk is not mounted.
  const away = directory.replace('/pvc-', '/away-');
  renameSync(directory, away);
  await make(lab, podOf('third'));
  await eventually('the loss is told', 120_000, async () =>
    (await read(lab, '/api/v1/namespaces/default/events')).includes(NOT_THERE),
  );
  t.deepEqual(directories(lab), []);
  renameSync(away, directory);
  const whole = 'first\nsecond\nthird\n';
  await eventually('it goes on', 120_000, async () => (await logOf(lab, 'third')) === whole);
  await lab.kubectl('delete', 'pod', 'third');
  await lab.kubectl('delete', 'pvc', 'data');
  await eventually(
    'the directory is removed',
    120_000,
    async () => await Promise.resolve(directories(lab).length === 0),
  );
  await eventually(
    'the volume is gone',
    120_000,
    async () => !(await read(lab, '/api/v1/persistentvolumes')).includes('"name":"data"'),
  );
}

function directories({ data }: Lab): string[] {
  return livePathsBelow(data).filter((path) => /\/volumes\/pvc-[^/]*$/.test(path));
}
