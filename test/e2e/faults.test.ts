/** `kontiki fault` on two real nodes, judged by what the programs in the Pods see. */
import test from 'ava';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import {
  background,
  canMakeFullLab,
  createLab,
  eventually,
  FULL_LAB,
  kubectlPath,
  type Lab,
  MAIN,
} from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const isPossible = canMakeFullLab() && missingHere() === undefined;
const withCluster = needs(`${FULL_LAB}, FUSE and loop devices`, isPossible, { serial: true });

/** The server counts on each connection, ten times a second. The client keeps one open, and prints each pause. */
const SERVER = `require('net').createServer((s) => { s.on('error', () => {}); setInterval(() => s.write('.'), 100); }).listen(80);
  require('net').createServer((s) => s.on('error', () => {}).pipe(s)).listen(81)`;
/** Sends half a megabyte, which makes frames far larger than the link's MTU, and compares the echo. */
const UPLOAD = `const sent = require('crypto').randomBytes(500_000), got = [], began = performance.now(); let connectMs;
  const s = require('net').connect(81, process.argv[1], () => { connectMs = performance.now() - began; s.end(sent); });
  s.on('data', (d) => got.push(d)).on('end', () => console.log(JSON.stringify({ connectMs, isIntact: sent.equals(Buffer.concat(got)) })))`;
const CLIENT = `let last; require('net').connect(80, process.env.DB_SERVICE_HOST).on('data', () => {
  if (last === undefined) console.log('connected'); else if (Date.now() - last > 2500) console.log('pause');
  last = Date.now(); })`;

const pod = (name: string, nodeName: string, program: string, claimName?: string): object => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, labels: { app: name } },
  spec: {
    nodeSelector: { 'kubernetes.io/hostname': nodeName },
    terminationGracePeriodSeconds: 1,
    volumes: [
      { name: 'scratch', emptyDir: {} },
      ...(claimName ? [{ name: 'data', persistentVolumeClaim: { claimName } }] : []),
    ],
    containers: [
      {
        name: 'main',
        image: 'none',
        command: [process.execPath, '-e', program],
        volumeMounts: claimName ? [{ name: 'data', mountPath: '/data' }] : [],
      },
    ],
  },
});

let lab: Lab;
const inDb = (line: string) => lab.kubectl('exec', 'db', '--', 'sh', '-c', `cd $KONTIKI_VOLUME_DATA && ${line}`);
const countInLog = async (word: string): Promise<number> =>
  (await lab.kubectl('logs', 'web')).stdout.split(word).length - 1;
const restartsOfDb = (count: number): Promise<boolean> =>
  eventually(`db runs after ${count} restarts`, 20_000, async () =>
    new RegExp(`1/1 +Running +${count}\\b`).test((await lab.kubectl('get', 'pod', 'db')).stdout),
  );

/** Starts a fault, and returns when it is in force. */
async function begin(...args: string[]): Promise<ReturnType<typeof background>> {
  const command = background(lab, process.execPath, MAIN, 'fault', ...args, '--data', lab.data);
  await eventually('the fault begins', 20_000, () => Promise.resolve(command.output().includes('default/db')));
  return command;
}

test.before(async () => {
  if (!isPossible) return;
  lab = await createLab({ runtime: 'process', nodes: 2, times: { nodeGraceMs: 120_000 } });
  const { code, stderr } = await lab.up('--faults');
  if (code !== 0) throw new Error(stderr);
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '50Mi' } } };
  const items = [
    { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name: 'data' }, spec: claim },
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { name: 'db' },
      spec: {
        selector: { app: 'db' },
        ports: [
          { name: 'count', port: 80 },
          { name: 'echo', port: 81 },
        ],
      },
    },
    pod('db', 'n2', SERVER, 'data'),
  ];
  await lab.apply(JSON.stringify({ apiVersion: 'v1', kind: 'List', items }));
  await eventually('db answers through its Service', 60_000, async () => {
    const { stdout: address } = await lab.kubectl('get', 'service', 'db', '-o', 'jsonpath={.spec.clusterIP}');
    return (await lab.exec('bash', '-c', `timeout 2 head -c1 </dev/tcp/${address}/80`)).stdout === '.';
  });
  await lab.apply(JSON.stringify(pod('web', 'n1', CLIENT)));
  await eventually('web is connected', 30_000, async () => (await countInLog('connected')) > 0);
});

test.after.always(async () => await (lab as Lab | undefined)?.close());

// This one comes first, because the client exits when a later test restarts its server.
withCluster('a fault that cannot act is refused with the reason', async (t) => {
  t.regex((await lab.kontiki('fault', 'kill', 'app=none')).stderr, /app=none matches no Pod in the namespace default/);
  t.regex((await lab.kontiki('fault', 'full-disk', 'pod/web')).stderr, /pod\/web has only emptyDir scratch/);
});

