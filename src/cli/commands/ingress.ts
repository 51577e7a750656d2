/** `kontiki ingress`: the proxy for traffic from outside. Its node starts it and speaks with it over a socket of their own. */
import type { Server } from 'node:net';
import type { ToProxy } from '#src/network/ingress/messages.ts';
import type { ToHelper } from '#src/network/ingress/process/workers.ts';
import { createHelper, type Helper } from '#src/network/ingress/process/worker.ts';
import { createIngressProxy, type IngressProxy } from '#src/network/ingress/process/proxy.ts';
import { socketHandover } from '#src/drivers/socket-handover.ts';
import { spareMemory } from '#src/host/spare-memory.ts';
import { untilOtherHolder } from '#src/host/waiting-proxy.ts';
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
  let handoverPath: string | undefined;
  const nodePid = process.ppid;
  process.on('message', (message: ToProxy | ToHelper, server?: Server) => {
    if (message.type === 'listen') handoverPath = message.handoverPath;
    // The first message tells whether a node has started this process, or a proxy that wants a further worker.
    if (message.type === 'help') helper = createHelper(message, send, ended);
    else if (helper !== undefined) helper.take(message as ToHelper, server).catch(fail);
    else (proxy ??= createIngressProxy(send, ended, socketHandover)).take(message as ToProxy).catch(fail);
  });
  // A terminal, or a supervisor that ends all processes of the node, signals both. The proxy then ends when its node has.
  let isSignalled = false;
  const followNode = async (): Promise<void> => {
    if (proxy === undefined) return ended();
    if (!isSignalled && handoverPath !== undefined) {
      proxy.nodeExited();
      await untilOtherHolder(handoverPath, nodePid);
    }
    await proxy.take({ type: 'end' });
  };
  process.on('disconnect', () => {
    if (helper === undefined) followNode().catch(fail);
    else helper.end();
  });
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.on(signal, () => {
      isSignalled = true;
      if (!process.connected && helper === undefined) followNode().catch(fail);
    });
  spareMemory();
  process.exit(await finished.promise);
}
