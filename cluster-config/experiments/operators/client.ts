/** As much of a Kubernetes client as operator.ts needs. It reads a kubeconfig in JSON with a token, or a Pod's ServiceAccount. */
import { readFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';

export interface Resource {
  metadata: { name: string; uid: string; resourceVersion: string; deletionTimestamp?: string; finalizers?: string[] };
  spec?: object;
  status?: { checksum?: string };
  data?: Record<string, string>;
  items?: Resource[];
  message?: string;
}

interface Kubeconfig {
  clusters: [{ cluster: { server: string; 'certificate-authority-data': string } }];
  users: [{ user: { token: string } }];
}

const TYPES: Record<string, string> = { PATCH: 'application/merge-patch+json', APPLY: 'application/apply-patch+yaml' };
const { server, ca, token } = access(process.env);

function access(env: NodeJS.ProcessEnv): { server: string; ca: string; token: string } {
  if (env['KUBECONFIG'] !== undefined) {
    const { clusters, users } = JSON.parse(readFileSync(env['KUBECONFIG'], 'utf8')) as Kubeconfig;
    const { cluster } = clusters[0];
    return { server: cluster.server, ca: atob(cluster['certificate-authority-data']), token: users[0].user.token };
  }
  const folder = env['KONTIKI_SERVICEACCOUNT'] ?? '/var/run/secrets/kubernetes.io/serviceaccount';
  return {
    server: `https://${env['KUBERNETES_SERVICE_HOST']}:${env['KUBERNETES_SERVICE_PORT']}`,
    ca: readFileSync(`${folder}/ca.crt`, 'utf8'),
    token: readFileSync(`${folder}/token`, 'utf8'),
  };
}

function open(verb: string, path: string, body?: object): Promise<IncomingMessage> {
  const headers = { authorization: `Bearer ${token}`, 'content-type': TYPES[verb] ?? 'application/json' };
  return new Promise((resolve, reject) => {
    request(server + path, { method: verb === 'APPLY' ? 'PATCH' : verb, headers, ca }, resolve)
      .on('error', reject)
      .end(body && JSON.stringify(body));
  });
}

/** Undefined when the object does not exist. `verb` is a method of HTTP, or APPLY. */
export async function ask(verb: string, path: string, body?: object): Promise<Resource | undefined> {
  const answer = await open(verb, path, body);
  const said = (await json(answer)) as Resource;
  if (answer.statusCode === 404) return undefined;
  if (answer.statusCode! >= 300) throw new Error(`${verb} ${path}: ${answer.statusCode} ${said.message}`);
  return said;
}

/** Lists and watches, and lists again when the watch has expired. */
export async function* follow(path: string): AsyncGenerator<{ type: string; object: Resource }> {
  for (;;) {
    const list = await ask('GET', path);
    if (list?.items === undefined) throw new Error(`${path} is not served; is its definition installed?`);
    for (const object of list.items) yield { type: 'ADDED', object };
    const watch = await open('GET', `${path}?watch=true&resourceVersion=${list.metadata.resourceVersion}`);
    for await (const line of createInterface({ input: watch })) {
      const event = JSON.parse(line) as { type: string; object: Resource };
      if (event.type !== 'ERROR') yield event;
    }
  }
}
