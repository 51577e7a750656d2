/** Tests of how the kubelet resolves a Pod spec before passing it to the engine. */
import test from 'ava';
import type { Container } from '#src/api/objects/container.ts';
import type { Pod, PodSpec } from '#src/api/objects/pod.ts';
import { valueInEnvFile } from '#src/kubelet/spec/env-file.ts';
import { buildContainerEnvironment, type EnvironmentSources } from '#src/kubelet/spec/environment.ts';
import { memoryVolumeBytes, resolveContainer } from '#src/kubelet/spec/resolve.ts';
import { app, bench, first } from '../bench.ts';

const capabilities: [given: { add?: string[]; drop?: string[] }, add: string[], drop: string[]][] = [
  [{ add: ['NET_RAW', 'KILL'], drop: ['net_raw'] }, ['KILL'], ['NET_RAW']],
  [{ add: ['ALL', 'chown'], drop: ['all'] }, ['CHOWN'], ['ALL']],
  [{ add: ['NO_SUCH', 'CAP_ALL'], drop: ['CAP_MKNOD'] }, [], ['MKNOD']],
];
for (const [given, add, drop] of capabilities)
  test(`capabilities ${JSON.stringify(given)} become add [${add.join()}], drop [${drop.join()}]`, (t) => {
    t.deepEqual(resolveContainer(app({ securityContext: { capabilities: given } })).securityContext?.capabilities, {
      add,
      drop,
    });
  });

test('resolveContainer makes paths absolute, and the later of two mounts at the same path wins', (t) => {
  const volumeMounts = [
    { name: 'a', mountPath: 'data' },
    { name: 'b', mountPath: '/x' },
    { name: 'c', mountPath: '//x/./y/../' },
  ];
  t.like(resolveContainer(app({ volumeMounts, terminationMessagePath: 'why' })), {
    volumeMounts: [
      { name: 'a', mountPath: '/data' },
      { name: 'c', mountPath: '/x' },
    ],
    terminationMessagePath: '/why',
  });
});

test('$(VAR) references are expanded from literal env values in probe commands, but not in lifecycle hooks', (t) => {
  const env = [
    { name: 'A', value: 'a' },
    { name: 'S', valueFrom: { secretKeyRef: { name: 's', key: 'k' } } },
  ];
  const action = { exec: { command: ['$(A)', '$$(A)', '$(S)', '$(NONE)'] } };
  const resolved = resolveContainer(app({ env, livenessProbe: action, lifecycle: { preStop: action } }));
  t.deepEqual(resolved.livenessProbe?.exec?.command, ['a', '$(A)', '', '$(NONE)']);
  t.deepEqual(resolved.lifecycle?.preStop, action);
});

test('an emptyDir in memory is no larger than its own limit and the memory limit of its Pod', (t) => {
  const limited = app({ resources: { limits: { memory: '100' } } });
  const sizeOf = (spec: PodSpec, sizeLimit?: string) => memoryVolumeBytes({ metadata: {}, spec } as Pod, sizeLimit);
  t.is(sizeOf({ containers: [limited, limited] }), 200);
  t.is(sizeOf({ containers: [limited] }, '1Ki'), 100);
  t.is(sizeOf({ containers: [limited] }, '50'), 50);
  t.is(sizeOf({ containers: [limited, app()] }), undefined);
});

function variablesOf(container: Partial<Container>, bytes: number[]): Promise<Map<string, string>> {
  const secret = { data: { K: new Uint8Array(bytes).toBase64() } };
  const references = { services: () => [], secret: () => Promise.resolve(secret) };
  return buildContainerEnvironment(app(container), {
    pod: { metadata: {} },
    references,
  } as unknown as EnvironmentSources);
}
const envFrom = [{ secretRef: { name: 's' } }];

test('a Secret value keeps its byte order mark in an environment variable', async (t) => {
  t.is((await variablesOf({ envFrom }, [0xef, 0xbb, 0xbf, 0x61])).get('K'), '\uFEFFa');
});

test('a Secret value that is not UTF-8 is rejected as an environment variable, unless a later entry overrides it', async (t) => {
  await t.throwsAsync(variablesOf({ envFrom }, [0x61, 0xe9]), {
    message: /variable K .* key K of Secret s is not valid UTF-8/,
  });
  t.is((await variablesOf({ envFrom, env: [{ name: 'K', value: 'own' }] }, [0xe9])).get('K'), 'own');
});

test('valueInEnvFile parses quoted and multi-line values and comments, and rejects malformed lines without printing them', (t) => {
  const text = "# about\n\n  A='x # $y' # why\nB='two\nC=lines'\nE=\nA='later'";
  t.deepEqual(
    ['A', 'B', 'C', 'E'].map((key) => valueInEnvFile(text, key, 'f')),
    ['x # $y', 'two\nC=lines', undefined, ''],
  );
  for (const line of ['A=secret', "A='secret", 'secret', 'A=#secret'])
    t.throws(() => valueInEnvFile(`\n${line}\n`, 'A', 'f'), { message: "line 2 of f must have the form NAME='value'" });
});

test('a missing volume blocks a Pod only if a container uses it', async (t) => {
  const b = await bench(t);
  const volumes = [{ name: 'v', secret: { secretName: 'none' } }];
  await b.create({ volumes, containers: [app()] });
  await b.create({ volumes, containers: [app({ volumeMounts: [{ name: 'v', mountPath: '/v' }] })] }, 'user');
  await b.pass(3000);
  t.deepEqual([(await b.pod()).status?.phase, (await b.pod('user')).status?.phase], ['Running', 'Pending']);
});

test('an HTTP lifecycle hook that gets an error status leaves its container running', async (t) => {
  const b = await bench(t, (h) => h.programs.set('app', { probe: () => 404 }));
  await b.create({ containers: [app({ lifecycle: { postStart: { httpGet: { port: 80 } } } })] });
  await b.pass(5000);
  t.like(first(await b.pod()), { ready: true, restartCount: 0 });
});
