/** Tests `kontiki up --default-class replicated` on real clusters, with manifests that were written for `local-path`. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { canMakeFullLab, createLab, eventually, FULL_LAB, type Output } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const IMAGE = 'postgres:16';
const FLAG = ['--default-class', 'replicated'];
const WAIT = '--timeout=20s';
const DEADLINE_MS = 240_000;

const claimOf = (name: string, storage: string): string => `
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: ${name} }
spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: ${storage} } } }
`;
const deploymentOf = (name: string, replicas: number, container: string): string => `
apiVersion: apps/v1
kind: Deployment
metadata: { name: ${name} }
spec:
  replicas: ${replicas}
  selector: { matchLabels: { app: ${name} } }
  template:
    metadata: { labels: { app: ${name} } }
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{ name: main, ${container} }]
      volumes: [{ name: data, persistentVolumeClaim: { claimName: ${name} } }]
`;
const mountAt = (path: string): string => `volumeMounts: [{ name: data, mountPath: ${path} }]`;
const POSTGRES = `image: '${IMAGE}', env: [{ name: POSTGRES_PASSWORD, value: secret }], ${mountAt('/var/lib/postgresql/data')}`;
const asUser = (script: string): string =>
  `image: '${IMAGE}', securityContext: { runAsUser: 1000 }, command: [sh, -ec, '${script}'], ${mountAt('/data')}`;
const JOB = `
apiVersion: batch/v1
kind: Job
metadata: { name: count }
spec:
  template:
    spec:
      restartPolicy: Never
      containers: [{ name: main, ${asUser('ls /data | wc -l')} }]
      volumes: [{ name: data, persistentVolumeClaim: { claimName: web } }]
`;

async function outputOf(command: Promise<Output>): Promise<string> {
  const { code, stdout, stderr } = await command;
  if (code !== 0) throw new Error(stdout + stderr);
  return stdout.trim();
}

const canRun = missingHere() === undefined && canMakeFullLab();
const hasImage = spawnSync('docker', ['image', 'inspect', IMAGE]).status === 0;

needs(`${FULL_LAB}, FUSE, loop devices and docker with the image ${IMAGE}`, canRun && hasImage, { serial: true })(
  'PostgreSQL without PGDATA, a rolling Deployment of an ordinary user and a Job work on the default class',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'docker' });
    t.teardown(() => lab.close());
    const until = (...args: string[]): Promise<string> =>
      eventually(args.join(' '), DEADLINE_MS, () => outputOf(lab.kubectl(...args)));
    await outputOf(lab.up(...FLAG));
    const web = deploymentOf('web', 2, asUser('touch /data/$HOSTNAME; exec sleep 3600'));
    const manifests = [claimOf('db', '1Gi'), deploymentOf('db', 1, POSTGRES), claimOf('web', '1Mi'), web];
    await outputOf(lab.apply(manifests.join('---')));
    t.is(await until('get', 'pvc', '-o', 'jsonpath={..spec.storageClassName}'), 'replicated replicated');

    await until('rollout', 'status', 'deploy/web', WAIT);
    await until('rollout', 'restart', 'deploy/web');
    await until('rollout', 'status', 'deploy/web', WAIT);
    await outputOf(lab.apply(JOB));
    t.is(await until('logs', 'job/count'), '4');
    const query = ['psql', '-h', '127.0.0.1', '-U', 'postgres', '-Atc', 'show data_directory'];
    t.is(await until('exec', 'deploy/db', '--', 'env', 'PGPASSWORD=secret', ...query), '/var/lib/postgresql/data');
  },
);

needs(`${FULL_LAB}, FUSE and loop devices`, canRun, { serial: true })(
  'a claim works on the first machine alone and gets a copy on the next, and only the flag changes the default',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'process' });
    const on = (name: string, ...args: string[]): Promise<string> =>
      outputOf(lab.tool(...args, '--data', join(lab.data, name)));
    t.teardown(async () => {
      await Promise.allSettled([on('a', 'down'), on('b', 'down')]);
      await lab.close();
    });
    const kubectl = (...args: string[]): Promise<string> =>
      outputOf(lab.kubectl('--kubeconfig', join(lab.data, 'a/kubeconfig'), ...args));
    const defaults = async (): Promise<unknown> => (await kubectl('get', 'sc')).match(/\S+(?= \(default\))/g);
    async function start(name: string, address: string, ...args: string[]): Promise<string> {
      await outputOf(lab.exec('ip', 'address', 'add', `${address}/32`, 'dev', 'lo'));
      return await on(name, ...args, '--host', address, '--name', name, '--runtime', 'process', '--background');
    }

    await t.throwsAsync(on('a', 'up', '--default-class', 'fast'), { message: /'fast'.*local-path, replicated/ });
    const lastLine = (await start('a', '192.0.2.1', 'up', ...FLAG)).split('\n').at(-1)!;
    t.regex(lastLine, /^kontiki join /);
    const file = join(lab.data, 'web.yaml');
    const web = deploymentOf('web', 1, `image: host, command: [sleep, '3600'], ${mountAt('/data')}`);
    writeFileSync(file, `${claimOf('web', '64Mi')}---${web}`);
    await kubectl('apply', '-f', file);
    await eventually('the Pod', DEADLINE_MS, () => kubectl('rollout', 'status', 'deploy/web', WAIT));
    t.regex(await on('a', 'volume'), /the loss of a loses the data/);
    await start('b', '192.0.2.2', ...lastLine.split(' ').slice(1));
    await eventually('a second copy', DEADLINE_MS, async () =>
      (await on('a', 'volume')).includes('any node may be lost'),
    );

    await on('a', 'up');
    t.deepEqual(await defaults(), ['replicated']);
    await on('b', 'up', '--default-class', 'local-path');
    t.deepEqual(await defaults(), ['local-path']);
  },
);
