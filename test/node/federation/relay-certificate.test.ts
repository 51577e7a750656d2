/** Tests that the certificate of a relay, which may be taken over, opens no link between clusters. */
import test from 'ava';
import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { createFederationLinkCa, issueFederationLinkCredentials } from '#src/federation/links/credentials.ts';
import { formatFederationSniName, RELAY_CERTIFICATE_REFUSAL, RELAY_COMMON_NAME } from '#src/federation/links/names.ts';
import { InterClusterTransport } from '#src/federation/links/transport.ts';
import { NodeFederation } from '#src/node/federation/federation.ts';

const federationId = '3f2a91c4-0000-4000-8000-000000000001';
const KEY = 'ab'.repeat(32);
const LINK = { kind: 'peer', frameBytesMax: 1000, timeoutMs: 30_000 } as const;

test("a link between clusters is refused if either end has a relay's certificate", async (t) => {
  const crypto = createCrypto();
  const transport = createTransport();
  const authority = await createFederationLinkCa(crypto, KEY);
  const authorityPem = authority.certificatePem;
  const credentials = await issueFederationLinkCredentials(crypto, KEY, authority);
  const ofRelay = {
    ...(await issueFederationLinkCredentials(crypto, KEY, authority, RELAY_COMMON_NAME)),
    authorityPem,
  };
  const listener = await transport.listen({
    ...LINK,
    host: '127.0.0.1',
    port: 0,
    identity: ofRelay,
    accept: (link) => link.close('a test'),
    sharedPortServers: { ...new NodeFederation().sharedPortServers, identityFor: () => Promise.resolve(ofRelay) },
  });
  t.teardown(() => listener.close());
  const address = `127.0.0.1:${listener.port}`;

  const serverName = formatFederationSniName({ member: 'berlin', federationId });
  const link = await transport.connect({ ...LINK, address, serverName, identity: ofRelay });
  t.regex(await new Promise<string>((resolve) => link.onClose(resolve)), new RegExp(RELAY_CERTIFICATE_REFUSAL));

  const dialer = new InterClusterTransport({
    transport,
    clock: createClock(),
    self: 'amsterdam',
    federationId,
    credentials,
    other: (cluster) => ({ cluster, certificatePem: authorityPem, addresses: [address] }),
    askBack: () => Promise.resolve(),
  });
  await t.throwsAsync(dialer.connect({ ...LINK, address, identity: ofRelay, expectedCommonName: 'berlin' }), {
    message: new RegExp(RELAY_CERTIFICATE_REFUSAL),
  });
});
