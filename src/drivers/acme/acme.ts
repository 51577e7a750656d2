/**
 * The driver for ACME certificate authorities, built on acme-client. The library is loaded on the first request for a
 * certificate.
 * Owns: its own limits. It never retries; the caller does, within cluster-wide limits.
 * Read next: requests.ts (how the library reaches an authority).
 */
import type { Authorization, Client, Order } from 'acme-client';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { Acme, AcmeAccount, AcmeProgress, AcmeSettings } from '#src/base/ports/acme.ts';
import type { Http } from '#src/base/ports/http.ts';
import { acmeCertificateId, createRenewalInfoReader } from './renewal.ts';
import {
  acmeHttpAdapter,
  acmeProblemDetail,
  acmeTrustOptions,
  type AcmeTrustScope,
  createAcmeTrustScope,
  lastAcmeRetryAfterMs,
} from './requests.ts';

const CHALLENGE = 'http-01';

export function createAcme(http: Http): Acme {
  return {
    async open(settings) {
      const library = await import('./library.ts');
      library.axios.defaults.adapter = acmeHttpAdapter;
      const { directory, accountKeyPem, authorityPem, externalAccount } = settings;
      const client = new library.Client({
        directoryUrl: directory,
        accountKey: accountKeyPem,
        ...(externalAccount === undefined
          ? {}
          : { externalAccountBinding: { kid: externalAccount.id, hmacKey: externalAccount.key } }),
      });
      const way = createAcmeTrustScope(http, authorityPem);
      await withFaults(way, () => enter(client, settings));
      const account = accountWith(client, way, async (names, keyPem) => {
        const [, request] = await library.crypto.createCsr({ altNames: [...names] }, keyPem);
        return request;
      });
      return { ...account, renewal: createRenewalInfoReader(http, directory, acmeTrustOptions(authorityPem)) };
    },
  };
}

/** An existing account is only looked up: some authorities refuse a repeated registration. */
async function enter(client: Client, { email }: AcmeSettings): Promise<void> {
  const contact = email === undefined ? {} : { contact: [`mailto:${email}`] };
  try {
    await client.createAccount({ onlyReturnExisting: true });
  } catch (error) {
    if (isKontikiError(error, 'ACME_UNREACHABLE')) throw error;
    await client.createAccount({ termsOfServiceAgreed: true, ...contact });
    return;
  }
  if (email !== undefined) await client.updateAccount(contact);
}

function accountWith(
  client: Client,
  way: AcmeTrustScope,
  requestFor: (names: readonly string[], keyPem: string) => Promise<Buffer | string>,
): AcmeAccount {
  const orderAt = (url: string): Promise<Order> => client.getOrder({ url } as Order);
  return {
    order: (names, replacedPem) =>
      withFaults(way, async () => {
        const identifiers = names.map((value) => ({ type: 'dns', value }));
        const replaces = replacedPem === undefined ? undefined : acmeCertificateId(replacedPem);
        const order = await client
          .createOrder({ identifiers, ...(replaces && { replaces }) })
          .catch((error: unknown) => {
            // Another order may already have replaced the certificate. That must not block the renewal, so the order is
            // repeated without `replaces`.
            if (replaces === undefined || isKontikiError(error)) throw error;
            return client.createOrder({ identifiers });
          });
        const open = (await client.getAuthorizations(order)).filter(({ status }) => status === 'pending');
        const challenges = await Promise.all(
          open.map(async (authorization) => {
            const challenge = challengeOf(authorization);
            const text = await client.getChallengeKeyAuthorization(challenge);
            return { host: authorization.identifier.value, token: challenge.token, text };
          }),
        );
        return { url: order.url, challenges };
      }),
    validate: (url) =>
      withFaults(way, async () => {
        for (const authorization of await client.getAuthorizations(await orderAt(url))) {
          const challenge = challengeOf(authorization);
          if (authorization.status === 'pending' && challenge.status === 'pending')
            await client.completeChallenge(challenge);
        }
      }),
    poll: (url) =>
      withFaults(way, async (): Promise<AcmeProgress> => {
        const order = await orderAt(url);
        const againMs = lastAcmeRetryAfterMs();
        if (order.status !== 'invalid')
          return { status: order.status, problems: [], ...(againMs === undefined ? {} : { againMs }) };
        const problems = (await client.getAuthorizations(order)).flatMap(({ identifier, challenges }) =>
          challenges.flatMap(({ error }) =>
            error === undefined ? [] : [{ host: identifier.value, message: acmeProblemDetail(error) }],
          ),
        );
        return { status: order.status, problems };
      }),
    finalize: (url, { names, keyPem }) =>
      withFaults(way, async () => {
        await client.finalizeOrder(await orderAt(url), await requestFor(names, keyPem));
      }),
    download: (url) => withFaults(way, async () => await client.getCertificate(await orderAt(url))),
  };
}

function challengeOf({ challenges, identifier }: Authorization): Authorization['challenges'][number] {
  const found = challenges.find(({ type }) => type === CHALLENGE);
  if (found !== undefined) return found;
  throw new KontikiError('ACME_REFUSED', `the authority does not check ${identifier.value} over HTTP`, 'never');
}

/**
 * Runs a library call and converts its errors to KontikiErrors. A response that the library cannot continue with counts as a
 * rejection by the authority.
 */
async function withFaults<T>(way: AcmeTrustScope, work: () => Promise<T>): Promise<T> {
  try {
    return await way(work);
  } catch (error) {
    throw isKontikiError(error) ? error : new KontikiError('ACME_REFUSED', errorMessageOf(error), 'never', error);
  }
}
