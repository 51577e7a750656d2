/** What a proxy says of its ports at the sites' address, with real sockets. */
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { createServer } from 'node:net';
import test from 'ava';
import type { RoutingListener } from '#src/network/ingress/route.ts';
import { portOf, proxyLab, until } from '#test/support/ingress-proxy.ts';

const SITE_ADDRESS = '127.0.0.4';

test("a proxy names the ports that other programs have at the sites' address, until they are free", async (t) => {
  const [tcp, ofPrivate] = [0, 0].map(() => createServer().listen(0, SITE_ADDRESS));
  const udp = createSocket('udp4').bind(0, SITE_ADDRESS);
  await Promise.all([tcp!, ofPrivate!, udp].map((one) => once(one, 'listening')));
  t.teardown(() => [tcp, ofPrivate, udp].forEach((one) => one?.close()));
  const listenerAt = (port: number, protocol: RoutingListener['protocol']): RoutingListener => ({
    id: `default/gw/${protocol}-${port}`,
    port,
    publicPort: port,
    protocol,
    host: '',
  });
  const proxy = await proxyLab(t, { siteAddress: SITE_ADDRESS });
  const udpPort = udp.address().port;
  await proxy.use({
    listeners: [
      listenerAt(portOf(tcp!), 'http'),
      listenerAt(udpPort, 'udp'),
      { ...listenerAt(portOf(ofPrivate!), 'http'), entrance: { addresses: ['10.9.0.0/24'] } },
    ],
  });
  async function lacking(): Promise<string> {
    await proxy.take({ type: 'query', id: 1, query: { of: 'site-ports' } });
    const { reply } = proxy.told.findLast((one) => one.type === 'reply') ?? {};
    return (reply as { lacking: string[] } | undefined)?.lacking.join() ?? '';
  }
  t.is(await until(async () => (await lacking()) || false), `${portOf(tcp!)}/TCP,${udpPort}/UDP`);
  tcp!.close();
  await until(async () => (await lacking()) === `${udpPort}/UDP`);
});
