import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { isApiError } from '#src/api/api-error.ts';
import { BUILT_IN_KINDS } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { classifyRequestFlow, sortFlowSchemas } from '#src/server/apiserver/fairness/classify.ts';
import {
  type FlowControlConfiguration,
  SUGGESTED_FLOW_CONFIGURATION,
} from '#src/server/apiserver/fairness/configuration.ts';
import {
  createPriorityAndFairness,
  EXEMPT_REQUESTS_MAX,
  FAIRNESS_QUEUE_WAIT_MS_MAX,
  type PriorityAndFairness,
  type FairnessSeat,
} from '#src/server/apiserver/fairness/fairness.ts';
import { toFlowControlConfiguration, withSuggestedFlowControlObjects } from '#src/server/apiserver/fairness/objects.ts';
import { shuffleShardQueues } from '#src/server/apiserver/fairness/queue-set.ts';
import { estimateRequestSeats, OBJECTS_PER_SEAT, REQUEST_SEATS_MAX } from '#src/server/apiserver/fairness/width.ts';
import { type RequestInfo, requestInfoOf } from '#src/server/apiserver/request-info.ts';
import { parseRequestTarget } from '#src/server/apiserver/request-path.ts';
import { splitAroundRevision } from '#src/server/registry/bytes.ts';
import { objectStoreKey } from '#src/server/registry/keys.ts';
import { serverFixture } from '#test/support/server-fixture.ts';
import type { Identity } from '#src/client/client.ts';
import { createSimWorld, type SimNodeClock, type SimWorld } from '#src/sim/clock.ts';
import { createMetrics, type Metrics } from '#src/base/metrics.ts';
import { runFor } from '#test/support/virtual.ts';

function info(line: string): RequestInfo {
  const [method = '', url = ''] = line.split(' ');
  return requestInfoOf({ method, url }, parseRequestTarget(url));
}

function person(user: string, ...groups: string[]): Identity {
  return { user, groups: [...groups, 'system:authenticated'] };
}

interface Lab {
  world: SimWorld;
  clock: SimNodeClock;
  metrics: Metrics;
  fairness: PriorityAndFairness;
}

function lab(seats: number): Lab {
  const world = createSimWorld();
  const clock = world.clock();
  const metrics = createMetrics();
  return { world, clock, metrics, fairness: createPriorityAndFairness({ clock, metrics, seats }) };
}

/** Builds an object as a watch would deliver it. */
const made = (kind: string, name: string, spec: object): KubeObject =>
  ({
    apiVersion: 'flowcontrol.apiserver.k8s.io/v1',
    kind,
    metadata: { name, uid: `uid-${name}` },
    spec,
  }) as KubeObject;

const LIST = info('GET /api/v1/namespaces/default/pods');

const classified: [string, Identity, string, string][] = [
  ['an administrator', person('root', 'system:masters'), 'DELETE /api/v1/nodes/a', 'exempt'],
  ['a probe without a name', { user: 'system:anonymous', groups: ['system:unauthenticated'] }, 'GET /readyz', 'probes'],
  [
    'a node renewing its Lease',
    person('system:node:n1', 'system:nodes'),
    'PUT /apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1',
    'system-node-high',
  ],
  [
    'a node telling its status',
    person('system:node:n1', 'system:nodes'),
    'PATCH /api/v1/nodes/n1/status',
    'system-node-high',
  ],
  ['a node reading Pods', person('system:node:n1', 'system:nodes'), 'GET /api/v1/pods', 'system-nodes'],
  [
    'a leader election in a Pod',
    person('system:serviceaccount:app:sa', 'system:serviceaccounts'),
    'PUT /apis/coordination.k8s.io/v1/namespaces/app/leases/x',
    'workload-leader-election',
  ],
  ['the scheduler', person('system:kube-scheduler'), 'GET /api/v1/pods', 'kube-scheduler'],
  [
    'an add-on of the system',
    person('system:serviceaccount:kube-system:dns', 'system:serviceaccounts'),
    'GET /api/v1/services',
    'kube-system-service-accounts',
  ],
  [
    'a Pod',
    person('system:serviceaccount:app:sa', 'system:serviceaccounts'),
    'GET /api/v1/services',
    'service-accounts',
  ],
  ['a person', person('eve'), 'GET /api/v1/pods', 'global-default'],
  ['a person asking for a path', person('eve'), 'GET /version', 'global-default'],
  ['somebody of no group', { user: 'x', groups: [] }, 'GET /api/v1/pods', 'none'],
];

