/** Paths, objects and requests shared by the permission checks, and the two teams and Nodes that a run sets up. */
import { execFileSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Fields, Json } from '../requests/case.ts';
import {
  BASELINE,
  IDENTITIES,
  NEIGHBOUR,
  NODE,
  OTHER,
  OWN,
  RBAC,
  RESTRICTED,
  person,
  type Identity,
} from './identities.ts';
import { SETTLE_MS, make, send, type Server, type Request } from './server.ts';

export function pathOf(groupVersion: string, resource: string, namespace?: string) {
  const root = groupVersion === 'v1' ? '/api/v1' : `/apis/${groupVersion}`;
  return `${root}${namespace ? `/namespaces/${namespace}` : ''}/${resource}`;
}
export const core = (resource: string, namespace?: string) => pathOf('v1', resource, namespace);
export const rbac = (resource: string, namespace?: string) => pathOf(`${RBAC}/v1`, resource, namespace);
export const storage = (resource: string) => pathOf('storage.k8s.io/v1', resource);
export const leases = (namespace?: string, rest = '') => pathOf('coordination.k8s.io/v1', `leases${rest}`, namespace);
export const slices = (namespace?: string) => pathOf('discovery.k8s.io/v1', 'endpointslices', namespace);
export const CSRS = pathOf('certificates.k8s.io/v1', 'certificatesigningrequests');

export const named = (name: string, fields: Fields = {}, metadata: Fields = {}) => ({
  metadata: { name, ...metadata },
  ...fields,
});
export const CONTAINER = { name: 'c', image: 'busybox' };
export const pod = (name: string, spec: Fields = {}, metadata: Fields = {}) =>
  named(name, { spec: { containers: [CONTAINER], ...spec } }, metadata);
export const rule = (group: string, resources: string[], verbs: string[], more?: Fields) => ({
  apiGroups: [group],
  resources,
  verbs,
  ...more,
});
export const binding = (name: string, [kind, role]: Json, who: Identity) =>
  named(name, { roleRef: { apiGroup: RBAC, kind, name: role }, subjects: [{ kind: 'User', name: who.user }] });

/**
 * Returns request builders for one identity. Writes are dry runs, so they go through all checks but no request affects
 * the next one.
 */
export function requestsOf(who?: Identity) {
  const write =
    (method: string, type?: string) =>
    (path: string, body?: unknown): Request => {
      return { who, method, type, body, path: `${path}${path.includes('?') ? '&' : '?'}dryRun=All` };
    };
  return {
    get: (path: string): Request => ({ who, path }),
    post: write('POST'),
    put: write('PUT'),
    patch: write('PATCH'),
    apply: (path: string, body: unknown) =>
      write('PATCH', 'application/apply-patch+yaml')(`${path}?fieldManager=rights`, body),
    remove: write('DELETE'),
  };
}

/** Creates a user with these RBAC rules, in one namespace or, if none is given, cluster-wide. */
export async function personWith(server: Server, name: string, rules: Fields[], namespace?: string) {
  const who = person(name);
  await make(server, rbac('clusterroles'), named(who.user, { rules }));
  const bindings = rbac(namespace ? 'rolebindings' : 'clusterrolebindings', namespace);
  await make(server, bindings, binding(who.user, ['ClusterRole', who.user], who));
  return who;
}

const signingTexts = new Map();
export function signingRequest(name: string, subject: string, signerName: string, more: Fields = {}) {
  const flags = 'req -new -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout /dev/null -subj'.split(' ');
  if (!signingTexts.has(subject))
    signingTexts.set(subject, execFileSync('openssl', [...flags, subject], { stdio: 'pipe' }).toString('base64'));
  const usages = ['digital signature', 'client auth'];
  return named(name, { spec: { request: signingTexts.get(subject), signerName, usages, ...more } });
}

/**
 * Creates two teams and two Nodes. The Pod `web` of OWN is on NODE, and that of OTHER on NEIGHBOUR; each references all
 * objects named `used`.
 */
export async function furnish(server: Server) {
  const enforcing = (level: string) => ({ labels: { 'pod-security.kubernetes.io/enforce': level } });
  for (const name of [OWN, OTHER]) await make(server, core('namespaces'), named(name));
  await make(server, core('namespaces'), named(BASELINE, {}, enforcing('baseline')));
  await make(server, core('namespaces'), named(RESTRICTED, {}, enforcing('restricted')));
  await sleep(SETTLE_MS);
  for (const role of ['view', 'edit', 'admin'] as const)
    await make(server, rbac('rolebindings', OWN), binding(role, ['ClusterRole', role], IDENTITIES[role]));
  for (const [namespace, nodeName] of [
    [OWN, NODE],
    [OTHER, NEIGHBOUR],
  ] as const) {
    const taints = [{ key: 'example.com/reserved', effect: 'NoSchedule' }];
    await make(server, core('nodes'), named(nodeName, { spec: { taints } }));
    await make(server, storage('csinodes'), named(nodeName, { spec: { drivers: [] } }));
    await make(server, leases('kube-node-lease'), named(nodeName));
    server.made.push(leases('kube-node-lease', `/${nodeName}`));
    for (const resource of ['secrets', 'configmaps', 'serviceaccounts'])
      for (const name of ['used', 'unused']) await make(server, core(resource, namespace), named(name));
    const size = { storage: '1Mi' };
    const shape = { accessModes: ['ReadWriteOnce'], storageClassName: '' };
    const csi = { driver: 'disk.example.com', volumeHandle: nodeName };
    const volume = { ...shape, capacity: size, csi, claimRef: { namespace, name: 'used' } };
    await make(server, core('persistentvolumes'), named(nodeName, { spec: volume }));
    const claim = { ...shape, resources: { requests: size }, volumeName: nodeName };
    await make(server, core('persistentvolumeclaims', namespace), named('used', { spec: claim }));
    const volumes = Object.entries(USES).map(([name, source]) => ({ name, ...source }));
    const spec = { nodeName, volumes, serviceAccountName: 'used', tolerations: [{ operator: 'Exists' }] };
    await make(server, core('pods', namespace), pod('web', { ...spec, terminationGracePeriodSeconds: 0 }));
  }
  await sleep(SETTLE_MS);
}

export const USES = {
  secret: { secret: { secretName: 'used' } },
  configmap: { configMap: { name: 'used' } },
  claim: { persistentVolumeClaim: { claimName: 'used' } },
};

export async function clear(server: Server) {
  for (const namespace of [OWN, OTHER, BASELINE, RESTRICTED])
    await send(server, { method: 'DELETE', path: `${core('pods', namespace)}?gracePeriodSeconds=0` });
  for (const path of server.made.toReversed()) await send(server, { method: 'DELETE', path });
}

export function tokenRequest(account: string, spec: Fields = {}) {
  return { method: 'POST', path: core(`serviceaccounts/${account}/token`, OWN), body: { spec } };
}
