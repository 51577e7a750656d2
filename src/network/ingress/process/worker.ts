/**
 * An additional worker process of the proxy. It receives its ports from the first worker, and queries that worker about
 * rate limits.
 * Read next: workers.ts, serving.ts.
 */
import type { Server } from 'node:net';
import { PendingCalls } from '#src/base/pending-calls.ts';
import type { ClientRateLimits } from '#src/network/ingress/route.ts';
import type { FromProxyWorker, ToProxyWorker } from './workers.ts';
import { ProxyPort, type ProxyPortOptions } from './listener.ts';
import type { ProxyPortSet } from './listeners.ts';
import type { IngressPorts } from './listen.ts';
import type { ClientRateLimiter } from './rate-limits.ts';
import { createProxyServer } from './serving.ts';

const METRICS_EVERY_TICKS = 5;

export interface ExtraProxyWorker {
  take(message: ToProxyWorker, server?: Server): Promise<void>;
  /** Stops accepting clients. Called when the first worker has exited. */
  end(): void;
}

export function createExtraProxyWorker(
  { settings, ports }: Extract<ToProxyWorker, { type: 'help' }>,
  send: (message: FromProxyWorker) => void,
  ended: () => void,
): ExtraProxyWorker {
  const rates = createAskedRates(send);
  let ticks = 0;
  let isHandedOver = false;
  const serving = createProxyServer({
    rates,
    ended,
    send(message) {
      // Certificate problems are not forwarded, because the first worker reports the same ones itself.
      if (message.type === 'log' || message.type === 'unbuffered') send(message);
    },
    createPortSet: (options) => createAdoptedPortSet(options, ports),
    onTick() {
      ticks += 1;
      if (ticks % METRICS_EVERY_TICKS === 0 && serving.notes.hasNews())
        send({ type: 'metrics', text: serving.notes.text(serving.clients.size) });
    },
  });
  const { portSet, clients } = serving;
  serving.heed(settings, false);

  return {
    async take(message, server) {
      if (message.type === 'may') rates.answer(message.id, message.may);
      else if (message.type === 'agents') serving.agents.use(message);
      else if (message.type === 'loginKey') serving.handler.loginSigner.use(message.key);
      else if (message.type === 'silent') serving.handler.setSilentRanges(message.ranges);
      else if (message.type === 'recentAnswers')
        send({ type: 'recentAnswers', id: message.id, answers: serving.notes.recentAnswers(message.namespace) });
      else if (message.type === 'handedOver') isHandedOver = true;
      else if (message.type === 'open' && server !== undefined) portSet.adopt(message.port, message.isSecure, server);
      else if (message.type === 'close') {
        portSet.drop(message.port);
        clients.finish(message.port);
      } else if (message.type === 'change') {
        await serving.use(message.change);
        send({ type: 'used' });
      }
    },
    end() {
      rates.giveUp();
      serving.end(isHandedOver);
    },
  };
}

interface AdoptedPortSet extends ProxyPortSet {
  adopt(port: number, isSecure: boolean, server: Server): void;
  drop(port: number): void;
}

/** Creates a port set from listening sockets that another process has opened. */
function createAdoptedPortSet(options: Omit<ProxyPortOptions, 'isSecure'>, ports: IngressPorts): AdoptedPortSet {
  /** The ports with their numbers. One number may be open at several addresses. */
  const adopted = new Map<ProxyPort, number>();
  return {
    ports,
    open: async () => ports,
    async follow() {
      for (const proxyPort of adopted.keys()) proxyPort.refresh();
    },
    isForIngresses: (port) => port === ports.http || port === ports.https,
    all: () => [],
    check(nowMs) {
      for (const proxyPort of adopted.keys()) proxyPort.check(nowMs);
    },
    close() {
      for (const { server } of adopted.keys()) server.close();
    },
    adopt(port, isSecure, server) {
      const proxyPort = new ProxyPort({ ...options, isSecure });
      // From now on this port's own server accepts the connections, not the server that came with the message.
      proxyPort.server.listen(server);
      adopted.set(proxyPort, port);
      proxyPort.refresh();
    },
    drop(port) {
      for (const [proxyPort, number] of adopted) {
        if (number !== port) continue;
        proxyPort.server.close();
        adopted.delete(proxyPort);
      }
    },
  };
}

/** Creates a rate limiter that queries the first worker, because the limits apply to all workers together. */
function createAskedRates(
  send: (message: FromProxyWorker) => void,
): ClientRateLimiter & { answer(id: number, may: boolean): void; giveUp(): void } {
  const pending = new PendingCalls<boolean>();
  let isAlone = false;
  /** If the first worker has exited, the rate limits cannot be counted, so every request is allowed. */
  const queryLimit = (
    what: 'mayPass' | 'enter',
    limits: ClientRateLimits,
    client: string,
  ): boolean | Promise<boolean> =>
    isAlone || pending.call((id) => send({ type: 'ask', id, what, limits, client })).catch(() => true);
  return {
    mayPass: (limits, client) => queryLimit('mayPass', limits, client),
    enter: (limits, client) => queryLimit('enter', limits, client),
    leave: (client) => send({ type: 'leave', client }),
    answer: (id, may) => pending.resolve(id, may),
    giveUp() {
      isAlone = true;
      pending.rejectAll(new Error('the first worker has ended'));
    },
  };
}