withCluster('delay holds back the packets to a Pod, also through a Service, and damages none', async (t) => {
  const { stdout: address } = await lab.kubectl('get', 'service', 'db', '-o', 'jsonpath={.spec.clusterIP}');
  const upload = async () =>
    JSON.parse((await lab.exec(process.execPath, '-e', UPLOAD, address)).stdout) as {
      connectMs: number;
      isIntact: boolean;
    };
  const neighbours = async (): Promise<string> =>
    (await lab.exec('ip', 'neighbour', 'show', 'nud', 'permanent')).stdout;
  const before = await neighbours();
  const command = await begin('slow-link', 'pod/db', '--by', '300ms', '--for', '1h');
  const { connectMs, isIntact } = await upload();
  t.true(connectMs >= 300, `connected in ${connectMs} ms`);
  t.true(isIntact);
  await command.end('SIGINT');
  await eventually('the detour ends', 20_000, async () => (await neighbours()) === before);
  t.true((await upload()).isIntact);
  await eventually('another delay acts', 20_000, async () =>
    /delayed [1-9]\d* packets? by 100 ms/.test((await lab.kontiki('fault', 'delay', 'pod/db', '--for', '1s')).stdout),
  );
});

withCluster('a fault of the traffic with some hosts spares other addresses and ports', async (t) => {
  const { stdout: address } = await lab.kubectl('get', 'pod', 'db', '-o', 'jsonpath={.status.podIP}');
  const range = address.replace(/\d+$/, '0/24');
  const codeOf = async (kind: string, pod: string, ...more: string[]) =>
    (await lab.kontiki('fault', kind, pod, '--for', '700ms', ...more)).code;
  // The range and the address overlap.
  t.is(await codeOf('lossy-link', 'pod/web', '--hosts', `${range}:80,${address}`), 0);
  t.is(await codeOf('isolate', 'pod/web', '--hosts', `${range}:81,localhost`), 3);
  // A delay sees the address that the Pod has dialled.
  const { stdout: service } = await lab.kubectl('get', 'service', 'db', '-o', 'jsonpath={.spec.clusterIP}');
  await eventually(
    'a delay of that port acts',
    20_000,
    async () => (await codeOf('slow-link', 'pod/web', '--hosts', `${service}:80`)) === 0,
  );
  t.is(await codeOf('slow-link', 'pod/web', '--hosts', `${service}:81`), 3);
});

withCluster(
  'one of several peers is never the victim itself, and its replies through a Service are delayed',
  async (t) => {
    for (const seed of ['0', '1']) {
      const peers = [
        '--from',
        'pod/*',
        '--from-pods',
        'one',
        '--from-namespace',
        'default,kube-system',
        '--seed',
        seed,
      ];
      const { stdout, stderr } = await lab.kontiki('fault', 'slow-link', 'pod/web', ...peers, '--for', '2s');
      t.regex(stdout, /default\/web: delayed [1-9]/, stderr);
    }
  },
);

withCluster('isolate stops an open connection through a Service', async (t) => {
  const pauses = await countInLog('pause');
  await lab.kontiki('fault', 'isolate', 'app=db', '--from', 'pod/web', '--direction', 'out', '--for', '3s');
  await eventually('the connection goes on', 20_000, async () => (await countInLog('pause')) > pauses);
  t.notRegex((await lab.exec('nft', 'list', 'tables')).stdout, /fault/);
  t.regex(
    (await lab.kontiki('fault', 'isolate', 'node/n1', '--for', '2s')).stdout,
    /^default\/web: dropped [1-9]\d* packets?$/m,
  );
  t.like(await lab.kontiki('fault', 'isolate', 'pod/db', '--from', 'pod/db', '--for', '500ms'), {
    code: 3,
    stdout: 'isolate for 0.5 s: default/db\ndefault/db: dropped 0 packets\n',
  });
});

withCluster('pause freezes a Pod and resumes it', async (t) => {
  const pauses = await countInLog('pause');
  t.regex((await lab.kontiki('fault', 'pause', 'pod/db', '--for', '3s')).stdout, /froze and resumed 1 process$/m);
  await eventually('the connection goes on', 20_000, async () => (await countInLog('pause')) > pauses);
});

withCluster('a fault ends when its command is killed', async (t) => {
  const command = await begin('pause', 'pod/db', '--for', '1h');
  const next = () => lab.kontiki('fault', 'pause', 'pod/db', '--for', '100ms');
  t.regex((await next()).stderr, /still under the fault pause/);
  await command.end('SIGKILL');
  await eventually('the next fault is accepted', 10_000, async () => (await next()).code === 0);
});

withCluster('kill keeps unsynced writes, power only synced ones, and neither leads to a back-off', async (t) => {
  const write = (name: string) => inDb(`echo kept >synced; sync synced .; echo ${name} >${name}`);
  await write('cached');
  t.regex((await lab.kontiki('fault', 'kill', 'pod/db')).stdout, /killed 1 process$/m);
  await restartsOfDb(1);
  t.is((await inDb('cat cached')).stdout, 'cached\n');
  await write('lost');
  const { stdout } = await lab.kontiki('fault', 'power', 'pod/db');
  t.regex(stdout, /claim data lost the page cache.*\n.*not reached: emptyDir scratch$/m);
  await restartsOfDb(2);
  t.is((await inDb('cat synced lost')).stdout, 'kept\n');
  t.notRegex((await lab.kubectl('get', 'events', '--field-selector', 'involvedObject.name=db')).stdout, /BackOff/);
});

