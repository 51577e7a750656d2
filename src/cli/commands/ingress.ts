/** `kontiki ingress`: the proxy for traffic from outside. Its node starts it and speaks with it over a socket of their own. */
import type { Server } from 'node:net';
import type { ToProxy } from '#src/network/ingress/messages.ts';
import type { ToHelper } from '#src/network/ingress/process/workers.ts';
import { createHelper, type Helper } from '#src/network/ingress/process/worker.ts';
import { createIngressProxy, type IngressProxy } from '#src/network/ingress/process/proxy.ts';
import { spareMemory } from '#src/host/spare-memory.ts';
import { messageOf } from '#src/base/fault.ts';
import { UsageError } from '../usage.ts';

export async function ingressCommand(): Promise<number> {
  if (!process.connected) throw new UsageError('nodes start this command themselves, when there is an Ingress for it');
  const finished = Promise.withResolvers<number>();
  const send = (message: object): void => {
    // The node may end at this moment. Without a function for the error it would end this process, and the requests under way.
    if (process.connected) process.send?.(message, undefined, undefined, () => undefined);
  };
  const ended = (): void => finished.resolve(0);
  const fail = (error: unknown): void => {
    console.error(messageOf(error));
    finished.resolve(1);
  };
  let proxy: IngressProxy | undefined;
  let helper: Helper | undefined;
  process.on('message', (message: ToProxy | ToHelper, server?: Server) => {
    // The first message tells whether a node has started this process, or a proxy that wants a further worker.
    if (message.type === 'help') helper = createHelper(message, send, ended);
    else if (helper !== undefined) helper.take(message as ToHelper, server).catch(fail);
    else (proxy ??= createIngressProxy(send, ended)).take(message as ToProxy).catch(fail);
  });
  // The node has exited. This process follows that, not signals, which a terminal sends to both.
  process.on('disconnect', () => {
    if (helper !== undefined) helper.end();
    else if (proxy === undefined) ended();
    else void proxy.take({ type: 'end' });
  });
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => undefined);
  spareMemory();
  process.exit(await finished.promise);
}
