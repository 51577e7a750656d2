/**
 * `kontiki ingress`: the proxy for traffic from outside the cluster. A node starts this process and communicates with
 * it over a private socket.
 */
import type { Server } from 'node:net';
import type { MessageToIngressProxy } from '#src/network/ingress/messages.ts';
import type { ToProxyWorker } from '#src/network/ingress/process/workers.ts';
import { createExtraProxyWorker, type ExtraProxyWorker } from '#src/network/ingress/process/worker.ts';
import { createIngressProxy, type IngressProxy } from '#src/network/ingress/process/proxy.ts';
import { connectToParent } from '#src/drivers/confinement/channel.ts';
import { socketHandover } from '#src/drivers/socket-handover.ts';
import { startIdleGc } from '#src/host/idle-gc.ts';
import { waitForNewDirectoryLockHolder } from '#src/host/waiting-proxy.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { UsageError } from '../../usage.ts';

export async function ingressCommand(): Promise<number> {
  const parent = connectToParent();
  if (parent === undefined)
    throw new UsageError('nodes start this command themselves, when there is an Ingress for it');
  const finished = Promise.withResolvers<number>();
  const send = (message: object): void => parent.send(message);
  const ended = (): void => finished.resolve(0);
  const fail = (error: unknown): void => {
    console.error(errorMessageOf(error));
    finished.resolve(1);
  };
  let proxy: IngressProxy | undefined;
  let helper: ExtraProxyWorker | undefined;
  let handoverPath: string | undefined;
  const nodePid = process.ppid;
  const take = (message: MessageToIngressProxy | ToProxyWorker, server?: Server): void => {
    if (message.type === 'listen') handoverPath = message.handoverPath;
    // The first message shows who started this process: a node, or a proxy that needs another worker.
    if (message.type === 'help') helper = createExtraProxyWorker(message, send, ended);
    else if (helper !== undefined) helper.take(message as ToProxyWorker, server).catch(fail);
    else (proxy ??= createIngressProxy(send, ended, socketHandover)).take(message as MessageToIngressProxy).catch(fail);
  };
  // A terminal, or a supervisor that stops all of the node's processes, signals both the node and the proxy. The proxy
  // then exits after the node has exited.
  let isSignalled = false;
  const followNode = async (): Promise<void> => {
    if (proxy === undefined) return ended();
    if (!isSignalled && handoverPath !== undefined) {
      proxy.nodeExited();
      await waitForNewDirectoryLockHolder(handoverPath, nodePid);
    }
    await proxy.take({ type: 'end' });
  };
  parent.listen({
    message: (message, server) => take(message as MessageToIngressProxy | ToProxyWorker, server as Server | undefined),
    disconnect() {
      if (helper === undefined) followNode().catch(fail);
      else helper.end();
    },
  });
  for (const signal of ['SIGINT', 'SIGTERM'] as const)
    process.on(signal, () => {
      isSignalled = true;
      if (!parent.isConnected && helper === undefined) followNode().catch(fail);
    });
  startIdleGc();
  process.exit(await finished.promise);
}
