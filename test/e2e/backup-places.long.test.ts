/**
 * For each kind of place: deploys a loaded image with a replicated volume, backs up, destroys the cluster and its image,
 * and runs the restore command that `backup schedule` printed. Only `test:long` runs it.
 */
import { hash } from 'node:crypto';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { clusterFileLayoutOf, readNodeContainerInfo } from '#src/local/layout.ts';
import { buildTarArchive } from '#src/drivers/engines/tar.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { fileEntry } from '#test/support/image-archives.ts';
import { background, canMakeNetns, createLab, eventually, type Lab, type Output, PROJECT } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { onPath } from '#test/support/on-path.ts';
import { S3_DOMAIN, S3_ENVIRONMENT, s3ServerProgram, startS3Server } from '#test/support/s3-servers.ts';
import { servedAs } from '#test/support/served-as.ts';
import { canStartEngine, startUserEngine } from '#test/support/user-engine.ts';

const PROXY_PORT = 3128;
const SHOP = `---
{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: data, namespace: shop },
  spec: { storageClassName: replicated, accessModes: [ReadWriteOnce], resources: { requests: { storage: 64Mi } } } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: app, namespace: shop }
spec:
  selector: { matchLabels: { app: app } }
  template:
    metadata: { labels: { app: app } }
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
      containers:
        - name: app
          image: shop.invalid/app:1
          command: [/busybox, httpd, -f, -p, '8080', -h, /data]
          volumeMounts: [{ name: data, mountPath: /data }]
`;

interface Place {
  title: string;
  isInContainer?: true;
  env?: Record<string, string>;
  /** Starts what serves the place, and returns the arguments of `backup schedule` that name it. */
  open(t: ExecutionContext, lab: Lab): Promise<string[]>;
}

const fileOf = (lab: Lab, name: string): string => join(dirname(lab.data), name);
const openFolder: Place['open'] = (_t, lab) => Promise.resolve([fileOf(lab, 'backups')]);

const PLACES: Place[] = [
  { title: 'a folder', open: openFolder },
  { title: 'a folder, with the nodes in a container', isInContainer: true, open: openFolder },
  {
    title: 'a bucket named in the path',
    async open(t, lab) {
      const { endpoint, stop } = await startS3Server('SeaweedFS', { lab });
      t.teardown(stop);
      return [`${endpoint}/backups/production`];
    },
  },
  {
    title: 'a bucket named in the host, behind a proxy',
    env: { HTTP_PROXY: `http://127.0.0.1:${PROXY_PORT}` },
    async open(t, lab) {
      const { endpoint, stop } = await startS3Server('MinIO', { lab });
      t.teardown(stop);
      const script = `await (await import('${PROJECT}/test/support/forward-proxy.ts')).startForwardProxy(${PROXY_PORT}); console.log('listens')`;
      const proxy = background(lab, process.execPath, '--input-type=module', '-e', script);
      await eventually('the proxy listens', 30_000, () => Promise.resolve(proxy.output().includes('listens')));
      return [`${endpoint.replace('127.0.0.1', `backups.${S3_DOMAIN}`)}/production/`];
    },
  },
  {
    title: 'a bucket with its own certificate',
    async open(t, lab) {
      const certificate = await servedAs();
      const { endpoint, stop } = await startS3Server('MinIO', { lab, certificate });
      t.teardown(stop);
      writeFileSync(fileOf(lab, 'ca.pem'), certificate.authorityPem);
      return [`${endpoint}/backups/`, '--authority', fileOf(lab, 'ca.pem')];
    },
  },
];

function succeeded({ code, stdout, stderr }: Output): string {
  if (code !== 0) throw new Error(`exit code ${code}: ${stdout}${stderr}`);
  return stdout;
}

async function writeImage(file: string): Promise<void> {
  const layer = await buildTarArchive([
    { path: 'busybox', type: 'file', content: readFileSync(onPath('busybox')!), mode: 0o755 },
  ]);
  const rootfs = { type: 'layers', diff_ids: [`sha256:${hash('sha256', layer)}`] };
  const config = { architecture: process.arch === 'arm64' ? 'arm64' : 'amd64', os: 'linux', config: {}, rootfs };
  const manifest = [{ Config: 'config.json', RepoTags: ['shop.invalid/app:1'], Layers: ['layer.tar'] }];
  const json = (value: object): Buffer => Buffer.from(JSON.stringify(value));
  const entries = [
    fileEntry('layer.tar', layer),
    fileEntry('config.json', json(config)),
    fileEntry('manifest.json', json(manifest)),
  ];
  writeFileSync(file, await buildTarArchive(entries));
}

