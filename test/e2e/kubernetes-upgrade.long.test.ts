/** Three real nodes go from 0.5.0, which serves Kubernetes 1.36, to this release, one at a time. */
import { join } from 'node:path';
import { KUBERNETES_VERSION } from '#src/base/kubernetes-version.ts';
import { REVISION_ANNOTATION } from '#src/server/registry/extensions/shipped-definitions.ts';
import { hasCommit, unpackRelease } from '#test/support/earlier-release.ts';
import { canMakeFullLab, createLab, eventually, FULL_LAB, MAIN, type Output } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const EARLIER = '51ee9c0b';
const PORTS = { a: 6443, b: 6543, c: 6643 };
type Name = keyof typeof PORTS;
const NAMES = Object.keys(PORTS) as Name[];

const autoscaler = (name: string, minReplicas: number): object => ({
  apiVersion: 'autoscaling/v2',
  kind: 'HorizontalPodAutoscaler',
  metadata: { name },
  spec: {
    scaleTargetRef: { apiVersion: 'apps/v1', kind: 'Deployment', name: 'missing' },
    minReplicas,
    maxReplicas: 3,
    metrics: [{ type: 'External', external: { metric: { name: 'queue' }, target: { type: 'Value', value: '1' } } }],
  },
});
const TAINT_RULE = {
  apiVersion: 'resource.k8s.io/v1',
  kind: 'DeviceTaintRule',
  metadata: { name: 'rule' },
  spec: { taint: { key: 'example.com/broken', effect: 'NoSchedule' } },
};
const ROUTE = {
  apiVersion: 'gateway.networking.k8s.io/v1',
  kind: 'HTTPRoute',
  metadata: { name: 'route' },
  spec: { parentRefs: [{ name: 'gateway' }], rules: [{ retry: { attempts: 2 } }] },
};

function succeeded({ code, stdout, stderr }: Output): string {
  if (code !== 0) throw new Error(stdout + stderr);
  return stdout;
}

needs(`${FULL_LAB}, and the commit ${EARLIER}`, canMakeFullLab() && hasCommit(EARLIER))(
  'beside 0.5.0 no node drops a new field, and after the upgrade the new kinds and definitions are there',
  async (t) => {
    t.timeout(900_000);
    const lab = await createLab({ runtime: 'process' });
    t.teardown(() => lab.close());
    const path = (...names: string[]): string => join(lab.data, '..', ...names);
    const earlier = unpackRelease(EARLIER, path('earlier'));
    const programs = { a: earlier, b: earlier, c: earlier };
    const on = async (name: Name, ...args: string[]): Promise<string> =>
      succeeded(await lab.exec(process.execPath, programs[name], ...args, '--data', path(name)));
    const kubectl = (name: Name, line: string, input: object = {}): Promise<Output> => {
      const server = [`--kubeconfig=${path('a', 'kubeconfig')}`, `--server=https://127.0.0.1:${PORTS[name]}`];
      return lab.execWith(JSON.stringify(input), 'kubectl', ...server, '--cache-dir=', ...line.split(' '));
    };
    const read = async (name: Name, line: string): Promise<string> => succeeded(await kubectl(name, line));
    const create = (name: Name, object: object): Promise<Output> => kubectl(name, 'create -f -', object);
    const lead = (name: Name): Promise<unknown> =>
      eventually(`${name} leads`, 30_000, () =>
        on('a', 'transfer-leader', name).catch(({ message }: Error) => message.includes('leads already')),
      );
    async function upgrade(name: Name): Promise<void> {
      await on(name, 'down', '--keep');
      programs[name] = MAIN;
      await on(name, 'up');
      await eventually(`${name} reports ${KUBERNETES_VERSION}`, 30_000, async () =>
        (await read('a', `get node ${name} -o jsonpath={.status.nodeInfo.kubeletVersion}`)).startsWith(
          `v${KUBERNETES_VERSION}.`,
        ),
      );
    }

    for (const name of NAMES) {
      const start = name === 'a' ? ['up'] : ['join', `${(await on('a', 'token', 'create')).trim()}@127.0.0.1:6443`];
      await on(
        name,
        ...start,
        '--name',
        name,
        '--host',
        '127.0.0.1',
        '--port',
        `${PORTS[name]}`,
        '--runtime',
        'process',
      );
    }
    succeeded(await create('a', autoscaler('old', 1)));
    const specOfOld = await read('a', 'get hpa old -o jsonpath={.spec}');

    await upgrade('a');
    await lead('a');
    await eventually('the new leader updates the definitions', 30_000, async () =>
      (await read('a', 'get crd httproutes.gateway.networking.k8s.io -o json')).includes(REVISION_ANNOTATION),
    );
    succeeded(await create('a', ROUTE));
    for (const leader of ['a', 'b'] as const) {
      await lead(leader);
      for (const via of ['a', 'b'] as const) {
        for (const object of [autoscaler('new', 0), TAINT_RULE]) {
          const refusal = via === 'a' ? /needs Kubernetes 1\.37 on all nodes/ : /Invalid value: 0|no matches for kind/;
          t.regex((await create(via, object)).stderr, refusal);
        }
        await read(via, `label httproute route ${leader}-${via}=written`);
        t.is(await read(via, 'get httproute route -o jsonpath={.spec.rules[0].retry.attempts}'), '2');
      }
    }

    await upgrade('b');
    await upgrade('c');
    for (const object of [autoscaler('new', 0), TAINT_RULE]) succeeded(await create('c', object));
    t.is(await read('b', 'get hpa new -o jsonpath={.spec.minReplicas}'), '0');
    t.is(await read('b', 'get hpa old -o jsonpath={.spec}'), specOfOld);
  },
);
