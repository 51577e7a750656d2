/**
 * Tests that a field manager gains ownership only of the fields that its endpoint writes, for each kind with a status
 * and for the Pod subresources.
 */
import test from 'ava';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import type { FakeAnswer } from '#test/support/fake-exchange.ts';
import { KIND_EXAMPLES } from '#test/support/kind-examples.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';

type Json = Record<string, unknown>;
interface Shown {
  metadata: { name: string; labels?: Json; managedFields: { manager: string; subresource?: string; fieldsV1: Json }[] };
  spec?: Json;
  status?: Json;
}

let f: ServerFixture;
test.before(async () => {
  f = await serverFixture();
});

async function apply(url: string, manager: string, body: unknown, force = false): Promise<FakeAnswer> {
  const query = `fieldManager=${manager}${force ? '&force=true' : ''}`;
  const headers = { 'content-type': 'application/apply-patch+yaml' };
  return await f.ask({ method: 'PATCH', url: `${url}?${query}`, body, headers });
}

const ownedBy = (object: Shown, manager: string): Json =>
  object.metadata.managedFields.find((entry) => entry.manager === manager)?.fieldsV1 ?? {};

const withStatus = BUILT_IN_KINDS.filter(
  (kind) =>
    kind.verbs.includes('create') &&
    kind.subresources.some(({ name }) => name === 'status') &&
    KIND_EXAMPLES[`${kind.apiVersion} ${kind.kind}`] !== undefined,
);

function collectionOf(kind: ApiKind): string {
  const root = kind.group === '' ? '/api/v1' : `/apis/${kind.apiVersion}`;
  return `${root}${kind.namespaced ? '/namespaces/default' : ''}/${kind.resource}`;
}

test.serial(
  're-applying a manifest that contains a status neither conflicts with the controller nor takes its fields',
  async (t) => {
    const url = '/apis/apps/v1/namespaces/default/deployments/web';
    const spec = { selector: { matchLabels: { a: 'b' } }, template: TEMPLATE };
    const file = {
      apiVersion: 'apps/v1',
      kind: 'Deployment',
      metadata: { name: 'web' },
      spec,
      status: { replicas: 7 },
    };
    t.is((await apply(url, 'kubectl', file)).status, 201);
    const headers = { 'content-type': 'application/merge-patch+json' };
    const body = { status: { replicas: 1, readyReplicas: 1 } };
    await f.ask({ method: 'PATCH', url: `${url}/status?fieldManager=controller`, body, headers });
    const again = await apply(url, 'kubectl', file);
    t.is(again.status, 200, again.text);
    const forced = (await apply(url, 'kubectl', file, true)).json as Shown;
    t.like(forced.status, { replicas: 1, readyReplicas: 1 });
    t.deepEqual(ownedBy(forced, 'controller'), { 'f:status': { 'f:readyReplicas': {}, 'f:replicas': {} } });
  },
);

const TEMPLATE = { metadata: { labels: { a: 'b' } }, spec: { containers: [{ name: 'c', image: 'x' }] } };

test.serial('pods/resize and pods/ephemeralcontainers write and own only their own fields', async (t) => {
  const url = '/api/v1/namespaces/default/pods/resized';
  const limits = { cpu: '1', memory: '64Mi' };
  const container = { name: 'c', image: 'x', resources: { limits, requests: limits } };
  const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'resized' }, spec: { containers: [container] } };
  await apply(url, 'maker', pod);
  const more = { ...limits, cpu: '2' };
  const sent = { ...container, image: 'other', resources: { limits: more, requests: more } };
  const resize = { ...pod, metadata: { name: 'resized', labels: { a: 'b' } }, spec: { containers: [sent] } };
  const resized = await apply(`${url}/resize`, 'resizer', resize, true);
  t.is(resized.status, 200, resized.text);
  const after = resized.json as Shown;
  t.is(after.metadata.labels, undefined);
  t.like(after.spec, { containers: [{ image: 'x', resources: { limits: { cpu: '2' } } }] });
  const quantities = { 'f:cpu': {}, 'f:memory': {} };
  const resources = { 'f:resources': { 'f:limits': quantities, 'f:requests': quantities } };
  t.deepEqual(ownedBy(after, 'resizer'), {
    'f:spec': { 'f:containers': { 'k:{"name":"c"}': { '.': {}, ...resources } } },
  });
  const debug = { ...resize, spec: { containers: [sent], ephemeralContainers: [{ name: 'd', image: 'y' }] } };
  const debugged = await apply(`${url}/ephemeralcontainers`, 'debugger', debug, true);
  t.is(debugged.status, 200, debugged.text);
  t.is((debugged.json as Shown).metadata.labels, undefined);
  t.deepEqual(Object.keys(ownedBy(debugged.json as Shown, 'debugger')['f:spec'] as Json), ['f:ephemeralContainers']);
});

// The counter for object names. These tests run after the others, because one of them creates a ResourceQuota that
// blocks Pods.
let count = 0;
for (const kind of withStatus) {
  const key = `${kind.apiVersion} ${kind.kind}`;
  test.serial(
    `${key}: an apply does not take ownership of status, and an apply to /status does not take labels or spec`,
    async (t) => {
      const example = KIND_EXAMPLES[key] ?? {};
      const name = ((example['metadata'] as Json | undefined)?.['name'] as string | undefined) ?? `e${(count += 1)}`;
      const url = `${collectionOf(kind)}/${name}`;
      const file = {
        apiVersion: kind.apiVersion,
        kind: kind.kind,
        ...example,
        metadata: { labels: { mine: 'yes' }, ...(example['metadata'] as Json), name },
        status: {},
      };
      const made = await apply(url, 'file', file);
      t.is(made.status, 201, made.text);
      t.false('f:status' in ownedBy(made.json as Shown, 'file'));
      const part = { ...file, metadata: { name, labels: { mine: 'no' } } };
      const written = await apply(`${url}/status`, 'controller', part, true);
      t.is(written.status, 200, written.text);
      const { 'f:metadata': metadata, 'f:status': _status, ...others } = ownedBy(written.json as Shown, 'controller');
      t.deepEqual(others, {}, 'the spec and other data are not its own');
      const isWritten = (written.json as Shown).metadata.labels?.['mine'] === 'no';
      t.is(metadata !== undefined, isWritten, 'labels are, where this endpoint writes them');
      const file2 = isWritten ? { ...file, metadata: part.metadata } : file;
      t.is((await apply(url, 'file', file2)).status, 200, 'without a conflict');
    },
  );
}
