/**
 * A shop with a web server, a database and uploads is deleted, and restored from the last backup with every row and
 * file. Its volumes are replicated, and the second backup holds only the changes since the first. The backups go to an
 * S3 bucket whose server fails during the first backup. Another cluster then restores the same shop from a folder.
 */
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { background, eventually, type Lab } from '#test/support/lab.ts';
import { S3_LOGIN, startS3Server } from '#test/support/s3-servers.ts';

/** A SQLite program that reports each row only after it is on disk. At start it prints what it found. */
const DATABASE = `
const { DatabaseSync } = require('node:sqlite');
const database = new DatabaseSync(process.env.KONTIKI_VOLUME_DATA + '/orders.db');
database.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; CREATE TABLE IF NOT EXISTS orders (id INTEGER PRIMARY KEY, what TEXT)');
const { count, last } = database.prepare('SELECT count(*) AS count, coalesce(max(id), 0) AS last FROM orders').get();
console.log('found', count, last, database.prepare('PRAGMA integrity_check').get().integrity_check);
const insert = database.prepare('INSERT INTO orders VALUES (?, ?)');
let id = last;
setInterval(() => { id += 1; insert.run(id, 'order ' + id + ' of a sail'); console.log('sold', id); }, 300);
`;
/** A program that writes files named after their checksum. */
const UPLOADS = `
const { createHash, randomBytes } = require('node:crypto');
const { readdirSync, readFileSync, writeFileSync, openSync, fsyncSync, closeSync } = require('node:fs');
const folder = process.env.KONTIKI_VOLUME_DATA;
const nameOf = (bytes) => createHash('sha256').update(bytes).digest('hex');
const names = readdirSync(folder).filter((name) => name.length === 64);
console.log('found', names.length, names.filter((name) => nameOf(readFileSync(folder + '/' + name)) === name).length);
for (let i = names.length; i < 24; i += 1) {
  const bytes = randomBytes(500_000);
  writeFileSync(folder + '/' + nameOf(bytes), bytes, { flush: true });
}
const handle = openSync(folder, 'r'); fsyncSync(handle); closeSync(handle);
console.log('uploaded 24');
setInterval(() => {}, 1000);
`;
const WEB = `require('node:http').createServer((_, answer) => answer.end(process.env.GREETING)).listen(18080)`;

const command = (program: string): string => JSON.stringify([process.execPath, '-e', program]);
const SHOP = `
apiVersion: v1
kind: Namespace
metadata: { name: shop }
---
apiVersion: v1
kind: Secret
metadata: { name: greeting, namespace: shop }
stringData: { text: ahoy }
---
apiVersion: v1
kind: Service
metadata: { name: db, namespace: shop }
spec: { clusterIP: None, selector: { app: db }, ports: [{ port: 5432 }] }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db, namespace: shop }
spec:
  serviceName: db
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{ name: c, image: host, command: ${command(DATABASE)}, volumeMounts: [{ name: data, mountPath: /data }] }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], storageClassName: replicated, resources: { requests: { storage: 32Mi } } }
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: { name: uploads, namespace: shop }
spec: { accessModes: [ReadWriteOnce], storageClassName: replicated, resources: { requests: { storage: 64Mi } } }
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: uploads, namespace: shop }
spec:
  strategy: { type: Recreate }
  selector: { matchLabels: { app: uploads } }
  template:
    metadata: { labels: { app: uploads } }
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{ name: c, image: host, command: ${command(UPLOADS)}, volumeMounts: [{ name: data, mountPath: /data }] }]
      volumes: [{ name: data, persistentVolumeClaim: { claimName: uploads } }]
---
apiVersion: apps/v1
kind: Deployment
metadata: { name: web, namespace: shop }
spec:
  selector: { matchLabels: { app: web } }
  template:
    metadata: { labels: { app: web } }
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: c
          image: host
          command: ${command(WEB)}
          env: [{ name: GREETING, valueFrom: { secretKeyRef: { name: greeting, key: text } } }]
`;

/**
 * A gateway to an S3 server, at the port 9000. It refuses files with volume content after it has accepted a given number,
 * and logs each that it accepts.
 */
