/** The defaults, protections and entrances of an IngressClass, through the real proxy. */
import { once } from 'node:events';
import { type IncomingMessage, request } from 'node:http';
import { request as requestSecurely } from 'node:https';
import { text } from 'node:stream/consumers';
import test, { type ExecutionContext } from 'ava';
import type { Ingress, IngressClass } from '#src/api/objects/networking.ts';
import { emptyKeyedRoutingTable, flattenRoutingTable } from '#src/network/ingress/parts.ts';
import { IngressRouteIndex } from '#src/network/ingress/sites.ts';
import { SITE_CLIENTS, SITE_SECRETS, STRANGER, VISITOR } from '#test/support/annotated-site.ts';
import { freePort } from '#test/support/free-port.ts';
import { factsOf, service } from '#test/support/gateways.ts';
import { agentBefore } from '#test/support/ingress-agent.ts';
import { ingressAt, ingressClass } from '#test/support/ingress-objects.ts';
import { certificate, HOST, pod, proxyLab } from '#test/support/ingress-proxy.ts';

/** A second address of the proxy. */
const LISTED = '127.0.0.3';
const INTERNAL = { className: 'internal' };

interface Asked {
  at?: string;
  port?: number;
  from?: string;
  headers?: Record<string, string>;
  body?: string;
  tls?: object;
}

async function lab(t: ExecutionContext) {
  const proxy = await proxyLab(t, { addresses: [LISTED] });
  const named = async (name: string) =>
    service(name, {
      pods: [
        await pod(t, ({ headers }, response) =>
          response.end(`${name}${headers.authorization === undefined ? '' : ' with password'}`),
        ),
      ],
    });
  const secrets = {
    'admin/users': SITE_SECRETS['users'] ?? {},
    'web/users': { auth: 'bob:{PLAIN}mine' },
    'admin/ca': SITE_SECRETS['ca'] ?? {},
    'web/ca': SITE_SECRETS['ca'] ?? {},
  };
  const facts = factsOf({ services: [await named('app'), await named('other')], secrets });
  const fallback = await certificate('fallback', '');
  return {
    proxy,
    /** Returns the messages of the Events. */
    serve: async (classes: IngressClass[], ...ingresses: Ingress[]): Promise<string[]> => {
      const held = emptyKeyedRoutingTable();
      const sites = new IngressRouteIndex({ ...facts, classes: () => classes }, (kind, key, part) => {
        const parts: Map<string, typeof part> = held[kind];
        if (part === undefined) parts.delete(key);
        else parts.set(key, part);
      });
      for (const one of ingresses) sites.put(one);
      const reports = [...sites.settle().values()];
      await proxy.use({ ...flattenRoutingTable(held), certificates: [fallback] });
      return reports.flatMap((report) => report?.problems.map(({ message }) => message) ?? []);
    },
    /** Returns what the Pod said, or else the status and a redirect's target. */
    ask: async (url: string, { at = HOST, port, from = VISITOR, headers, body, tls }: Asked = {}): Promise<string> => {
      const { host, pathname: path } = new URL(`http://${url}`);
      const options = {
        host: at,
        path,
        localAddress: from,
        agent: false,
        method: body ? 'POST' : 'GET',
        headers: { host, ...headers },
      };
      const sent = tls
        ? requestSecurely({
            ...options,
            ...tls,
            port: port ?? proxy.https,
            servername: host,
            rejectUnauthorized: false,
          })
        : request({ ...options, port: port ?? proxy.http });
      const [response] = (await once(sent.end(body), 'response')) as [IncomingMessage];
      const said = await text(response);
      return response.statusCode === 200 ? said : `${response.statusCode} ${response.headers.location ?? ''}`.trim();
    },
  };
}

test("a class's annotations are defaults, which an Ingress's own replace", async (t) => {
  const { serve, ask, proxy } = await lab(t);
  const classes = [
    ingressClass('kontiki', { 'proxy-body-size': '2', 'force-ssl-redirect': 'true', 'cors-max-age': '5' }),
  ];
  const own = ingressAt('b', 'b.example/', { 'proxy-body-size': '3', 'force-ssl-redirect': 'false' });
  t.deepEqual(await serve(classes, ingressAt('a', 'a.example/'), own), []);
  t.is(await ask('a.example/'), `308 https://a.example:${proxy.https}/`);
  t.deepEqual(
    [await ask('a.example/', { tls: {}, body: 'abc' }), await ask('b.example/', { body: 'abc' })],
    ['413', 'app'],
  );
});

