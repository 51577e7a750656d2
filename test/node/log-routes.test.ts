import test from 'ava';
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { createLogRoutes } from '#src/node/log-routes.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { gateOf } from '#test/support/gate.ts';

test('who may read the logs of one Pod sees the spans of no other', async (t) => {
  const { registry, admin, clock, log, run } = await apiFixture();
  const [group, version] = ['rbac.authorization.k8s.io', 'v1'];
  const common = { apiVersion: `${group}/${version}`, metadata: { name: 'one', namespace: 'default' } };
  const rules = [{ apiGroups: [''], resources: ['pods/log'], resourceNames: ['web'], verbs: ['get'] }];
  await run(admin.create({ group, version, resource: 'roles' }, { ...common, kind: 'Role', rules }));
  await run(
    admin.create(
      { group, version, resource: 'rolebindings' },
      {
        ...{ ...common, kind: 'RoleBinding', roleRef: { apiGroup: group, kind: 'Role', name: 'one' } },
        subjects: [{ apiGroup: group, kind: 'User', name: 'ann' }],
      },
    ),
  );
  const span = (pod: string) => ({ namespace: 'default', pod, spanId: pod, parentId: '', beganUs: 1, endedUs: 2 });
  const telemetry = {
    askAll: (question: string) =>
      Promise.resolve({
        answers: question === 'traces.find' ? [{ node: 'n1', answer: [span('web'), span('bank')] }] : [],
        away: [],
      }),
  } as unknown as Telemetry;
  const serve = gateOf({ registry, clock, log }).port(createLogRoutes({ registry, telemetry, clock })).handle;
  const ask = (query: string) =>
    run(
      new Promise<{ status: number; body: { entries?: { pod: string }[] } }>((resolve) => {
        let status = 0;
        const response = {
          closed: false,
          head: (given: number) => void (status = given),
          end: (body: Uint8Array) => resolve({ status, body: JSON.parse(new TextDecoder().decode(body)) }),
        } as unknown as HttpResponse;
        const client = { commonName: 'ann', organizations: [] };
        const url = `/telemetry/v1/logs?namespace=default&trace=${'a'.repeat(32)}${query}`;
        serve({ method: 'GET', url, headers: {}, client } as unknown as HttpRequest, response);
      }),
    );
  t.is((await ask('')).status, 403);
  const { status, body } = await ask('&pod=web');
  t.is(status, 200);
  t.deepEqual(
    body.entries?.map(({ pod }) => pod),
    ['web'],
  );
});
