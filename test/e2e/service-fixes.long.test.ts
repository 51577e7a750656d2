/** From a ✘ to a ✔ by the run's own patch, as a user whose nodes run in a container. */
import { statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { canMakeFullLab, createLab, FULL_LAB, MAIN } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { canRunUnprivileged, READABLE_CHECKOUT } from '#test/support/privileges.ts';

const template = (app: string): object => ({
  metadata: { labels: { app } },
  spec: { containers: [{ name: app, image: 'kontiki/demo' }] },
});
const backend = { service: { name: 'web', port: { number: 8080 } } };
const items = [
  ['apps/v1', 'Deployment', 'web', { selector: { matchLabels: { app: 'web' } }, template: template('web') }],
  ['v1', 'ReplicationController', 'mailer', { template: template('mailer') }],
  ['v1', 'Service', 'web', { selector: { app: 'web' }, ports: [{ port: 8080 }] }],
  [
    'networking.k8s.io/v1',
    'Ingress',
    'shop',
    {
      ingressClassName: 'nginx',
      tls: [{ hosts: ['shop.example'] }],
      rules: [{ host: 'shop.example', http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }],
    },
  ],
].map(([apiVersion, kind, name, spec]) => ({ apiVersion, kind, metadata: { name }, spec }));

const each = needs(
  `${FULL_LAB}, ${READABLE_CHECKOUT}, ${ENGINE}`,
  canMakeFullLab() && canRunUnprivileged() && hasEngine(),
  { serial: true },
);

/** Returns a function that runs `kontiki lab` as nobody, in a folder that has these files. */
async function labWith(t: ExecutionContext, files: Record<string, object>) {
  t.timeout(30 * 60_000);
  const lab = await createLab({ runtime: 'docker', user: 'nobody' });
  t.teardown(() => lab.close());
  const folder = dirname(lab.data);
  for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, name), JSON.stringify(content));
  const socket = process.env['DOCKER_HOST']?.replace('unix://', '') ?? '/var/run/docker.sock';
  const asNobody = ['--reuid=65534', '--regid=65534', `--groups=${statSync(socket).gid}`, '--no-new-privs'];
  return async (...words: string[]) => {
    const said = await lab.exec('setpriv', ...asNobody, 'env', '-C', folder, process.execPath, MAIN, 'lab', ...words);
    t.log(said.stderr, said.stdout);
    return said;
  };
}

each(
  'a site with one replica behind an Ingress fails, and passes with the patch that the run has written',
  async (t) => {
    const lab = await labWith(t, { 'site.json': { apiVersion: 'v1', kind: 'List', items } });
    const words = ['try', 'site.json', 'http://shop.example/'];
    const red = await lab(...words);
    t.is(red.code, 1);
    t.regex(red.stdout, /what helps deployment\/web:\n +\+ a second replica/);
    t.regex(red.stdout, /not tested, since .* replicationcontroller\/mailer/);
    t.is((await lab(...words, '--patch', 'findings/shop-seed-1/fixes.yaml')).code, 0);
  },
);

/** Two slow starters that are well made, except that the scheduler prefers to put them on one node. */
function huddledPair(more: object): object {
  const podAffinityTerm = { topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: { app: 'web' } } };
  const container = {
    name: 'web',
    image: 'kontiki/demo',
    readinessProbe: { tcpSocket: { port: 8080 }, initialDelaySeconds: 8, periodSeconds: 1 },
    lifecycle: { preStop: { sleep: { seconds: 2 } } },
  };
  const podAffinity = { preferredDuringSchedulingIgnoredDuringExecution: [{ weight: 100, podAffinityTerm }] };
  const pod = { containers: [container], affinity: { podAffinity, ...more } };
  const spec = { replicas: 2, selector: { matchLabels: { app: 'web' } }, template: { ...template('web'), spec: pod } };
  return { apiVersion: 'v1', kind: 'List', items: [{ ...items[0], spec }, items[2]] };
}

// An anti-affinity of the user's own, however weak, rules the spread out.
for (const [fix, affinity] of Object.entries({
  'a spread constraint': {},
  'a disruption budget': { podAntiAffinity: {} },
}))
  each(`two replicas on one node fail its drain, and ${fix} helps`, async (t) => {
    const experiment = {
      application: { apply: 'site.json' },
      visitors: 'http://web/',
      faults: [{ drain: 'deployment/web', for: '12s' }],
    };
    const lab = await labWith(t, { 'site.json': huddledPair(affinity), 'drain.yaml': experiment });
    const { stdout } = await lab('run', 'drain.yaml');
    t.regex(stdout, new RegExp(`what helps deployment/web:\\n +\\+ ${fix}.*\\n +✘ drain .*\\n +✔ +with that`));
  });