const GATEWAY = `
const { createServer, request } = require('node:http');
const [endpoint, packs] = process.argv.slice(1);
let left = Number(packs);
createServer((asked, answer) => {
  const { method, url, headers } = asked;
  if (method === 'PUT' && url.endsWith('.pack')) {
    if ((left -= 1) < 0) return asked.resume().on('end', () => answer.writeHead(403).end('<Error><Code>QuotaExceeded</Code></Error>'));
    console.log('took', headers['content-length']);
  }
  asked.pipe(request(endpoint + url, { method, headers }, (got) => got.pipe(answer.writeHead(got.statusCode, got.headers))));
}).listen(9000, '127.0.0.1', () => console.log('listens'));
`;
const CREDENTIALS = `
apiVersion: v1
kind: Secret
metadata: { name: bucket, namespace: kube-system }
stringData: { id: ${S3_LOGIN.id}, key: ${S3_LOGIN.secret} }
`;
const TO_BUCKET = `
schedule: '@daily'
rehearse: false
keep: 2
s3:
  endpoint: http://127.0.0.1:9000
  bucket: backups
  prefix: nightly/
  accessKeyId: { secret: bucket, key: id }
  secretAccessKey: { secret: bucket, key: key }
`;
const folderOf = ({ data }: Lab): string => join(data, '../backups');
const toFolder = (directory: string): string => `schedule: '@daily'\nrehearse: false\ndirectory: ${directory}\n`;
const settings = (text: string): string =>
  JSON.stringify({
    apiVersion: 'v1',
    kind: 'ConfigMap',
    metadata: { name: 'backups', namespace: 'kube-system' },
    data: { 'backups.yaml': text },
  });

interface Told {
  volumes?: string;
  missing?: string;
}

type Kubectl = Lab['kubectl'];

async function logOf(kubectl: Kubectl, what: string): Promise<string> {
  return (await kubectl('logs', '-n', 'shop', what, '--tail=-1')).stdout;
}

/** Checks what the programs found on their volumes. Returns the number of rows. */
async function checkFound(t: ExecutionContext, kubectl: Kubectl): Promise<number> {
  const [, rows, last, check] = await eventually(
    'the database has looked',
    30_000,
    async () => /^found (\d+) (\d+) (\w+)$/m.exec(await logOf(kubectl, 'db-0')) ?? undefined,
  );
  t.is(check, 'ok');
  t.is(rows, last, 'no row is missing between others');
  const files = await eventually(
    'the uploads are there',
    30_000,
    async () => /^found (\d+) (\d+)$/m.exec(await logOf(kubectl, 'deploy/uploads')) ?? undefined,
  );
  t.deepEqual(files.slice(1), ['24', '24']);
  return Number(rows);
}