for (const [who, identity, line, schema] of classified) {
  test(`the suggested FlowSchemas classify ${who} as ${schema}`, (t) => {
    t.is(
      classifyRequestFlow(sortFlowSchemas(SUGGESTED_FLOW_CONFIGURATION.flowSchemas), identity, info(line))?.schema
        .name ?? 'none',
      schema,
    );
  });
}

test('shuffle sharding gives each flow a stable set of distinct queues, and flows rarely share all of them', (t) => {
  const hands = Array.from({ length: 200 }, (_, i) => shuffleShardQueues(`global-default\nuser-${i}`, 128, 6));
  for (const cards of hands) {
    t.is(new Set(cards).size, 6);
    t.true(cards.every((card) => card >= 0 && card < 128));
  }
  t.deepEqual(shuffleShardQueues('global-default\nuser-7', 128, 6), hands[7]);
  const flood = new Set(hands[0]);
  t.true(hands.slice(1).every((cards) => cards.some((card) => !flood.has(card))));
  t.deepEqual(
    shuffleShardQueues('x', 4, 4).toSorted((a, b) => a - b),
    [0, 1, 2, 3],
    'a whole deck can be dealt',
  );
});

/** Starts a client that keeps `width` requests of 100 ms in flight, and counts those served and rejected. */
function client(at: Lab, user: string, width: number): { served: number; refused: number; waits: number[] } {
  const count = { served: 0, refused: 0, waits: [] as number[] };
  const one = async (): Promise<void> => {
    const sinceMs = at.clock.monotonicMs();
    let seat: FairnessSeat;
    try {
      seat = await at.fairness.admit(person(user), LIST);
    } catch (error) {
      if (!isApiError(error, 'TooManyRequests')) throw error;
      count.refused += 1;
      at.clock.after(1000, () => void one());
      return;
    }
    count.waits.push(at.clock.monotonicMs() - sinceMs);
    at.clock.after(100, () => {
      seat.release();
      count.served += 1;
      void one();
    });
  };
  for (let i = 0; i < width; i += 1) void one();
  return count;
}

test("with fair queuing, a flood from one user does not delay another user's requests", async (t) => {
  const at = lab(100);
  const flood = client(at, 'mallory', 2_000);
  await runFor(at.world, 1_000);
  const quiet = client(at, 'alice', 2);
  await runFor(at.world, 5_000);
  t.true(flood.served > 100, `the flood is served too: ${flood.served}`);
  t.true(flood.refused > 0, 'and bounded: what its queues do not hold is refused');
  // Without the flood, the quiet client's two concurrent requests of 100 ms would complete 100 requests in 5 s. With
  // it, each waits up to 100 ms for a seat, which at worst halves that.
  t.true(quiet.served >= 45, `${quiet.served} of 100`);
  t.is(quiet.refused, 0);
  t.true(Math.max(...quiet.waits) <= 300, `the longest wait was ${Math.max(...quiet.waits)} ms`);
});

test('with a single queue instead of fair queuing, a flood starves the other user', async (t) => {
  const at = lab(100);
  const one: FlowControlConfiguration = {
    priorityLevels: [
      {
        name: 'all',
        uid: 'l',
        limited: {
          nominalConcurrencyShares: 10,
          lendablePercent: 0,
          queuing: { queues: 1, handSize: 1, queueLengthLimit: 5_000 },
        },
      },
    ],
    flowSchemas: SUGGESTED_FLOW_CONFIGURATION.flowSchemas
      .filter(({ name }) => name === 'global-default')
      .map((schema) => ({ ...schema, priorityLevel: 'all' })),
  };
  at.fairness.configure(one);
  client(at, 'mallory', 2_000);
  await runFor(at.world, 1_000);
  const quiet = client(at, 'alice', 2);
  await runFor(at.world, 10_000);
  t.true(quiet.served < 20, `${quiet.served}`);
});

