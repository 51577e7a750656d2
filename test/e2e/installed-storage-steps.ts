/** The steps of installed-steps.ts that need storage of their own: a small disk, a small store, a volume with one copy, a bucket. */
import { constants, copyFileSync } from 'node:fs';
import { join as joinPath } from 'node:path';
import { MINIO_ENVIRONMENT, S3_LOGIN, s3ServerProgram } from '#test/support/s3-servers.ts';
import { DATA, REPAIR, type Site, type Step } from './installed-site.ts';

const SETTINGS = '/etc/kontiki/node.yaml';
const BUCKET = 'http://192.0.2.1:9000/backups/site/';
const CREDENTIALS = `AWS_ACCESS_KEY_ID=${S3_LOGIN.id} AWS_SECRET_ACCESS_KEY=${S3_LOGIN.secret}`;

/** A Pod on `c` whose volume has no second copy. */
const SINGLE_COPY = `
{ apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: single }, provisioner: replicated.kontiki, parameters: { copies: '1' }, volumeBindingMode: WaitForFirstConsumer }
---
{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: single }, spec: { storageClassName: single, accessModes: [ReadWriteOnce], resources: { requests: { storage: 32Mi } } } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: single }
spec:
  selector: { matchLabels: { app: single } }
  template:
    metadata: { labels: { app: single } }
    spec:
      nodeSelector: { kubernetes.io/hostname: c }
      terminationGracePeriodSeconds: 1
      containers: [{ name: c, image: kontiki/demo, securityContext: { runAsUser: 0 }, volumeMounts: [{ name: data, mountPath: /data }] }]
      volumes: [{ name: data, persistentVolumeClaim: { claimName: single } }]
`;

export const LAST_COPY: Step = {
  title: 'A lost disk: a machine with the last copy of a volume is removed, and brings the volume back when it rejoins',
  async run(site, manual) {
    const { t, a, c } = site;
    const [remove = '', token = '', , anew = ''] = manual.commands(REPAIR, 'A lost disk');
    const inPod = (script: string): Promise<string> =>
      site.until(a, `kubectl exec deployment/single -- node -p '${script}'`);
    await site.type(a, `cat >single.yaml <<'END'\n---${SINGLE_COPY}END\nkubectl apply -f single.yaml`);
    await inPod('fs.writeFileSync("/data/word", "ahoy", { flush: true })');
    await site.type(c, 'kontiki down');
    const typed = remove.replace('NAME', 'c');
    await site.until(a, `! ${typed} 2>&1`, /c has .*default\/single.*--leave-volumes/);
    await site.until(a, `${typed} ${manual.inText(REPAIR, 'A lost disk', '--leave-volumes')}`);
    await site.joinBy(c, anew, token);
    t.is(await inPod('fs.readFileSync("/data/word", "utf8")'), 'ahoy\n');
    await site.type(a, 'kubectl delete -f single.yaml; rm single.yaml');
    await site.until(a, '! kontiki volume | grep single');
  },
};

export const FULL_DISK: Step = {
  title: 'A full disk: the node starts on it, the cluster takes writes, and the node continues when there is space',
  async run(site) {
    const { t, a, c } = site;
    await site.type(c, 'kontiki down');
    await site.until(c, "! pgrep -f '[s]rc/main\\.[jt]s'");
    await site.type(
      c,
      `truncate -s 1G disk; mkfs.ext4 -q -m 0 disk; mv ${DATA} data; mkdir ${DATA}
       mount $(losetup --find --show disk) ${DATA}; cp -a data/. ${DATA}; rm -r data; kontiki up`,
    );
    await site.refused(c, `cat /dev/zero >${DATA}/filler`);
    await site.until(a, 'kontiki status || true', /DISK_FULL/);
    await site.type(a, 'kubectl create configmap written-meanwhile');
    await site.type(c, 'systemctl restart kontiki');
    await site.until(c, 'kontiki status || true', /DISK_FULL/);
    await site.type(c, `rm ${DATA}/filler`);
    await site.until(a, 'kontiki status >status.txt; ! grep DISK_FULL status.txt');
    t.regex(await site.until(c, 'kubectl delete configmap written-meanwhile'), /deleted/);

    await site.type(c, 'kontiki down');
    await site.until(c, "! pgrep -f '[s]rc/main\\.[jt]s'");
    await site.type(
      c,
      `cp -a ${DATA} data; device=$(losetup --associated disk --output NAME --noheadings); umount ${DATA}; losetup --detach $device
       rmdir ${DATA} data/lost+found; mv data ${DATA}; rm disk; kontiki up`,
    );
  },
};

