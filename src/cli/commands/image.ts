/** `kontiki image ls|load|push|rm`: manages images on all nodes without a registry. */
import { createReadStream, existsSync, statSync } from 'node:fs';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { requestFailureReason } from '#src/base/http-errors.ts';
import { fullImageName } from '#src/base/image-reference.ts';
import type { HttpStreamingResponse } from '#src/base/ports/http.ts';
import { fetchHttpStreamed } from '#src/drivers/http/client.ts';
import type { NodeImageDeliveryResult } from '#src/kubelet/images.ts';
import { loadedImageEngineName } from '#src/client/loaded-images.ts';
import type { ImageList } from '#src/node/routes/image-routes.ts';
import { formatTextTable } from '../help.ts';
import { nodesByReachability, readAdminCredentials } from '#src/local/admin.ts';
import { clusterFileLayoutOf, nodeApiUrl, readClusterTopology } from '#src/local/layout.ts';
import {
  type KubeconfigApiClient,
  type LongRunningApiRequest,
  resolveUserAndNamespace,
} from '../local/user-kubeconfig.ts';
import { showingProgress } from '../still-working.ts';
import {
  DATA_FLAG,
  type FlagTable,
  JSON_FLAG,
  type ParsedFlags,
  readFlags,
  requireSubcommand,
  readTextFlag,
  UsageError,
} from '../usage.ts';

export const IMAGE_PUSH_FLAGS = {
  kubeconfig: { type: 'string', value: 'FILE', meaning: 'use this kubeconfig and its permissions' },
  data: DATA_FLAG,
  json: JSON_FLAG,
} as const satisfies FlagTable;
export const IMAGE_FLAGS = {
  namespace: {
    type: 'string',
    short: 'n',
    value: 'NAMESPACE',
    meaning:
      "the images of this namespace (default: those of the cluster if you have that right, else of the kubeconfig's namespace)",
  },
  ...IMAGE_PUSH_FLAGS,
} as const satisfies FlagTable;
export const IMAGE_LOAD_FLAGS = {
  name: { type: 'string', value: 'IMAGE', meaning: 'load the image under this name, not that in the archive' },
  ...IMAGE_FLAGS,
} as const satisfies FlagTable;

const PATH = '/cluster/v1/images';
const ASK_MS = 120_000;
/**
 * The timeout for loading an image. It is enough to send several gigabytes over a slow link to the cluster and on to
 * its nodes.
 */
const LOAD_MS = 2 * 3_600_000;
/** The time between two reports of progress, on a terminal and in a log. */
const PROGRESS_MS = { terminal: 200, log: 5000 };

const RESULTS: Record<NodeImageDeliveryResult['result'], string> = {
  given: 'received it',
  there: 'has it already',
  removed: 'removed',
  absent: 'does not have it',
  later: 'not connected; it follows when it returns',
  failed: 'failed',
};

export async function imageCommand(args: string[]): Promise<number> {
  const [given, ...rest] = args;
  return await { ls: list, load, push, rm: remove }[requireSubcommand(given, ['ls', 'load', 'push', 'rm'])](rest);
}

async function list(args: string[]): Promise<number> {
  const flags = readFlags(args, IMAGE_FLAGS);
  const { send, namespace } = await connect(flags, 'list');
  const answer = (await send({ method: 'GET', path: pathWith({ namespace }), timeoutMs: ASK_MS })) as ImageList;
  const failed = answer.nodes.filter(({ error }) => error !== undefined);
  if (flags.values['json']) console.log(JSON.stringify(answer, null, 2));
  else {
    console.log(formatTextTable([['IMAGE', 'ID', 'SIZE', 'NODES', 'LOADED FOR'], ...rowsOf(answer)]));
    for (const { node, error } of failed) console.error(`${node}: ${error}`);
  }
  return failed.length > 0 ? 1 : 0;
}

