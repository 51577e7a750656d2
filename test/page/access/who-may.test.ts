/** Tests of the RBAC lookup behind the dashboard page 'Who may …?'. */
import test from 'ava';
import {
  isReadOfMountableResource,
  findSubjectPermissions,
  findRbacGrants,
  findPodCreatorGrants,
  type RolesAndBindings,
} from '#src/page/access/who-may.ts';

const rule = (resources: string[], more: object = {}) => ({ verbs: ['get'], apiGroups: [''], resources, ...more });
const roles: RolesAndBindings = {
  clusterRoles: [
    { metadata: { name: 'reader' }, rules: [rule(['secrets'])] },
    { metadata: { name: 'all' }, rules: [{ verbs: ['*'], apiGroups: ['*'], resources: ['*'] }] },
    { metadata: { name: 'empty' }, rules: null },
  ],
  roles: [{ metadata: { name: 'one', namespace: 'shop' }, rules: [rule(['secrets'], { resourceNames: ['db'] })] }],
  bindings: [
    {
      metadata: { name: 'everywhere' },
      roleRef: { kind: 'ClusterRole', name: 'all' },
      subjects: [{ kind: 'User', name: 'ann' }],
    },
    {
      metadata: { name: 'here', namespace: 'shop' },
      roleRef: { kind: 'ClusterRole', name: 'reader' },
      subjects: [{ kind: 'User', name: 'ben' }],
    },
    {
      metadata: { name: 'db', namespace: 'shop' },
      roleRef: { kind: 'Role', name: 'one' },
      subjects: [{ kind: 'User', name: 'cleo' }],
    },
    {
      metadata: { name: 'void' },
      roleRef: { kind: 'ClusterRole', name: 'empty' },
      subjects: [{ kind: 'User', name: 'dan' }],
    },
    {
      metadata: { name: 'lost' },
      roleRef: { kind: 'ClusterRole', name: 'gone' },
      subjects: [{ kind: 'User', name: 'eve' }],
    },
  ],
};
const question = { verb: 'get', group: '', resource: 'secrets', namespace: '', name: '' };

const cases: [title: string, asked: Partial<typeof question>, who: string[]][] = [
  ['anywhere', {}, ['ann', 'ben']],
  ['in a namespace without bindings', { namespace: 'other' }, ['ann']],
  ['one Secret by name', { namespace: 'shop', name: 'db' }, ['ann', 'ben', 'cleo']],
  ['another Secret', { namespace: 'shop', name: 'mail' }, ['ann', 'ben']],
  ['another verb', { verb: 'delete' }, ['ann']],
  ['a subresource', { resource: 'pods/exec' }, ['ann']],
];
for (const [title, asked, who] of cases)
  test(`findRbacGrants lists the subjects that may read Secrets: ${title}`, (t) => {
    t.deepEqual(
      findRbacGrants(roles, { ...question, ...asked }).map(({ subject }) => subject.name),
      who,
    );
  });

test("a subject's permissions come from its own bindings and from those of its groups", (t) => {
  const reader = { kind: 'ClusterRole', name: 'reader' };
  const all: RolesAndBindings = {
    ...roles,
    bindings: [
      ...roles.bindings,
      {
        metadata: { name: 'bots', namespace: 'shop' },
        roleRef: reader,
        subjects: [{ kind: 'ServiceAccount', name: 'bot' }],
      },
      {
        metadata: { name: 'accounts' },
        roleRef: reader,
        subjects: [{ kind: 'Group', name: 'system:serviceaccounts:shop' }],
      },
      { metadata: { name: 'team' }, roleRef: reader, subjects: [{ kind: 'Group', name: 'team' }] },
    ],
  };
  const bindingsOf = (
    ...asked: Parameters<typeof findSubjectPermissions> extends [unknown, ...infer Rest] ? Rest : never
  ) => findSubjectPermissions(all, ...asked).map(({ binding, group }) => [binding.name, group]);
  t.deepEqual(bindingsOf({ kind: 'ServiceAccount', namespace: 'shop', name: 'bot' }), [
    ['bots', undefined],
    ['accounts', 'system:serviceaccounts:shop'],
  ]);
  t.deepEqual(bindingsOf({ kind: 'ServiceAccount', namespace: 'other', name: 'bot' }), []);
  t.deepEqual(bindingsOf({ kind: 'User', name: 'ann' }, ['team']), [
    ['everywhere', undefined],
    ['team', 'team'],
  ]);
});

