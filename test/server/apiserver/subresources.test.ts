/**
 * Tests that a write to `/status` or `/scale` changes only that subresource's fields, whatever else it sends, for each
 * kind that has them.
 */
import test from 'ava';
import { BUILT_IN_KINDS, type ApiKind } from '#src/api/kinds.ts';
import { findTypeSchema, jsonFieldsOfType } from '#src/api/facts/facts.ts';
import { KIND_EXAMPLES } from '#test/support/kind-examples.ts';
import { serverFixture, type ServerFixture } from '#test/support/server-fixture.ts';

type Json = Record<string, unknown>;
interface Shown {
  metadata: { name: string; labels?: Json; annotations?: Json; resourceVersion: string; uid: string };
  spec?: Json;
  status?: Json;
}

const keyOf = (kind: ApiKind): string => `${kind.apiVersion} ${kind.kind}`;
const has = (kind: ApiKind, name: string): boolean => kind.subresources.some((one) => one.name === name);
const served = BUILT_IN_KINDS.filter(
  (kind) => kind.verbs.includes('create') && KIND_EXAMPLES[keyOf(kind)] !== undefined,
);

let f: ServerFixture;
test.before(async () => {
  f = await serverFixture();
});
let count = 0;

async function made(kind: ApiKind): Promise<{ url: string; object: Shown }> {
  const root = kind.group === '' ? '/api/v1' : `/apis/${kind.apiVersion}`;
  const url = `${root}${kind.namespaced ? '/namespaces/default' : ''}/${kind.resource}`;
  const example = KIND_EXAMPLES[keyOf(kind)] ?? {};
  const metadata = { name: `x${(count += 1)}`, labels: { mine: 'yes' }, ...(example['metadata'] as Json) };
  const body = { apiVersion: kind.apiVersion, kind: kind.kind, ...example, metadata };
  const answer = await f.ask({ method: 'POST', url, body });
  if (answer.status !== 201) throw new Error(answer.text);
  const object = answer.json as Shown;
  return { url: `${url}/${object.metadata.name}`, object };
}

/** Returns a status with one field that any client may write. */
function someStatus(kind: ApiKind): Json {
  const type = findTypeSchema(kind.typeName)?.byName.get('status')?.type ?? '';
  const conditions = jsonFieldsOfType(type).find(({ name }) => name === 'conditions');
  if (conditions === undefined) return {};
  const item = {
    type: 'Patched',
    status: 'True',
    reason: 'Tested',
    message: 'm',
    lastTransitionTime: '2026-01-01T00:00:00Z',
  };
  const known = new Set(jsonFieldsOfType(conditions.type).map(({ name }) => name));
  return { conditions: [Object.fromEntries(Object.entries(item).filter(([name]) => known.has(name)))] };
}

/** Matches the kinds whose status writes may also change labels, as in Kubernetes 1.36. */
const LABELS_TOO =
  /^(?:v1|batch\/v1|autoscaling\/v\d|networking\.k8s\.io\/v1|policy\/v1|certificates\.k8s\.io\/v1 Certificate|apps\/v1 (?!Deployment)\w+)/;

for (const kind of served.filter((one) => has(one, 'status'))) {
  test.serial(`${keyOf(kind)}: a write to /status changes only the status`, async (t) => {
    const { url, object } = await made(kind);
    const status = someStatus(kind);
    const body = { metadata: { labels: { theirs: 'too' } }, spec: { bogus: 1, paused: true, replicas: 7 }, status };
    const headers = { 'content-type': 'application/merge-patch+json' };
    const patched = await f.ask({ method: 'PATCH', url: `${url}/status`, body, headers });
    t.is(patched.status, 200, patched.text);
    const after = patched.json as Shown;
    t.deepEqual(after.spec, object.spec);
    const labels = LABELS_TOO.test(keyOf(kind)) ? { ...object.metadata.labels, theirs: 'too' } : object.metadata.labels;
    t.deepEqual(after.metadata.labels, labels);
    if (Object.keys(status).length > 0) t.like(after.status, status as object);
    // Conversely, a write to the main resource must not change the status.
    const whole = { ...after, status: {} };
    const put = await f.ask({ method: 'PUT', url, body: whole });
    t.is(put.status, 200, put.text);
    t.deepEqual((put.json as Shown).status, after.status);
  });
}

for (const kind of served.filter((one) => has(one, 'scale'))) {
  test.serial(`${keyOf(kind)}: a write to /scale changes only spec.replicas`, async (t) => {
    const { url, object } = await made(kind);
    const body = { metadata: { labels: { theirs: 'too' } }, spec: { replicas: 5 }, status: { replicas: 9 } };
    const headers = { 'content-type': 'application/merge-patch+json' };
    const scaled = await f.ask({ method: 'PATCH', url: `${url}/scale`, body, headers });
    t.like(scaled.json as object, { kind: 'Scale', spec: { replicas: 5 }, status: { replicas: 0 } });
    const after = (await f.ask({ url })).json as Shown;
    t.deepEqual(after.spec, { ...object.spec, replicas: 5 });
    t.deepEqual(after.status, object.status);
    t.deepEqual(after.metadata.labels, object.metadata.labels);
  });

  test.serial(`${keyOf(kind)}: an apply to /scale makes its field manager the owner of spec.replicas`, async (t) => {
    const { url } = await made(kind);
    const apply = async (replicas: number, query: string): ReturnType<typeof f.ask> => {
      const body = { apiVersion: 'autoscaling/v1', kind: 'Scale', spec: { replicas } };
      const headers = { 'content-type': 'application/apply-patch+yaml' };
      return await f.ask({ method: 'PATCH', url: `${url}/scale?${query}`, body, headers });
    };
    t.like((await apply(6, 'fieldManager=a&force=true')).json as object, { kind: 'Scale', spec: { replicas: 6 } });
    t.regex((await apply(7, 'fieldManager=b')).text, /conflict with \\"a\\" with subresource \\"scale\\"/);
    const { spec, metadata } = (await f.ask({ url })).json as Shown & {
      metadata: { managedFields: { manager: string }[] };
    };
    t.is(spec?.['replicas'], 6);
    t.like(
      metadata.managedFields.find(({ manager }) => manager === 'a'),
      { operation: 'Apply', subresource: 'scale', fieldsV1: { 'f:spec': { 'f:replicas': {} } } },
    );
  });
}