test('a priority level keeps its unlendable seats and lends idle ones, within the total number of seats', async (t) => {
  const at = lab(60);
  const seats = async (user: string, count: number, ...groups: string[]): Promise<FairnessSeat[]> => {
    const got: FairnessSeat[] = [];
    for (let i = 0; i < count; i += 1) {
      void at.fairness.admit(person(user, ...groups), LIST).then(
        (seat) => got.push(seat),
        () => undefined,
      );
    }
    await runFor(at.world, 0);
    return got;
  };
  const level = (name: string) => at.fairness.levels().find((one) => one.name === name);
  const nominal = level('global-default')?.nominalSeats ?? 0;
  t.is(nominal, Math.ceil((60 * 20) / 245));
  const greedy = await seats('eve', 200);
  t.true(greedy.length > nominal, `${greedy.length} seats: borrowed from idle levels`);
  t.true(greedy.length < 60);
  const nodes = level('node-high');
  const own = await seats('system:node:n1', 3, 'system:nodes');
  t.is(own.length, 3, `nodes are seated at once beside a flood (${nodes?.nominalSeats ?? 0} seats)`);
  t.true(at.fairness.levels().reduce((sum, one) => sum + (one.exempt ? 0 : one.executing), 0) <= 60 + 8);
  for (const seat of [...greedy, ...own]) seat.release();
  for (const seat of greedy) seat.release();
  await runFor(at.world, 0);
  t.true((level('global-default')?.executing ?? 0) > 0, 'who waited is served');
});

test('a queued request times out with 429, catch-all rejects at once when full, and administrators have their own limit', async (t) => {
  const at = lab(10);
  const held: Promise<FairnessSeat>[] = [];
  for (let i = 0; i < 40; i += 1) held.push(at.fairness.admit(person('eve'), LIST));
  const outcomes = Promise.allSettled(held);
  await runFor(at.world, FAIRNESS_QUEUE_WAIT_MS_MAX + 1);
  const refused = (await outcomes).filter((one) => one.status === 'rejected');
  t.true(refused.length > 20);
  for (const one of refused) t.like(one.reason, { status: 429, details: { retryAfterSeconds: 1 } });
  t.regex(at.metrics.text(), /apiserver_flowcontrol_rejected_requests_total\{.*reason="time-out"\} \d+/);

  await t.throwsAsync(at.fairness.admit({ user: 'nobody', groups: [] }, LIST), { message: /too many requests/ });
  const admin = person('root', 'system:masters');
  for (let i = 0; i < EXEMPT_REQUESTS_MAX; i += 1) await at.fairness.admit(admin, LIST);
  await t.throwsAsync(at.fairness.admit(admin, LIST), { message: /too many requests/ });
  const probe = await at.fairness.admit(
    { user: 'system:anonymous', groups: ['system:unauthenticated'] },
    info('GET /livez'),
  );
  t.is(probe.schema, 'probes', 'health checks pass whatever else happens');
});

test('configured priority levels replace the suggested ones, and the mandatory ones remain', async (t) => {
  const at = lab(600);
  at.fairness.configure({
    priorityLevels: [{ name: 'exempt', uid: 'u-exempt', limited: { nominalConcurrencyShares: 0, lendablePercent: 0 } }],
    flowSchemas: [],
  });
  const levels = at.fairness.levels();
  t.deepEqual(
    levels.map(({ name, exempt, nominalSeats }) => [name, exempt, nominalSeats]),
    [
      ['exempt', true, 0],
      ['catch-all', false, 600],
    ],
  );
  const seat = await at.fairness.admit(person('root', 'system:masters'), LIST);
  t.is(seat.headers['x-kubernetes-pf-prioritylevel-uid'], 'u-exempt');
  t.is((await at.fairness.admit(person('eve'), LIST)).level, 'catch-all');
});