withCluster('power runs the init containers again and empties volumes in memory, also of a paused Pod', async (t) => {
  const volumeMounts = ['disk', 'memory'].map((name) => ({ name, mountPath: `/${name}` }));
  const shell = (name: string, script: string) => ({
    name,
    image: 'none',
    command: ['sh', '-c', script],
    volumeMounts,
  });
  const spec = {
    terminationGracePeriodSeconds: 1,
    volumes: [
      { name: 'disk', emptyDir: {} },
      { name: 'memory', emptyDir: { medium: 'Memory' } },
    ],
    initContainers: [
      shell('init', 'for f in $KONTIKI_VOLUME_DISK $KONTIKI_VOLUME_MEMORY; do printf x >>$f/starts; done'),
    ],
    containers: [
      shell('main', 'echo `cat $KONTIKI_VOLUME_DISK/starts` `cat $KONTIKI_VOLUME_MEMORY/starts`; sleep 900'),
    ],
  };
  await lab.apply(JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'db-cache' }, spec }));
  const logs = (text: string) =>
    eventually(
      `it prints '${text}'`,
      30_000,
      async () => (await lab.kubectl('logs', 'db-cache', '-c', 'main')).stdout === `${text}\n`,
    );
  await logs('x x');
  const status = async (path: string): Promise<string> =>
    (await lab.kubectl('get', 'pod/db-cache', '-o', `jsonpath={.status.containerStatuses[0].${path}}`)).stdout;
  await eventually('it is reported as running', 20_000, async () => (await status('ready')) === 'true');
  const pause = await begin('pause', 'pod/db-cache', '--for', '1h');
  t.regex(
    (await lab.kontiki('fault', 'power', 'pod/db-cache')).stdout,
    /it has no claim; emptied memory\n.*not reached: emptyDir disk$/m,
  );
  await logs('xx x');
  await pause.end('SIGINT');
  await eventually('the restart is reported', 20_000, async () => (await status('restartCount')) === '1');
  t.is(await status('lastState.terminated.exitCode'), '137');
});

withCluster('the faults of a disk act while they last, and the claim works afterwards', async (t) => {
  const write = 'dd if=/dev/zero of=file bs=4k count=1 oflag=append conv=notrunc,fsync';
  const cases = [
    [['full-disk'], /No space left/, /took the free \d\d\.\d MiB/],
    [['slow-disk', '--by', '1s'], /copied, [1-9][\d.]* s/, /delayed [1-9]\d* requests?/],
    [['disk-errors'], /Input\/output error|Read-only/, /failed [1-9]\d* requests?/],
  ] as const;
  // The writer runs before the first fault, so that it cannot miss one.
  const loop = `cd $KONTIKI_VOLUME_DATA; while sleep 0.2; do ${write} 2>&1; done`;
  const kubeconfig = `--kubeconfig=${lab.data}/kubeconfig`;
  const writer = background(lab, kubectlPath!, kubeconfig, 'exec', 'db', '--', 'sh', '-c', loop);
  t.teardown(writer.stop);
  const sees = (pattern: RegExp, from: number): Promise<boolean> =>
    eventually(`the writer sees ${pattern.source}`, 20_000, () =>
      Promise.resolve(pattern.test(writer.output().slice(from))),
    );
  for (const [[kind, ...flags], seen, reported] of cases) {
    const from = writer.output().length;
    await sees(/^4096 bytes/m, from);
    t.regex((await lab.kontiki('fault', kind, 'pod/db', '--for', '3s', ...flags)).stdout, reported);
    await sees(seen, from);
  }
  writer.stop();
  await eventually('the claim takes writes', 30_000, async () => (await inDb(write)).code === 0);
  t.is((await inDb('cat synced')).stdout, 'kept\n');
});

withCluster('a claim is mounted again after errors, although its program has stopped writing', async (t) => {
  const restarts = async (): Promise<string> =>
    (await lab.kubectl('get', 'pod/db', '-o', 'jsonpath={.status.containerStatuses[0].restartCount}')).stdout;
  const before = await restarts();
  const command = await begin('disk-errors', 'pod/db', '--for', '1h');
  t.regex((await inDb('touch synced; sync synced')).stderr, /Input\/output error/);
  await command.end('SIGINT');
  await eventually('db restarts', 20_000, async () => (await restarts()) !== before);
  await eventually('the claim takes writes', 20_000, async () => (await inDb('touch file')).code === 0);
});

withCluster('a Pod whose file system has become read-only can be deleted, and its claim used again', async (t) => {
  t.is((await inDb('mount -o remount,abort "$(findmnt -no SOURCE -T .)" "$PWD"; ! touch file')).code, 0);
  t.is((await lab.kubectl('delete', 'pod/db', '--timeout=60s')).code, 0);
  await lab.apply(JSON.stringify(pod('db', 'n2', SERVER, 'data')));
  await eventually('the claim takes writes', 30_000, async () => (await inDb('touch file')).code === 0);
  t.is((await inDb('cat synced')).stdout, 'kept\n');
});