function rowsOf({ nodes, loaded = [] }: ImageList): string[][] {
  const byEngineName = new Map(loaded.map((one) => [loadedImageEngineName(one), one]));
  const rows = new Map<string, { name: string; id: string; size: string; nodes: string[] }>();
  for (const { node, images } of nodes)
    for (const { id, names, bytes } of images)
      for (const name of names.filter((one) => !one.startsWith('<none>')))
        rows
          .getOrInsert(`${fullImageName(name)} ${id}`, { name, id, size: megabytes(bytes), nodes: [] })
          .nodes.push(node);
  const held = new Set(rows.values().map(({ name }) => fullImageName(name)));
  for (const [name, { digest }] of byEngineName)
    if (!held.has(name)) rows.set(name, { name, id: digest, size: '-', nodes: ['none'] });
  return [...rows.values()]
    .map(({ name, id, size, nodes: holders }) => {
      const image = byEngineName.get(fullImageName(name));
      const shown = image?.name.replace(/^docker\.io\/(?:library\/)?/, '') ?? name;
      const scope = image === undefined ? '-' : (image.namespace ?? 'all namespaces');
      return [shown, id.replace('sha256:', '').slice(0, 12), size, holders.join(','), scope];
    })
    .toSorted((a, b) => (a.join(' ') < b.join(' ') ? -1 : 1));
}

async function push(args: string[]): Promise<number> {
  const flags = readFlags(args, IMAGE_PUSH_FLAGS, 1);
  const [image = ''] = flags.positionals;
  const { send } = await connect(flags);
  const body = ReadableStream.from([new TextEncoder().encode(JSON.stringify({ image }))]);
  const answer = await showingProgress(
    `copying ${image} to the nodes`,
    send({ method: 'POST', path: `${PATH}/push`, body, timeoutMs: LOAD_MS }),
  );
  return report({ images: [image], ...(answer as { deliveries: NodeImageDeliveryResult[] }) }, 'loaded', flags);
}

async function load(args: string[]): Promise<number> {
  const flags = readFlags(args, IMAGE_LOAD_FLAGS, 1);
  const [file = ''] = flags.positionals;
  if (file === '-' && process.stdin.isTTY)
    throw new UsageError("'-' reads an archive from a pipe: docker save IMAGE | kontiki image load -");
  if (file !== '-' && (!existsSync(file) || statSync(file).isDirectory()))
    throw new KontikiError(
      'CLI_NO_FILE',
      `there is no file ${file}; \`docker save -o ${file} IMAGE\` writes one`,
      'never',
    );
  const { send, namespace } = await connect(flags, 'create');
  const name = flags.values['name'] as string | undefined;
  const source = file === '-' ? process.stdin : createReadStream(file);
  const body = withProgress(source, file === '-' ? 0 : statSync(file).size);
  try {
    const answer = await showingProgress(
      () => (source.readableEnded ? 'the nodes load the image' : undefined),
      send({ method: 'POST', path: pathWith({ namespace, name }), body, timeoutMs: LOAD_MS }),
    );
    return report(
      answer as Outcome,
      namespace === undefined ? 'loaded' : `loaded for the namespace ${namespace}`,
      flags,
    );
  } finally {
    source.destroy();
  }
}

async function remove(args: string[]): Promise<number> {
  const flags = readFlags(args, IMAGE_FLAGS, 1);
  const [image = ''] = flags.positionals;
  const { send, namespace } = await connect(flags, 'delete');
  const answer = await send({ method: 'DELETE', path: pathWith({ namespace, image }), timeoutMs: ASK_MS });
  const done = namespace === undefined ? 'removed' : `removed from the namespace ${namespace}`;
  return report({ images: [image], ...(answer as { deliveries: NodeImageDeliveryResult[] }) }, done, flags);
}

function pathWith(query: Record<string, string | undefined>): string {
  const given = Object.entries(query).filter((entry): entry is [string, string] => entry[1] !== undefined);
  return given.length === 0 ? PATH : `${PATH}?${new URLSearchParams(given).toString()}`;
}

interface Connection {
  /** The namespace that the request applies to, or undefined for the whole cluster. */
  namespace: string | undefined;
  /** Sends a request and returns the parsed response. @throws CLI_REFUSED, CLI_NO_ANSWER. */
  send: (request: LongRunningApiRequest) => Promise<unknown>;
}

/**
 * Chooses the server and credentials to use. With a `verb`, it also determines the namespace and checks the permission
 * before gigabytes are uploaded.
 */