test('FlowSchema and PriorityLevelConfiguration objects determine classification, seats and queue limits', async (t) => {
  const everything = { verbs: ['*'], apiGroups: ['*'], resources: ['*'], clusterScope: true, namespaces: ['*'] };
  const level = made('PriorityLevelConfiguration', 'batch', {
    type: 'Limited',
    limited: {
      nominalConcurrencyShares: 10,
      lendablePercent: 50,
      borrowingLimitPercent: 0,
      limitResponse: { type: 'Queue', queuing: { queues: 4, handSize: 2, queueLengthLimit: 3 } },
    },
  });
  const schema = made('FlowSchema', 'robots', {
    priorityLevelConfiguration: { name: 'batch' },
    matchingPrecedence: 50,
    distinguisherMethod: { type: 'ByUser' },
    rules: [
      {
        subjects: [
          { kind: 'User', user: { name: 'robot' } },
          { kind: 'ServiceAccount', serviceAccount: { namespace: 'ci', name: '*' } },
          { kind: 'Robot' },
        ],
        resourceRules: [everything],
      },
    ],
  });
  const lost = made('FlowSchema', 'lost', { priorityLevelConfiguration: { name: 'nowhere' }, matchingPrecedence: 1 });
  const at = lab(15);
  at.fairness.configure(toFlowControlConfiguration([schema, lost], [level]));
  const seats: FairnessSeat[] = [];
  const refusals: unknown[] = [];
  for (let i = 0; i < 30; i += 1) {
    at.fairness.admit(person('robot'), LIST).then(
      (seat) => seats.push(seat),
      (error: unknown) => refusals.push(error),
    );
  }
  await runFor(at.world, 0);
  t.is(seats.length, 10, 'ten of fifteen seats by its shares, and it may borrow none');
  t.is(seats[0]?.headers['x-kubernetes-pf-flowschema-uid'], 'uid-robots');
  t.is(refusals.length, 30 - 10 - 2 * 3, 'two queues of three wait');
  const ci = await at.fairness.admit(person('system:serviceaccount:other:x', 'system:serviceaccounts'), LIST);
  t.is(ci.schema, 'catch-all', 'nobody else is a robot');

  at.fairness.configure(withSuggestedFlowControlObjects(toFlowControlConfiguration([schema], [level])));
  const again = await at.fairness.admit(person('system:serviceaccount:other:x', 'system:serviceaccounts'), LIST);
  t.is(again.schema, 'service-accounts', 'one object more does not take away the others');
  const names = at.fairness.levels().map(({ name }) => name);
  t.is(new Set(names).size, names.length);
  t.true(names.includes('batch') && names.includes('workload-low'));
});

test('a stored FlowSchema with missing or malformed fields matches nothing and fails no request', async (t) => {
  const requests = [LIST, info('GET /metrics'), info('PUT /api/v1/nodes/a/status'), info('POST /api/v1/namespaces')];
  const anyone = [{ kind: 'Group', group: { name: '*' } }];
  const rules = [
    [{}],
    [{ subjects: anyone, resourceRules: [{}], nonResourceRules: [{}] }],
    [{ subjects: anyone, resourceRules: [null, 'x', { verbs: ['*'] }], nonResourceRules: [{ verbs: ['*'] }] }],
    [{ subjects: anyone, resourceRules: [{ verbs: 'get', apiGroups: [7], resources: { a: 1 }, namespaces: '*' }] }],
    [{ subjects: [{ kind: 'User' }, null], resourceRules: 'all' }],
    [null],
    'none',
  ];
  for (const given of rules) {
    const at = lab(15);
    const spec = { priorityLevelConfiguration: { name: 'exempt' }, matchingPrecedence: 1, rules: given };
    at.fairness.configure(toFlowControlConfiguration([made('FlowSchema', 'torn', spec)], []));
    for (const request of requests) {
      const seat = await at.fairness.admit(person('robot'), request);
      t.is(seat.schema, 'catch-all', JSON.stringify(given));
      seat.release();
    }
  }
});

