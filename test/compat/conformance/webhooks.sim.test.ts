/**
 * Repeats the checks of Kubernetes' conformance tests for admission webhooks and policies, with a real HTTPS server as
 * the webhook.
 */
import test, { type ExecutionContext } from 'ava';
import { findKindByResource } from '#src/api/kinds.ts';
import { ADMIN } from '#test/support/api-fixture.ts';
import { serverFixture } from '#test/support/server-fixture.ts';
import { settleBeside } from '#test/support/virtual.ts';
import { webhookServer, type WebhookServer } from '#test/support/webhook-server.ts';
import type { Json } from './asked.ts';
import { POLICY_ROWS, WEBHOOK_ROWS } from './rows-more.ts';
import { API, askedWith, CASES, deny, rules, type Answer, type Hooked } from './webhook-cases.ts';

async function hooked(t: ExecutionContext, answer: Answer): Promise<Hooked> {
  const server: WebhookServer = await webhookServer(t, answer);
  const f = await serverFixture(undefined, { http: server.http });
  const call: Hooked['call'] = async (method, url, body, headers = {}) => {
    const asked = f.open({ method, url, headers, ...(body === undefined ? {} : { body }) });
    await settleBeside(f.world, asked.done);
    return { status: asked.status, object: asked.json as Json, text: asked.text };
  };
  return {
    call,
    ...askedWith(t, call, () => ({ url: server.url, caBundle: server.caBundle })),
    attach: async () => {
      const pods = findKindByResource({ group: '', version: 'v1', resource: 'pods' });
      if (pods === undefined) throw new Error('Pods are not served');
      const place = { namespace: 'default', name: 'p', subresource: 'attach' };
      const options = { kind: 'PodAttachOptions', apiVersion: 'v1' };
      const error = await t.throwsAsync(f.registry.verbsFor(ADMIN).connect(pods, place, options));
      return error.message;
    },
  };
}

for (const { row, answer, body } of CASES) {
  test(WEBHOOK_ROWS[row].name, async (t) => await body(t, await hooked(t, answer)));
}

for (const [row, spec] of [
  ['policy', { validations: [{ expression: 'object.spec.replicas > 1', message: 'wrong replicas' }] }],
  [
    'variables',
    {
      variables: [
        { name: 'replicas', expression: 'object.spec.replicas' },
        { name: 'oddReplicas', expression: 'variables.replicas % 2 == 1' },
      ],
      validations: [{ expression: 'variables.replicas > 1 && variables.oddReplicas', message: 'wrong replicas' }],
    },
  ],
] as const) {
  test(POLICY_ROWS[row].name, async (t) => {
    const h = await hooked(t, deny);
    const head = (kind: string) => ({ apiVersion: 'admissionregistration.k8s.io/v1', kind, metadata: { name: 'p' } });
    const matchConstraints = { resourceRules: rules('deployments', ['CREATE']) };
    const policy = await h.done('POST', `${API}/validatingadmissionpolicies`, {
      ...head('ValidatingAdmissionPolicy'),
      spec: { ...spec, matchConstraints },
    });
    // The upstream test waits for this status, which has no type check warnings.
    t.deepEqual(policy['status'], { observedGeneration: 1, typeChecking: {} });
    await h.done('POST', `${API}/validatingadmissionpolicybindings`, {
      ...head('ValidatingAdmissionPolicyBinding'),
      spec: { policyName: 'p', validationActions: ['Deny'] },
    });
    const deployment = (replicas: number): object => ({
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata: { name: `d${replicas}` },
      spec: {
        replicas,
        selector: { matchLabels: { a: 'b' } },
        template: { metadata: { labels: { a: 'b' } }, spec: { containers: [{ name: 'c', image: 'i' }] } },
      },
    });
    const refused = await h.call('POST', '/apis/apps/v1/namespaces/default/deployments', deployment(1));
    t.is(refused.status, 422, refused.text);
    t.regex(refused.text, /wrong replicas/);
    await h.done('POST', '/apis/apps/v1/namespaces/default/deployments', deployment(3));
  });
}
