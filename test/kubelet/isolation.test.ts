/**
 * Tests of the Pods that a kubelet rejects so that no Pod gets more access to the machine than its namespace allows.
 */
import test from 'ava';
import type { Pod } from '#src/api/objects/pod.ts';
import { findUnsupportedPodField } from '#src/kubelet/spec/refused-fields.ts';
import { resolveContainerSecurity } from '#src/kubelet/spec/security.ts';

const container = { name: 'c', image: 'i' };

test('a Pod with an enforced Pod Security level is rejected by the runtime that runs Pods as host processes', (t) => {
  const pod: Pod = {
    metadata: { annotations: { 'kontiki/pod-security': 'baseline' } },
    spec: { containers: [container] },
  };
  t.regex(findUnsupportedPodField(pod, 'hostProcess') ?? '', /cannot enforce PodSecurity "baseline"/);
  t.is(findUnsupportedPodField(pod, 'isolated'), undefined);
  t.is(findUnsupportedPodField({ ...pod, metadata: {} }, 'hostProcess'), undefined);
});

for (const [runAsUser, imageUser] of [
  [-1, ''],
  [2 ** 32 - 1, ''],
  [2 ** 32, ''],
  [undefined, '4294967296'],
] as const)
  test(`runAsNonRoot refuses the user ${runAsUser ?? `${imageUser} of an image`}`, (t) => {
    const securityContext = { runAsNonRoot: true, ...(runAsUser !== undefined && { runAsUser }) };
    const pod: Pod = { metadata: {}, spec: { containers: [container], securityContext } };
    t.throws(() => resolveContainerSecurity(pod, container, { imageUser }), { code: 'KUBELET_CONFIG' });
  });
