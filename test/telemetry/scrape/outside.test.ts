/** Tests of monitors' OAuth2 tokens and proxies, with servers in this process. */
import { createServer, request, type Server } from 'node:http';
import { connect, createServer as createSocketServer, type AddressInfo, type Socket } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { createMetricsPageFetcher } from '#src/telemetry/scrape/fetch-page.ts';
import { isLocalAddress } from '#src/drivers/trust.ts';
import { matchesNoProxyList } from '#src/drivers/egress/machine-proxy.ts';
import {
  SCRAPE_LIMITS,
  type OAuth2ClientCredentials,
  type ScrapeCredentials,
  type ScrapeProxy,
} from '#src/telemetry/scrape/target.ts';

async function listening(t: ExecutionContext, server: Server | ReturnType<typeof createSocketServer>): Promise<number> {
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  t.teardown(() => server.close());
  return (server.address() as AddressInfo).port;
}

/** Starts a Pod stand-in that requires the token `t1`, `t2` …, and the OAuth2 server that issues those tokens. */
async function shop(t: ExecutionContext, reads: 'header' | 'body' = 'header') {
  const asked: string[] = [];
  const state = { lifetime: 60, refused: '' };
  let count = 0;
  const tokens = createServer((question, answer) => {
    let body = '';
    question.on('data', (text: Buffer) => (body += text.toString()));
    question.on('end', () => {
      const isKnown =
        reads === 'header'
          ? question.headers.authorization === `Basic ${Buffer.from('ann:s%2Bcret').toString('base64')}`
          : body.includes('client_id=ann&client_secret=s%2Bcret');
      asked.push(body);
      if (!isKnown) answer.writeHead(401).end('{"error":"invalid_client","error_description":"s+cret is wrong"}');
      else
        answer.end(JSON.stringify({ access_token: `t${++count}`, token_type: 'bearer', expires_in: state.lifetime }));
    });
  });
  const pod = createServer((question, answer) => {
    const token = question.headers.authorization ?? '';
    if (!/^Bearer t\d+$/.test(token) || token === state.refused) answer.writeHead(401).end();
    else answer.end(`up 1 # ${token}\n`);
  });
  const tokenUrl = `http://127.0.0.1:${await listening(t, tokens)}/token`;
  const oauth2: OAuth2ClientCredentials = {
    tokenUrl,
    clientId: 'ann',
    clientSecret: 's+cret',
    scopes: ['metrics', 'read'],
    params: { audience: 'pods' },
    tls: { isVerified: true },
  };
  return { asked, state, oauth2, url: `http://127.0.0.1:${await listening(t, pod)}/metrics` };
}

const fetchWith = (
  fetcher: ReturnType<typeof createMetricsPageFetcher>,
  url: string,
  access: Partial<ScrapeCredentials>,
): Promise<string> =>
  fetcher
    .fetch({ url, timeoutMs: 5000, limits: SCRAPE_LIMITS, access: { isVerified: true, ...access } })
    .then(({ text }) => text.trim());

test('an OAuth2 scrape token is fetched once per lifetime, and again after the Pod rejects it', async (t) => {
  const { asked, oauth2, state, url } = await shop(t);
  let nowMs = 0;
  const fetcher = createMetricsPageFetcher({ nowMs: () => nowMs, isForbidden: () => false });
  t.teardown(() => fetcher.close());
  const fetch = (): Promise<string> => fetchWith(fetcher, url, { oauth2 });
  t.deepEqual(await Promise.all([fetch(), fetch()]), ['up 1 # Bearer t1', 'up 1 # Bearer t1']);
  nowMs = 49_000;
  t.is(await fetch(), 'up 1 # Bearer t1');
  t.deepEqual(asked, ['grant_type=client_credentials&scope=metrics+read&audience=pods']);
  nowMs = 50_000;
  t.deepEqual(await Promise.all([fetch(), fetch()]), ['up 1 # Bearer t2', 'up 1 # Bearer t2']);
  state.refused = 'Bearer t2';
  await t.throwsAsync(fetch, { message: 'it answered 401 Unauthorized' });
  t.is(await fetch(), 'up 1 # Bearer t3');
  const error = await t.throwsAsync(fetchWith(fetcher, url, { oauth2: { ...oauth2, clientSecret: 'other' } }));
  t.is(error?.message, 'the server of oauth2.tokenUrl gave no token: it answered 401 (invalid_client)');
});

test('an OAuth2 server that expects the client credentials in the body also works', async (t) => {
  const { oauth2, url } = await shop(t, 'body');
  const fetcher = createMetricsPageFetcher({ isForbidden: () => false });
  t.teardown(() => fetcher.close());
  t.is(await fetchWith(fetcher, url, { oauth2 }), 'up 1 # Bearer t1');
});

test('no field of a monitor can make the scraper connect to the node itself', async (t) => {
  const { asked, oauth2, url } = await shop(t);
  const fetcher = createMetricsPageFetcher();
  t.teardown(() => fetcher.close());
  const named = { ...oauth2, tokenUrl: oauth2.tokenUrl.replace('127.0.0.1', 'localhost') };
  const proxy: ScrapeProxy = { url: oauth2.tokenUrl, noProxy: '', connectHeaders: {}, isVerified: true };
  for (const access of [{ oauth2 }, { oauth2: named }, { oauth2: { ...oauth2, address: '127.0.0.1' } }, { proxy }])
    await t.throwsAsync(fetchWith(fetcher, url, access), { message: /the node itself/ });
  t.deepEqual(asked, []);
  for (const ip of ['127.1.2.3', '0.0.0.0', '169.254.1.1', '::1', '::ffff:127.0.0.1', 'fe80::1'])
    t.true(isLocalAddress(ip), ip);
  for (const ip of ['10.0.0.1', '192.0.2.1', 'fd00::1', '2001:db8::1']) t.false(isLocalAddress(ip), ip);
});

