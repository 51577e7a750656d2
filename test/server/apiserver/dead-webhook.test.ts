import test from 'ava';
import { HttpRequestError } from '#src/base/http-errors.ts';
import type { Http } from '#src/base/ports/http.ts';
import { serverFixture } from '#test/support/server-fixture.ts';

test('writes rejected because a webhook is down cause one log line without a stack, and a health problem that names the webhook', async (t) => {
  const fetch = ({ url }: { url: string }) =>
    Promise.reject(new HttpRequestError('HTTP_UNREACHABLE', { url, detail: 'connection refused' }));
  const http = { fetch } as unknown as Http;
  const f = await serverFixture(undefined, { http });
  const webhook = {
    name: 'dead.example.com',
    clientConfig: { url: 'https://127.0.0.1:1/' },
    rules: [{ apiGroups: [''], apiVersions: ['v1'], operations: ['CREATE'], resources: ['configmaps'] }],
    sideEffects: 'None',
    admissionReviewVersions: ['v1'],
  };
  const url = '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations';
  await f.ask({ method: 'POST', url, body: { metadata: { name: 'dead' }, webhooks: [webhook] } });
  for (const name of ['a', 'b', 'c']) {
    const answer = await f.ask({
      method: 'POST',
      url: '/api/v1/namespaces/default/configmaps',
      body: { metadata: { name } },
    });
    t.is(answer.status, 500);
    await f.run(new Promise<void>((resolve) => f.clock.after(3000, resolve)));
  }
  t.deepEqual(
    f.log.lines.filter(({ level }) => level === 'warn' || level === 'error').map(({ message }) => message),
    ['a webhook failed and the writes that it checks are refused'],
  );
  t.regex(
    f.log.problems.list()[0]?.cause ?? '',
    /^webhook dead\.example\.com: .*Post "https:\/\/127\.0\.0\.1:1\/": connection refused$/,
  );
});