test('findRbacGrants recognizes a ServiceAccount that is bound as a User, and lists anonymous users too', (t) => {
  const bindings = [
    {
      metadata: { name: 'odd' },
      roleRef: { kind: 'ClusterRole', name: 'reader' },
      subjects: [
        { kind: 'User', name: 'system:serviceaccount:shop:bot' },
        { kind: 'User', name: 'system:anonymous' },
        { kind: 'User', name: 'system:kube-scheduler' },
      ],
    },
  ];
  const bot = { kind: 'ServiceAccount', namespace: 'shop', name: 'bot' };
  const found = findRbacGrants({ ...roles, bindings }, question).map(({ subject }) => subject);
  t.deepEqual(found, [bot, { kind: 'User', name: 'system:anonymous' }]);
  t.is(findSubjectPermissions({ ...roles, bindings }, bot).length, 1);
  t.is(
    findSubjectPermissions({ ...roles, bindings }, { kind: 'User', name: 'system:serviceaccount:shop:bot' }).length,
    1,
  );
});

test('findRbacGrants ignores RoleBindings for cluster-scoped resources', (t) => {
  const here = roles.bindings.map((one) => ({ ...one, metadata: { ...one.metadata, namespace: 'shop' } }));
  t.deepEqual(findRbacGrants({ ...roles, bindings: here }, { ...question, resource: 'nodes', isEverywhere: true }), []);
  t.is(findRbacGrants({ ...roles, bindings: here }, { ...question, resource: 'nodes' }).length, 1);
});

test('findRbacGrants marks a grant as unsure when the user may not read the bound role', (t) => {
  const [grant] = findRbacGrants(
    { ...roles, clusterRoles: [], hidden: ['clusterroles'] },
    { ...question, namespace: 'shop' },
  );
  t.like(grant, { subject: { name: 'ann' }, isUnsure: true });
  t.deepEqual(findRbacGrants({ ...roles, clusterRoles: [] }, question), []);
});

test('subjects that may list or watch Secrets, or create Pods that mount them, are reported as able to read them', (t) => {
  const some: RolesAndBindings = {
    ...roles,
    clusterRoles: [
      { metadata: { name: 'lister' }, rules: [rule(['secrets'], { verbs: ['list', 'watch'] })] },
      { metadata: { name: 'deployer' }, rules: [rule(['deployments'], { verbs: ['patch'], apiGroups: ['apps'] })] },
    ],
    bindings: ['lister', 'deployer'].map((name) => ({
      metadata: { name, namespace: 'shop' },
      roleRef: { kind: 'ClusterRole', name },
      subjects: [{ kind: 'User', name }],
    })),
  };
  const asked = { ...question, namespace: 'shop', name: 'db' };
  t.deepEqual(findRbacGrants(some, asked), []);
  const [grant, ...others] = findRbacGrants(some, { ...asked, verb: 'read' });
  t.like(grant, { subject: { name: 'lister' }, only: ['list', 'watch'] });
  t.deepEqual(others, []);
  t.deepEqual(
    findPodCreatorGrants(some, asked).map(({ subject }) => subject.name),
    ['deployer'],
  );
  t.deepEqual(findPodCreatorGrants(some, { ...asked, namespace: 'other' }), []);
  t.true(isReadOfMountableResource({ ...asked, verb: 'read' }));
  t.false(isReadOfMountableResource({ ...asked, verb: 'delete' }));
});
