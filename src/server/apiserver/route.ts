/**
 * Tables of routes: what a port of a node answers in addition to the Kubernetes API. A route declares what its caller needs,
 * and the gate (gate.ts) checks that before the route sees the request.
 */
import type { ResourceRef } from '#src/api/resources.ts';
import type { HttpRequest, HttpResponse, HttpUpgrade } from '#src/base/ports/http.ts';
import type { Client, Identity } from '#src/client/client.ts';

/** A question for the authorizer, about a resource or about a path that is none. */
export type Permission =
  | {
      verb: string;
      resource: ResourceRef;
      subresource?: string | undefined;
      namespace?: string | undefined;
      name?: string | undefined;
    }
  | { verb: string; path: string };

export interface Asked {
  /** POST for an upgrade: a WebSocket begins with GET, but what it carries changes things. */
  method: string;
  /** Without the query, and still percent-encoded. */
  path: string;
  query: URLSearchParams;
}

/** Any one of the permissions is enough. The audit log and the FlowSchemas see the request as the first. */
export type Permissions = (asked: Asked) => [Permission, ...Permission[]];

export type Need =
  /** Everybody. The route gives out nothing of the cluster, or checks a secret of its own, such as that of a join token. */
  | 'open'
  /** Every authenticated user. The route reads with the caller's own rights. */
  | 'signed-in'
  /** A client certificate of the group system:masters. Tokens and impersonation do not count: these routes give out keys. */
  | 'administrator'
  | Permissions
  /** The same, and no role can give it to anonymous callers. */
  | readonly ['signed-in', Permissions];

export interface Call extends Asked {
  request: HttpRequest;
  response: HttpResponse;
  identity: Identity;
  /** The authenticated user, who differs from `identity` under impersonation. */
  sender: Identity;
  /** Reads and writes with the rights of `identity`. */
  client: Client;
}

/** `body`: a string is sent as text, bytes as they are, everything else as JSON. */
export interface Reply {
  status: number;
  body: unknown;
}

export interface Route {
  /** `*`: any. */
  method: string;
  /** Matches exactly; with `*` at its end, every path that begins so. */
  path: string;
  needs: Need;
  /** The answer waits for the client or for other nodes. It gives its seat back before it begins, and bounds itself. */
  lasts?: true;
  /** The request with the credentials that count, where they are not those of the API. @throws ApiError. */
  credentials?(request: HttpRequest): HttpRequest;
  /** The answer to an error; absent or undefined: a Status, as in the Kubernetes API. */
  refusal?(error: unknown): Reply | undefined;
  /** Returns the body of a 200, unless it has answered through `response`. */
  answer(call: Call): unknown;
  /** Resolves when the connection is over. Absent: the route has no other protocol. */
  upgrade?(upgrade: HttpUpgrade, asked: Asked & { identity: Identity }): Promise<void>;
}

/** The most specific route wins, so the order of a table does not matter: the longest path, and then a method before `*`. */
export function findRoute(routes: readonly Route[], { method, url }: Pick<HttpRequest, 'method' | 'url'>) {
  const [path = ''] = url.split('?', 1);
  let best: { route: Route; rank: number } | undefined;
  for (const route of routes) {
    const isPrefix = route.path.endsWith('*');
    if (isPrefix ? !path.startsWith(route.path.slice(0, -1)) : path !== route.path) continue;
    if (route.method !== '*' && route.method !== method) continue;
    const rank = 2 * (isPrefix ? route.path.length - 1 : route.path.length + 1) + (route.method === '*' ? 0 : 1);
    if (best === undefined || rank > best.rank) best = { route, rank };
  }
  return best?.route;
}

/** The permission for the path itself, which roles give by `nonResourceURLs`. */
export const thePath: Permissions = ({ method, path }) => [{ verb: method.toLowerCase(), path }];

export function encodeReply({ body }: Reply): { headers: Record<string, string>; bytes: Uint8Array } {
  const headers = (type: string): Record<string, string> => ({
    'content-type': type,
    'cache-control': 'no-store',
    'x-content-type-options': 'nosniff',
  });
  if (body instanceof Uint8Array) return { headers: headers('application/octet-stream'), bytes: body };
  const isText = typeof body === 'string';
  return {
    headers: headers(isText ? 'text/plain; charset=utf-8' : 'application/json'),
    bytes: new TextEncoder().encode(isText ? body : JSON.stringify(body ?? {})),
  };
}

export function sendReply(response: HttpResponse, reply: Reply, options?: { compress: boolean }): void {
  if (response.closed) return;
  const { headers, bytes } = encodeReply(reply);
  response.head(reply.status, headers, options);
  response.end(bytes);
}
