/** Tests of the setting `ingress.addresses` in the proxy. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { networkInterfaces } from 'node:os';
import test from 'ava';
import { freePort } from '#test/support/free-port.ts';
import { echo, listenerOf, pod, poolOf, proxyLab, routeOf, seen } from '#test/support/ingress-proxy.ts';

const LISTED = '127.0.0.7';
const hasIpv6 = Object.values(networkInterfaces()).some((all) => all?.some(({ address }) => address === '::1'));

test('Ingresses and shared Gateway ports answer at the listed addresses, and the ports of pooled Gateways do not', async (t) => {
  const addresses = hasIpv6 ? [LISTED, '::1'] : [LISTED];
  const proxy = await proxyLab(t, { addresses });
  const shared = listenerOf(await freePort());
  const pooled = listenerOf(21_987, 'pooled.example', { publicPort: 80 });
  await proxy.use({
    pools: { pods: poolOf([await pod(t, echo)]) },
    listeners: [shared, pooled],
    routes: [routeOf('/', 'pods'), routeOf('/', 'pods', { listener: shared.id })],
  });
  t.deepEqual(proxy.told[0], { type: 'addresses', open: addresses, problems: {} });
  for (const host of hasIpv6 ? [LISTED, '[::1]'] : [LISTED]) {
    for (const port of [proxy.http, shared.port]) {
      const { headers } = seen(await (await fetch(`http://${host}:${port}/`)).text());
      t.regex(headers['x-real-ip'] ?? '', host === LISTED ? /^127\./ : /^::1$/);
    }
    await t.throwsAsync(fetch(`http://${host}:${pooled.port}/`));
  }
  t.is((await fetch(`http://127.0.0.1:${pooled.port}/`)).status, 404);
});

test('a port that cannot be opened at a listed address is reported, and opened when it is free', async (t) => {
  const port = await freePort();
  const squatter = createServer().listen(port, LISTED);
  await once(squatter, 'listening');
  const proxy = await proxyLab(t, { addresses: [LISTED] });
  await proxy.use({ listeners: [listenerOf(port)] });
  const last = () => proxy.told.findLast(({ type }) => type === 'addresses');
  t.like(last(), { problems: { [LISTED]: `port ${port}: another program is using it` } });
  proxy.told.length = 0;
  squatter.close();
  await proxy.heard(({ type }) => type === 'addresses');
  t.deepEqual(last(), { type: 'addresses', open: [LISTED], problems: {} });
});
