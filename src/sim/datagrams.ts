/**
 * Datagrams between simulated machines. They are never lost, each has a short delay, and a listener is closed when its
 * process dies.
 */
import { KontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { DatagramClient, Datagrams, DatagramServer } from '#src/base/ports/datagrams.ts';
import type { BindError } from './connection.ts';

const DELAY_MS = 0.1;
const FIRST_FREE_PORT = 40_000;

interface Listener {
  owner: object;
  shared: boolean;
  handle: (message: Uint8Array, client: DatagramClient, answer: (reply: Uint8Array) => void) => void;
}

/** Listeners by address, shared by the machines that see the same addresses. */
export interface SimDatagramNet {
  listeners: Map<string, Listener[]>;
  /** Addresses that cannot be listened on, with the error to report. */
  unbindable: Map<string, BindError>;
  asked: number;
}

export function createSimDatagramNet(): SimDatagramNet {
  return { listeners: new Map(), unbindable: new Map(), asked: 0 };
}

export interface SimDatagrams extends Datagrams {
  /** Closes the listeners of a killed process, as the kernel does. */
  crash(): void;
}

/** Creates a simulated machine's Datagrams port. `address` is the source address of its datagrams. */
export function createSimDatagrams(
  net: SimDatagramNet,
  { clock, address }: { clock: Clock; address: string },
): SimDatagrams {
  const owner = {};

  function leave(key: string, isGone: (one: Listener) => boolean): void {
    const left = (net.listeners.get(key) ?? []).filter((one) => !isGone(one));
    if (left.length > 0) net.listeners.set(key, left);
    else net.listeners.delete(key);
  }

  return {
    serve({ host, port: wanted, shared = false, handle }): Promise<DatagramServer> {
      let port = wanted === 0 ? FIRST_FREE_PORT : wanted;
      while (wanted === 0 && net.listeners.has(`${host}:${port}`)) port += 1;
      const key = `${host}:${port}`;
      const error = net.unbindable.get(host);
      // oxlint-disable-next-line kontiki/no-message-matching -- a member of a union, which the compiler checks
      const code = error === 'no permission' ? 'DATAGRAM_PERMISSION' : 'DATAGRAM_ADDRESS';
      if (error !== undefined)
        return Promise.reject(new KontikiError(code, `cannot listen on ${key}: ${error}`, 'later'));
      const others = net.listeners.get(key) ?? [];
      if (others.some((other) => !other.shared || !shared))
        return Promise.reject(
          new KontikiError('DATAGRAM_ADDRESS_IN_USE', `${key} is in use by another program`, 'later'),
        );
      const listener = { owner, shared, handle };
      net.listeners.set(key, [...others, listener]);
      return Promise.resolve({
        port,
        close() {
          leave(key, (one) => one === listener);
          return Promise.resolve();
        },
      });
    },
    ask({ target, transport, message, accept, timeoutMs }) {
      return new Promise((resolve, reject) => {
        const key = `${target.host}:${target.port}`;
        const late = clock.after(timeoutMs, () =>
          reject(new KontikiError('DATAGRAM_TIMEOUT', `${key} gave no answer in ${timeoutMs} ms`, 'later')),
        );
        clock.after(DELAY_MS, () => {
          const listeners = net.listeners.get(key) ?? [];
          net.asked += 1;
          const listener = listeners[net.asked % Math.max(1, listeners.length)];
          if (!listener) {
            late.cancel();
            reject(new KontikiError('DATAGRAM_UNREACHABLE', `${key} cannot be reached: nobody listens there`, 'later'));
            return;
          }
          listener.handle(Uint8Array.from(message), { address, transport }, (reply) => {
            const copy = Uint8Array.from(reply);
            clock.after(DELAY_MS, () => {
              if (!accept(copy)) return;
              late.cancel();
              resolve(copy);
            });
          });
        });
      });
    },
    crash() {
      for (const key of net.listeners.keys()) leave(key, (one) => one.owner === owner);
    },
  };
}
