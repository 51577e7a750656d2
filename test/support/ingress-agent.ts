/** Test fixture: the real forwarder of an agent in front of proxies of `proxyLab`, on loopback addresses. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Node } from '#src/api/objects/node.ts';
import type { RestartSafeRelay } from '#src/base/ports/relay.ts';
import type { Informer } from '#src/client/informer.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { createRestartSafeRelay } from '#src/drivers/lasting-relay.ts';
import { createRandom } from '#src/drivers/random.ts';
import { ingressAgentsOf } from '#src/network/ingress/agents.ts';
import { createAgentIngressForwarder } from '#src/node/agent/ingress-forward.ts';
import { freePort } from './free-port.ts';
import { HOST, type ProxyLab } from './ingress-proxy.ts';
import { memoryLog } from './memory-log.ts';

/** The address of the agent's Node. Its ports are by default at `HOST`, so that clients reach them as they reach a proxy. */
export const AGENT = '127.0.0.77';

const nodeOf = (name: string, address: string, metadata: Node['metadata']): Node => ({
  metadata: { name, ...metadata },
  status: { addresses: [{ type: 'InternalIP', address }], conditions: [{ type: 'Ready', status: 'True' }] },
});

/** `earlier` names the side that behaves as in release 0.4.0: it neither announces nor sends a PROXY header. */
export async function agentBefore(t: ExecutionContext, proxy: ProxyLab, earlier?: 'agent' | 'server', host = HOST) {
  const directory = mkdtempSync(join(tmpdir(), 'kt-agent-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  const ports = { http: await freePort(), https: await freePort() };
  const server = nodeOf('server', HOST, {
    labels: { 'node-role.kubernetes.io/control-plane': '' },
    annotations: {
      'kontiki/ingress-ports': `${proxy.http},${proxy.https}`,
      ...(earlier === 'server' ? {} : { 'kontiki/ingress-reads-agents': 'true' }),
    },
  });
  const own = nodeOf('agent', earlier === undefined ? AGENT : HOST, {});
  const nodes: Partial<Informer<Node>> = {
    start: () => undefined,
    stop: () => undefined,
    synced: () => Promise.resolve(),
    list: () => [server, own],
    get: () => own,
  };
  const relay: RestartSafeRelay = {
    listen: (options) =>
      createRestartSafeRelay(directory).listen({
        ...options,
        ports: options.ports.map(({ port, targets, header }) => ({
          port: port === 80 ? ports.http : ports.https,
          targets,
          ...(header === undefined || earlier === 'agent' ? {} : { header }),
        })),
      }),
  };

  async function start() {
    const drivers = {
      clock: createClock(),
      random: createRandom(),
      crypto: createCrypto(),
      disk: createDisk(directory),
    };
    const forwarder = createAgentIngressForwarder({
      ...drivers,
      relay,
      nodes: nodes as Informer<Node>,
      nodeName: 'agent',
      host,
      log: memoryLog(),
    });
    await forwarder.start();
    t.teardown(() => forwarder.stop());
    return forwarder;
  }

  const forwarder = await start();
  own.metadata.annotations = earlier === 'agent' ? { 'kontiki/ingress-ports': '80,443' } : forwarder.annotations();
  await proxy.take({ type: 'agents', ...ingressAgentsOf([server, own], 'server') });
  return { ...ports, forwarder, start };
}
