/** Checks clients' basic authentication user names and passwords against those in a Secret. */
import { createHash } from 'node:crypto';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { type ProxyRequest, requestFieldValue } from './downstream.ts';
import { matchesPasswordHash } from './passwords.ts';

/** The most password checks that run or wait. Each may take 100 ms of CPU time, and they run one at a time. */
const CHECKS_MAX = 64;
/** The share of one client address, so that a client that guesses passwords does not lock out the others. */
const CHECKS_PER_CLIENT_MAX = 16;

export interface BasicAuthChecker {
  /** Checks a request's login. `busy` means that it was not checked, because too many checks are waiting. */
  check(
    users: Readonly<Record<string, string>>,
    request: ProxyRequest,
    address: string,
  ): Promise<'valid' | 'invalid' | 'busy'>;
}

export function createBasicAuthChecker(): BasicAuthChecker {
  /** A cache of valid logins, so that a page with many images does not cost one password hash per request. */
  const known = new BoundedCache<string, true>({ bytesMax: MIB / 2 });
  /**
   * Password checks in progress. Concurrent requests with the same login share one check, so that the requests of a
   * single page cannot exceed `CHECKS_MAX`.
   */
  const checks = new Map<string, { address: string; isValid: Promise<boolean> }>();

  return {
    async check(users, request, address) {
      const [, encoded = ''] = /^basic ([\w+/=-]+)$/i.exec(requestFieldValue(request, 'authorization') ?? '') ?? [];
      const given = Buffer.from(encoded, 'base64').toString();
      const colon = given.indexOf(':');
      const user = given.slice(0, Math.max(colon, 0));
      const hash = Object.hasOwn(users, user) ? users[user] : undefined;
      if (colon < 0 || hash === undefined) return 'invalid';
      const mark = createHash('sha256').update(`${hash}\n${given}`).digest('base64');
      if (known.get(mark)) return 'valid';
      let check = checks.get(mark);
      if (check === undefined) {
        const own = [...checks.values()].filter((one) => one.address === address);
        if (checks.size >= CHECKS_MAX || own.length >= CHECKS_PER_CLIENT_MAX) return 'busy';
        const isValid = matchesPasswordHash(given.slice(colon + 1), hash).finally(() => checks.delete(mark));
        checks.set(mark, (check = { address, isValid }));
      }
      if (!(await check.isValid)) return 'invalid';
      known.set(mark, true);
      return 'valid';
    },
  };
}
