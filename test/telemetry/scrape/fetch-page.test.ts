/** Tests of scraping pages behind TLS and credentials, from a server in this process. */
import { createServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import test from 'ava';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createMetricsPageFetcher } from '#src/telemetry/scrape/fetch-page.ts';
import { SCRAPE_LIMITS, type ScrapeCredentials } from '#src/telemetry/scrape/target.ts';

test('a scrape sends credentials only to a server with a verified name, unless verification is off, and presents its client certificate', async (t) => {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'pods', validityDays: 1 });
  const issue = async (usage: 'server' | 'client') => {
    const { publicKeyPem, privateKeyPem: key } = await crypto.generateKeyPair();
    const names = usage === 'server' ? { dnsNames: ['web.shop.svc'] } : {};
    const about = { publicKeyPem, commonName: usage, ...names, usages: [usage], validityDays: 1 };
    return { cert: await crypto.issueCertificate(authority, about), key };
  };
  const ca = authority.certificatePem;
  const asked: string[] = [];
  const server = createServer({ ...(await issue('server')), ca, requestCert: true, rejectUnauthorized: false });
  server.on('request', (request, response) => {
    const { authorized } = request.socket as unknown as { authorized: boolean };
    asked.push(`${request.headers.authorization ?? 'nobody'}, ${authorized ? 'known' : 'unknown'}`);
    response.end('up 1\n');
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const fetcher = createMetricsPageFetcher();
  t.teardown(() => {
    fetcher.close();
    server.close();
  });
  const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}/metrics`;
  const fetch = async (access?: ScrapeCredentials, serverName = 'web.shop.svc'): Promise<string> => {
    const target = { url, serverName, timeoutMs: 5000, limits: SCRAPE_LIMITS, ...(access && { access }) };
    return (await fetcher.fetch(target)).text;
  };
  const authorization = 'Bearer geheim';
  t.is(await fetch(), 'up 1\n');
  t.is(await fetch({ authorization, ca, ...(await issue('client')), isVerified: true }), 'up 1\n');
  t.is(await fetch({ authorization, isVerified: false }), 'up 1\n');
  t.deepEqual(asked, ['nobody, unknown', 'Bearer geheim, known', 'Bearer geheim, unknown']);
  await t.throwsAsync(async () => await fetch({ authorization, isVerified: true }), undefined, 'another authority');
  await t.throwsAsync(
    async () => await fetch({ authorization, ca, isVerified: true }, 'other.svc'),
    undefined,
    'a name',
  );
  const broken = await t.throwsAsync(
    async () => await fetch({ authorization, ca, cert: 'geheim', key: 'geheim', isVerified: true }),
  );
  t.false(broken?.message.includes('geheim'));
  t.is(asked.length, 3);
});