test("administrators' requests are admitted whatever a stored FlowSchema or priority level contains", async (t) => {
  const anything = fc.anything({ maxDepth: 4, withNullPrototype: true });
  const level = fc.record({
    type: fc.constantFrom('Limited', 'Exempt', 7),
    limited: fc.record({
      nominalConcurrencyShares: anything,
      lendablePercent: fc.oneof(fc.double(), anything),
      borrowingLimitPercent: fc.oneof(fc.double(), anything),
      limitResponse: fc.record({
        type: fc.constantFrom('Queue', 'Reject', null),
        queuing: fc.record({ queues: fc.double(), handSize: fc.double(), queueLengthLimit: fc.double() }),
      }),
    }),
  });
  const schema = fc.record({
    priorityLevelConfiguration: fc.constantFrom({ name: 'l' }, { name: 'exempt' }, null, {}),
    matchingPrecedence: fc.oneof(fc.double(), anything),
    rules: fc.array(
      fc.record({
        subjects: fc.array(fc.constantFrom({ kind: 'Group', group: { name: '*' } }, null)),
        resourceRules: anything,
        nonResourceRules: fc.array(anything),
      }),
    ),
  });
  const judged = fc.property(schema, level, async (schemaSpec, levelSpec) => {
    const at = lab(15);
    at.fairness.configure(
      toFlowControlConfiguration(
        [made('FlowSchema', 's', schemaSpec)],
        [made('PriorityLevelConfiguration', 'l', levelSpec), made('PriorityLevelConfiguration', 'm', levelSpec)],
      ),
    );
    const seat = await at.fairness.admit(person('root', 'system:masters'), LIST);
    seat.release();
    at.fairness.admit(person('robot'), LIST).then(
      (one) => one.release(),
      (error: unknown) => t.true(isApiError(error)),
    );
    await runFor(at.world, 0);
  });
  await t.notThrowsAsync(async () => await fc.assert(judged, { numRuns: 200 }));
});

for (const [line, stored, want] of [
  ['GET /api/v1/pods', 0, 1],
  ['GET /api/v1/pods', 100, 1],
  ['GET /api/v1/pods', 101, 2],
  ['GET /api/v1/pods', 100_000, REQUEST_SEATS_MAX],
  ['GET /api/v1/pods', undefined, 1],
  ['GET /api/v1/pods?limit=500', 100_000, 5],
  ['GET /api/v1/pods?limit=500', 250, 3],
  ['GET /api/v1/pods?limit=500&labelSelector=a%3Db', 100_000, REQUEST_SEATS_MAX],
  ['GET /api/v1/pods?fieldSelector=spec.nodeName%3Dn1', 300, 3],
  ['GET /api/v1/namespaces/a/pods?fieldSelector=metadata.name%3Dx', 100_000, 1],
  ['GET /api/v1/namespaces/a/pods?fieldSelector=metadata.name!%3Dx', 100_000, REQUEST_SEATS_MAX],
  ['GET /api/v1/namespaces/a/pods/x', 100_000, 1],
  ['POST /api/v1/namespaces/a/pods', 100_000, 1],
  ['GET /version', 100_000, 1],
  ['GET /api/v1/pods?watch=true&resourceVersion=7', 100_000, 1],
  ['GET /api/v1/pods?watch=true', 100_000, REQUEST_SEATS_MAX],
  ['GET /api/v1/pods?watch=true&resourceVersion=7&sendInitialEvents=true', 250, 3],
  ['GET /api/v1/pods?watch=true&sendInitialEvents=false', 100_000, 1],
] as const) {
  test(`the request ${line} with ${stored ?? 'an unknown number of'} stored objects takes ${want} seats`, (t) => {
    const { query } = parseRequestTarget(line.split(' ')[1] ?? '');
    t.is(
      estimateRequestSeats(info(line), query, () => stored),
      want,
    );
    t.is(OBJECTS_PER_SEAT, 100);
  });
}

test('fair queuing gives a user whose requests take many seats the same amount of work as others, not the same number of requests', async (t) => {
  const at = lab(600);
  const count = { wide: 0, narrow: 0 };
  const keep = (user: 'wide' | 'narrow', width: number): void => {
    void at.fairness
      .admit(person(user), LIST, () => width)
      .then((seat) => {
        at.clock.after(100, () => {
          seat.release();
          count[user] += 1;
          keep(user, width);
        });
      });
  };
  // Without lending, the level has 49 seats, of which one request may take 8.
  const [level] = SUGGESTED_FLOW_CONFIGURATION.priorityLevels.filter(({ name }) => name === 'global-default');
  const limited = { ...level?.limited, nominalConcurrencyShares: 20, lendablePercent: 0, borrowingLimitPercent: 0 };
  at.fairness.configure({
    ...SUGGESTED_FLOW_CONFIGURATION,
    priorityLevels: SUGGESTED_FLOW_CONFIGURATION.priorityLevels.map((one) =>
      one === level
        ? { ...one, limited }
        : { ...one, ...(one.limited && { limited: { ...one.limited, lendablePercent: 0 } }) },
    ),
  });
  for (let i = 0; i < 40; i += 1) keep('wide', 8);
  for (let i = 0; i < 100; i += 1) keep('narrow', 1);
  await runFor(at.world, 20_000);
  const work = { wide: count.wide * 8, narrow: count.narrow };
  t.true(count.wide > 100, `wide ones are not passed by for ever: ${count.wide}`);
  t.true(Math.max(work.wide, work.narrow) / Math.min(work.wide, work.narrow) < 1.5, JSON.stringify(work));
});

