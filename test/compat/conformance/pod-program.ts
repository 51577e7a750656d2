/**
 * The backend program that runs behind Services in the real cluster, as one script for `node -e`. It serves the
 * admission webhooks of all cases, a conversion webhook and a small API server. Its handlers are the same functions
 * that the test cases use.
 */
import { patchOf } from '#test/support/webhook-server.ts';
import { addStage, CASES, deny } from './webhook-cases.ts';

export const PROGRAM_PORT = 8443;

interface Cross {
  apiVersion: string;
  host?: string;
  port?: string;
  hostPort?: string;
}

/** Converts between the versions: `hostPort` in v1 corresponds to `host` and `port` in v2. */
function converted({ host, port, hostPort, ...rest }: Cross, apiVersion: string): Cross {
  if (apiVersion.endsWith('/v1')) {
    return { ...rest, apiVersion, hostPort: hostPort ?? `${host ?? ''}:${port ?? ''}` };
  }
  const [itsHost = '', itsPort = ''] = (hostPort ?? `${host ?? ''}:${port ?? ''}`).split(':');
  return { ...rest, apiVersion, host: itsHost, port: itsPort };
}

/** The server's source. It can use only what `node -e` provides, and no project imports. */
const SERVER = `
const objects = new Map();
const clients = [];
const list = (metadata = {}) => ({ kind: 'FlunderList', apiVersion: 'wardle.example.com/v1alpha1', metadata, items: [...objects.values()] });
const api = (method, path, query, body, send) => {
  const [, , , , , , , name] = path.split('/');
  if (path === '/apis/wardle.example.com/v1alpha1') return send(200, { kind: 'APIResourceList', apiVersion: 'v1', groupVersion: 'wardle.example.com/v1alpha1', resources: [{ name: 'flunders', singularName: 'flunder', namespaced: true, kind: 'Flunder', verbs: ['create', 'delete', 'deletecollection', 'get', 'list', 'watch'] }] });
  if (method === 'POST') { objects.set(body.metadata.name, { ...body, kind: 'Flunder', apiVersion: 'wardle.example.com/v1alpha1', metadata: { ...body.metadata, namespace: 'default', resourceVersion: String(objects.size + 1) } }); return send(201, objects.get(body.metadata.name)); }
  if (method === 'DELETE') { objects.delete(name); return send(200, { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Success' }); }
  if (name === undefined) return send(200, list());
  return objects.has(name) ? send(200, objects.get(name)) : send(404, { kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Failure', reason: 'NotFound', message: 'no flunder', code: 404 });
};
require('node:https').createServer({ key: process.env.KEY, cert: process.env.CERT }, (request, response) => {
  const { pathname, searchParams } = new URL(request.url, 'https://x');
  let text = '';
  request.on('data', (part) => (text += part));
  request.on('end', () => {
    const body = text === '' ? {} : JSON.parse(text);
    const send = (status, value) => { response.writeHead(status, { 'content-type': 'application/json' }); response.end(JSON.stringify(value)); };
    if (pathname.startsWith('/apis/')) return api(request.method, pathname, searchParams, body, send);
    const review = body.request;
    const whole = { kind: body.kind, apiVersion: body.apiVersion };
    if (pathname === '/convert') return send(200, { ...whole, response: { uid: review.uid, result: { status: 'Success' }, convertedObjects: review.objects.map((object) => converted(object, review.desiredAPIVersion)) } });
    const { delayMs = 0, ...said } = answers[pathname.slice(1)](review) ?? { delayMs: -1 };
    if (delayMs >= 0) setTimeout(() => send(200, { ...whole, response: { uid: review.uid, ...said } }), delayMs);
  });
}).listen(${PROGRAM_PORT});
`;

/**
 * Returns the program's source. The functions' text is plain JavaScript, because Node has already stripped the types.
 */
export function programText(): string {
  const answers = CASES.map(({ row, answer }) => `${row.toLowerCase()}: ${answer.toString()}`);
  return [
    `const patchOf = ${patchOf.toString()};`,
    `const deny = ${deny.toString()};`,
    `const addStage = ${addStage.toString()};`,
    converted.toString(),
    `const answers = {${answers.join(',\n')}};`,
    SERVER,
  ].join('\n');
}
