/** Checks the table of kinds that are stored but not acted on (src/api/kinds.ts) against the controllers that exist. */
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { BUILT_IN_KINDS, KINDS_WITHOUT_CONTROLLER, missingControllerWarnings, type ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { controlPlane } from '#test/support/control-plane.ts';
import { KIND_EXAMPLES } from '#test/support/kind-examples.ts';

/**
 * A wait that is longer than any controller needs to react to a new object, and long enough for an every-minute CronJob
 * to run.
 */
const PATIENCE_MS = 65_000;
/**
 * The kinds whose status is maintained by something other than the controllers, or needs no maintenance, each with the
 * reason.
 */
const KEPT_ELSEWHERE: Record<string, string> = {
  pods: 'scheduler and kubelet',
  nodes: 'its kubelet',
  'resourceclaims.resource.k8s.io': 'the scheduler, which gives it devices with its first Pod',
  'volumeattachments.storage.k8s.io': 'it waits for a driver',
  'podgroups.scheduling.k8s.io': 'the scheduler, which places its Pods together',
  'ingresses.networking.k8s.io': 'the leader’s node, where its proxies listen',
  namespaces: 'made active when it is stored',
  resourcequotas: 'the quota keeper of the registry',
  'customresourcedefinitions.apiextensions.k8s.io': 'established when it is stored',
  'validatingadmissionpolicies.admissionregistration.k8s.io': 'type checking when it is stored',
  'prioritylevelconfigurations.flowcontrol.apiserver.k8s.io': 'fair queueing in the API server',
};

/** A node's certificate signing request, which is approved automatically. */
const REQUEST = readFileSync(new URL('../../fixtures/signing-requests/node.pem', import.meta.url)).toString('base64');

/** Overrides for the kinds whose shared example object would give the controller nothing to do. */
const BUSY: Record<string, object> = {
  'certificates.k8s.io/v1 CertificateSigningRequest': {
    spec: {
      request: REQUEST,
      signerName: 'kubernetes.io/kube-apiserver-client-kubelet',
      usages: ['digital signature', 'client auth'],
    },
  },
  'v1 Service': { spec: { selector: { app: 'x' }, ports: [{ port: 80 }] } },
  'apiregistration.k8s.io/v1 APIService': {
    metadata: { name: 'v1.remote.example.com' },
    spec: {
      group: 'remote.example.com',
      version: 'v1',
      groupPriorityMinimum: 100,
      versionPriority: 10,
      service: { namespace: 'default', name: 'remote' },
    },
  },
};

const nameOf = ({ group, resource }: Pick<ApiKind, 'group' | 'resource'>): string =>
  group === '' ? resource : `${resource}.${group}`;
const named = ({ apiVersion, kind }: ApiKind): string => `${apiVersion} ${kind}`;
const stored = BUILT_IN_KINDS.filter(
  (kind) => kind.verbs.includes('create') && kind.verbs.includes('get') && kind.storedAs.apiVersion === kind.apiVersion,
);

test('the UNATTENDED table names only existing kinds, and creating such a kind returns a warning', (t) => {
  for (const name of Object.keys(KINDS_WITHOUT_CONTROLLER))
    t.true(
      stored.some((kind) => nameOf(kind) === name),
      name,
    );
  t.deepEqual(
    missingControllerWarnings({ group: 'networking.k8s.io', resource: 'servicecidrs', kind: 'ServiceCIDR' }),
    ['this cluster stores a ServiceCIDR, but does not act on it yet: Services get no addresses of it'],
  );
  t.deepEqual(missingControllerWarnings({ group: 'apps', resource: 'deployments', kind: 'Deployment' }), []);
});

test('the controllers act on every kind that has a status, except exactly the kinds listed in the UNATTENDED table', async (t) => {
  const plane = await controlPlane({}, { checkApiService: async () => await Promise.resolve('nobody answers') });
  const { admin } = plane;
  plane.replica.setTerm(1);
  plane.controllers.start(1);
  await plane.pass(1000);
  const judged = stored.filter((kind) => nameOf(kind) in KINDS_WITHOUT_CONTROLLER || kind.hasStatus);
  const made = new Map<string, KubeObject>();
  for (const kind of judged) {
    const { metadata = {}, ...rest } = (BUSY[named(kind)] ?? KIND_EXAMPLES[named(kind)]) as { metadata?: object };
    const place = kind.namespaced ? { namespace: 'default' } : {};
    const object = {
      apiVersion: kind.apiVersion,
      kind: kind.kind,
      metadata: { name: 'x', ...place, ...metadata },
      ...rest,
    };
    made.set(nameOf(kind), await plane.run(admin.create(kind, object as KubeObject, place)));
  }
  await plane.pass(PATIENCE_MS);
  // An object that a controller creates for another object names it as its owner.
  const owners = new Set<string>();
  for (const kind of stored) {
    const { items } = await plane.run(admin.list<KubeObject>(kind));
    for (const { metadata } of items) for (const { uid } of metadata?.ownerReferences ?? []) owners.add(uid);
  }
  const wrong: string[] = [];
  for (const kind of judged) {
    const name = nameOf(kind);
    if (name in KEPT_ELSEWHERE) continue;
    const { metadata: before = {} } = made.get(name) ?? {};
    const place = kind.namespaced ? { namespace: 'default' } : {};
    const now = await plane.run(admin.get<KubeObject>(kind, before.name ?? '', place));
    const isActedOn = now.metadata?.resourceVersion !== before.resourceVersion || owners.has(before.uid ?? '');
    if (isActedOn === name in KINDS_WITHOUT_CONTROLLER)
      wrong.push(`${name} ${isActedOn ? 'has a controller now' : 'has none'}`);
  }
  t.deepEqual(wrong, [], 'correct src/api/kinds.ts');
});

test('no node component refers to a kind in the UNATTENDED table', (t) => {
  const root = fileURLToPath(new URL('../../../src/', import.meta.url));
  for (const folder of ['network', 'kubelet', 'node', 'drivers']) {
    const files = readdirSync(root + folder, { recursive: true, encoding: 'utf8' }).filter((file) =>
      file.endsWith('.ts'),
    );
    const text = files.map((file) => readFileSync(`${root}${folder}/${file}`, 'utf8')).join('\n');
    for (const resource of ['servicecidrs'])
      t.false(text.includes(`'${resource}'`), `src/${folder} asks for ${resource}: is src/api/kinds.ts still right?`);
  }
});
