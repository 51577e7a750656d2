/** curl judges the cluster's visits: on generated sites behind the real proxy, both make the same requests, and end alike. */
import { execFile, spawnSync } from 'node:child_process';
import type { ServerResponse } from 'node:http';
import * as fc from 'fast-check';
import type { VisitResult } from '#src/network/ingress/visits/visits.ts';
import { HOST, pod, poolOf, proxyLab, routeOf } from '#test/support/ingress-proxy.ts';
import { needs } from '#test/support/needs.ts';

const HOSTS = ['shop.example', 'id.shop.example'];
const CURL_FLAWS: Record<number, string> = { 18: 'cut', 47: 'loop', 56: 'cut' };

const cookie = fc
  .tuple(
    fc.constantFrom(
      'a=1; Path=/',
      'a=2; Path=/',
      'b=x=y',
      'c="q"; Path=/en',
      'd=1; Domain=shop.example; Path=/',
      'e=1; Domain=other.example',
    ),
    fc.constantFrom('', '', '; HttpOnly; SameSite=Lax', '; Max-Age=0', '; Expires=Thu, 01 Jan 1970 00:00:01 GMT'),
  )
  .map((parts) => parts.join(''));
const hop = fc.record({
  status: fc.constantFrom(301, 302, 303, 307, 308),
  location: fc.constantFrom(
    '/',
    '/en/',
    'next',
    '../up',
    '?page=2',
    '/a%20b?c#part',
    Buffer.from('/übersicht').toString('latin1'),
    ...HOSTS.map((host) => `http://${host}/en/x`),
    `//${HOSTS[1]}/`,
  ),
  cookies: fc.array(cookie, { maxLength: 2 }),
});
const ENDS = {
  page: (response) => response.end('a page'),
  chunks: (response) => response.write('a ', () => response.end('page')),
  hints: (response) => response.writeEarlyHints({ link: '</a.css>; rel=preload' }, () => response.end('a page')),
  nothing: (response) => response.writeHead(204).end(),
  missing: (response) => response.writeHead(404).end(),
  error: (response) => response.writeHead(500).end(),
  nowhere: (response) => response.writeHead(302).end(),
  cut: (response) => response.writeHead(200, { 'content-length': 9 }).write('a', () => response.socket?.end()),
} satisfies Record<string, (response: ServerResponse) => unknown>;
const sites = fc.record({
  hops: fc.array(hop, { maxLength: 23, size: 'max' }),
  end: fc.constantFrom(...(Object.keys(ENDS) as (keyof typeof ENDS)[])),
});

function fetchWithCurl(port: number): Promise<{ status: number; flaw: string | undefined }> {
  const words = [
    '-sL',
    '--max-redirs',
    '20',
    '--noproxy',
    '*',
    '--connect-to',
    `::${HOST}:${port}`,
    '-b',
    '',
    '-m',
    '60',
  ];
  return new Promise((resolve) => {
    execFile('curl', [...words, '-o', '/dev/null', '-w', '%{http_code}', `http://${HOSTS[0]}/`], (error, stdout) =>
      resolve({
        status: Number(stdout),
        flaw: error === null ? undefined : (CURL_FLAWS[Number(error.code)] ?? error.message),
      }),
    );
  });
}

needs('curl', spawnSync('curl', ['--version']).status === 0)(
  'a visit and curl end alike on 80 generated sites',
  async (t) => {
    const all = await fc.sample(sites, { seed: 1, numRuns: 80 });
    let site = all[0]!;
    const seen: string[] = [];
    const port = await pod(t, ({ url = '', headers }, response) => {
      const next = site.hops[seen.length];
      seen.push(`${headers.host}${url.toLowerCase()} ${headers.cookie?.split('; ').toSorted().join() ?? ''}`);
      if (next === undefined) ENDS[site.end](response);
      else response.writeHead(next.status, { location: next.location, 'set-cookie': next.cookies }).end();
    });
    const lab = await proxyLab(t);
    await lab.use({
      routes: HOSTS.map((host) => routeOf('/', 'web', { host })),
      pools: { web: poolOf([port]) },
      certificates: [],
    });
    const flaws = new Set<string | undefined>();
    for (site of all) {
      const ofCurl = { ...(await fetchWithCurl(lab.http)), requests: seen.splice(0) };
      await lab.take({
        type: 'query',
        id: 1,
        query: { of: 'visit', order: { namespace: 'default', url: `http://${HOSTS[0]}/` } },
      });
      const { status, flaw } = lab.told.findLast((message) => message.type === 'reply')!.reply as VisitResult;
      t.deepEqual(ofCurl, { status, flaw, requests: seen.splice(0) }, JSON.stringify(site));
      flaws.add(flaw);
    }
    t.is(flaws.size, 3, 'whole pages, cut ones and loops have all been tried');
  },
);
