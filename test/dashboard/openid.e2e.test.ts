/** Browser tests of OpenID Connect single sign-on, against a test issuer on the loopback interface. */
import { visit } from './pages/fair.ts';
import { createHash, generateKeyPairSync, sign } from 'node:crypto';
import type { ExecutionContext } from 'ava';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { CHROMIUM, launchBrowser } from '#test/support/dashboard.ts';
import { needs } from '#test/support/needs.ts';
import { pageServer } from '#test/support/page-server.ts';

const CLIENT = 'kontiki';
const SECRET = 'a secret: 100%';

interface Grant {
  challenge: string;
  nonce: string;
  redirect: string;
}

/** Starts a test issuer whose login page has only a button and needs no password. */
async function issuer(t: ExecutionContext) {
  const crypto = createCrypto();
  const authority = await crypto.createAuthority({ commonName: 'issuer', validityDays: 1 });
  const tls = await crypto.generateKeyPair();
  const certificatePem = await crypto.issueCertificate(authority, {
    publicKeyPem: tls.publicKeyPem,
    commonName: 'login',
    ipAddresses: ['127.0.0.1'],
    usages: ['server'] as const,
    validityDays: 1,
  });
  const { publicKey, privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  const grants = new Map<string, Grant>();
  const state = { url: '', nonce: undefined as string | undefined, asked: new URLSearchParams() };
  const part = (value: object): string => Buffer.from(JSON.stringify(value)).toString('base64url');

  const idToken = (nonce: string): string => {
    const exp = Math.floor(Date.now() / 1000) + 300;
    const claims = { iss: state.url, aud: CLIENT, sub: 'jane', groups: ['dev'], exp, nonce: state.nonce ?? nonce };
    const text = `${part({ alg: 'RS256', kid: 'one' })}.${part(claims)}`;
    return `${text}.${sign('sha256', Buffer.from(text), privateKey).toString('base64url')}`;
  };

  /** RFC 7636 §4.6 (PKCE): the code is valid only with the verifier that matches its challenge. */
  function tokenFor(form: URLSearchParams, authorization = ''): [status: number, answer: object] {
    const code = form.get('code') ?? '';
    const grant = grants.get(code);
    grants.delete(code);
    const hash = createHash('sha256')
      .update(form.get('code_verifier') ?? '')
      .digest('base64url');
    const basic = Buffer.from(`${CLIENT}:${encodeURIComponent(SECRET)}`).toString('base64');
    if (authorization !== `Basic ${basic}`) return [401, { error: 'invalid_client' }];
    if (grant?.challenge !== hash || grant.redirect !== form.get('redirect_uri'))
      return [400, { error: 'invalid_grant' }];
    return [200, { id_token: idToken(grant.nonce), token_type: 'Bearer' }];
  }

  const server = await createHttp().serve({
    listen: [{ host: '127.0.0.1', port: 0 }],
    certificatePem,
    privateKeyPem: tls.privateKeyPem,
    clientAuthorityPem: authority.certificatePem,
    handle(request, response) {
      const { pathname, searchParams: query } = new URL(request.url, state.url);
      const json = (value: object, status = 200): void => {
        response.head(status, { 'content-type': 'application/json' });
        response.end(new TextEncoder().encode(JSON.stringify(value)));
      };
      if (pathname === '/.well-known/openid-configuration')
        json({
          issuer: state.url,
          jwks_uri: `${state.url}/keys`,
          token_endpoint: `${state.url}/token`,
          authorization_endpoint: `${state.url}/login?tenant=a`,
        });
      else if (pathname === '/keys')
        json({ keys: [{ ...publicKey.export({ format: 'jwk' }), kid: 'one', use: 'sig' }] });
      else if (pathname === '/token')
        void request.body({ bytesMax: 1e5, timeoutMs: 5_000 }).then((bytes) => {
          const [status, answer] = tokenFor(
            new URLSearchParams(new TextDecoder().decode(bytes)),
            request.headers['authorization'],
          );
          json(answer, status);
        });
      else if (pathname !== '/login') json({}, 404);
      else {
        state.asked = query;
        const code = `code-${grants.size}-${Date.now()}`;
        const redirect = query.get('redirect_uri') ?? '';
        grants.set(code, { challenge: query.get('code_challenge') ?? '', nonce: query.get('nonce') ?? '', redirect });
        const back = (answer: Record<string, string>): string =>
          `${redirect}?${new URLSearchParams({ ...answer, state: query.get('state') ?? '' }).toString().replaceAll('&', '&amp;')}`;
        const refused = { error: 'access_denied', error_description: '<b>not today</b>' };
        response.head(200, { 'content-type': 'text/html' });
        response.end(
          new TextEncoder().encode(`<a href="${back({ code })}">I am Jane</a> <a href="${back(refused)}">No</a>`),
        );
      }
    },
  });
  t.teardown(async () => await server.close(0));
  state.url = `https://127.0.0.1:${server.ports[0]}`;
  return { state, authorityPem: authority.certificatePem };
}

needs('chromium', CHROMIUM !== undefined)(
  'users sign in to the dashboard through an OpenID Connect issuer, and signing out applies to all nodes',
  async (t) => {
    t.timeout(120_000);
    const { state, authorityPem } = await issuer(t);
    const oidc = {
      issuerUrl: state.url,
      clientId: CLIENT,
      clientSecret: SECRET,
      usernameClaim: 'sub',
      usernamePrefix: 'corp:',
      groupsClaim: 'groups',
      groupsPrefix: 'corp:',
      requiredClaims: {},
      signingAlgorithms: ['RS256'] as const,
      authorityPem,
    };
    const server = await pageServer({ oidc });
    t.teardown(async () => await server.stop());
    const browser = await launchBrowser();
    t.teardown(async () => await browser.close());
    const context = await browser.newContext({ ignoreHTTPSErrors: true });
    const page = await context.newPage();
    const begin = async (): Promise<void> => {
      await visit(page, server.url);
      await page.getByRole('link', { name: `Sign in at ${new URL(state.url).host}` }).click();
      await page.getByRole('link', { name: 'I am Jane' }).waitFor();
    };

    await begin();
    t.is(state.asked.get('code_challenge_method'), 'S256');
    t.is(state.asked.get('tenant'), 'a', 'what the address of the issuer has of its own stays');
    const [cookie] = await context.cookies(server.url);
    t.like(cookie, { httpOnly: true, secure: true, sameSite: 'Lax' });
    await page.getByRole('link', { name: 'I am Jane' }).click();
    await page.getByText('corp:jane').waitFor();
    t.deepEqual(await context.cookies(server.url), [], 'nothing stays that browsers send by themselves');
    t.false(page.url().includes('login'));
    const token = await page.evaluate(() => sessionStorage.getItem('kontiki-session'));
    const status = async (): Promise<number | undefined> =>
      (
        await context.request.get(`${server.url}api/namespaces`, { headers: { authorization: `Bearer ${token}` } })
      ).status();
    t.is(await status(), 200);
    const { exp } = JSON.parse(Buffer.from(token?.split('.')[1] ?? '', 'base64url').toString()) as { exp: number };
    t.true(exp <= Date.now() / 1000 + 300, 'the session ends with the ID token');
    await page.getByRole('button', { name: 'Sign out' }).click();
    await page.getByText('Run this command to open').waitFor();
    t.is(await status(), 401, 'a copy of the token is worth nothing');

    await begin();
    await page.getByRole('link', { name: 'No' }).click();
    await page.getByText('access_denied: <b>not today</b>').waitFor();
    await page.getByRole('link', { name: 'Try again' }).click();
    await page.getByRole('link', { name: /^Sign in at/ }).waitFor();

    await begin();
    state.nonce = 'of another attempt';
    await page.getByRole('link', { name: 'I am Jane' }).click();
    await page.getByText('the ID token belongs to another attempt').waitFor();
    state.nonce = undefined;

    // A browser is sent to the callback URL of a login that it did not start.
    await begin();
    const address = (await page.getByRole('link', { name: 'I am Jane' }).getAttribute('href')) ?? '';
    await context.clearCookies();
    await visit(page, address);
    await page.getByText('this sign-in was not started in this browser').waitFor();
  },
);
