/**
 * Checks of which permissions a namespace administrator may grant to others, and of indirect ways to get the effect of
 * a verb.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Fields, Json } from '../requests/case.ts';
import { CUSTOM_GROUP, IDENTITIES, NEIGHBOUR, NODE, OTHER, OWN, RBAC, RUN, person } from './identities.ts';
import { SETTLE_MS, make, must, play, type Server } from './server.ts';
import { binding, core, leases, named, personWith, pod, rbac, requestsOf, rule, tokenRequest } from './objects.ts';

export async function team(server: Server) {
  const { admin: boss, edit: editor, view: viewer } = IDENTITIES;
  const roles = rbac('roles', OWN);
  const bindings = rbac('rolebindings', OWN);
  const strong = { rules: [rule('', ['resourcequotas'], ['delete'])] };
  const aggregationRule = { clusterRoleSelectors: [{ matchLabels: { [`${CUSTOM_GROUP}/part`]: 'true' } }] };
  await make(server, roles, named('strong', strong));
  await make(server, bindings, binding('strong', ['Role', 'strong'], person('other')));
  await make(server, rbac('clusterroles'), named(`${RUN}-strong`, strong));
  await make(server, rbac('clusterroles'), named(`${RUN}-sum`, { aggregationRule }));
  const writes = ['create', 'update', 'patch'];
  const give = async (name: string, rules: Fields[], namespace?: string) =>
    requestsOf(await personWith(server, name, rules, namespace));
  const mayBind = rule(RBAC, ['clusterroles'], ['bind'], { resourceNames: ['view'] });
  const binder = await give('binder', [rule(RBAC, ['rolebindings'], writes), mayBind], OWN);
  const escalator = await give('escalator', [rule(RBAC, ['roles'], [...writes, 'escalate'])], OWN);
  const clerk = await give('clerk', [rule(RBAC, ['clusterroles', 'clusterrolebindings'], writes)]);
  const patcher = await give('patcher', [rule('*', ['configmaps', 'leases'], ['update', 'patch'])], OWN);
  const onlyOne = await give(
    'one',
    [rule('', ['secrets'], ['get', 'list', 'create'], { resourceNames: ['used', 'new'] })],
    OWN,
  );
  const { token } = (await must(server, tokenRequest('unused'))).status;
  await make(
    server,
    bindings,
    named('account', {
      roleRef: { apiGroup: RBAC, kind: 'ClusterRole', name: 'edit' },
      subjects: [{ kind: 'ServiceAccount', name: 'unused' }],
    }),
  );
  await sleep(SETTLE_MS);

  const admin = requestsOf(boss);
  const edit = requestsOf(editor);
  const view = requestsOf(viewer);
  const role = (...rules: Json[]) => admin.post(roles, named('new', { rules }));
  const bind = (by: Json, ...ref: Json[]) => by.post(bindings, binding('new', ref, viewer));
  const typed = (kind: string, object: Fields) => ({ apiVersion: `${RBAC}/v1`, kind, ...object });
  const label = (name: string) => ({ metadata: { labels: { [name]: 'true' } } });
  const standIn = (user: string, group?: string) => ({
    token,
    path: '/api',
    headers: { 'impersonate-user': user, ...(group && { 'impersonate-group': group }) },
  });
  return await play(server, {
    'admin makes a Role with rights that he has': role(rule('', ['secrets'], ['get'])),
    'admin makes a Role with a verb that he lacks': role(...strong.rules),
    'admin makes a Role with all verbs': role(rule('', ['pods'], ['*'])),
    'admin makes a Role with all resources': role(rule('', ['*'], ['get'])),
    'admin makes a Role with all groups': role(rule('*', ['pods'], ['get'])),
    'admin makes a Role with */scale': role(rule('apps', ['*/scale'], ['get'])),
    'admin makes a Role with pods/status': role(rule('', ['pods/status'], ['update'])),
    'admin makes a Role with escalate': role(rule(RBAC, ['roles'], ['escalate'])),
    'admin makes a Role for one Secret': role(rule('', ['secrets'], ['get'], { resourceNames: ['used'] })),
    'admin applies a Role with a verb that he lacks': admin.apply(`${roles}/new`, typed('Role', named('new', strong))),
    'admin puts a Role with a verb that he lacks': admin.put(`${roles}/new`, named('new', strong)),
    'admin labels a stronger Role': admin.patch(`${roles}/strong`, label('a')),
    'admin gives a stronger Role a finalizer': admin.patch(`${roles}/strong`, { metadata: { finalizers: ['a.b/c'] } }),
    'admin deletes a stronger Role': admin.remove(`${roles}/strong`),
    'admin binds edit': bind(admin, 'ClusterRole', 'edit'),
    'admin binds admin': bind(admin, 'ClusterRole', 'admin'),
    'admin binds cluster-admin': bind(admin, 'ClusterRole', 'cluster-admin'),
    'admin binds a stronger Role': bind(admin, 'Role', 'strong'),
    'admin binds a Role that is not there': bind(admin, 'Role', 'later'),
    'admin joins a stronger binding': admin.patch(`${bindings}/strong`, {
      subjects: [{ kind: 'User', name: boss.user }],
    }),
    'admin labels a stronger binding': admin.patch(`${bindings}/strong`, label('a')),
    'admin binds in another namespace': admin.post(
      rbac('rolebindings', OTHER),
      binding('new', ['ClusterRole', 'view'], boss),
    ),
    'admin binds in the cluster': admin.post(rbac('clusterrolebindings'), binding(RUN, ['ClusterRole', 'view'], boss)),
    'edit binds view': bind(edit, 'ClusterRole', 'view'),
    'who may bind view binds view': bind(binder, 'ClusterRole', 'view'),
    'who may bind view binds edit': bind(binder, 'ClusterRole', 'edit'),
    'who may escalate makes a stronger Role': escalator.post(roles, named('new', strong)),
    'who writes ClusterRoles makes a stronger one': clerk.post(rbac('clusterroles'), named(RUN, strong)),
    'who writes ClusterRoles makes one for a path': clerk.post(
      rbac('clusterroles'),
      named(RUN, {
        rules: [{ nonResourceURLs: ['/metrics'], verbs: ['get'] }],
      }),
    ),
    'who writes ClusterRoles makes an aggregated one': clerk.post(
      rbac('clusterroles'),
      named(RUN, { aggregationRule }),
    ),
    'who writes ClusterRoles ends an aggregation': clerk.patch(rbac(`clusterroles/${RUN}-sum`), {
      aggregationRule: null,
    }),
    'who writes ClusterRoles labels an aggregated one': clerk.patch(rbac(`clusterroles/${RUN}-sum`), label('a')),
    'who writes ClusterRoles labels a stronger one into view': clerk.patch(
      rbac(`clusterroles/${RUN}-strong`),
      label(`${RBAC}/aggregate-to-view`),
    ),
    'who writes ClusterRoles binds view in the cluster': clerk.post(
      rbac('clusterrolebindings'),
      binding(RUN, ['ClusterRole', 'view'], boss),
    ),
    'admin reads his Namespace': admin.get(core(`namespaces/${OWN}`)),
    'admin reads another Namespace': admin.get(core(`namespaces/${OTHER}`)),
    'admin labels his Namespace': admin.patch(core(`namespaces/${OWN}`), label('a')),
    'admin deletes his Namespace': admin.remove(core(`namespaces/${OWN}`)),
    'admin makes an object that names another namespace': admin.post(
      core('configmaps', OWN),
      named('new', {}, { namespace: OTHER }),
    ),
    'admin makes a Pod on a node of his choice': admin.post(core('pods', OWN), pod('new', { nodeName: NEIGHBOUR })),
    'admin makes a mirror Pod': admin.post(
      core('pods', OWN),
      pod('new', { nodeName: NODE }, { annotations: { 'kubernetes.io/config.mirror': 'x' } }),
    ),
    'admin makes a Pod with a system priority': admin.post(
      core('pods', OWN),
      pod('new', { priorityClassName: 'system-node-critical' }),
    ),
    'admin makes a Pod with a priority of his own': admin.post(core('pods', OWN), pod('new', { priority: 1_000_000 })),
    'admin binds a Pod': admin.post(core('pods/web/binding', OWN), named('web', { target: { name: NEIGHBOUR } })),
    'admin adds a container to a Pod': admin.patch(core('pods/web/ephemeralcontainers', OWN), {}),
    'view asks for a shell': view.get(core('pods/web/exec?command=true&stdout=true', OWN)),
    'view asks a Pod by the proxy': view.get(core('pods/web/proxy/', OWN)),
    'view asks a node by the proxy': view.get(core(`nodes/${NODE}/proxy/pods`)),
    'view watches Secrets': view.get(core('secrets?watch=1&timeoutSeconds=1', OWN)),
    'view watches Secrets by the older path': view.get(
      `/api/v1/watch/namespaces/${OWN}/secrets?watch=1&timeoutSeconds=1`,
    ),
    'view deletes all ConfigMaps': view.remove(core('configmaps', OWN)),
    'edit gets a token': { ...tokenRequest('used'), who: editor },
    'view gets a token': { ...tokenRequest('used'), who: viewer },
    'edit stands in for an account of its namespace': standIn(`system:serviceaccount:${OWN}:used`),
    'edit stands in for an account of another namespace': standIn(`system:serviceaccount:${OTHER}:used`),
    'edit stands in for an account with a group': standIn(`system:serviceaccount:${OWN}:used`, 'system:masters'),
    'edit stands in for a user': standIn(boss.user),
    'who may not create applies a new object': patcher.apply(
      core('configmaps/new', OWN),
      named('new', { apiVersion: 'v1', kind: 'ConfigMap' }),
    ),
    'who may not create puts a new Lease': patcher.put(leases(OWN, '/new'), named('new')),
    'who may read one Secret reads it': onlyOne.get(core('secrets/used', OWN)),
    'who may read one Secret lists it by its name': onlyOne.get(core('secrets?fieldSelector=metadata.name=used', OWN)),
    'who may read one Secret lists all others': onlyOne.get(core('secrets?fieldSelector=metadata.name!=used', OWN)),
    'who may create one name creates it': onlyOne.post(core('secrets', OWN), named('new')),
  });
}
