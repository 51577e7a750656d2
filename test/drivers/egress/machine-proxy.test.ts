/** Tests which destinations go through the machine's proxy. No connection is made. */
import test from 'ava';
import { hostHttpProxyFor } from '#src/drivers/egress/machine-proxy.ts';

const proxyOf = (host: string, env: NodeJS.ProcessEnv, isPlainHttp = false): string | undefined =>
  hostHttpProxyFor({ host, port: 443, isPlainHttp }, env)?.url.href;
const HTTPS_PROXY = 'http://proxy.test:3128/';

test('proxy variables are read in upper and lower case, and the lower-case variable takes precedence', (t) => {
  t.is(proxyOf('a.test', { HTTPS_PROXY }), HTTPS_PROXY);
  t.is(proxyOf('a.test', { HTTPS_PROXY, https_proxy: 'lower.test:8080' }), 'http://lower.test:8080/');
  t.is(proxyOf('a.test', { HTTPS_PROXY, https_proxy: '' }), HTTPS_PROXY);
  t.is(proxyOf('a.test', { HTTPS_PROXY }, true), undefined);
  for (const name of ['HTTP_PROXY', 'http_proxy']) {
    t.is(proxyOf('a.test', { [name]: HTTPS_PROXY }, true), HTTPS_PROXY);
    t.is(proxyOf('a.test', { [name]: HTTPS_PROXY }), undefined);
  }
  for (const name of ['NO_PROXY', 'no_proxy']) {
    const env = { HTTPS_PROXY, [name]: 'Corp.test, 203.0.113.0/24 b.test:8443' };
    for (const host of ['corp.test', 's3.CORP.test.', '203.0.113.9']) t.is(proxyOf(host, env), undefined, host);
    for (const host of ['notcorp.test', 'b.test', '198.51.100.9']) t.is(proxyOf(host, env), HTTPS_PROXY, host);
  }
});

test("loopback, private addresses and the cluster's names never go through the proxy", (t) => {
  const addresses = ['127.0.0.9', '::1', '10.96.0.1', '172.20.0.3', '192.168.1.5', '100.64.0.1', 'fd00::5'];
  const names = ['localhost', 'a.localhost', 'web.shop.svc', 'web.shop.svc.cluster.local', 'a.b.svc.clusterset.local'];
  for (const host of [...addresses, ...names]) t.is(proxyOf(host, { HTTPS_PROXY }), undefined, host);
  for (const host of ['172.32.0.1', '2001:db8::1', 'svc.test']) t.is(proxyOf(host, { HTTPS_PROXY }), HTTPS_PROXY, host);
});

test('an invalid proxy URL causes an error that names the variable and hides the password', (t) => {
  const env = { https_proxy: 'ftp://bob:secret@proxy.test' };
  t.throws(() => proxyOf('a.test', env), {
    code: 'HTTP_PROXY_INVALID',
    message: /^https_proxy is 'ftp:\/\/…@proxy.test', and must be a URL such as/,
  });
  t.is(proxyOf('localhost', env), undefined, 'the cluster itself goes on');
});
