/** Tests which changes the ephemeralcontainers subresource allows, with Kubernetes' error messages. */
import test from 'ava';
import { findKindByResource } from '#src/api/kinds.ts';
import type { EphemeralContainer } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { validateCreate, validateUpdate } from '#src/api/validation.ts';

const KIND = findKindByResource({ group: '', version: 'v1', resource: 'pods' });
if (KIND === undefined) throw new Error('Pods are not served');
const pods = KIND;

const debug = (over: Partial<EphemeralContainer> = {}): EphemeralContainer => ({
  name: 'debug',
  image: 'tool',
  ...over,
});

function pod(...ephemeralContainers: EphemeralContainer[]): Pod {
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'p', namespace: 'default', uid: 'u' },
    spec: {
      restartPolicy: 'Always',
      dnsPolicy: 'ClusterFirst',
      containers: [{ name: 'main', image: 'app' }],
      ...(ephemeralContainers.length === 0 ? {} : { ephemeralContainers }),
    },
  } as Pod;
}

const told = (updated: Pod, current: Pod): string[] =>
  validateUpdate(pods, updated, current, 'ephemeralcontainers').map(({ field, message }) => `${field}: ${message}`);

for (const [what, before, after, want] of [
  ['adding a container', [], [debug()], []],
  ['with a target', [], [debug({ targetContainerName: 'main', stdin: true, tty: true })], []],
  ['adding a second container', [debug()], [debug(), debug({ name: 'more' })], []],
  [
    'a target that is not there',
    [],
    [debug({ targetContainerName: 'gone' })],
    ['spec.ephemeralContainers[0].targetContainerName: Not found: "gone"'],
  ],
  [
    'a name that is taken',
    [],
    [debug({ name: 'main' })],
    ['spec.ephemeralContainers[0].name: Duplicate value: "main"'],
  ],
  [
    'ports and probes',
    [],
    [
      debug({
        ports: [{ containerPort: 80, protocol: 'TCP' }],
        livenessProbe: { periodSeconds: 1 },
      } as Partial<EphemeralContainer>),
    ],
    [
      'spec.ephemeralContainers[0].ports: Forbidden: cannot be set for an Ephemeral Container',
      'spec.ephemeralContainers[0].livenessProbe: Forbidden: cannot be set for an Ephemeral Container',
    ],
  ],
  ['empty resources, as defaulting leaves them', [], [debug({ resources: {} })], []],
  [
    'removal',
    [debug()],
    [],
    ['spec.ephemeralContainers: Forbidden: existing ephemeral containers "debug" may not be removed\n'],
  ],
  [
    'change',
    [debug()],
    [debug({ image: 'other' })],
    ['spec.ephemeralContainers: Forbidden: existing ephemeral containers "debug" may not be changed\n'],
  ],
] as [string, EphemeralContainer[], EphemeralContainer[], string[]][]) {
  test(`validation of an ephemeralcontainers update matches Kubernetes: ${what}`, (t) => {
    t.deepEqual(told(pod(...after), pod(...before)), want);
  });
}

test('an ephemeral container can be added to a stored Pod that current validation would reject', (t) => {
  const current = pod();
  const updated = pod(debug());
  for (const { spec } of [current, updated]) if (spec) spec.tolerations = [{ key: 'a', operator: 'Near', value: '1' }];
  t.deepEqual(told(updated, current), []);
});

test('creating a Pod with ephemeralContainers is rejected', (t) => {
  t.deepEqual(
    validateCreate(pods, pod(debug())).map(({ field, message }) => `${field}: ${message}`),
    ['spec.ephemeralContainers: Forbidden: cannot be set on create'],
  );
});