test("a class's address list and password hold in addition to the Ingress's, whatever that says", async (t) => {
  const { serve, ask } = await lab(t);
  const lifting = {
    'allowlist-source-range': '0.0.0.0/0',
    satisfy: 'any',
    'auth-type': 'basic',
    'auth-secret': 'users',
  };
  const narrow = ingressAt('b', 'b.example/', { 'allowlist-source-range': STRANGER }, INTERNAL);
  await serve(
    [ingressClass('internal', { 'allowlist-source-range': VISITOR })],
    ingressAt('a', 'a.example/', lifting, INTERNAL),
    narrow,
  );
  t.deepEqual([await ask('a.example/'), await ask('a.example/', { from: STRANGER })], ['app', '403']);
  t.deepEqual([await ask('b.example/'), await ask('b.example/', { from: STRANGER })], ['403', '403']);

  await serve(
    [ingressClass('internal', { 'auth-type': 'basic', 'auth-secret': 'admin/users' })],
    ingressAt('a', 'a.example/', lifting, INTERNAL),
  );
  const as = (login: string): Promise<string> =>
    ask('a.example/', { headers: { authorization: `Basic ${btoa(login)}` } });
  t.deepEqual([await as('bob:mine'), await as('ann:secret')], ['401', 'app']);
});

test("a class's rate limit holds beside a higher one of the Ingress", async (t) => {
  const { serve, ask } = await lab(t);
  await serve(
    [ingressClass('kontiki', { 'limit-rpm': '1', 'limit-burst-multiplier': '1' })],
    ingressAt('a', 'a.example/', { 'limit-rpm': '1000' }),
  );
  t.deepEqual(await Array.fromAsync({ length: 3 }, () => ask('a.example/')), ['app', 'app', '503']);
});

test("a class's demand for certificates cannot be switched off, and another CA closes the Ingress", async (t) => {
  const { serve, ask } = await lab(t);
  const off = ingressAt('a', 'a.example/', { 'auth-tls-secret': 'ca', 'auth-tls-verify-client': 'off' });
  await serve(
    [ingressClass('kontiki', { 'auth-tls-secret': 'admin/ca' })],
    off,
    ingressAt('b', 'b.example/', { 'auth-tls-secret': 'ca' }),
  );
  const trusted = { tls: SITE_CLIENTS.trusted };
  t.deepEqual(
    [await ask('a.example/', { tls: {} }), await ask('a.example/', trusted), await ask('b.example/', trusted)],
    ['400', 'app', '503'],
  );
});

test("a class's Secret must name its namespace, so that no tenant supplies it", async (t) => {
  const { serve, ask } = await lab(t);
  const messages = await serve(
    [ingressClass('kontiki', { 'auth-type': 'basic', 'auth-secret': 'users' })],
    ingressAt('a', 'a.example/'),
  );
  t.regex(
    messages.join(),
    /^IngressClass kontiki: annotation \S+auth-secret: "users" is not a Secret that exists at NAMESPACE\/NAME$/,
  );
  t.is(await ask('a.example/'), '503');
});

test('a class that is tied to an address answers only there, and a site can be in a public class beside it', async (t) => {
  const { serve, ask } = await lab(t);
  const messages = await serve(
    [ingressClass('internal', { 'kontiki/listen-addresses': HOST })],
    ingressAt('a', 'a.example/'),
    ingressAt('b', 'a.example/', {}, { ...INTERNAL, service: 'other' }),
    ingressAt('c', 'a.example/admin', {}, INTERNAL),
    ingressAt('d', 'd.example/', {}, INTERNAL),
  );
  t.deepEqual(messages, []);
  const askAll = (at: string) =>
    Promise.all(['a.example/', 'a.example/admin', 'd.example/'].map((url) => ask(url, { at })));
  t.deepEqual(await askAll(HOST), ['other', 'app', 'app']);
  t.deepEqual(await askAll(LISTED), ['app', '404', '404']);
});

test("through an agent, the address counts at which the visitor reached the agent, and not the server's", async (t) => {
  const { serve, ask, proxy } = await lab(t);
  const agent = await agentBefore(t, proxy, undefined, '127.0.0.4');
  const withAddress = async (address: string): Promise<string[]> => {
    await serve(
      [ingressClass('internal', { 'kontiki/listen-addresses': address })],
      ingressAt('a', 'a.example/', {}, INTERNAL),
    );
    return [await ask('a.example/'), await ask('a.example/', { at: '127.0.0.4', port: agent.http })];
  };
  t.deepEqual(await withAddress(HOST), ['app', '404']);
  t.deepEqual(await withAddress('127.0.0.4'), ['404', 'app']);
});

test('a class with ports answers only at those, and no other class does', async (t) => {
  const { serve, ask } = await lab(t);
  const [http, https] = await Promise.all([freePort(), freePort()]);
  const secure = ingressAt('b', 'b.example/', { 'force-ssl-redirect': 'true' }, INTERNAL);
  await serve(
    [ingressClass('internal', { 'kontiki/listen-ports': `${http},${https}` })],
    ingressAt('a', 'a.example/', {}, INTERNAL),
    secure,
    ingressAt('c', 'c.example/'),
  );
  t.deepEqual(
    [await ask('a.example/', { port: http }), await ask('a.example/'), await ask('a.example/', { tls: {} })],
    ['app', '404', '404'],
  );
  t.deepEqual(
    [await ask('b.example/', { port: http }), await ask('b.example/', { port: https, tls: {} })],
    [`308 https://b.example:${https}/`, 'app'],
  );
  t.deepEqual([await ask('c.example/'), await ask('c.example/', { port: http })], ['app', '404']);
});
