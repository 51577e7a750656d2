/**
 * The Kubernetes API client of `kontiki check`. It acts as the administrator and uses the first server that responds.
 */
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { fetchHttpBuffered } from '#src/drivers/http/client.ts';
import { readAllWebSocketMessages } from '#src/drivers/http/web-socket-client.ts';
import { nodesByReachability, readAdminCredentials } from '#src/local/admin.ts';
import { type ClusterFileLayout, type ClusterTopology, nodeApiUrl, type TopologyNode } from '#src/local/layout.ts';

const TIMEOUT_MS = 5000;
const ANSWER_BYTES_MAX = 64 * 1024 * 1024;
/** The maximum number of concurrent requests, regardless of the number of nodes. */
const REQUESTS_MAX = 32;
/** How long a list response is cached, since many tests poll the same list. */
const SHARED_MS = 150;
const STDOUT = 1;
const STATUS = 3;

/** The API client of `kontiki check`. All methods throw HTTP_*, CLI_NOT_FOUND, CLI_EXISTS, CLI_REFUSED. */
export interface AdminApiClient {
  text(method: string, path: string, body?: unknown): Promise<string>;
  get<T>(path: string): Promise<T>;
  /** Returns the items of a list, from a response that may be cached for up to `SHARED_MS`. */
  list<T>(path: string): Promise<T[]>;
  /** Runs a command in a Pod and returns its standard output. */
  exec(podPath: string, command: readonly string[]): Promise<string>;
}

export async function openAdminApiClient(layout: ClusterFileLayout, shape: ClusterTopology): Promise<AdminApiClient> {
  const credentials = readAdminCredentials(layout);
  const servers = await nodesByReachability(layout, shape);
  const lists = new Map<string, Promise<unknown[]>>();
  const waiting: (() => void)[] = [];
  let underWay = 0;
  let current = 0;

  /**
   * Sends a request to the current server. If that server fails to respond, the next request goes to another server.
   */
  async function atServer<T>(send: (address: string) => Promise<T>): Promise<T> {
    if (underWay < REQUESTS_MAX) underWay += 1;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    const used = current;
    try {
      return await send(nodeApiUrl(servers[used] as TopologyNode));
    } catch (error) {
      if (isKontikiError(error, 'HTTP_UNREACHABLE') || isKontikiError(error, 'HTTP_TIMEOUT'))
        current = (used + 1) % servers.length;
      throw error;
    } finally {
      const next = waiting.shift();
      if (next === undefined) underWay -= 1;
      else next();
    }
  }

  async function text(method: string, path: string, body?: unknown): Promise<string> {
    const request = {
      ...credentials,
      isInCluster: true,
      method,
      headers: { 'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json' },
      ...(body === undefined ? {} : { body: new TextEncoder().encode(JSON.stringify(body)) }),
      timeoutMs: TIMEOUT_MS,
      bodyBytesMax: ANSWER_BYTES_MAX,
    };
    const answer = await atServer((address) =>
      fetchHttpBuffered({ ...request, url: address + path }, { isKept: true }),
    );
    const said = new TextDecoder().decode(answer.body);
    if (answer.status < 300) return said;
    const code = answer.status === 404 ? 'CLI_NOT_FOUND' : answer.status === 409 ? 'CLI_EXISTS' : 'CLI_REFUSED';
    throw new KontikiError(code, messageIn(said) ?? `status ${answer.status}`, 'later');
  }

  const get = async <T>(path: string): Promise<T> => JSON.parse(await text('GET', path)) as T;

  return {
    text,
    get,
    async list<T>(path: string) {
      if (!lists.has(path)) {
        const items = get<{ items: unknown[] }>(path).then((list) => list.items);
        lists.set(
          path,
          items.finally(() => setTimeout(() => lists.delete(path), SHARED_MS)),
        );
      }
      return (await lists.get(path)) as T[];
    },
    async exec(podPath, command) {
      const query = new URLSearchParams([['stdout', 'true'], ...command.map((word) => ['command', word])]);
      const options = {
        ...credentials,
        protocol: 'v4.channel.k8s.io',
        timeoutMs: TIMEOUT_MS,
        bytesMax: ANSWER_BYTES_MAX,
      };
      const messages = await atServer((address) =>
        readAllWebSocketMessages({ ...options, url: `${address}${podPath}/exec?${query.toString()}` }),
      );
      const channel = (wanted: number): string =>
        Buffer.concat(messages.filter(([first]) => first === wanted).map((one) => one.subarray(1))).toString();
      const status = channel(STATUS);
      if (status.includes('"Success"')) return channel(STDOUT);
      throw new KontikiError('CLI_REFUSED', messageIn(status) ?? 'the session ended without an exit code', 'later');
    },
  };
}

/** Extracts the message from a Kubernetes Status in JSON. */
function messageIn(text: string): string | undefined {
  try {
    return (JSON.parse(text) as { message?: string }).message;
  } catch {
    return undefined; // The response is not a Status object.
  }
}
