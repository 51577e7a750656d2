/** Requests whose answers must be the same in the search and on a cluster. As a program, it plays them in a reconcile. */
import { writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';

const MAPS = '/api/v1/namespaces/default/configmaps';
const SITES = '/apis/example.com/v1/namespaces/default/sites';
const APPLY = 'application/apply-patch+yaml';
const JSON_PATCH = 'application/json-patch+json';
const MERGE = 'application/merge-patch+json';
const mapOf = (name, data, metadata) => ({
  apiVersion: 'v1',
  kind: 'ConfigMap',
  metadata: { name, ...metadata },
  data,
});
const siteOf = (image) => ({ apiVersion: 'example.com/v1', kind: 'Site', metadata: { name: 'a' }, spec: { image } });

/** `send` takes a method, a path, a body and its type, and returns `{ code, body }`. */
export async function playRequests(send) {
  const answers = [];
  async function ask(method, path, body, type = 'application/json') {
    const manager = method === 'GET' || method === 'DELETE' || path.includes('?') ? '' : '?fieldManager=operator';
    const answer = await send(method, path + manager, body, type);
    // The protocol has one code for success, and answers a deletion with the object.
    const isOk = answer.code < 300;
    const told = { code: isOk ? 200 : answer.code, ...(!(isOk && method === 'DELETE') && { body: answer.body }) };
    answers.push({ request: `${answers.length + 1} ${method} ${path}`, ...told });
    return answer.body;
  }
  const created = await ask('POST', MAPS, mapOf('a', { one: '1' }, { labels: { own: 'yes' } }));
  await ask('POST', MAPS, mapOf('a'));
  await ask('POST', MAPS, mapOf('Not_a_name'));
  await ask('PUT', `${MAPS}/a`, { ...created, data: { one: '2' } });
  await ask('PUT', `${MAPS}/a`, { ...created, data: { one: '3' } });
  await ask('PATCH', `${MAPS}/a`, [{ op: 'add', path: '/data/two', value: '2' }], JSON_PATCH);
  await ask('PATCH', `${MAPS}/a?fieldManager=other`, mapOf('a', { one: '4' }), APPLY);
  await ask('PATCH', `${MAPS}/a?fieldManager=other&force=true`, mapOf('a', { one: '4', three: '3' }), APPLY);
  await ask('PATCH', `${MAPS}/a?fieldManager=other`, mapOf('a', { one: '4' }), APPLY);
  await ask('PATCH', `${MAPS}/a?fieldManager=operator&dryRun=All`, { data: { dry: 'yes' } }, MERGE);
  await ask('PATCH', `${MAPS}/a`, { metadata: { managedFields: [{}] } }, MERGE);
  await ask('PATCH', `${MAPS}/a`, { metadata: { finalizers: ['example.com/keep'] } }, MERGE);
  await ask('DELETE', `${MAPS}/a`);
  await ask('GET', `${MAPS}?labelSelector=own`);
  await ask('PATCH', `${MAPS}/a`, { metadata: { finalizers: null } }, MERGE);
  await ask('GET', `${MAPS}/a`);
  await ask('PATCH', `${MAPS}/a`, { data: {} }, MERGE);
  await ask('POST', MAPS.replace('default', 'none'), mapOf('a'));
  await ask('PATCH', `${SITES}/a?fieldManager=operator`, siteOf('a:1'), APPLY);
  await ask('PATCH', `${SITES}/a/status`, { status: { image: 'a:1' } }, MERGE);
  await ask('PATCH', `${SITES}/a`, { spec: { image: 'a:2', unknown: 1 }, status: { image: 'ignored' } }, MERGE);
  await ask('PATCH', `${SITES}/a`, { spec: { image: 7 } }, MERGE);
  await ask('DELETE', `${SITES}/a`);
  const spaces = '/api/v1/namespaces';
  await send('POST', spaces, { metadata: { name: 'ending', finalizers: ['example.com/keep'] } }, 'application/json');
  await send('DELETE', `${spaces}/ending`, undefined, 'application/json');
  await ask('POST', MAPS.replace('default', 'ending'), mapOf('a'));
  return answers;
}

if (import.meta.main) {
  const lines = createInterface(process.stdin)[Symbol.asyncIterator]();
  const exchange = async (message) => {
    if (message !== undefined) console.log(`kontiki ${JSON.stringify(message)}`);
    const answer = JSON.parse((await lines.next()).value ?? process.exit());
    return answer.abort ? Promise.reject(new Error('aborted')) : answer;
  };
  const send = (method, path, body, contentType) => exchange({ method, path, body, contentType, live: true });
  await exchange();
  await exchange({ for: { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease' } });
  for (;;) {
    const played = async () => writeFileSync(process.env.ANSWERS, JSON.stringify(await playRequests(send)));
    const isDone = async () => (await send('GET', `${MAPS}/done`)).code === 200;
    const act = async () => (await isDone()) || (await send('POST', MAPS, mapOf('done')).then(played));
    await exchange({
      done: await act().then(
        () => ({}),
        ({ message }) => ({ error: message }),
      ),
    });
  }
}
