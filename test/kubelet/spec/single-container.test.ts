import test from 'ava';
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { canRunWithoutSandbox } from '#src/kubelet/spec/single-container.ts';

const container = { name: 'web', image: 'web:1' };
const podOf = (spec: Partial<Pod['spec']>, of: Partial<Container> = {}): Pod => ({
  metadata: { name: 'web' },
  spec: { containers: [{ ...container, ...of }], ...spec },
});

test('a Pod runs as one container without a sandbox, unless it has other containers or needs more access to the machine', (t) => {
  const mounted = (mountPath: string): Partial<Container> => ({ volumeMounts: [{ name: 'scratch', mountPath }] });
  const alone: [string, Pod][] = [
    ['plain', podOf({})],
    [
      'with rights that leave its network alone',
      podOf({}, { securityContext: { capabilities: { add: ['NET_RAW'] } } }),
    ],
    ['with its own shared memory', podOf({}, mounted('/dev/shm'))],
    ['with the processes of the host', podOf({ hostPID: true })],
    ['debugged', podOf({ ephemeralContainers: [{ name: 'debug' }] })],
    ['privileged on the network of the host', podOf({ hostNetwork: true }, { securityContext: { privileged: true } })],
  ];
  for (const [what, pod] of alone) t.true(canRunWithoutSandbox(pod), what);
  const others: [string, Pod][] = [
    ['two', podOf({ containers: [container, { ...container, name: 'log' }] })],
    ['an init container', podOf({ initContainers: [{ ...container, name: 'first' }] })],
    ['shared processes', podOf({ shareProcessNamespace: true })],
    ['users of its own', podOf({ hostUsers: false })],
    ['another runtime', podOf({ runtimeClassName: 'gvisor' })],
    ['kernel settings', podOf({ securityContext: { sysctls: [{ name: 'net.core.somaxconn', value: '9' }] } })],
    ['privileged', podOf({}, { securityContext: { privileged: true } })],
    ...['NET_ADMIN', 'cap_sys_admin', 'ALL'].map((name): [string, Pod] => [
      name,
      podOf({}, { securityContext: { capabilities: { add: [name] } } }),
    ]),
    ['a profile of the Pod', podOf({ securityContext: { seccompProfile: { type: 'Localhost' } } })],
    ...['/', '/dev', '//dev/', '/./dev/.', '/data/../dev', '/data/..'].map((path): [string, Pod] => [
      path,
      podOf({}, mounted(path)),
    ]),
  ];
  for (const [what, pod] of others) t.false(canRunWithoutSandbox(pod), what);
});
