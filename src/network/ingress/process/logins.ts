/** Checks names and passwords of clients against those in a Secret. */
import { createHash } from 'node:crypto';
import { BoundedCache, MIB } from '#src/base/bounded-cache.ts';
import { type Request, valueOf } from './downstream.ts';
import { isPassword } from './passwords.ts';

/** The most password checks at once, since a single one keeps the processor busy for long. */
const CHECKS_MAX = 8;

export interface Logins {
  isKnown(users: Readonly<Record<string, string>>, request: Request): Promise<boolean>;
}

export function createLogins(): Logins {
  /** Valid logins, so that a page with many pictures does not cost a hash for each. */
  const known = new BoundedCache<string, true>({ bytesMax: MIB / 2 });
  /** The checks under way. The many requests of one page share theirs: none of them may be refused for the others. */
  const checks = new Map<string, Promise<boolean>>();

  return {
    async isKnown(users, request) {
      const [, encoded = ''] = /^basic ([\w+/=-]+)$/i.exec(valueOf(request, 'authorization') ?? '') ?? [];
      const given = Buffer.from(encoded, 'base64').toString();
      const colon = given.indexOf(':');
      const user = given.slice(0, Math.max(colon, 0));
      const hash = Object.hasOwn(users, user) ? users[user] : undefined;
      if (colon < 0 || hash === undefined) return false;
      const mark = createHash('sha256').update(`${hash}\n${given}`).digest('base64');
      if (known.get(mark)) return true;
      let check = checks.get(mark);
      if (check === undefined) {
        // A client that guesses passwords must not use up the processor.
        if (checks.size >= CHECKS_MAX) return false;
        check = isPassword(given.slice(colon + 1), hash).finally(() => checks.delete(mark));
        checks.set(mark, check);
      }
      if (!(await check)) return false;
      known.set(mark, true);
      return true;
    },
  };
}