export async function bringShopBack(t: ExecutionContext, lab: Lab): Promise<void> {
  t.is((await lab.apply(SHOP)).code, 0);
  const sold = async (): Promise<number> =>
    Number([...(await logOf(lab.kubectl, 'db-0')).matchAll(/^sold (\d+)$/gm)].at(-1)?.[1] ?? 0);
  await eventually(
    'the shop is open',
    120_000,
    async () => (await logOf(lab.kubectl, 'deploy/uploads')).includes('uploaded 24') && (await sold()) > 3,
  );
  const { endpoint, stop } = await startS3Server('MinIO', { lab });
  t.teardown(stop);
  const bucket = async (packs: number): Promise<ReturnType<typeof background>> => {
    const server = background(lab, process.execPath, '-e', GATEWAY, endpoint, String(packs));
    await eventually('the bucket is open', 30_000, () => Promise.resolve(server.output().includes('listens')));
    return server;
  };
  const takenBy = (server: ReturnType<typeof background>): number =>
    [...server.output().matchAll(/^took (\d+)$/gm)].reduce((sum, [, bytes]) => sum + Number(bytes), 0);

  const breaking = await bucket(2);
  t.is((await lab.apply(CREDENTIALS)).code, 0);
  t.is((await lab.apply(settings(TO_BUCKET))).code, 0);
  const broken = await lab.kontiki('backup', 'now', '--json');
  const first = JSON.parse(broken.stdout) as Told;
  t.regex(first.missing ?? '', /shop\/.*QuotaExceeded/, 'the volumes that are missing are named');
  await breaking.end('SIGKILL');
  const server = await bucket(Infinity);
  const backUp = async (): Promise<Told> => {
    const { code, stdout, stderr } = await lab.kontiki('backup', 'now', '--json');
    t.is(code, 0, stdout + stderr);
    const told = JSON.parse(stdout) as Told;
    t.is(told.volumes, '2');
    return told;
  };
  await backUp();
  const before = takenBy(breaking) + takenBy(server);
  t.true(takenBy(breaking) > 0 && before < 14_000_000, `what was there is not sent again: ${before} bytes`);
  const least = await sold();
  await backUp();
  const after = takenBy(breaking) + takenBy(server) - before;
  t.true(after < before / 4, `the first backup wrote ${before} bytes, the second ${after}`);
  const listed = await lab.kontiki('backup', 'list', '--json');
  t.is((JSON.parse(listed.stdout) as { backups: object[] }).backups.length, 2, 'the first of three is gone');

  t.is((await lab.kubectl('delete', 'namespace', 'shop', '--timeout=120s')).code, 0);
  const plan = await lab.kontiki('restore', 'shop', '--dry-run');
  t.regex(plan.stdout, /^ {2}StatefulSet db$/m, plan.stdout + plan.stderr);
  const restored = await lab.kontiki('restore', 'shop', '--yes');
  t.is(restored.code, 0, restored.stdout + restored.stderr);
  const rows = await checkFound(t, lab.kubectl);
  t.true(rows >= least, `${rows} rows are there, and ${least} were sold before the backup`);
  const took = /after ([\d.]+) s$/m.exec(restored.stdout)?.[1];
  t.log(`restored in ${took} s; the first backup wrote ${before} bytes of volumes, the second ${after}`);

  t.is((await lab.apply(settings(toFolder(folderOf(lab))))).code, 0);
  await backUp();
  server.stop();
}

/**
 * Restores the last backup into a cluster that has never had a volume and that writes its own backups to the same
 * folder.
 */
export async function moveShop(t: ExecutionContext, lab: Lab): Promise<void> {
  const folder = folderOf(lab);
  const data = join(lab.data, '../other');
  const key = join(lab.data, '../shop.key');
  t.is((await lab.kontiki('secrets', 'key', key)).code, 0);
  const other = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await lab.tool(...args, '--data', data);
    t.is(code, 0, stdout + stderr);
    return stdout;
  };
  const kubectl: Kubectl = (...args) => lab.kubectl('--kubeconfig', join(data, 'kubeconfig'), ...args);
  await other('up', '--detach', '--nodes', '1', '--runtime', 'process', '--port', String(lab.port + 100));
  try {
    const text = settings(toFolder(folder));
    await lab.execWith(text, 'kubectl', '--kubeconfig', join(data, 'kubeconfig'), 'apply', '-f', '-');
    await other('backup', 'now');
    const strange = await lab.tool('restore', 'shop', '--from', folder, '--yes', '--data', data);
    t.regex(strange.stderr, /the backup has no namespace 'shop'/, 'without a key it is a backup of its own');
    t.regex(await other('restore', 'shop', '--from', folder, '--key', key, '--yes'), /its Pods are ready/);
    t.true((await checkFound(t, kubectl)) > 0);
    const secret = await kubectl('get', 'secret', '-n', 'shop', 'greeting', '-o', 'jsonpath={.data.text}');
    t.is(atob(secret.stdout), 'ahoy');
  } finally {
    await other('down');
  }
}

/** Removes the shop, so that later scenarios in the same cluster do not mistake its volumes for their own. */
export async function closeShop(lab: Lab): Promise<void> {
  await lab.kubectl('delete', 'cm', 'backups', '-n', 'kube-system');
  await lab.kubectl('delete', 'namespace', 'shop', '--timeout=120s');
  await eventually('its volumes are gone', 60_000, async () =>
    (await lab.kontiki('volume')).stdout.includes('no replicated volumes'),
  );
}
