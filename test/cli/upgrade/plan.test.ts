/** Tests the output of `kontiki upgrade --plan`, and when a node may be restarted. */
import test from 'ava';
import type { ClusterStatusView } from '#src/local/view.ts';
import { groupDiagnosticsByHosts } from '#src/cli/machine/findings.ts';
import { assessRestartSafety } from '#src/cli/upgrade/health.ts';
import { buildUpgradePlan } from '#src/cli/upgrade/plan.ts';
import type { DiagnosticFinding } from '#src/cluster/findings.ts';
import type { KontikiNodeStatus } from '#src/node/node.ts';

type Seen = Pick<ClusterStatusView, 'answers' | 'leader' | 'voice' | 'silent' | 'older'>;

/**
 * Builds a view of a cluster led by its first voter. `silent` members do not respond, and `behind` members lack log
 * entries.
 */
function seen(of: {
  voters: string[];
  learners?: string[];
  silent?: string[];
  behind?: string[];
  version?: string;
}): Seen {
  const { voters, learners = [], silent = [], behind = [], version = '0.2.0+aaa' } = of;
  const all = [...voters, ...learners];
  const progress = Object.fromEntries(
    all.map((id) => [
      id,
      { matchIndex: 1, lastContactMs: silent.includes(id) ? 60_000 : 10, caughtUp: !behind.includes(id) },
    ]),
  );
  const statusOf = (name: string): KontikiNodeStatus => {
    const leader = voters[0];
    const role = name === leader ? 'leader' : 'follower';
    const replica = { self: name, role, leader, voters, learners, votersOutgoing: [], progress, commandVersion: 2 };
    return { name, version, replica } as unknown as KontikiNodeStatus;
  };
  const answers = new Map(all.filter((id) => !silent.includes(id)).map((id) => [id, statusOf(id)]));
  const leader = answers.get(voters[0] ?? '');
  return {
    answers,
    leader,
    voice: leader,
    older: [],
    silent: Object.fromEntries(silent.map((id) => [id, 'no answer'])),
  };
}

const healths: [title: string, of: Parameters<typeof seen>[0], want: RegExp | undefined][] = [
  ['three healthy voters', { voters: ['a', 'b', 'c'] }, undefined],
  [
    'one of three voters unresponsive',
    { voters: ['a', 'b', 'c'], silent: ['c'] },
    /c does not answer: survives no further loss/,
  ],
  ['one of three voters behind', { voters: ['a', 'b', 'c'], behind: ['b'] }, /b is behind: survives no further loss/],
  ['one of five voters unresponsive', { voters: ['a', 'b', 'c', 'd', 'e'], silent: ['c'] }, undefined],
  ['two healthy voters', { voters: ['a', 'b'] }, undefined],
  ['one of two voters unresponsive', { voters: ['a', 'b'], silent: ['b'] }, /b does not answer/],
  ['a single voter', { voters: ['a'] }, undefined],
  [
    'a standby that is still catching up',
    { voters: ['a', 'b', 'c'], learners: ['d'], behind: ['d'] },
    /d has not caught up/,
  ],
  ['an unresponsive standby', { voters: ['a', 'b', 'c'], learners: ['d'], behind: ['d'], silent: ['d'] }, undefined],
];
for (const [title, of, want] of healths)
  test(`assessRestartSafety with ${title}: ${want === undefined ? 'a node may restart' : 'no node should restart'}`, (t) => {
    const { trouble } = assessRestartSafety(seen(of));
    if (want === undefined) t.is(trouble, undefined);
    else t.regex(trouble ?? '', want);
  });

