/** Access to the API as the user of a kubeconfig, for commands that need no administrator. */
import { existsSync } from 'node:fs';
import { homedir } from 'node:os';
import { delimiter, dirname, join, resolve } from 'node:path';
import { readTextFile, readYamlFile } from '#src/host/user-files.ts';
import { fetchHttpBuffered, fetchHttpStreamed } from '#src/drivers/http/client.ts';
import type { HttpOpenOptions, HttpStreamingResponse } from '#src/base/ports/http.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { DATA_FLAG, readTextFlag, type ParsedFlags } from '../usage.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { readKubeconfigText } from '#src/host/locked-kubeconfig.ts';

const TIMEOUT_MS = 10_000;
const ANSWER_BYTES_MAX = 64 * 1024 * 1024;

type Fields = Record<string, string | undefined>;
type Entry = { name?: string } & Record<string, unknown>;

/** A request that may take long, or has a large body. */
export type LongRunningApiRequest = Pick<HttpOpenOptions, 'method' | 'body' | 'timeoutMs'> & { path: string };

export interface KubeconfigApiClient {
  /** The namespace of the current context. */
  namespace: string | undefined;
  /** The server URL, as https://HOST:PORT. */
  server: string;
  /** True if the user authenticates with a token rather than a certificate. */
  hasToken: boolean;
  /** Sends a GET request and returns the parsed body. @throws HTTP_*, CLI_REFUSED. */
  get(path: string, headers?: Record<string, string>): Promise<unknown>;
  /** Opens a streaming response. @throws HTTP_*, CLI_REFUSED. */
  open(path: string): Promise<HttpStreamingResponse>;
  /** Sends a request and returns the response, whatever its status. @throws HTTP_*. */
  send(request: LongRunningApiRequest): Promise<HttpStreamingResponse>;
  /** Sends a POST request, with a body only if one is given. @throws HTTP_*, CLI_REFUSED. */
  post(path: string, body?: object, headers?: Record<string, string | string[]>): Promise<unknown>;
}

export interface KubeconfigCredentials {
  server: string;
  namespace: string | undefined;
  token: string | undefined;
  authorityPem: string | undefined;
  certificatePem: string | undefined;
  privateKeyPem: string | undefined;
}

/**
 * Returns the kubeconfig files that a command reads, following kubectl's rules: `--kubeconfig`, else KUBECONFIG, else
 * `~/.kube/config`. Undefined means that the command uses the cluster in `--data` or the local cluster.
 */
export function kubeconfigPathsOf({ values }: Pick<ParsedFlags, 'values'>): string[] | undefined {
  const { kubeconfig, data } = values;
  if (typeof kubeconfig === 'string') return [kubeconfig];
  if (data !== undefined) return undefined;
  const named = (process.env['KUBECONFIG'] ?? '').split(delimiter).filter((path) => path !== '');
  if (named.length > 0) return named;
  const usual = join(homedir(), '.kube/config');
  return !existsSync(clusterFileLayoutOf(DATA_FLAG.default).directory) && existsSync(usual) ? [usual] : undefined;
}

/**
 * Returns the user and namespace for a command's requests. An undefined `user` means the administrator of a cluster on
 * this machine, who can contact each of its nodes.
 */
export function resolveUserAndNamespace(flags: ParsedFlags): {
  user: KubeconfigApiClient | undefined;
  namespace: string;
} {
  const paths = kubeconfigPathsOf(flags);
  const user = paths && openKubeconfig(...paths);
  const isOwn = paths?.length === 1 && resolve(paths[0]!) === clusterFileLayoutOf(DATA_FLAG.find()).kubeconfig;
  return {
    user: isOwn && flags.values['kubeconfig'] === undefined ? undefined : user,
    namespace: readTextFlag(flags, 'namespace', user?.namespace ?? 'default'),
  };
}

/**
 * Returns the server and credentials of the current context, including the contents of the files that they refer to.
 * @throws CLI_NO_KUBECONFIG.
 */
export function readKubeconfigCredentials(...paths: string[]): KubeconfigCredentials {
  const { cluster, user, namespace } = readContext(paths);
  /** Reads a PEM value, which is either inline in the kubeconfig or in a file that it refers to. */
  const pemOf = ({ fields, folder }: Found, name: string): string | undefined => {
    const inline = fields[`${name}-data`];
    if (inline !== undefined) return Buffer.from(inline, 'base64').toString('utf8');
    const file = fields[name];
    return file === undefined ? undefined : textOf(resolve(folder, file));
  };
  const { token, tokenFile } = user.fields;
  return {
    namespace,
    server: (cluster.fields['server'] ?? '').replace(/\/$/, ''),
    token: token ?? (tokenFile && textOf(resolve(user.folder, tokenFile)).trim()),
    authorityPem: pemOf(cluster, 'certificate-authority'),
    certificatePem: pemOf(user, 'client-certificate'),
    privateKeyPem: pemOf(user, 'client-key'),
  };
}

