/** Every fault of the table acts for a user without root, whose nodes run in a container. cgroups-v2.long.test.ts adds the other cgroups. */
import test from 'ava';
import { FAULT_TABLE, faultKindsWith } from '#src/base/fault-table.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeFullLab, createLab, eventually, FULL_LAB, type Lab } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { canRunUnprivileged, READABLE_CHECKOUT } from '#test/support/privileges.ts';

const STEP_MS_MAX = 5 * 60_000;
const isPossible = canMakeFullLab() && hasEngine() && missingHere() === undefined && canRunUnprivileged();
const each = needs(`${FULL_LAB}, ${ENGINE}, FUSE and loop devices, ${READABLE_CHECKOUT}`, isPossible, { serial: true });

/** It gives each fault something to meet: it answers requests, looks a name up, and syncs a file. */
const SERVER = `process.on('SIGTERM', () => process.exit()); require('http').createServer((_, answer) => answer.end()).listen(8080);
  setInterval(() => { require('dns').resolve4('web.default.svc.cluster.local', () => {});
    try { require('fs').writeFileSync('/data/file', 'x', { flush: true }); } catch {} }, 200)`;
const VISITOR = `setInterval(() => require('http').get({ host: 'web', port: 8080, agent: false, timeout: 1000 })
  .on('response', (answer) => answer.resume()).on('timeout', function () { this.destroy(); }).on('error', () => {}), 100)`;

function deployment(app: string, program: string, claimName?: string): object {
  const container = {
    name: app,
    image: 'kontiki/demo',
    command: ['node', '-e', program],
    resources: { limits: { memory: '128Mi' } },
    volumeMounts: claimName ? [{ name: 'data', mountPath: '/data' }] : [],
  };
  const volumes = claimName ? [{ name: 'data', persistentVolumeClaim: { claimName } }] : [];
  const pod = { terminationGracePeriodSeconds: 1, containers: [container], volumes };
  const spec = {
    strategy: { type: 'Recreate' },
    selector: { matchLabels: { app } },
    template: { metadata: { labels: { app } }, spec: pod },
  };
  return { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name: app }, spec };
}

let lab: Lab;

const untilWell = (): Promise<boolean> =>
  eventually('all nodes and Pods are ready', STEP_MS_MAX, async () => {
    const { stdout } = await lab.kubectl('get', 'nodes,pods', '--no-headers');
    return /^(?:node\S+ +Ready .*\n){3}(?:pod\S+ +1\/1 +Running .*\n){2}$/.test(stdout);
  });

test.before(async (t) => {
  if (!isPossible) return;
  t.timeout(3 * STEP_MS_MAX);
  lab = await createLab({ runtime: 'docker', user: 'nobody', nodesIn: 'container', nodes: 3 });
  const { code, stderr } = await lab.up('--faults');
  t.is(code, 0, stderr);
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '50Mi' } } };
  const items = [
    { apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata: { name: 'data' }, spec: claim },
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { name: 'web' },
      spec: { selector: { app: 'web' }, ports: [{ port: 8080 }] },
    },
    deployment('web', SERVER, 'data'),
    deployment('visitor', VISITOR),
  ];
  t.is((await lab.apply(JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))).stderr, '');
});

test.after.always(() => isPossible && lab.close());

for (const kind of faultKindsWith('pods'))
  each(`${kind} acts on a Pod`, async (t) => {
    t.timeout(2 * STEP_MS_MAX);
    // A new Pod has no back-off from the faults before.
    if (/\(\d+\w+ ago\)/.test((await lab.kubectl('get', 'pods')).stdout))
      await lab.kubectl('delete', 'pod', '-l', 'app=web');
    await untilWell();
    const time = FAULT_TABLE[kind].pods!.options.includes('for') ? ['--for', '4s'] : [];
    const { code, stdout, stderr } = await lab.kontiki('fault', kind, 'deployment/web', ...time);
    t.log(stdout.trim());
    t.is(code, 0, stderr);
  });

for (const kind of faultKindsWith('nodes'))
  each(`${kind} acts on a node`, async (t) => {
    t.timeout(2 * STEP_MS_MAX);
    await untilWell();
    const { stdout: busy } = await lab.kubectl('get', 'pods', '-l', 'app=web', '-o', 'jsonpath={..nodeName}');
    const target = { drain: busy, cut: 'n2,n3' }[kind as string] ?? 'n3';
    const ended = lab.kontiki('fault', kind, target, '--for', '4s');
    const hasEnded = ended.then(() => true);
    // A fault of a node's disk meets nothing without writes.
    for (
      let count = 0;
      !(await Promise.race([
        hasEnded,
        lab.kubectlAt('n1', 'create', 'configmap', `${kind}-${count}`).then(() => false),
      ]));
    )
      count += 1;
    const { code, stdout, stderr } = await ended;
    t.log(stdout.trim());
    t.is(code, 0, stderr);
  });