async function connect(flags: ParsedFlags, verb?: string): Promise<Connection> {
  const { user, namespace: usual } = resolveUserAndNamespace(flags);
  const named = flags.values['namespace'] as string | undefined;
  if (user === undefined) {
    const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', '.kontiki'));
    const [node] = await nodesByReachability(layout, readClusterTopology(layout));
    const own = { ...readAdminCredentials(layout), isInCluster: true };
    const open = ({ path, ...request }: LongRunningApiRequest) =>
      fetchHttpStreamed({ ...request, ...own, url: nodeApiUrl(node!) + path });
    return { namespace: named, send: (request) => answerOf(open(request), node!.name) };
  }
  const send = (request: LongRunningApiRequest) => answerOf(user.send(request), user.server);
  if (verb === undefined || (named === undefined && (await isAllowed(user, verb))))
    return { namespace: undefined, send };
  if (await isAllowed(user, verb, usual)) return { namespace: usual, send };
  const binding = `kubectl -n ${usual} create rolebinding NAME --clusterrole=kontiki:image-loader --user=USER`;
  throw new KontikiError(
    'CLI_REFUSED',
    `you may not ${verb} images in the namespace ${usual}; an administrator allows it with: ${binding}`,
    'never',
  );
}

async function isAllowed(user: KubeconfigApiClient, verb: string, namespace?: string): Promise<boolean> {
  const review = await user.post('/apis/authorization.k8s.io/v1/selfsubjectaccessreviews', {
    apiVersion: 'authorization.k8s.io/v1',
    kind: 'SelfSubjectAccessReview',
    spec: { resourceAttributes: { group: 'kontiki.io', resource: 'images', verb, namespace } },
  });
  return (review as { status?: { allowed?: boolean } }).status?.allowed === true;
}

async function answerOf(opened: Promise<HttpStreamingResponse>, who: string): Promise<unknown> {
  try {
    const answer = await opened;
    const parts: Uint8Array[] = [];
    for (let part = await answer.read(); part !== undefined; part = await answer.read()) parts.push(part);
    // Cancel the request, because a node that rejects an archive does not read the rest of it.
    answer.cancel();
    const said = JSON.parse(Buffer.concat(parts).toString()) as { message?: string };
    if (answer.status === 200) return said;
    throw new KontikiError('CLI_REFUSED', said.message ?? `status ${answer.status}`, 'never');
  } catch (error) {
    if (isKontikiError(error, 'CLI_REFUSED')) throw error;
    throw new KontikiError('CLI_NO_ANSWER', `no answer from ${who}: ${requestFailureReason(error)}`, 'later', error);
  }
}

const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`;

/** Passes the chunks on, and reports on stderr how much was sent. `totalBytes` is 0 for a pipe. */
async function* withProgress(chunks: AsyncIterable<Uint8Array>, totalBytes: number): AsyncGenerator<Uint8Array> {
  const { isTTY } = process.stderr;
  let sentBytes = 0;
  let shownMs = performance.now();
  for await (const chunk of chunks) {
    yield chunk;
    sentBytes += chunk.length;
    if (performance.now() - shownMs < (isTTY ? PROGRESS_MS.terminal : PROGRESS_MS.log)) continue;
    shownMs = performance.now();
    const total = totalBytes > 0 ? ` of ${megabytes(totalBytes)}` : '';
    process.stderr.write(`sent ${megabytes(sentBytes)}${total}${isTTY ? '\r' : '\n'}`);
  }
  process.stderr.write(`sent ${megabytes(sentBytes)}; waiting for the nodes\n`);
}

interface Outcome {
  images: string[];
  deliveries: NodeImageDeliveryResult[];
  warnings?: string[];
}

function report({ images, deliveries, warnings = [] }: Outcome, done: string, flags: ParsedFlags): number {
  for (const warning of warnings) console.error(`warning: ${warning}`);
  if (flags.values['json']) console.log(JSON.stringify({ images, deliveries }, null, 2));
  else {
    console.log(`${images.join(', ')}: ${done}`);
    for (const { node, result, why } of deliveries.toSorted((a, b) => (a.node < b.node ? -1 : 1)))
      console.log(`  ${node}: ${RESULTS[result]}${why === undefined ? '' : `: ${why}`}`);
  }
  return deliveries.some(({ result }) => result === 'failed') ? 1 : 0;
}
