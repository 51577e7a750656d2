/**
 * Tests of validation ratcheting: whatever an earlier release stored can be restored, read, changed in other fields and
 * deleted. The invalid objects are generated for every field of every kind, so a new rule is covered without a new
 * case. `test:all` tries a fixed tenth of them, and `npm run test:long` all.
 */
import test from 'ava';
import { isApiError } from '#src/api/api-error.ts';
import { decodeObjectOfKind } from '#src/api/decode.ts';
import { findKindByName, type ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { ValidationCauses } from '#src/api/validation/causes.ts';
import { rulesOfType } from '#src/api/validation/fields/walk.ts';
import { DISABLED_FIELD_SEARCH } from '#src/api/versions/disabled-fields.ts';
import { withRestoreValidation } from '#src/backups/restore/restore-executor.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { share, wrongValues } from '#test/kubernetes/requests/fields.ts';
import { definition, KINDS, version } from '#test/kubernetes/requests/objects.ts';
import { isLong } from '#test/sim/seeds.ts';
import { apiFixture, type ApiFixture } from '#test/support/api-fixture.ts';
import { controlPlane } from '#test/support/control-plane.ts';
import { serverFixture } from '#test/support/server-fixture.ts';
import { core, DEPLOYMENTS, object, pod, PODS, refusal } from './admission/support.ts';

const place = { namespace: 'default' };
const RESTORER = { user: 'system:apiserver', groups: ['system:masters'] };
const restorer = ({ registry }: Pick<ApiFixture, 'registry'>) => withRestoreValidation(registry.clientFor(RESTORER));
const merge = (body: object) => ({ type: 'merge', body }) as const;

async function restoreChangeAndDelete(f: ApiFixture, kind: ApiKind, old: KubeObject): Promise<void> {
  const where = kind.namespaced ? place : {};
  const name = old.metadata?.name ?? '';
  await restorer(f).create(kind, old, where);
  await f.admin.patch(kind, name, merge({ metadata: { finalizers: ['example.com/hold'] } }), where);
  const read = await f.admin.get(kind, name, where);
  await f.admin.update(kind, { ...read, metadata: { ...read.metadata, labels: { ...read.metadata?.labels, a: 'b' } } });
  await f.admin.delete(kind, name, { ...where, gracePeriodSeconds: 0 });
  await f.admin.patch(kind, name, merge({ metadata: { finalizers: null } }), where);
}

const isTried = share(isLong ? 1 : 0.1);
/** Matches the errors that depend on the cluster's address and port ranges rather than on the release. */
const OF_THE_CLUSTER =
  /^Service .* is invalid: spec\.(clusterIPs?|ipFamil\w+|healthCheckNodePort|ports\[\d\]\.nodePort)\b/;

test.serial(
  "an object that today's validation rejects can be restored, changed in other fields and deleted",
  async (t) => {
    const { json: openapi } = await (await serverFixture()).ask({ url: '/openapi/v2' });
    const stored = KINDS.filter(({ kind }) => !kind.endsWith('Review'));
    const rules = new Set<string>();
    const lockedOut: string[] = [];
    const fresh = async () => {
      const made = await apiFixture();
      await made.run(made.admin.create(core('serviceaccounts'), object('v1', 'ServiceAccount', 'default')));
      return made;
    };
    let f = await fresh();
    for (const step of wrongValues(openapi, stored).flatMap(({ steps }) => steps)) {
      if (typeof step === 'string' || !isTried(step.name ?? '')) continue;
      const sent = JSON.parse(JSON.stringify(step.body).replaceAll('$ns', 'default')) as KubeObject;
      const kind = findKindByName(sent.apiVersion ?? '', sent.kind ?? '')!;
      let old: KubeObject;
      try {
        old = decodeObjectOfKind(sent, kind, { fieldValidation: 'Ignore' }).object;
      } catch {
        continue; // Skip this case, because no release stored a value of the wrong type.
      }
      // No release stored these either: earlier ones did not know the field, and later ones reject it.
      if (DISABLED_FIELD_SEARCH.find(kind.typeName, old).some(({ entry }) => entry.instead !== undefined)) continue;
      const tried = f.admin.create(kind, old, { ...(kind.namespaced && place), dryRun: true });
      const error: unknown = await f.run(tried.catch((why: unknown) => why));
      if (!isApiError(error, 'Invalid')) continue;
      const rule = `${kind.kind} ${error.details?.causes?.map(({ field, reason }) => `${field} ${reason}`).join()}`;
      if (rules.has(rule)) continue;
      rules.add(rule);
      try {
        await f.run(restoreChangeAndDelete(f, kind, old));
        if (kind.kind === 'Namespace') f = await fresh();
      } catch (why) {
        if (!OF_THE_CLUSTER.test(errorMessageOf(why)))
          lockedOut.push(`${kind.kind} ${step.name}: ${errorMessageOf(why)}`);
        f = await fresh();
      }
    }
    t.deepEqual(lockedOut, []);
    t.true(rules.size > 100, `${rules.size} rules were tried`);
  },
);

test.serial('a stored Deployment still gets its Pods after a new validation rule rejects its template', async (t) => {
  const plane = await controlPlane();
  const { admin, run, pass } = plane;
  const labels = { app: 'web' };
  const template = { metadata: { labels }, spec: pod('p')['spec'] };
  const web = object('apps/v1', 'Deployment', 'web', { spec: { selector: { matchLabels: labels }, template } });
  await run(admin.create(DEPLOYMENTS, web));
  for (const [apiVersion, name, path] of [
    ['v1', 'Pod', 'spec'],
    ['apps/v1', 'ReplicaSet', 'spec.template.spec'],
    ['apps/v1', 'Deployment', 'spec.template.spec'],
  ] as const) {
    const rules = rulesOfType(findKindByName(apiVersion, name)!.typeName);
    const before = { create: undefined, update: undefined, ...rules };
    const rule = (causes: ValidationCauses) => causes.invalid(`${path}.containers[0].image`, 'busybox', 'needs a tag');
    Object.assign(rules, { create: [rule], update: [rule] });
    t.teardown(() => void Object.assign(rules, before));
  }
  await run(admin.patch(DEPLOYMENTS, 'web', merge({ spec: { replicas: 2 } }), place));
  plane.controllers.start(1);
  await pass(3000);
  t.is((await run(admin.list<Pod>(PODS, place))).items.length, 2);
  await t.throwsAsync(run(admin.create(PODS, pod('new'))), { message: /needs a tag/ });
});

test('a stored invalid list item may move, but does not excuse a new invalid item', async (t) => {
  const f = await apiFixture();
  const TEMPLATES = core('podtemplates');
  const withEnv = (...names: string[]) => ({
    template: { spec: pod('p', {}, { env: names.map((name) => ({ name })) })['spec'] },
  });
  await f.run(restorer(f).create(TEMPLATES, object('v1', 'PodTemplate', 'old', withEnv('a=b'))));
  const change = (...names: string[]) => f.admin.patch(TEMPLATES, 'old', merge(withEnv(...names)), place);
  await f.run(change('FIRST', 'a=b'));
  t.regex((await refusal(f, change('FIRST', 'a=b', 'c=d'))).message, /invalid: \S+env\[2\].name: Invalid value: "c=d"/);
  t.regex((await refusal(f, change('FIRST', 'a=b', 'a=b'))).message, /env\[2\]/);
});

test('a label can be added next to a stored label that is invalid today', async (t) => {
  const f = await apiFixture();
  const MAPS = core('configmaps');
  await f.run(restorer(f).create(MAPS, { metadata: { name: 'old', ...place, labels: { 'a b': 'x' } } }));
  const add = (labels: object) => f.admin.patch(MAPS, 'old', merge({ metadata: { labels } }), place);
  await f.run(add({ c: 'x' }));
  t.regex((await refusal(f, add({ 'd e': 'x' }))).message, /invalid: metadata.labels: Invalid value: "d e"/);
});

test('a restore cannot change an immutable field or store a name that is not a valid key', async (t) => {
  const f = await apiFixture();
  const MAPS = core('configmaps');
  const fixed = await f.run(f.admin.create(MAPS, object('v1', 'ConfigMap', 'fixed', { immutable: true })));
  t.regex((await refusal(f, restorer(f).update(MAPS, { ...fixed, data: { a: 'b' } }))).message, /immutable/);
  t.is((await refusal(f, restorer(f).create(MAPS, object('v1', 'ConfigMap', 'a/b')))).code, 422);
});

test('a stored value that cannot be decoded today survives a patch and an apply of other fields', async (t) => {
  const f = await apiFixture();
  const LEASES = { group: 'coordination.k8s.io', version: 'v1', resource: 'leases' };
  const lease = (spec: object) => object('coordination.k8s.io/v1', 'Lease', 'old', { spec });
  await f.run(restorer(f).create(LEASES, lease({ renewTime: 'noon' })));
  await f.run(f.admin.patch(LEASES, 'old', merge({ spec: { holderIdentity: 'a' } }), place));
  const apply = { type: 'apply', body: lease({ leaseTransitions: 1 }) } as const;
  const applied = await f.run(f.admin.patch(LEASES, 'old', apply, { ...place, fieldManager: 'm' }));
  t.like(applied, { spec: { renewTime: 'noon', holderIdentity: 'a', leaseTransitions: 1 } });
  t.is((await refusal(f, f.admin.patch(LEASES, 'old', merge({ spec: { renewTime: 'dusk' } }), place))).code, 422);
});

test('a stored CRD keeps its rules and can be extended, even if the rules are too costly or loosely typed today', async (t) => {
  const f = await apiFixture();
  const DEFINITIONS = findKindByName('apiextensions.k8s.io/v1', 'CustomResourceDefinition')!;
  const ruled = (rule: string) => ({ 'x-kubernetes-validations': [{ rule }] });
  const crew = { type: 'array', items: { type: 'string' }, ...ruled('self.all(a, self.exists_one(b, a == b))') };
  const masts = { type: 'integer', ...ruled('self != 0.0') };
  const versionsWith = (more: object) => [version({ type: 'object', properties: { crew, masts, ...more } })];
  const boats = { ...definition(versionsWith({}), { group: 'example.com' }), metadata: { name: 'boats.example.com' } };
  t.regex((await refusal(f, f.admin.create(DEFINITIONS, boats))).message, /estimated rule cost.*overload for '_!=_'/s);
  await f.run(restorer(f).create(DEFINITIONS, boats));
  const grow = (more: object) =>
    f.admin.patch(DEFINITIONS, 'boats.example.com', merge({ spec: { versions: versionsWith(more) } }));
  await f.run(grow({ name: { type: 'string' } }));
  t.regex((await refusal(f, grow({ guests: crew }))).message, /guests\S+ Forbidden: estimated rule cost/);
  const boat = object('example.com/v1', 'Boat', 'a', { spec: { masts: 0 } });
  const BOATS = { group: 'example.com', version: 'v1', resource: 'boats' };
  t.regex((await refusal(f, f.admin.create(BOATS, boat))).message, /failed rule: self != 0.0/);
});

test("Pod-level requests default to the sum of the containers' requests, and a stored Pod keeps its own", async (t) => {
  const f = await apiFixture();
  const own = { resources: { requests: { cpu: '250m', memory: '64Mi' } } };
  const made = await f.run(f.admin.create(PODS, pod('new', { resources: { limits: { cpu: '2' } } }, own)));
  t.deepEqual((made as Pod).spec?.resources?.requests, own.resources.requests);
  await f.run(
    restorer(f).create(PODS, pod('old', { resources: { limits: { cpu: '2' }, requests: { cpu: '2' } } }, own)),
  );
  const changed = await f.run(f.admin.patch(PODS, 'old', merge({ metadata: { labels: { a: 'b' } } }), place));
  t.deepEqual((changed as Pod).spec?.resources?.requests, { cpu: '2' });
});

test('an invalid stopSignal is rejected, unless it was already stored', async (t) => {
  const f = await apiFixture();
  const odd = pod('odd', {}, { lifecycle: { stopSignal: 'STOP NOW' } });
  t.regex((await refusal(f, f.admin.create(PODS, odd))).message, /lifecycle.stopSignal: Unsupported value/);
  await f.run(restoreChangeAndDelete(f, findKindByName('v1', 'Pod')!, odd));
});