/** Opens the API with the cluster and user of the current context. @throws CLI_NO_KUBECONFIG. */
export function openKubeconfig(...paths: string[]): KubeconfigApiClient {
  const { server, namespace, token, ...credentials } = readKubeconfigCredentials(...paths);
  if (token === undefined && credentials.certificatePem === undefined)
    throw broken(paths.join(delimiter), 'its user has neither a token nor a client certificate');
  const known = Object.fromEntries(Object.entries(credentials).filter(([, value]) => value !== undefined));
  const requestOf = (method: string, target: string): HttpOpenOptions => ({
    method,
    url: server + target,
    headers: { accept: 'application/json', ...(token === undefined ? {} : { authorization: `Bearer ${token}` }) },
    ...known,
    // If the kubeconfig has no CA, trust the system's CAs, as kubectl does.
    ...(credentials.authorityPem === undefined ? { systemAuthorities: true } : {}),
    timeoutMs: TIMEOUT_MS,
  });
  const send = async (
    method: string,
    target: string,
    what?: object,
    more: Record<string, string | string[]> = {},
  ): Promise<unknown> => {
    const { body: _, headers, ...request } = requestOf(method, target);
    const answer = await fetchHttpBuffered({
      ...request,
      headers: { ...headers, ...(what === undefined ? {} : { 'content-type': 'application/json' }), ...more },
      ...(what === undefined ? {} : { body: new TextEncoder().encode(JSON.stringify(what)) }),
      bodyBytesMax: ANSWER_BYTES_MAX,
    });
    const said = JSON.parse(new TextDecoder().decode(answer.body)) as { message?: string };
    if (answer.status === 200 || answer.status === 201) return said;
    throw new KontikiError('CLI_REFUSED', said.message ?? `status ${answer.status}`, 'never');
  };
  return {
    namespace,
    server,
    hasToken: credentials.certificatePem === undefined,
    open: (target) => fetchHttpStreamed(requestOf('GET', target)),
    send: ({ path, ...request }) => fetchHttpStreamed({ ...requestOf(request.method, path), ...request }),
    get: async (target, headers) => await send('GET', target, undefined, headers),
    post: async (target, body, headers) => await send('POST', target, body, headers),
  };
}

/** An entry of a kubeconfig, and the directory that its file paths are relative to. */
interface Found {
  fields: Fields;
  folder: string;
}

/**
 * Reads the current context from kubeconfig files. The first file that has an entry wins, and files in a list of
 * several may be missing.
 */
function readContext(paths: readonly string[]): { cluster: Found; user: Found; namespace: string | undefined } {
  const there = paths.length > 1 ? paths.filter((path) => existsSync(path)) : paths;
  const files = there.map((path) => {
    try {
      return {
        folder: dirname(path),
        file: (readYamlFile(path, readKubeconfigText).document.toJS() ?? {}) as Record<string, unknown>,
      };
    } catch (error) {
      throw broken(path, errorMessageOf(error));
    }
  });
  const find = (list: string, kind: string, name: string | undefined): Found => {
    for (const { file, folder } of files) {
      const entries = Array.isArray(file[list]) ? (file[list] as Entry[]) : [];
      const fields = entries.find((entry) => entry?.name === name)?.[kind];
      if (typeof fields === 'object' && fields !== null) return { fields: fields as Fields, folder };
    }
    throw broken(paths.join(delimiter), `it has no ${kind} '${name ?? ''}'`);
  };
  const current = files
    .map(({ file }) => file['current-context'])
    .find((name) => typeof name === 'string' && name !== '');
  const { fields: context } = find('contexts', 'context', current as string | undefined);
  const cluster = find('clusters', 'cluster', context['cluster']);
  return { cluster, user: find('users', 'user', context['user']), namespace: context['namespace'] };
}

function textOf(path: string): string {
  try {
    return readTextFile(path);
  } catch (error) {
    throw broken(path, errorMessageOf(error));
  }
}

function broken(path: string, why: string): KontikiError {
  const remedy = 'name another with --kubeconfig, or a cluster of this machine with --data to ask as its administrator';
  return new KontikiError('CLI_NO_KUBECONFIG', `${path} cannot be used: ${why}; ${remedy}`, 'never');
}
