/** Permission checks for nodes: the node authorizer and NodeRestriction. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Fields } from '../requests/case.ts';
import { CUSTOM_GROUP, IDENTITIES, NEIGHBOUR, NEWCOMER, NODE, OTHER, OWN, machine } from './identities.ts';
import { SETTLE_MS, make, must, play, type Questions, type Server } from './server.ts';
import {
  CONTAINER,
  CSRS,
  USES,
  binding,
  core,
  leases,
  named,
  pathOf,
  pod,
  rbac,
  requestsOf,
  rule,
  signingRequest,
  slices,
  storage,
} from './objects.ts';

export async function node(server: Server) {
  for (const [plural, kind] of [
    ['secrets', 'Secret'],
    ['pods', 'Pod'],
    ['selfsubjectreviews', 'SelfSubjectReview'],
  ]) {
    const versions = [{ name: 'v1', served: true, storage: true, schema: { openAPIV3Schema: { type: 'object' } } }];
    const spec = { group: CUSTOM_GROUP, scope: 'Namespaced', names: { plural, kind }, versions };
    const definitions = pathOf('apiextensions.k8s.io/v1', 'customresourcedefinitions');
    await make(server, definitions, named(`${plural}.${CUSTOM_GROUP}`, { spec }));
  }
  await make(server, rbac('roles', OTHER), named('look', { rules: [rule('apps', ['deployments'], ['list'])] }));
  await make(server, rbac('rolebindings', OTHER), binding('look', ['Role', 'look'], IDENTITIES.node));
  await sleep(SETTLE_MS);
  return await play(server, { ...nodeReads(), ...(await nodeWrites(server)), ...(await nodePods(server)) });
}

function nodeReads() {
  const { get } = requestsOf(IDENTITIES.node);
  const custom = (plural: string) => pathOf(`${CUSTOM_GROUP}/v1`, plural);
  const rows: Questions = {
    'reads its Node': get(core(`nodes/${NODE}`)),
    'reads another Node': get(core(`nodes/${NEIGHBOUR}`)),
    'reads its Pod': get(core('pods/web', OWN)),
    'reads a Pod of another node': get(core('pods/web', OTHER)),
    'reads the status of a Pod of another node': get(core('pods/web/status', OTHER)),
    'lists its Pods': get(core(`pods?fieldSelector=spec.nodeName=${NODE}`)),
    'lists the Pods of another node': get(core(`pods?fieldSelector=spec.nodeName=${NEIGHBOUR}`)),
    'reads the log of a Pod of another node': get(core('pods/web/log', OTHER)),
    'reads the volume of its Pod': get(core(`persistentvolumes/${NODE}`)),
    'reads the volume of another node': get(core(`persistentvolumes/${NEIGHBOUR}`)),
    'reads its Lease': get(leases('kube-node-lease', `/${NODE}`)),
    'reads the Lease of another node': get(leases('kube-node-lease', `/${NEIGHBOUR}`)),
    'reads its CSINode': get(storage(`csinodes/${NODE}`)),
    'reads the CSINode of another node': get(storage(`csinodes/${NEIGHBOUR}`)),
    'lists what a RoleBinding gives it': get(pathOf('apps/v1', 'deployments', OTHER)),
    "lists custom resources called 'secrets'": get(custom('secrets')),
    "lists custom resources called 'pods'": get(custom('pods')),
    "(a user without rights) lists custom resources called 'selfsubjectreviews'": {
      who: IDENTITIES['without rights'],
      path: custom('selfsubjectreviews'),
    },
  };
  for (const resource of ['secrets', 'configmaps', 'serviceaccounts', 'persistentvolumeclaims']) {
    rows[`reads ${resource} that its Pod uses`] = get(core(`${resource}/used`, OWN));
    rows[`reads ${resource} of another node's Pod`] = get(core(`${resource}/used`, OTHER));
    if (resource === 'persistentvolumeclaims') continue;
    rows[`reads ${resource} that no Pod uses`] = get(core(`${resource}/unused`, OWN));
    const watch = (name: string) =>
      get(core(`${resource}?watch=1&timeoutSeconds=1&fieldSelector=metadata.name=${name}`, OWN));
    rows[`watches ${resource} that its Pod uses`] = watch('used');
    rows[`watches ${resource} that no Pod uses`] = watch('unused');
  }
  return rows;
}

async function nodeWrites(server: Server) {
  const { post, patch, remove } = requestsOf(IDENTITIES.node);
  const asNewcomer = requestsOf(machine(NEWCOMER));
  const own = core(`nodes/${NODE}`);
  const { uid } = (await must(server, { path: core(`namespaces/${OWN}`) })).metadata;
  const ownerReferences = [{ apiVersion: 'v1', kind: 'Namespace', name: OWN, uid }];
  const endpoints = { addressType: 'IPv4', endpoints: [{ addresses: ['192.0.2.1'] }] };
  const slice = (name: string, service: string) =>
    named(name, endpoints, { labels: { 'kubernetes.io/service-name': service } });
  const certificate = (name: string) =>
    signingRequest(NODE, `/O=system:nodes/CN=system:node:${name}`, 'kubernetes.io/kube-apiserver-client-kubelet');
  const claimStatus = (namespace?: string) => core('persistentvolumeclaims/used/status', namespace);
  const grown = { status: { capacity: { storage: '2Mi' } } };
  const rows: Questions = {
    'makes its Node': asNewcomer.post(core('nodes'), named(NEWCOMER)),
    'makes another Node': post(core('nodes'), named(NEWCOMER)),
    'annotates its Node': patch(own, { metadata: { annotations: { a: 'b' } } }),
    'annotates another Node': patch(core(`nodes/${NEIGHBOUR}`), { metadata: { annotations: { a: 'b' } } }),
    'writes its status': patch(`${own}/status`, { status: { nodeInfo: { osImage: 'x' } } }),
    'writes the status of another Node': patch(core(`nodes/${NEIGHBOUR}/status`), { status: { phase: 'Running' } }),
    'removes its taints': patch(own, { spec: { taints: null } }),
    'gives itself a taint': patch(own, { spec: { taints: [{ key: 'a', effect: 'NoSchedule' }] } }),
    'gives its Node an owner': patch(own, { metadata: { ownerReferences } }),
    'deletes its Node': remove(own),
    'deletes another Node': remove(core(`nodes/${NEIGHBOUR}`)),
    'renews its Lease': patch(leases('kube-node-lease', `/${NODE}`), { spec: { holderIdentity: 'x' } }),
    'renews the Lease of another': patch(leases('kube-node-lease', `/${NEIGHBOUR}`), { spec: { holderIdentity: 'x' } }),
    'makes the Lease of another': post(leases('kube-node-lease'), named(NEWCOMER)),
    'makes a Lease in kube-system': post(leases('kube-system'), named(NODE)),
    'changes its CSINode': patch(storage(`csinodes/${NODE}`), { metadata: { annotations: { a: 'b' } } }),
    'deletes the CSINode of another': remove(storage(`csinodes/${NEIGHBOUR}`)),
    'makes a slice of the Service kubernetes': post(slices('default'), slice(`kubernetes-${NODE}`, 'kubernetes')),
    'makes a slice of another Service in default': post(slices('default'), slice(`kubernetes-${NODE}`, 'bank')),
    'makes a slice in another namespace': post(slices(OTHER), slice(`kubernetes-${NODE}`, 'bank')),
    'writes the size of the claim of its Pod': patch(claimStatus(OWN), grown),
    "writes the size of the claim of another node's Pod": patch(claimStatus(OTHER), grown),
    'writes the phase of the claim of its Pod': patch(claimStatus(OWN), { status: { phase: 'Lost' } }),
    'labels a volume': patch(core(`persistentvolumes/${NODE}`), { metadata: { labels: { a: 'b' } } }),
    'makes an Event': post(core('events', OTHER), named('e', { involvedObject: { kind: 'Pod', namespace: OTHER } })),
    'asks for its certificate': post(CSRS, certificate(NODE)),
    'asks for the certificate of another node': post(CSRS, certificate(NEIGHBOUR)),
  };
  for (const label of `example.com/a kubernetes.io/hostname topology.kubernetes.io/zone node.kubernetes.io/a
    kubelet.kubernetes.io/a node-restriction.kubernetes.io/a b.node-restriction.kubernetes.io/a
    node-role.kubernetes.io/control-plane kubernetes.io/a k8s.io/a`.split(/\s+/)) {
    const labels = { [label]: 'x' };
    rows[`labels its Node ${label}`] = patch(own, { metadata: { labels } });
    rows[`labels its Node ${label}, by its status`] = patch(`${own}/status`, { metadata: { labels } });
    rows[`makes its Node with the label ${label}`] = asNewcomer.post(core('nodes'), named(NEWCOMER, {}, { labels }));
  }
  return rows;
}

async function nodePods(server: Server) {
  const { post, patch, remove } = requestsOf(IDENTITIES.node);
  const uidOf = async (path: string) => (await must(server, { path })).metadata.uid;
  const owner = {
    apiVersion: 'v1',
    kind: 'Node',
    name: NODE,
    uid: await uidOf(core(`nodes/${NODE}`)),
    controller: true,
  };
  const annotations = { 'kubernetes.io/config.mirror': 'x' };
  const create = (spec?: Fields, metadata?: Fields) =>
    post(core('pods', OTHER), pod('new', { nodeName: NODE, ...spec }, metadata));
  const mirror = (spec?: Fields) => create(spec, { annotations, ownerReferences: [owner] });
  const volume = (source: Fields) => ({ volumes: [{ name: 'v', ...source }] });
  const evict = (namespace?: string) =>
    post(core('pods/web/eviction', namespace), named('web', { apiVersion: 'policy/v1', kind: 'Eviction' }));
  const token = (namespace: string, account: string, more?: Fields) => async () => {
    const boundObjectRef = {
      apiVersion: 'v1',
      kind: 'Pod',
      name: 'web',
      uid: await uidOf(core('pods/web', namespace)),
    };
    const path = core(`serviceaccounts/${account}/token`, namespace);
    return { who: IDENTITIES.node, method: 'POST', path, body: { spec: { boundObjectRef, ...more } } };
  };
  const status = core('pods/web/status', OWN);
  const claimed = { resourceClaimStatuses: [{ name: 'gpu', resourceClaimName: 'used' }] };
  return {
    'makes an ordinary Pod': create({}),
    'makes an ordinary Pod with serviceAccountName': create({ serviceAccountName: 'used' }),
    'makes an ordinary Pod with the older field serviceAccount': create({ serviceAccount: 'used' }),
    'makes a mirror Pod': mirror({}),
    'makes a mirror Pod without an owner': create({}, { annotations }),
    'makes a mirror Pod for another node': mirror({ nodeName: NEIGHBOUR }),
    'makes a mirror Pod with serviceAccountName': mirror({ serviceAccountName: 'used' }),
    'makes a mirror Pod with the older field serviceAccount': mirror({ serviceAccount: 'used' }),
    'makes a mirror Pod with a Secret': mirror(volume(USES.secret)),
    'makes a mirror Pod with a ConfigMap': mirror(volume(USES.configmap)),
    'makes a mirror Pod with a claim': mirror(volume(USES.claim)),
    'makes a mirror Pod with imagePullSecrets': mirror({ imagePullSecrets: [{ name: 'used' }] }),
    'makes a mirror Pod with envFrom': mirror({
      containers: [{ ...CONTAINER, envFrom: [{ secretRef: { name: 'a' } }] }],
    }),
    'changes its Pod': patch(core('pods/web', OWN), { metadata: { labels: { app: 'bank' } } }),
    'writes the status of its Pod': patch(status, { status: { message: 'x' } }),
    "writes the status of another node's Pod": patch(core('pods/web/status', OTHER), { status: { message: 'x' } }),
    'labels its Pod, by its status': patch(status, { metadata: { labels: { app: 'bank' } } }),
    'names a ResourceClaim in the status of its Pod': patch(status, { status: claimed }),
    'deletes its Pod': remove(core('pods/web', OWN)),
    "deletes another node's Pod": remove(core('pods/web', OTHER)),
    'evicts its Pod': evict(OWN),
    "evicts another node's Pod": evict(OTHER),
    'gets a token for its Pod': token(OWN, 'used'),
    'gets a token for its Pod, of another account': token(OWN, 'unused'),
    'gets a token for its Pod, with another audience': token(OWN, 'used', { audiences: ['vault'] }),
    'gets a token that is bound to nothing': token(OWN, 'used', { boundObjectRef: undefined }),
    "gets a token for another node's Pod": token(OTHER, 'used'),
  };
}
