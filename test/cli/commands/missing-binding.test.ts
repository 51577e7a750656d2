import test from 'ava';
import { type NamedRole, suggestRbacFix } from '#src/cli/commands/access/missing-binding.ts';

const role = (name: string, verbs: string[], resources: string[], apiGroups = ['']): NamedRole => ({
  metadata: { name },
  rules: [{ verbs, resources, apiGroups }],
});
const jane = { user: 'jane', groups: ['system:authenticated'] };
const pods = { verb: 'delete', resource: 'pods', group: '', namespace: 'shop' };

test('suggestRbacFix suggests the narrowest existing role, never one that allows everything', (t) => {
  const roles = [
    role('all', ['*'], ['*'], ['*']),
    role('system:controller', ['delete'], ['pods']),
    role('edit', ['delete', 'create'], ['pods', 'services']),
    role('broom', ['delete'], ['pods', 'jobs']),
    role('other', ['get'], ['pods']),
  ];
  t.deepEqual(suggestRbacFix(jane, pods, roles), [
    'no role that "jane" has allows delete pods in shop',
    'an existing role grants it, with other permissions:',
    'kubectl create rolebinding jane-delete-pods --clusterrole=broom --user=jane --namespace=shop',
    'to grant exactly this permission:',
    'kubectl create role jane-delete-pods --verb=delete --resource=pods --namespace=shop',
    'kubectl create rolebinding jane-delete-pods --role=jane-delete-pods --user=jane --namespace=shop',
  ]);
});

test('suggestRbacFix binds the group of a kubeconfig from `access create`, which ends with it', (t) => {
  const lines = suggestRbacFix({ ...jane, groups: ['access:jane:1a2b3c4d', ...jane.groups] }, pods, []);
  t.regex(lines.at(-1)!, / --group='?access:jane:1a2b3c4d'? --namespace=shop$/);
});

test('suggestRbacFix suggests a new role if none fits, also for ServiceAccounts, non-resource paths and names that need quoting', (t) => {
  const account = { user: 'system:serviceaccount:shop:robot', groups: [] };
  const scale = { verb: 'patch', resource: 'deployments', group: 'apps', subresource: 'scale', name: 'web' };
  t.deepEqual(suggestRbacFix(account, scale, []).slice(2), [
    'kubectl create clusterrole shop-robot-patch-deployments-scale --verb=patch --resource=deployments.apps/scale --resource-name=web',
    'kubectl create clusterrolebinding shop-robot-patch-deployments-scale --clusterrole=shop-robot-patch-deployments-scale --serviceaccount=shop:robot',
  ]);
  const odd = suggestRbacFix({ user: "o'neil; id", groups: [] }, { verb: 'get', path: '/metrics' }, []);
  t.regex(odd.at(-1) ?? '', /--user='o'\\''neil; id'$/);
});