test('the upgrade plan restarts agents and standbys first and the leader last', (t) => {
  const view = seen({ voters: ['b', 'a', 'c'], learners: ['d'] });
  const machines = ['a', 'b', 'c', 'd', 'e'].map((name) => ({ name, release: '0.2.0+aaa' }));
  const plan = buildUpgradePlan(view, {
    target: { version: '0.3.0+bbb', commandVersionMax: 3 },
    findings: {},
    machines,
  });
  t.deepEqual(
    plan.nodes.map(({ name, role }) => `${name} ${role}`),
    ['e agent', 'd standby', 'a voter', 'c voter', 'b leader'],
  );
  t.is(plan.to, '0.3.0+bbb');
  t.regex(plan.unavailable[0] ?? '', /API address for some seconds, .* Ingresses keep running$/);
  t.deepEqual(plan.before, []);
  t.regex(
    plan.formats.join('\n'),
    /from command version 2 to 3.*\n.*only after 'kontiki secrets off', and then 'kontiki cluster-version 2'/,
  );
});

test('with an unchanged command version, the upgrade plan refers to the manual and promises no downgrade', (t) => {
  const { formats } = buildUpgradePlan(seen({ voters: ['a', 'b', 'c'] }), {
    target: { version: '0.3.0+bbb', commandVersionMax: 2 },
    findings: {},
    machines: [],
  });
  t.deepEqual(formats, ["the log stays at command version 2; before you go back, see 'Downgrade' in docs/upgrade.md"]);
});

test('the upgrade plan lists what must be fixed first: an unreadable command version, unhealthy members and machine errors', (t) => {
  const older = buildUpgradePlan(seen({ voters: ['a', 'b', 'c'], silent: ['b'] }), {
    target: { version: '0.1.0', commandVersionMax: 1 },
    findings: {
      a: [{ check: 'disk-space', level: 'error', measured: '50 MB are free' }],
      c: [{ check: 'swap', level: 'warning', measured: '2 GB' }],
    },
    machines: [],
  });
  t.regex(older.formats[0] ?? '', /'kontiki cluster-version 1' must come first/);
  t.regex(older.before.join('\n'), /b does not answer[^]*a: disk-space: 50 MB are free/);
  t.deepEqual(Object.keys(older.findings), ['a', 'c']);
  const two = buildUpgradePlan(seen({ voters: ['a', 'b'] }), {
    target: { version: '0.2.0+aaa', commandVersionMax: 2 },
    findings: {},
    machines: [],
  });
  t.is(two.to, null);
  t.regex(two.unavailable.join('\n'), /all writes while a voter restarts/);
});

test('the upgrade plan merges identical findings from several machines', (t) => {
  const closed: DiagnosticFinding = { check: 'ports of c', level: 'error', measured: 'no answer', remedy: 'open them' };
  const ready: DiagnosticFinding = { check: 'node', level: 'ok', measured: 'ready' };
  const full: DiagnosticFinding = { check: 'disk-space', level: 'warning', measured: '2 GB' };
  const found = { b: [ready, closed], a: [ready, full, closed], c: [ready] };
  t.deepEqual(Object.fromEntries(groupDiagnosticsByHosts(found)), {
    a: [ready, full],
    b: [ready],
    c: [ready],
    'a and b': [closed],
  });
  const plan = buildUpgradePlan(seen({ voters: ['a', 'b', 'c'] }), {
    target: { version: '0.2.0+aaa', commandVersionMax: 2 },
    findings: found,
    machines: [],
  });
  t.deepEqual(plan.before, ['a and b: ports of c: no answer']);
});

test('the plan of a downgrade names the loaded images that the older release would not find', (t) => {
  const image = { name: 'docker.io/library/app:1', digest: 'd', imageId: 'd', loadedAt: '' };
  const before = (version: string): string[] =>
    buildUpgradePlan(seen({ voters: ['a'], version: '0.3.0+bbb' }), {
      target: { version, commandVersionMax: 3 },
      findings: {},
      machines: [],
      images: [image, { ...image, namespace: 'shop' }],
    }).before;
  t.regex(
    before('0.2.0+98305fa').join('\n'),
    /^0.2.0\+98305fa would not find the image \S+ \(namespace shop\);[^\n]*$/,
  );
  t.deepEqual(before('0.3.0+ccc'), []);
});
