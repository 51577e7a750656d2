/**
 * Checks that a program in a Pod can call the API with its ServiceAccount token. It finds the server through its
 * environment and the CA certificate next to the token, and RBAC applies. Once the Pod is deleted, the token is no
 * longer valid.
 */
import type { ExecutionContext } from 'ava';
import { eventually, type Lab } from '#test/support/lab.ts';
import { logOf, make } from './reads.ts';

/** A program that prints the status and content of the API's response once a second. */
const PROGRAM = `
const { readFileSync } = require('node:fs');
const at = process.env.KONTIKI_SERVICEACCOUNT;
const read = (name) => readFileSync(at + '/' + name, 'utf8');
const ask = () => require('node:https').get({
  host: process.env.KUBERNETES_SERVICE_HOST,
  port: process.env.KUBERNETES_SERVICE_PORT,
  path: '/api/v1/namespaces/' + read('namespace') + '/configmaps/kube-root-ca.crt',
  ca: read('ca.crt'),
  headers: { authorization: 'Bearer ' + read('token') },
}, (answer) => {
  let text = '';
  answer.on('data', (chunk) => { text += chunk; });
  answer.on('end', () => console.log(answer.statusCode, JSON.parse(text).message ?? JSON.parse(text).metadata.name));
}).on('error', (error) => console.log('failed', error.message));
setInterval(ask, 1000);
ask();
`;

/** A program that prints the HTTP status for a URL (first argument) with a bearer token (second argument). */
const STATUS = `
const [, url, token] = process.argv;
require('node:https')
  .get(url, { rejectUnauthorized: false, headers: { authorization: 'Bearer ' + token } }, (answer) => {
    console.log(answer.statusCode);
    answer.resume();
  });
`;

const POD = JSON.stringify({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'asker' },
  spec: {
    serviceAccountName: 'asker',
    terminationGracePeriodSeconds: 1,
    containers: [{ name: 'asker', image: 'host', command: [process.execPath, '-e', PROGRAM] }],
  },
});

const BINDING = `
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: asker }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view }
subjects: [{ kind: ServiceAccount, name: asker }]
`;

export async function tokens(t: ExecutionContext, lab: Lab): Promise<void> {
  await lab.kubectl('create', 'serviceaccount', 'asker');
  await make(lab, POD);
  await told(lab, /^403 configmaps "kube-root-ca.crt" is forbidden: User "system:serviceaccount:default:asker"/);
  await make(lab, BINDING);
  await told(lab, /^200 kube-root-ca\.crt$/);
  await bearer(t, lab);
}

async function told(lab: Lab, wanted: RegExp): Promise<void> {
  await eventually(`the Pod is told ${wanted}`, 120_000, async () => {
    const last = (await logOf(lab, 'asker')).trim().split('\n').at(-1) ?? '';
    if (wanted.test(last)) return true;
    throw new Error(`it was told ${last}`);
  });
}

/** Checks that a user can use a Pod-bound token until the Pod is deleted. */
async function bearer(t: ExecutionContext, lab: Lab): Promise<void> {
  const bound = ['--bound-object-kind=Pod', '--bound-object-name=asker'];
  const token = (await lab.kubectl('create', 'token', 'asker', ...bound)).stdout.trim();
  // The requests bypass kubectl, because the administrator's certificate would take precedence over the token.
  const config = JSON.parse((await lab.kubectl('config', 'view', '--raw', '--minify', '-o', 'json')).stdout) as {
    clusters: { cluster: { server: string } }[];
  };
  const server = config.clusters[0]?.cluster.server ?? '';
  const asBearer = async (path: string): Promise<string> =>
    (await lab.exec(process.execPath, '-e', STATUS, server + path, token)).stdout.trim();
  t.is(await asBearer('/api/v1/namespaces/default/pods'), '200');
  t.is(await asBearer('/api/v1/nodes'), '403');
  await lab.kubectl('delete', 'pod', 'asker');
  await eventually('the token is refused', 20_000, async () => (await asBearer('/api/v1/nodes')) === '401');
}
