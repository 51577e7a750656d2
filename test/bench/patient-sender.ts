/**
 * Sends writes to any Kubernetes API over lightweight connections, so that the load generator takes little CPU from the
 * servers.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { errorMessageOf } from '#src/base/errors.ts';
import { Http1Connection, type Tls } from './http1.ts';

const RETRY_MS = 500;
const ATTEMPTS_MAX = 120;
/** The statuses 404 and 409 count as success, because an earlier attempt may have been applied. */
const DONE = /^40[49]$/;
const REFUSED = /^(3\d\d|4(?!29)\d\d)$/;

/** Sends a request, and retries it as clients do if the server could not accept it. */
export type Send = (method: string, path: string, body?: unknown) => Promise<void>;

export interface Target {
  /** The port of each API server. */
  ports: number[];
  tls: Tls;
}

/** Creates a sender that rotates through its connections, which are spread evenly over the servers. */
export function patientSender(
  { ports, tls }: Target,
  { connections, repeated }: { connections: number; repeated: () => void },
): { send: Send; close: () => void } {
  const all = Array.from({ length: connections }, (_, at) => {
    const port = ports[at % ports.length]!;
    return { port, link: new Http1Connection(port, tls) };
  });
  const free = [...all];
  const waiting: ((slot: (typeof all)[number]) => void)[] = [];

  async function once(method: string, path: string, body: string): Promise<void> {
    const slot = free.shift() ?? (await new Promise<(typeof all)[number]>((resolve) => waiting.push(resolve)));
    if (slot.link.isClosed) slot.link = new Http1Connection(slot.port, tls);
    try {
      await slot.link.send(method, path, body);
    } finally {
      const next = waiting.shift();
      if (next === undefined) free.push(slot);
      else next(slot);
    }
  }

  return {
    async send(method, path, body) {
      for (let attempt = 1; ; attempt += 1) {
        try {
          return await once(method, path, body === undefined ? '' : JSON.stringify(body));
        } catch (error) {
          const why = errorMessageOf(error);
          if (DONE.test(why)) return;
          if (attempt === ATTEMPTS_MAX || REFUSED.test(why))
            throw new Error(`${method} ${path}: ${why}`, { cause: error });
        }
        repeated();
        await sleep(RETRY_MS);
      }
    },
    close: () => all.forEach(({ link }) => link.close()),
  };
}
