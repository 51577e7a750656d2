/**
 * Rejects revoked client certificates on every HTTP server of this node, and closes their connections along with the
 * watches and shells running on them. It does the same for dashboard sessions that have ended. It also records when
 * each kubeconfig's certificate is used.
 * Read next: open-sessions.ts.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Http, HttpClientIdentity, HttpServer, HttpServerIdentity } from '#src/base/ports/http.ts';
import { ACCESS_GROUP_PREFIX, type ClientCertificateRegistry } from '#src/cluster/access.ts';
import type { DashboardUser } from '#src/server/registry/tokens/dashboard-tokens.ts';
import { createSessionRequestTracker } from './open-sessions.ts';

/** The minimum time between two records of a certificate's use, and so the precision of its last-used time. */
const USE_NOTE_MS = 86_400_000;
const MASTERS = 'system:masters';
const MESSAGE = "this kubeconfig was withdrawn; an administrator can create another with 'kontiki access create NAME'";
const HEADERS = { 'content-type': 'application/json' };

const REFUSAL = new TextEncoder().encode(
  JSON.stringify({
    kind: 'Status',
    apiVersion: 'v1',
    metadata: {},
    status: 'Failure',
    message: MESSAGE,
    reason: 'Unauthorized',
    code: 401,
  }),
);

export interface RevokedCertificateGuard {
  /** A wrapper around the HTTP port whose servers reject revoked certificates. */
  http: Http;
  /** Replaces the TLS certificates of all servers. */
  renew(identity: HttpServerIdentity): void;
  /** Closes every connection of all servers. */
  cutAll(): void;
  /** Registers a callback that `enforce` calls for each newly revoked certificate. */
  onRevocation(revoked: () => void): void;
  /**
   * Closes the connections of certificates revoked since the last call, and stops whatever still runs for ended
   * sessions.
   */
  enforce(): void;
}

/** Creates the guard that rejects revoked client certificates and closes their connections. */
export function createRevokedCertificateGuard(options: {
  http: Http;
  clock: Clock;
  log: Log;
  access: Pick<ClientCertificateRegistry, 'isWithdrawn' | 'withdrawn' | 'used'>;
  /** Whether a user has signed out. */
  isSignedOut: (person: DashboardUser) => boolean;
}): RevokedCertificateGuard {
  const { http, clock, access } = options;
  const log = options.log.scope('access');
  const servers: HttpServer[] = [];
  const sessions = createSessionRequestTracker({
    isOver: (person) =>
      clock.wallMs() >= person.expiresMs ||
      (person.via !== undefined && access.isWithdrawn(person.via)) ||
      options.isSignedOut(person),
  });
  let identity: HttpServerIdentity | undefined;
  const cut = new Set<string>();
  const listeners: (() => void)[] = [];
  /** When each certificate was last seen, keyed by fingerprint. There is about one entry per administrator. */
  const seen = new Map<string, number>();

  function note({ commonName: name, fingerprint = '', expiresMs }: HttpClientIdentity): void {
    const nowMs = clock.wallMs();
    const lastMs = seen.get(fingerprint);
    if (lastMs !== undefined && nowMs - lastMs < USE_NOTE_MS) return;
    seen.set(fingerprint, nowMs);
    access.used(fingerprint, { name, expiresMs }, nowMs).catch((error: unknown) => {
      seen.delete(fingerprint);
      log.debug('failed to save the last-used time of a kubeconfig', { name, error: errorMessageOf(error) });
    });
  }

  /** Whether the request may proceed. */
  function admits(client: HttpClientIdentity | undefined): boolean {
    if (client?.fingerprint === undefined) return true;
    if (access.isWithdrawn(client.fingerprint)) return false;
    if (client.organizations.some((one) => one === MASTERS || one.startsWith(ACCESS_GROUP_PREFIX))) note(client);
    return true;
  }

  async function serve(given: Parameters<Http['serve']>[0]): Promise<HttpServer> {
    const { handle, upgrade } = given;
    const server = await http.serve({
      ...given,
      handle(request, response) {
        if (admits(request.client)) {
          sessions.follow(request, response);
          handle(request, response);
        } else {
          response.head(401, HEADERS);
          response.end(REFUSAL);
        }
      },
      ...(upgrade && {
        upgrade(asked) {
          if (admits(asked.request.client)) upgrade(sessions.followed(asked));
          else asked.refuse(401, HEADERS, REFUSAL);
        },
      }),
    });
    // The certificates may have been renewed while the server began to listen.
    if (identity !== undefined) server.renew(identity);
    servers.push(server);
    return server;
  }

  return {
    http: { serve, fetch: async (asked) => await http.fetch(asked), open: async (asked) => await http.open(asked) },
    renew(next) {
      identity = next;
      for (const server of servers) server.renew(next);
    },
    cutAll() {
      for (const server of servers) server.cutAll();
    },
    onRevocation: (revoked) => void listeners.push(revoked),
    enforce() {
      for (const fingerprint of access.withdrawn()) {
        if (cut.has(fingerprint)) continue;
        cut.add(fingerprint);
        for (const server of servers) server.cut(fingerprint);
        for (const revoked of listeners) revoked();
      }
      sessions.closeEnded();
    },
  };
}
