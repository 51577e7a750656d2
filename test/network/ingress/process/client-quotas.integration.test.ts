/** Tests of the bounds on what one client address holds in the proxy. */
import { once } from 'node:events';
import { connect as connectHttp2, constants } from 'node:http2';
import { connect, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import type { IngressProxySettings } from '#src/network/ingress/messages.ts';
import { ClientQuotas } from '#src/network/ingress/process/client-quotas.ts';
import { HOST, pod, podHttp2, poolOf, proxyLab, routeOf, until } from '#test/support/ingress-proxy.ts';

const OTHER = '127.0.0.9';

async function limitedTo3(t: ExecutionContext, settings: IngressProxySettings = {}) {
  const proxy = await proxyLab(t, { connectionsPerClient: 3, ...settings });
  const port = await pod(t, (request, response) => request.url !== '/silent' && response.end());
  await proxy.use({ pools: { pods: poolOf([port]) }, routes: [routeOf('/', 'pods')] });

  /** Opens a connection and keeps it. Resolves with undefined if its request is not answered. */
  async function visit(localAddress = HOST, preface = ''): Promise<Socket | undefined> {
    const socket = connect({ host: HOST, port: proxy.http, localAddress }).on('error', () => undefined);
    t.teardown(() => void socket.destroy());
    socket.write(`${preface}GET / HTTP/1.1\r\nHost: x\r\n\r\n`);
    return await new Promise((resolve) =>
      socket.on('data', () => resolve(socket)).on('close', () => resolve(undefined)),
    );
  }

  async function servedOf5(preface?: (i: number) => string): Promise<Socket[]> {
    const served: (Socket | undefined)[] = [];
    for (let i = 0; i < 5; i += 1) served.push(await visit(HOST, preface?.(i)));
    return served.filter((one) => one !== undefined);
  }
  return { ...proxy, visit, servedOf5 };
}

test('an address gets no connections beyond its quota until it closes one, and other addresses are served', async (t) => {
  const { visit, servedOf5, logged } = await limitedTo3(t);
  const served = await servedOf5();
  t.is(served.length, 3);
  t.truthy(await visit(OTHER));
  t.is((await logged(/" 429 .*ingress\.connectionsPerClient/g, 2)).length, 2);
  served[0]?.destroy();
  t.truthy(await until(() => visit()));
});

test('listed balancers and agents have no quota', async (t) => {
  t.is((await (await limitedTo3(t, { forwardedFrom: [`${HOST}/32`] })).servedOf5()).length, 5);
  const behindAgent = await limitedTo3(t);
  await behindAgent.take({ type: 'agents', addresses: [HOST] });
  t.is((await behindAgent.servedOf5()).length, 5);
});

test('behind a balancer with the PROXY protocol, each client has its own quota', async (t) => {
  const { servedOf5 } = await limitedTo3(t, { proxyProtocolFrom: [`${HOST}/32`] });
  t.is((await servedOf5((i) => `PROXY TCP4 192.0.2.${i + 10} 192.0.2.1 5000 80\r\n`)).length, 5);
  t.is((await servedOf5(() => 'PROXY TCP4 192.0.2.2 192.0.2.1 5000 80\r\n')).length, 3);
});

test('HTTP/2 requests count against the quota, and all of it is free again when the client has left', async (t) => {
  const { http, servedOf5, skipTime } = await limitedTo3(t);
  const session = connectHttp2(`http://${HOST}:${http}`);
  for (let i = 0; i < 2; i += 1) session.request({ ':path': '/silent' }).on('error', () => undefined);
  t.like((await once(session.request(), 'response'))[0], { ':status': 429 });
  const upload = session.request({ ':method': 'POST' }).on('error', () => undefined);
  await until(() => upload.closed);
  t.is(upload.rstCode, constants.NGHTTP2_REFUSED_STREAM);
  session.destroy();
  await until(() => skipTime(0) === 0);
  t.is((await servedOf5()).length, 3);
});

test('responses for an address that holds more than 256 MiB are cut until it is within that', async (t) => {
  const body = Buffer.alloc(300_000);
  const { port } = await podHttp2(t, (stream) => {
    stream.respond();
    stream.write(body);
  });
  const proxy = await proxyLab(t);
  await proxy.use({ pools: { pods: poolOf([port], { protocol: 'h2c' }) }, routes: [routeOf('/', 'pods')] });
  // Each of these responses may fill a window of 1 MiB and the queues, so 204 of them fit.
  for (let i = 0; i < 3; i += 1) {
    const session = connectHttp2(`http://${HOST}:${proxy.http}`, { settings: { initialWindowSize: 0 } });
    t.teardown(() => session.destroy());
    for (let j = 0; j < 70; j += 1) session.request().on('error', () => undefined);
  }
  t.is((await proxy.logged(/cut: more than 256 MiB wait for this address/g, 6)).length, 6);
});

test('all IPv6 addresses of one /64 share a quota', (t) => {
  const quotas = new ClientQuotas();
  quotas.configure([], 1);
  const addresses = ['2001:db8::1', '2001:db8::5:6:7:8', '2001:db8:0:1::1', '2001:db8:0:1:a:b:c:d', '::1'];
  t.deepEqual(
    addresses.map((address) => quotas.enter(address)),
    [true, false, true, false, true],
  );
});
