/**
 * Dashboard sessions. `kontiki ui` presents a client certificate and gets a login token that is valid for minutes; the
 * browser exchanges it once for a session token. Both are signed with the cluster's key, so every node accepts them,
 * even if the issuing node is down. Tokens that are invalidated before they expire (used logins and signed-out
 * sessions) are recorded in the store, so they become invalid on all nodes.
 */
import { ApiError } from '#src/api/api-error.ts';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { HttpRequest } from '#src/base/ports/http.ts';
import type { Identity } from '#src/client/client.ts';
import { clientCertificateIdentity, isImpersonating } from '#src/server/apiserver/authenticate.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import {
  type DashboardUser,
  issueDashboardToken,
  readDashboardToken,
} from '#src/server/registry/tokens/dashboard-tokens.ts';
import type { TokenKeys } from '#src/server/registry/tokens/tokens.ts';

/** How long the login URL that `kontiki ui` prints stays valid. */
export const DASHBOARD_LOGIN_TTL_MS = 2 * 60_000;
/**
 * The lifetime of a session: one long working day. A session never outlives the certificate or ID token that it was
 * issued for.
 */
export const DASHBOARD_SESSION_TTL_MS = 12 * 3_600_000;

/** The size of this node's in-memory cache of used logins, enough for the last 10,000. */
const USED_BYTES_MAX = 8 * MIB;

export interface IssuedSessionToken {
  token: string;
  expiresMs: number;
}

export interface DashboardSessions {
  /** Issues a login to the owner of a client certificate. @throws ApiError 401 without a certificate. */
  login(request: HttpRequest): Promise<IssuedSessionToken>;
  /** Issues a login token to an OpenID user. The resulting session expires with the ID token, at `untilMs`. */
  loginOf(identity: Identity, untilMs: number): Promise<IssuedSessionToken>;
  /** Exchanges a login for a session. @throws ApiError 401 if the login has expired or was already used. */
  open(login: string): Promise<IssuedSessionToken>;
  /**
   * Ends a session on all nodes. A request with only a certificate ends all sessions of its owner; a browser may
   * present a certificate in addition to the session that it ends. Other kinds of tokens, such as ServiceAccount
   * tokens, stay valid.
   */
  close(request: HttpRequest): Promise<void>;
}

export function createDashboardSessions(of: {
  keys: TokenKeys | undefined;
  clock: Clock;
  random: Random;
  registry: Pick<Registry, 'revokeToken' | 'revokeTokensOf'>;
}): DashboardSessions {
  const { clock, random, registry } = of;
  const usedHere = new BoundedCache<string, true>({ bytesMax: USED_BYTES_MAX });
  /**
   * Marks a dashboard login token as used. Without a leader nothing can be written, yet that is when users need the
   * dashboard most, so a login token can then be used once on each node.
   */
  async function isFirstUse(login: DashboardUser): Promise<boolean> {
    if (usedHere.get(login.id)) return false;
    usedHere.set(login.id, true);
    return await registry.revokeToken(login).catch(() => true);
  }
  const requireKeys = (): TokenKeys => {
    if (of.keys === undefined)
      throw new ApiError(503, 'ServiceUnavailable', 'this node has no key to sign logins with');
    return of.keys;
  };
  return {
    async login(request) {
      const identity = isImpersonating(request) ? undefined : clientCertificateIdentity(request);
      if (identity === undefined)
        throw refusal('a login needs a client certificate; with a token, sign in on the page itself');
      const untilMs = request.client?.expiresMs;
      const via = request.client?.fingerprint;
      const what = { identity, use: 'login', lifeMs: DASHBOARD_LOGIN_TTL_MS, untilMs, via } as const;
      return await issueDashboardToken({ keys: requireKeys(), clock, random }, what);
    },
    loginOf: async (identity, untilMs) =>
      await issueDashboardToken(
        { keys: requireKeys(), clock, random },
        { identity, use: 'login', lifeMs: DASHBOARD_LOGIN_TTL_MS, untilMs },
      ),
    async open(login) {
      const keys = requireKeys();
      const person = await readDashboardToken({ keys, clock }, { token: login, use: 'login' });
      if (person === undefined || person === 'other' || !(await isFirstUse(person)))
        throw refusal("this address was used already, or is older than two minutes; 'kontiki ui' prints a new one");
      const { identity, untilMs, via } = person;
      const lifeMs = Math.min(DASHBOARD_SESSION_TTL_MS, untilMs - clock.wallMs());
      return await issueDashboardToken({ keys, clock, random }, { identity, use: 'session', lifeMs, via });
    },
    async close(request) {
      const token = readBearerToken(request);
      const owner = token !== '' || isImpersonating(request) ? undefined : clientCertificateIdentity(request);
      if (owner !== undefined) {
        await registry.revokeTokensOf(owner.user);
        return;
      }
      const person = await readDashboardToken({ keys: requireKeys(), clock }, { token, use: 'session' });
      if (person !== undefined && person !== 'other') await registry.revokeToken(person);
    },
  };
}

const refusal = (why: string): ApiError => new ApiError(401, 'Unauthorized', why);

export function readBearerToken({ headers }: HttpRequest): string {
  return (headers['authorization'] ?? '').replace(/^bearer +/i, '').trim();
}
