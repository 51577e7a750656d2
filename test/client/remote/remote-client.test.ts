/** Tests an agent's API client: the requests it sends and how it interprets the responses. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import { NODES, PODS } from '#src/api/resources.ts';
import { decodeAgentApiResponseHead, encodeAgentApiResponseHead } from '#src/client/remote/link-requests.ts';
import { createRemoteClient, type RemoteApiRequest } from '#src/client/remote/remote-client.ts';
import { createOfflineCachingClient, type OfflineListStorage } from '#src/client/remote/offline-cache.ts';
import type { HttpStreamingResponse } from '#src/base/ports/http.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { KontikiError } from '#src/base/errors.ts';

const identity = { user: 'system:node:a1', groups: ['system:nodes'] };
const object = (name: string, resourceVersion = '7'): KubeObject => ({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name, namespace: 'default', resourceVersion, managedFields: [{ manager: 'x' }] },
});

/** Builds a response whose body arrives in chunks of `partBytes`. */
function answer(status: number, text: string, partBytes = 50): HttpStreamingResponse {
  const bytes = new TextEncoder().encode(text);
  let at = 0;
  return {
    status,
    headers: {},
    cancel: () => undefined,
    read() {
      const part = bytes.slice(at, at + partBytes);
      at += part.length;
      return Promise.resolve(part.length === 0 ? undefined : part);
    },
  };
}

test('the remote client maps verbs to API requests, and returns API errors unchanged', async (t) => {
  const asked: RemoteApiRequest[] = [];
  const client = createRemoteClient({
    identity,
    ask(request) {
      asked.push(request);
      const refusal = { kind: 'Status', code: 404, reason: 'NotFound', message: 'pods "x" not found' };
      return Promise.resolve(request.method === 'GET' ? answer(404, JSON.stringify(refusal)) : answer(200, '{}'));
    },
  });
  await t.throwsAsync(client.get(PODS, 'x', { namespace: 'default', resourceVersion: '0' }), {
    message: 'pods "x" not found',
    code: 'API_NotFound',
  });
  await client.update(PODS, object('x'), { subresource: 'status' });
  await client.patch(NODES, 'a1', { type: 'merge', body: {} }, { fieldManager: 'me' });
  t.deepEqual(
    asked.map(({ method, url }) => `${method} ${url}`),
    [
      'GET /api/v1/namespaces/default/pods/x?resourceVersion=0',
      'PUT /api/v1/namespaces/default/pods/x/status',
      'PATCH /api/v1/nodes/a1?fieldManager=me',
    ],
  );
  t.is(asked[2]?.headers['content-type'], 'application/merge-patch+json');
  t.is(asked[2]?.headers['content-length'], '2', 'else the server reserves the largest size for it');
});

test("the remote client parses a watch however its bytes are split, and ends it with the server's error", async (t) => {
  const lines = [
    { type: 'ADDED', object: object('ä') },
    { type: 'BOOKMARK', object: { metadata: { resourceVersion: '9' } } },
    { type: 'ERROR', object: { code: 410, reason: 'Expired', message: 'too old' } },
  ];
  const text = lines.map((line) => `${JSON.stringify(line)}\n`).join('');
  for (const partBytes of [1, 7, 10_000]) {
    const client = createRemoteClient({ identity, ask: () => Promise.resolve(answer(200, text, partBytes)) });
    const watch = await client.watch(PODS, { isLean: true });
    const { managedFields: _theirs, ...metadata } = object('ä').metadata ?? {};
    t.deepEqual(await watch.next(), { type: 'ADDED', object: { ...object('ä'), metadata } });
    t.deepEqual(await watch.next(), { type: 'BOOKMARK', resourceVersion: '9', initialEventsEnd: false });
    await t.throwsAsync(watch.next(), { code: 'API_Expired' });
  }
});

test('while no server responds, the remote client lists the objects that its previous process saved on disk', async (t) => {
  const files = new Map<string, string>();
  const store: OfflineListStorage = {
    load: (name) => Promise.resolve(JSON.parse(files.get(name) ?? 'null') ?? undefined),
    save: (name, list) => Promise.resolve(void files.set(name, JSON.stringify(list))),
  };
  let isThere = true;
  const list = { apiVersion: 'v1', kind: 'PodList', metadata: { resourceVersion: '7' }, items: [object('web')] };
  const client = createRemoteClient({
    identity,
    ask: () =>
      isThere
        ? Promise.resolve(answer(200, JSON.stringify(list)))
        : Promise.reject(new KontikiError('AGENT_NO_SERVER', 'no server answers', 'later')),
  });
  const clock = createSimWorld().clock();
  const before = createOfflineCachingClient(client, { store, clock });
  await before.client.list(PODS, { isLean: true });
  await before.stop();
  isThere = false;
  const after = createOfflineCachingClient(client, { store, clock });
  const { metadata, items } = await after.client.list(PODS);
  t.is(metadata.resourceVersion, '7', 'a watch goes on from there');
  t.deepEqual(
    items.map((item) => item.metadata?.name),
    ['web'],
  );
  await t.throwsAsync(client.list(PODS), { code: 'AGENT_NO_SERVER' }, 'the client below proves nothing from memory');
});

test('the remote client saves watch changes to its list on disk, so they survive the next restart', async (t) => {
  const files = new Map([['pods', { metadata: { resourceVersion: '7' }, items: [object('stays'), object('goes')] }]]);
  const store: OfflineListStorage = {
    load: (name) => Promise.resolve(files.get(name)),
    save: (name, list) => Promise.resolve(void files.set(name, list as never)),
  };
  const event = `${JSON.stringify({ type: 'DELETED', object: object('goes', '8') })}\n`;
  const client = createRemoteClient({
    identity,
    ask: ({ url }) =>
      url.includes('watch=true')
        ? Promise.resolve(answer(200, event))
        : Promise.reject(new KontikiError('AGENT_NO_SERVER', 'no server answers', 'later')),
  });
  const remembered = createOfflineCachingClient(client, { store, clock: createSimWorld().clock() });
  t.is((await remembered.client.list(PODS)).items.length, 2);
  const watch = await remembered.client.watch(PODS, { resourceVersion: '7' });
  t.is((await watch.next())?.type, 'DELETED');
  await remembered.stop();
  const kept = files.get('pods');
  t.is(kept?.metadata.resourceVersion, '8');
  t.deepEqual(
    kept?.items.map(({ metadata }) => metadata?.name),
    ['stays'],
  );
});

test('decodeAgentApiResponseHead returns a response head only once all of its bytes have arrived', (t) => {
  const bytes = new Uint8Array([...encodeAgentApiResponseHead({ status: 200, headers: { a: 'b' } }), 1, 2]);
  t.is(decodeAgentApiResponseHead(bytes.subarray(0, 3)), undefined);
  t.is(decodeAgentApiResponseHead(bytes.subarray(0, 20)), undefined);
  t.deepEqual(decodeAgentApiResponseHead(bytes), {
    head: { status: 200, headers: { a: 'b' } },
    rest: new Uint8Array([1, 2]),
  });
});