/** Builds an HTTP proxy that records its requests in `asked`. */
function httpProxy(asked: string[]): Server {
  const server = createServer((question, answer) => {
    const { 'proxy-authorization': login, host } = question.headers;
    asked.push(`${question.method} ${login} for ${host}`);
    request(question.url ?? '', { headers: { authorization: question.headers.authorization ?? '' } }, (found) =>
      found.pipe(answer),
    ).end();
  });
  server.on('connect', (question, socket: Socket) => {
    const { 'proxy-authorization': login, 'x-team': team } = question.headers;
    asked.push(`CONNECT ${login} of ${String(team)}`);
    const [host, port] = (question.url ?? '').split(':');
    const there = connect(Number(port), host, () => socket.write('HTTP/1.1 200 OK\r\n\r\n'));
    there.on('error', () => socket.end('HTTP/1.1 502 Bad Gateway\r\n\r\n'));
    socket.on('error', () => there.destroy());
    there.pipe(socket).pipe(there);
  });
  return server;
}

/** Builds a SOCKS 5 proxy that accepts the password `geheim`. */
function socksProxy(asked: string[]): ReturnType<typeof createSocketServer> {
  return createSocketServer((socket) => {
    const answers = [
      () => socket.write(Buffer.from([5, 2])),
      (data: Buffer) => socket.write(Buffer.from([1, data.toString().endsWith('geheim') ? 0 : 1])),
      (data: Buffer) => {
        asked.push(data.subarray(4, 8).join('.'));
        socket.removeAllListeners('data');
        const there = connect(data.readUInt16BE(8), '127.0.0.1', () =>
          socket.write(Buffer.from([5, 0, 0, 1, 0, 0, 0, 0, 0, 0])),
        );
        there.pipe(socket).pipe(there);
      },
    ];
    socket.on('data', (data: Buffer) => answers.shift()?.(data));
    socket.on('error', () => undefined);
  });
}

test("a scrape goes through an HTTP or SOCKS proxy, with the proxy's credentials", async (t) => {
  const { oauth2, url } = await shop(t);
  const fetcher = createMetricsPageFetcher({ isForbidden: () => false });
  t.teardown(() => fetcher.close());
  const asked: string[] = [];
  const http = await listening(t, httpProxy(asked));
  const socks = await listening(t, socksProxy(asked));
  const proxy: ScrapeProxy = {
    url: `http://bob:pass@127.0.0.1:${http}`,
    noProxy: '',
    isVerified: true,
    connectHeaders: { 'x-team': ['shop'] },
  };
  const login = `Basic ${Buffer.from('bob:pass').toString('base64')}`;
  t.is(await fetchWith(fetcher, url, { oauth2, proxy }), 'up 1 # Bearer t1');
  t.deepEqual(asked.splice(0), [`GET ${login} for ${new URL(url).host}`]);
  t.is(
    await fetchWith(fetcher, url, { oauth2, proxy: { ...proxy, noProxy: 'a.example, 127.0.0.0/8' } }),
    'up 1 # Bearer t1',
  );
  t.deepEqual(asked, []);
  // The Pod does not speak TLS, so the proxy gets a CONNECT and the error comes from the Pod.
  await t.throwsAsync(fetchWith(fetcher, url.replace('http:', 'https:'), { proxy }));
  t.deepEqual(asked.splice(0), [`CONNECT ${login} of shop`]);
  const bySocks = { ...proxy, url: `socks5://bob:geheim@127.0.0.1:${socks}` };
  t.is(await fetchWith(fetcher, url, { oauth2, proxy: bySocks }), 'up 1 # Bearer t1');
  t.deepEqual(asked, ['127.0.0.1']);
  const wrong = { ...proxy, url: `socks5://bob:other@127.0.0.1:${socks}` };
  const error = await t.throwsAsync(fetchWith(fetcher, url, { proxy: wrong }));
  t.is(error?.message, 'the proxy refuses the name or the password');
});

test('isNamed matches noProxy entries by CIDR, address with port, and domain suffix', (t) => {
  for (const [list, host, port, want] of [
    ['10.0.0.0/8', '10.1.2.3', 80, true],
    ['10.0.0.0/8', '11.1.2.3', 80, false],
    ['fd00::/8', 'fd12::1', 80, true],
    ['10.1.2.3:8080', '10.1.2.3', 80, false],
    ['10.1.2.3:8080', '10.1.2.3', 8080, true],
    ['example.com', 'a.example.com', 80, true],
    ['.example.com', 'example.com', 80, false],
    ['ample.com', 'example.com', 80, false],
    [' , *', 'example.com', 80, true],
    ['', 'example.com', 80, false],
  ] as const)
    t.is(matchesNoProxyList(list, { host, port }), want, `${list} names ${host}:${port}`);
});