test("a request that needs many seats takes at most 15 % of its priority level's seats, and releases them", async (t) => {
  const at = lab(600);
  const level = () => at.fairness.levels().find(({ name }) => name === 'global-default');
  t.is(level()?.nominalSeats, 49);
  const seat = await at.fairness.admit(person('eve'), LIST, () => REQUEST_SEATS_MAX);
  t.is(level()?.executing, 8);
  const more = await at.fairness.admit(person('eve'), LIST);
  t.is(level()?.executing, 9);
  seat.release();
  seat.release();
  t.is(level()?.executing, 1);
  more.release();
  t.is(level()?.executing, 0);
  const admin = await at.fairness.admit(person('root', 'system:masters'), LIST, () => REQUEST_SEATS_MAX);
  t.is(
    at.fairness.levels().find(({ name }) => name === 'exempt')?.executing,
    1,
    'administrators are counted by request',
  );
  admin.release();
});

test('a priority level reclaims the seats that it lent to a flood as they become free', async (t) => {
  const at = lab(60);
  const queuing = { queues: 8, handSize: 2, queueLengthLimit: 500 };
  const level = (name: string, lendablePercent: number) => ({
    name,
    uid: name,
    limited: { nominalConcurrencyShares: 3_000, lendablePercent, queuing },
  });
  const [schema] = SUGGESTED_FLOW_CONFIGURATION.flowSchemas.filter(({ name }) => name === 'service-accounts');
  const [everybody] = SUGGESTED_FLOW_CONFIGURATION.flowSchemas.filter(({ name }) => name === 'global-default');
  if (schema === undefined || everybody === undefined) return t.fail('the suggested schemas are others');
  at.fairness.configure({
    priorityLevels: [level('lender', 100), level('borrower', 0)],
    flowSchemas: [
      { ...schema, priorityLevel: 'lender' },
      { ...everybody, priorityLevel: 'borrower' },
    ],
  });
  const flood = client(at, 'mallory', 500);
  await runFor(at.world, 1_000);
  t.is(at.fairness.levels().find(({ name }) => name === 'borrower')?.executing, 60);
  const seats: FairnessSeat[] = [];
  for (let i = 0; i < 4; i += 1) {
    void at.fairness
      .admit(person('system:serviceaccount:a:b', 'system:serviceaccounts'), LIST, () => 5)
      .then((seat) => seats.push(seat));
  }
  await runFor(at.world, 300);
  t.is(seats.length, 4, 'four of five seats each');
  t.true(flood.served > 300);
});

test('a LIST takes seats in proportion to the stored objects: three for 250 objects', async (t) => {
  const f = await serverFixture();
  const kind = BUILT_IN_KINDS.find(({ kind: name }) => name === 'ConfigMap');
  if (kind === undefined) return t.fail('no ConfigMap');
  for (let i = 0; i < 250; i += 1) {
    const name = `m-${i}`;
    const object = { apiVersion: 'v1', kind: 'ConfigMap', metadata: { name, namespace: 'a' } } as KubeObject;
    const key = objectStoreKey(kind, 'a', name);
    f.replica.apply([{ conditions: [], operations: [{ type: 'put', key, ...splitAroundRevision(object) }] }]);
  }
  const eve = { commonName: 'eve', organizations: [] };
  for (const [url, seats] of [
    ['/api/v1/namespaces/a/configmaps', 3],
    ['/api/v1/namespaces/b/configmaps', 1],
    ['/api/v1/configmaps?limit=150', 2],
  ] as const) {
    const sum = async (): Promise<number> => {
      const text = (await f.ask({ url: '/metrics' })).text;
      return Number(/work_estimated_seats_sum\{[^}]*global-default[^}]*\} (\d+)/.exec(text)?.[1] ?? 0);
    };
    const before = await sum();
    await f.ask({ url, client: eve });
    t.is((await sum()) - before, seats, url);
  }
});