const inApp = (lab: Lab, script: string): Promise<string> =>
  eventually('the application answers', 120_000, async () =>
    succeeded(await lab.kubectl('-n', 'shop', 'exec', 'deploy/app', '--', '/busybox', 'sh', '-ec', script)),
  );
const fetchPage = (lab: Lab): Promise<string> => inApp(lab, '/busybox wget -qO- http://127.0.0.1:8080/page');

async function destroy(lab: Lab, { isInContainer }: Place): Promise<void> {
  succeeded(await lab.kontiki('down'));
  if (isInContainer) {
    const { name } = readNodeContainerInfo(clusterFileLayoutOf(lab.data));
    succeeded(await lab.exec('sh', '-c', `docker rm --force ${name} && docker volume rm ${name}`));
  }
  rmSync(lab.data, { recursive: true });
  succeeded(await lab.exec('sh', '-c', 'docker rmi --force $(docker images --quiet "*/*/app")'));
}

const parts = [onPath('busybox'), onPath('kubectl'), s3ServerProgram('MinIO'), s3ServerProgram('SeaweedFS')];
const canRun = canMakeNetns() && missingHere() === undefined && canStartEngine('group') && !parts.includes(undefined);

for (const place of PLACES)
  needs('root, FUSE, loop devices, dockerd, busybox, kubectl, MinIO and SeaweedFS', canRun, { serial: true })(
    `the printed restore command brings back an application with its image and data from ${place.title}`,
    async (t) => {
      t.timeout(1_200_000);
      const who = place.isInContainer ? ({ user: 'nobody', nodesIn: 'auto' } as const) : {};
      const env = { DOCKER_HOST: '', ...S3_ENVIRONMENT, ...place.env };
      const lab = await createLab({ runtime: 'docker', nodes: 2, env, ...who });
      let stopEngine: (() => Promise<void>) | undefined;
      try {
        stopEngine = await startUserEngine(lab, 'group');
        const where = await place.open(t, lab);
        succeeded(await lab.up());
        succeeded(await lab.kubectl('create', 'namespace', 'shop'));
        await writeImage(fileOf(lab, 'app.tar'));
        succeeded(await lab.kontiki('image', 'load', fileOf(lab, 'app.tar'), '--namespace', 'shop'));
        succeeded(await lab.apply(SHOP));
        await inApp(lab, `echo ${lab.id} >/data/page; /busybox sync`);

        const scheduled = succeeded(
          await lab.kontiki('backup', 'schedule', ...where, '--key', fileOf(lab, 'cluster.key')),
        );
        t.regex(scheduled, /^backup: it has 1 volume,[^]*^backup: it has 1 loaded image$/m);
        const [, printed = ''] = /^backup: to restore it: .*? (restore --cluster .*)$/m.exec(scheduled) ?? [];
        const withoutFiles = printed
          .replace(/--key \S+/, '--key KEYFILE')
          .replace(/--authority \S+/, '--authority CAFILE');
        t.true(
          succeeded(await lab.kontiki('backup', 'list')).includes(`${withoutFiles}\n`),
          'the list prints the same command',
        );

        await destroy(lab, place);
        const restored = await lab.kontiki(...printed.split(' '), '--yes');
        t.log(printed, restored.stdout);
        t.regex(succeeded(restored), /^the cluster is restored: its objects and 1 volume; all Pods are ready$/m);
        t.is(await fetchPage(lab), `${lab.id}\n`);

        // A deleted namespace loses its images too, and gets them back from the restored cluster's own backup.
        succeeded(await lab.kontiki('backup', 'now'));
        succeeded(await lab.kubectl('delete', 'namespace', 'shop'));
        t.regex(succeeded(await lab.kontiki('restore', 'shop', '--yes')), /has loaded the image shop.invalid\/app:1/);
        t.is(await fetchPage(lab), `${lab.id}\n`);
      } finally {
        await lab.kontiki('down');
        await stopEngine?.();
        await lab.close();
      }
    },
  );
