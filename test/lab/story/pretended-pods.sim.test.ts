/** Gives the same Pod to a pretended node and to the whole kubelet on a simulated engine, and compares their statuses. */
import test, { type ExecutionContext } from 'ava';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { pause } from '#src/base/loop.ts';
import { FakeNodes, type ObservedObject, type WatchedCluster } from '#src/lab/story/pretended-nodes.ts';
import type { Http } from '#src/base/ports/http.ts';
import { createApiServer } from '#src/server/apiserver/apiserver.ts';
import { app, type Bench, bench } from '#test/kubelet/bench.ts';
import { send } from '#test/support/fake-exchange.ts';
import { TEST_VERSION } from '#test/support/server-fixture.ts';

const PODS = '/api/v1/namespaces/default/pods';
const NODE_OF_POD = { real: 'n1', pretended: 'pretended-1' };
const STRATEGIC = 'application/strategic-merge-patch+json';
const SETTLE_MS = 6000;

/** A request for the Pod, or a time to wait in ms. */
type Step = [method: string, subresource: string, body?: object] | number;
const setCondition = (type: string, status: string): Step => [
  'PATCH',
  '/status',
  { status: { conditions: [{ type, status }] } },
];
const DELETE: Step = ['DELETE', ''];
const GATE = 'example.com/gate';
const HELPERS = {
  initContainers: [app({ name: 'init', image: 'exit:0' }), app({ name: 'sidecar', restartPolicy: 'Always' })],
};
const running = (image: string, restartPolicy = 'Always') => ({ containers: [app({ image })], restartPolicy });
const sized = (cpu: string) => ({ containers: [app({ resources: { requests: { cpu } } })] });

const CASES: [title: string, spec: Partial<PodSpec>, phase: string, ...steps: Step[]][] = [
  ['has two containers', { containers: [app(), app({ name: 'd' })] }, 'Running'],
  ['succeeds', running('exit:0', 'OnFailure'), 'Succeeded'],
  ['fails', running('exit:3', 'Never'), 'Failed'],
  ['keeps failing', running('exit:3', 'OnFailure'), 'Running', SETTLE_MS, 10_000, 20_000],
  ['exits, and must always run', running('exit:0'), 'Running'],
  ['crashes', running('restarts:1'), 'Running'],
  ['is unready', { containers: [app({ image: 'unready', readinessProbe: { tcpSocket: { port: 80 } } })] }, 'Running'],
  // A real node shows ErrImagePull until its second attempt.
  ['has no image, and is deleted', running('nopull'), 'Failed', 12_000, DELETE],
  ["uses the host's network", { hostNetwork: true }, 'Running'],
  ['is marked unready by a patch', {}, 'Running', setCondition('Ready', 'False')],
  [
    'has a readiness gate',
    { readinessGates: [{ conditionType: GATE }] },
    'Running',
    setCondition(GATE, 'True'),
    setCondition(GATE, 'False'),
  ],
  ['has an init container and a sidecar, and is deleted', HELPERS, 'Failed', DELETE],
  ['succeeds beside a sidecar', { ...HELPERS, ...running('exit:0', 'Never') }, 'Succeeded'],
  ['gets a new image', {}, 'Running', ['PATCH', '', { spec: running('app:2') }]],
  ['is resized', sized('100m'), 'Running', ['PATCH', '/resize', { spec: sized('200m') }]],
  [
    'is debugged',
    {},
    'Running',
    ['PATCH', '/ephemeralcontainers', { spec: { ephemeralContainers: [app({ name: 'debug' })] } }],
  ],
];

for (const [title, spec, phase, ...steps] of CASES)
  test.serial(`a pretended Pod that ${title} has the status of a real one`, async (t) => {
    const { b, cluster } = await bothNodes(t);
    for (const [name, nodeName] of Object.entries(NODE_OF_POD)) {
      const metadata = { name, finalizers: ['example.com/keep'] };
      const pod = { metadata, spec: { nodeName, containers: [app()], ...spec } };
      t.like(await b.run(cluster.send('POST', PODS, pod)), { code: 201 });
    }
    for (const step of typeof steps[0] === 'number' ? steps : [SETTLE_MS, ...steps]) {
      if (typeof step !== 'number')
        for (const name of Object.keys(NODE_OF_POD)) {
          const [method, subresource, body] = step;
          t.like(await b.run(cluster.send(method, `${PODS}/${name}${subresource}`, body, STRATEGIC)), { code: 200 });
        }
      await b.pass(typeof step === 'number' ? step : SETTLE_MS);
      t.deepEqual(comparable(await b.pod('pretended')), comparable(await b.pod('real')), JSON.stringify(step));
    }
    t.is((await b.pod('pretended')).status?.phase, phase);
  });

/** Replaces the values that also differ between two real nodes. No field is left out. */
function comparable({ status }: Pod): unknown {
  return JSON.parse(JSON.stringify(status), (key, value: unknown) => {
    if (typeof value !== 'string' || value === '') return value;
    if (value === status?.hostIP) return '<node>';
    if (/^(ip|podIP)$|(ID|Time|At)$/.test(key)) return `<${key}>`;
    return value.replace(/(pod=|ErrImagePull: |kube-api-access-).*/, '$1');
  });
}

async function bothNodes(t: ExecutionContext): Promise<{ b: Bench; cluster: WatchedCluster<ObservedObject> }> {
  const b = await bench(t, ({ programs }) => {
    for (const [image, exitCode] of Object.entries({ 'exit:0': 0, 'exit:3': 3, 'restarts:1': 1 }))
      programs.set(image, { runMs: 100, exitCode });
    programs.set('unready', { probe: () => new Error('connection refused') });
    programs.set('nopull', { pull: 'fails' });
  });
  const { clock, log, registry } = b;
  const config = { serverAddress: '10.0.0.1:6443', version: TEST_VERSION };
  // Only `start` uses the HTTP port.
  const server = createApiServer({ http: undefined as unknown as Http, clock, log, registry, config });
  const objects = new Map<string, ObservedObject>();
  const cluster: WatchedCluster<ObservedObject> = {
    objects,
    listeners: new Set(),
    time: { nowMs: () => clock.wallMs(), sleep: (ms) => pause(clock, ms) },
    async send(method, url, body, type = 'application/json') {
      const answer = send(server.handle, { method, url, body, headers: { 'content-type': type } });
      await answer.done;
      // Every write to the pretended Pod passes here, so its answers serve as the watch.
      const object = answer.json as ObservedObject;
      if (object.kind === 'Pod') {
        objects.set(object.metadata.uid, object);
        for (const listener of cluster.listeners) listener(object, false);
      }
      return { code: answer.status, body: object };
    },
  };
  await b.run(new FakeNodes(cluster).addNumbered(1));
  return { b, cluster };
}
