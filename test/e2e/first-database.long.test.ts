/**
 * The PostgreSQL of docs/first-week.md and that of the Compose example keep their rows through a lost machine and a
 * restore, and the first week's receiver is told of the machine.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { eventually, kubectlPath, MAIN, PROJECT } from '#test/support/lab.ts';
import { createMachines, type Machine, whyNoMachines } from '#test/support/machines.ts';
import { needs } from '#test/support/needs.ts';

const IMAGE = 'postgres:16';
const WEBHOOK = { host: '10.99.0.254', port: 9099 };
const WEBHOOK_PROGRAM = `http.createServer((request, response) =>
  request.on('end', () => response.end()).pipe(process.stdout, { end: false })).listen(${JSON.stringify(WEBHOOK)})`;
const PSQL = {
  shop: 'kubectl -n shop exec --request-timeout=20s db-0 -- psql -U postgres -Atc',
  compose: 'kubectl -n compose exec --request-timeout=20s deployment/db -- psql -U site postgres -Atc',
};

const read = (path: string): string => readFileSync(join(PROJECT, path), 'utf8');
const commandsOf = (heading: string, page = 'docs/first-week.md'): string =>
  /^```sh\n(.*?)^```$/ms.exec(read(page).split(`### ${heading}\n`)[1] ?? '')?.[1] ?? 'false';
/** The rest of the example needs the user's own image; mistakes.long.test.ts runs it. */
const COMPOSE_DATABASE = read('cluster-config/examples/from-compose.yaml')
  .split('---\n')
  .filter((document) => document.includes('\nmetadata: { name: db }'))
  .join('---\n');

const hasImage = spawnSync('docker', ['image', 'inspect', IMAGE]).status === 0;
const missing = whyNoMachines() ?? (hasImage ? undefined : `docker with the image ${IMAGE}`);

needs(missing ?? '', missing === undefined)(
  'the databases of the first week and of the Compose example survive a lost machine and a restore',
  async (t) => {
    t.timeout(1_800_000);
    const machines = await createMachines();
    t.teardown(() => machines.close());
    const [first, second] = machines.all as [Machine, Machine];
    const folder = dirname(first.data);
    const webhook = spawn('nsenter', [`--net=${machines.outside}`, process.execPath, '-e', WEBHOOK_PROGRAM]);
    t.teardown(() => webhook.kill());
    let told = '';
    webhook.stdout.on('data', (chunk: Buffer) => (told += chunk.toString()));
    async function shell(lines: string): Promise<string> {
      const tools = `kontiki() { ${process.execPath} ${MAIN} "$@" --data ${first.data}; }; kubectl() { ${kubectlPath} "$@"; }`;
      const script = `cd ${folder}; export KUBECONFIG=${first.data}/kubeconfig; ${tools}\n${lines}`;
      const { code, stdout, stderr } = await first.exec('bash', '-e', '-c', script);
      if (code !== 0) throw new Error(`${lines}\n${stdout}${stderr}`);
      return stdout;
    }
    const inBoth = (sql: string): Promise<string[]> =>
      Promise.all(Object.values(PSQL).map((psql) => eventually(sql, 90_000, () => shell(`${psql} "${sql}"`))));

    execFileSync('docker', ['save', '-o', join(folder, 'image.tar'), IMAGE]);
    await shell('kontiki image load image.tar; kontiki backup schedule "$PWD/backups" --key cluster.key');
    await shell(commandsOf('Notifications').replace(/https:\S+/, `http://${WEBHOOK.host}:${WEBHOOK.port}/`));
    await shell(commandsOf('Make it the default', 'docs/volumes.md'));
    // Both databases start on the machine that will be lost.
    await shell(`kontiki notify delay 20s; kubectl cordon m1 m3; kubectl create namespace shop; kubectl create namespace compose
kubectl -n compose apply -f - <<EOF\n${COMPOSE_DATABASE}EOF
${commandsOf('Its database')}kubectl -n compose rollout status deployment/db; kubectl uncordon m1 m3`);
    await inBoth('create table orders as select 1 as id');
    await eventually('second copies', 60_000, async () => {
      const losses = JSON.parse(await shell('kubectl get --raw /ui/api/losses')) as { node: string }[];
      return JSON.stringify(losses.find(({ node }) => node === 'm2')).includes('"pods":2,"stuckPods":0');
    });

    await second.powerOff();
    t.deepEqual(await inBoth('table orders'), ['1\n', '1\n']);
    await eventually('the message', 60_000, async () => told.includes('PROBLEM Node m2: Unreachable'));

    await second.powerOn();
    await inBoth('insert into orders values (2)');
    await shell('kontiki backup now');
    await inBoth('drop table orders');
    await shell('kontiki restore shop --yes; kontiki restore compose --yes');
    t.deepEqual(await inBoth('table orders'), ['1\n2\n', '1\n2\n']);
  },
);