export const FULL_STORE: Step = {
  title: 'A full store: status names the namespace, and deleting it lets writes work again',
  async run(site) {
    const { t, a, b } = site;
    await site.type(
      b,
      `cp ${SETTINGS} node.yaml; echo 'store: { quota: 8Mi }' >>${SETTINGS}; systemctl restart kontiki`,
    );
    await site.until(a, 'kubectl get --raw /metrics', /^kontiki_store_quota_bytes 8388608$/m);
    await site.type(a, "kubectl create namespace hoard; head -c 500000 /dev/zero | tr '\\0' x >large");
    const fill = 'for i in $(seq 20); do kubectl -n hoard create configmap large-$i --from-file large; done';
    t.regex(await site.refused(a, fill), /quota/);
    await site.until(a, 'kontiki status || true', /store.*hoard/);
    await site.type(a, 'kubectl delete namespace hoard');
    await site.type(a, 'kubectl create configmap large --from-file large; kubectl delete configmap large');
    await site.type(b, `cat node.yaml >${SETTINGS}; rm node.yaml; systemctl restart kontiki`);
  },
};

/** Serves /mnt/bucket by S3 on `a`. The folder outlives the machine, as a bucket would. */
async function startBucket(site: Site): Promise<void> {
  copyFileSync(s3ServerProgram('MinIO') ?? 'minio', joinPath(site.machines.share, 'minio'), constants.COPYFILE_FICLONE);
  const variables = Object.entries(MINIO_ENVIRONMENT).map(([name, value]) => `--setenv ${name}=${value}`);
  const server = `/mnt/minio server --certs-dir /run/bucket --address 192.0.2.1:9000 /mnt/bucket`;
  await site.type(site.a, `mkdir -p /mnt/bucket/backups; systemd-run --unit bucket ${variables.join(' ')} ${server}`);
  await site.until(site.a, 'curl --silent --fail http://192.0.2.1:9000/minio/health/cluster');
}

export const BUCKET_RESTORE: Step = {
  title: 'All machines are lost, and the backups are in a bucket',
  async run(site, manual) {
    const { t, a, b, c } = site;
    const [toFolder = '', toBucket = ''] = manual.commands('backups.md', 'Scheduled backups');
    const [restore = '', token = '', join = ''] = manual.commands(REPAIR, 'All machines are lost');
    const from = manual.inText(REPAIR, 'All machines are lost', '--from https://');
    const withBucket = (line: string): string => line.replace('https://HOST/BUCKET/PREFIX/', BUCKET);
    await startBucket(site);
    await site.type(a, `${CREDENTIALS} ${withBucket(toBucket)}`);
    // A schedule with wrong credentials must leave the stored ones in place.
    await site.refused(a, `${CREDENTIALS} AWS_ACCESS_KEY_ID=wrong ${withBucket(toBucket)}`);
    await site.write();
    t.regex(await site.type(a, 'kontiki backup now'), /backups\/site\//);

    for (const machine of [a, b, c]) await machine.cutPower();
    for (const machine of [a, b, c]) await site.replaceMachine(machine);
    await startBucket(site);
    const typed = restore.replace('--from /mnt/backups', withBucket(from));
    await site.type(a, `cp /mnt/cluster.key .; ${CREDENTIALS} ${typed} --yes`);
    for (const machine of [b, c]) await site.joinBy(machine, join, token);
    t.regex(await site.type(a, 'kontiki backup now'), /backups\/site\//);
    await site.type(a, `${toFolder}; systemctl stop bucket`);
  },
};
