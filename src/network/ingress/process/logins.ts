/** Checks clients' basic authentication user names and passwords against those in a Secret. */
import { createHash } from 'node:crypto';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { type ProxyRequest, requestFieldValue } from './downstream.ts';
import { matchesPasswordHash } from './passwords.ts';

/** The maximum number of concurrent password checks, since each one uses a lot of CPU time. */
const CHECKS_MAX = 8;

export interface BasicAuthChecker {
  isKnown(users: Readonly<Record<string, string>>, request: ProxyRequest): Promise<boolean>;
}

export function createBasicAuthChecker(): BasicAuthChecker {
  /** A cache of valid logins, so that a page with many images does not cost one password hash per request. */
  const known = new BoundedCache<string, true>({ bytesMax: MIB / 2 });
  /**
   * Password checks in progress. Concurrent requests with the same login share one check, so that the requests of a
   * single page cannot exceed `CHECKS_MAX`.
   */
  const checks = new Map<string, Promise<boolean>>();

  return {
    async isKnown(users, request) {
      const [, encoded = ''] = /^basic ([\w+/=-]+)$/i.exec(requestFieldValue(request, 'authorization') ?? '') ?? [];
      const given = Buffer.from(encoded, 'base64').toString();
      const colon = given.indexOf(':');
      const user = given.slice(0, Math.max(colon, 0));
      const hash = Object.hasOwn(users, user) ? users[user] : undefined;
      if (colon < 0 || hash === undefined) return false;
      const mark = createHash('sha256').update(`${hash}\n${given}`).digest('base64');
      if (known.get(mark)) return true;
      let check = checks.get(mark);
      if (check === undefined) {
        // Concurrent password checks are limited, so that a client that guesses passwords cannot exhaust the CPU.
        if (checks.size >= CHECKS_MAX) return false;
        check = matchesPasswordHash(given.slice(colon + 1), hash).finally(() => checks.delete(mark));
        checks.set(mark, check);
      }
      if (!(await check)) return false;
      known.set(mark, true);
      return true;
    },
  };
}
