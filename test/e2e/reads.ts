/**
 * Cheap API requests for tests. One long-running kubectl serves as a proxy on a socket that is reachable from outside
 * the lab's network. Polling should use these functions, because starting a program for each poll takes CPU time from
 * the work being waited for.
 */
import { request } from 'node:http';
import { join } from 'node:path';
import { parseAllDocuments } from 'yaml';
import { findKindByName } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { background, eventually, kubectlPath, type Lab } from '#test/support/lab.ts';

const ANSWER_MS_MAX = 30_000;
/** The kubectl proxies of each lab, keyed by target node. The key '' means any node. */
const proxies = new WeakMap<Lab, Map<string, Promise<string>>>();

/** Starts a kubectl proxy, which exits when the lab closes. */
async function startProxy(lab: Lab, node: string): Promise<string> {
  const socket = join(lab.data, `../reads${node}.sock`);
  const context = node === '' ? [] : [`--context=kontiki-${node}`];
  const proxy = background(lab, kubectlPath ?? '', 'proxy', ...context, `--unix-socket=${socket}`);
  await eventually('the proxy of kubectl', 20_000, () => Promise.resolve(proxy.output().includes('Starting to serve')));
  return socket;
}

interface By {
  node?: string;
  as?: string;
}

/** Reads an API path as text, from any node or a given one, as the administrator or as another user. */
export const read = (lab: Lab, path: string, by: By = {}): Promise<string> => ask(lab, { path, ...by });

async function ask(lab: Lab, { path, node = '', as, body }: By & { path: string; body?: object }): Promise<string> {
  const own = proxies.get(lab) ?? new Map<string, Promise<string>>();
  proxies.set(lab, own);
  const proxy = own.get(node) ?? startProxy(lab, node);
  own.set(node, proxy);
  const socketPath = await proxy;
  const headers = {
    host: 'localhost',
    ...(as !== undefined && { 'impersonate-user': as }),
    ...(body !== undefined && { 'content-type': 'application/json' }),
  };
  const method = body === undefined ? 'GET' : 'POST';
  return await new Promise((resolve, reject) => {
    const asked = request({ socketPath, method, path, headers, timeout: ANSWER_MS_MAX }, (answer) => {
      let text = '';
      answer.setEncoding('utf8').on('data', (chunk: string) => (text += chunk));
      answer.on('end', () =>
        answer.statusCode === 200 || answer.statusCode === 201
          ? resolve(text)
          : reject(new Error(`${answer.statusCode}: ${text}`)),
      );
      answer.on('error', reject);
    });
    asked.on('timeout', () => asked.destroy(new Error(`${path}: no answer`)));
    asked.on('error', reject);
    asked.end(body === undefined ? undefined : JSON.stringify(body));
  });
}

/**
 * Creates objects of built-in kinds, in the namespace `default` unless they name another. `kubectl apply` would take
 * 0.2 s of CPU time for that.
 */
export async function make(lab: Lab, yaml: string): Promise<void> {
  for (const document of parseAllDocuments(yaml)) {
    const body = document.toJS() as KubeObject;
    const kind = findKindByName(body.apiVersion ?? '', body.kind ?? '');
    if (kind === undefined) throw new Error(`${body.apiVersion} ${body.kind} is not built in`);
    const root = kind.group === '' ? '/api/v1' : `/apis/${kind.apiVersion}`;
    const place = kind.namespaced ? `/namespaces/${body.metadata?.namespace ?? 'default'}` : '';
    await ask(lab, { path: `${root}${place}/${kind.resource}`, body });
  }
}

export const readObject = async <T>(lab: Lab, path: string): Promise<T> => JSON.parse(await read(lab, path)) as T;

const DEFAULT = '/api/v1/namespaces/default';

export async function podsOf(lab: Lab, labels = ''): Promise<Pod[]> {
  const path = `${DEFAULT}/pods?labelSelector=${encodeURIComponent(labels)}`;
  return (await readObject<{ items: Pod[] }>(lab, path)).items;
}

/** Returns the log of a Pod's only container. */
export const logOf = (lab: Lab, pod: string): Promise<string> => read(lab, `${DEFAULT}/pods/${pod}/log`);
