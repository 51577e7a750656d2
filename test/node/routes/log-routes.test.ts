import test from 'ava';
import type { HttpRequest, HttpResponse } from '#src/base/ports/http.ts';
import { createLogRoutes } from '#src/node/routes/log-routes.ts';
import type { Telemetry } from '#src/telemetry/telemetry.ts';
import { apiFixture } from '#test/support/api-fixture.ts';
import { gateOf } from '#test/support/gate.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { PODS } from '#src/api/resources.ts';

test("a user who may read one Pod's logs sees no spans of other Pods, and none from before the namespace was created", async (t) => {
  const { registry, admin, clock, log, run } = await apiFixture();
  const group = 'rbac.authorization.k8s.io';
  const version = 'v1';
  const common = { apiVersion: `${group}/${version}`, metadata: { name: 'one', namespace: 'default' } };
  const rules = [{ apiGroups: [''], resources: ['pods/log'], resourceNames: ['web'], verbs: ['get'] }];
  await run(admin.create({ group, version, resource: 'roles' }, { ...common, kind: 'Role', rules }));
  await run(
    admin.create(
      { group, version, resource: 'rolebindings' },
      {
        ...common,
        kind: 'RoleBinding',
        roleRef: { apiGroup: group, kind: 'Role', name: 'one' },
        subjects: [{ apiGroup: group, kind: 'User', name: 'ann' }],
      },
    ),
  );
  const sinceUs = registry.incarnationOf('default').ownSinceMs * 1000;
  const earlier = { beganUs: sinceUs - 2_000_000 };
  const span = (pod: string) => ({
    namespace: 'default',
    pod,
    spanId: pod,
    parentId: '',
    beganUs: sinceUs,
    endedUs: sinceUs,
  });
  const telemetry = {
    askAll: (question: string) =>
      Promise.resolve({
        answers:
          question === 'traces.find'
            ? [{ node: 'n1', answer: [span('web'), span('bank'), { ...span('web'), ...earlier }] }]
            : [],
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

test("a user who may read a namespace's logs sees no lines of an earlier namespace with the same name", async (t) => {
  const { registry, admin, clock, log, run } = await apiFixture();
  const group = 'rbac.authorization.k8s.io';
  const version = 'v1';
  const metadata = { name: 'logs', namespace: 'default' };
  const rules = [{ apiGroups: [''], resources: ['pods/log'], verbs: ['get'] }];
  await run(admin.create({ group, version, resource: 'roles' }, { metadata, rules } as never));
  const binding = {
    roleRef: { apiGroup: group, kind: 'Role', name: 'logs' },
    subjects: [{ kind: 'User', name: 'ann' }],
  };
  await run(admin.create({ group, version, resource: 'rolebindings' }, { metadata, ...binding } as never));
  const spec = { containers: [{ name: 'c', image: 'i' }] };
  const pod = await run(admin.create<Pod>(PODS, { metadata: { name: 'web', namespace: 'default' }, spec }));
  const createdUs = registry.incarnationOf('default').createdMs * 1000;
  const runs = ['earlier', pod.metadata.uid, 'gone'].map((podUid) => ({
    namespace: 'default',
    pod: 'web',
    podUid,
    container: 'c',
    attempt: 0,
  }));
  const lines = [
    { run: 0, atUs: createdUs - 1, text: 'before' },
    { run: 0, atUs: createdUs + 1, text: 'of the earlier Pod, in the same second' },
    { run: 1, atUs: createdUs + 2, text: 'of the present Pod' },
    { run: 2, atUs: createdUs + 1_000_000, text: 'later' },
  ];
  const answers = [{ node: 'n1', answer: { runs, lines, isCut: false, cursor: {} } }];
  const telemetry = { askAll: () => Promise.resolve({ answers, away: [] }) } as unknown as Telemetry;
  const serve = gateOf({ registry, clock, log }).port(createLogRoutes({ registry, telemetry, clock })).handle;
  const texts = async (query: string, organizations: string[] = []): Promise<string[]> => {
    const request = {
      method: 'GET',
      url: `/telemetry/v1/logs${query}`,
      headers: {},
      client: { commonName: 'ann', organizations },
    };
    const body = await run(
      new Promise<Uint8Array>((end) => serve(request as never, { closed: false, head: () => undefined, end } as never)),
    );
    return (JSON.parse(new TextDecoder().decode(body)) as { entries: { text: string }[] }).entries.map(
      ({ text }) => text,
    );
  };
  for (const query of ['', '?namespace=default']) t.deepEqual(await texts(query), ['of the present Pod', 'later']);
  t.is((await texts('?namespace=default', ['system:masters'])).length, 4);
});
