/**
 * Tests of links between clusters over the real transport: certificates, a cluster that cannot be dialed, leader
 * changes, and removed clusters.
 */
import test, { type ExecutionContext } from 'ava';

import { createClock } from '#src/drivers/clock.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createRandom } from '#src/drivers/random.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { connectClusters, type InterClusterLinks } from '#src/federation/links/connect.ts';
import {
  createFederationLinkCa,
  type FederationLinkCredentials,
  issueFederationLinkCredentials,
} from '#src/federation/links/credentials.ts';
import { FEDERATION_SNI_SUFFIX, formatFederationSniName, parseFederationSniName } from '#src/federation/links/names.ts';
import { forwardLinkOverStream, linkFromStream } from '#src/federation/links/relay.ts';
import type { PeerClusters } from '#src/federation/own-records.ts';
import type { LinkKind, TransportLink } from '#src/base/ports/transport.ts';
import { openLoopbackStream } from '#src/consensus/wire/wire.ts';
import { eventually } from '#test/support/lab.ts';
import { memoryLog } from '#test/support/memory-log.ts';

const FEDERATION = '3f2a91c4-0000-4000-8000-000000000001';
const KEY = 'ab'.repeat(32);
const crypto = createCrypto();
const transport = createTransport();
const clock = createClock();

interface Side {
  name: string;
  certificatePem: string;
  credentials: FederationLinkCredentials;
  others: PeerClusters;
  links: InterClusterLinks | undefined;
  removed: string[];
}

async function side(name: string): Promise<Side> {
  const authority = await createFederationLinkCa(crypto, KEY);
  const credentials = await issueFederationLinkCredentials(crypto, KEY, authority);
  return { name, certificatePem: authority.certificatePem, credentials, others: {}, links: undefined, removed: [] };
}

async function open(t: ExecutionContext, of: Side, term: number): Promise<InterClusterLinks> {
  const links = await connectClusters({
    ports: { clock, random: createRandom(), log: memoryLog(), transport },
    membership: { federationId: FEDERATION, federationName: 'world', cluster: of.name, member: of.name },
    term,
    credentials: of.credentials,
    release: 'test',
    others: () => of.others,
    onRemoved: (why) => void of.removed.push(why),
  });
  t.teardown(() => links.close());
  of.links = links;
  return links;
}

/** Listens on a node's port. `via` forwards the incoming links. */
async function listen(
  t: ExecutionContext,
  of: Side,
  via = (link: TransportLink, pass: (link: TransportLink) => void): void => pass(link),
): Promise<string> {
  const listener = await transport.listen({
    host: '127.0.0.1',
    port: 0,
    frameBytesMax: 1 << 23,
    accept: (link) => link.close('a test'),
    identity: { ...of.credentials, authorityPem: of.certificatePem },
    sharedPortServers: {
      suffix: FEDERATION_SNI_SUFFIX,
      identityFor: (serverName) => {
        const other = of.others[parseFederationSniName(serverName)?.member ?? ''];
        return Promise.resolve(other && { ...of.credentials, authorityPem: other.certificatePem });
      },
      accept: (link: TransportLink, kind: LinkKind, serverName: string) =>
        via(link, (passed) => of.links?.take(passed, kind, parseFederationSniName(serverName)!)),
    },
  });
  t.teardown(() => listener.close());
  return `127.0.0.1:${listener.port}`;
}

function introduce(one: Side, other: Side, address?: string): void {
  const { name: cluster, certificatePem } = other;
  one.others[cluster] = { cluster, certificatePem, addresses: address === undefined ? [] : [address] };
}

const echo = (links: InterClusterLinks, as: string): void => {
  links.peers.onRequest('echo', (from, payload) => Promise.resolve(`${as} heard ${String(payload)} of ${from}`));
  links.peers.onStream('echo', async (_from, _header, stream) => {
    void (async () => {
      for (let chunk = await stream.read(); chunk !== undefined; chunk = await stream.read()) await stream.write(chunk);
      stream.end();
    })();
  });
};
const ask = (from: InterClusterLinks, to: string): Promise<unknown> =>
  eventually(`an answer of ${to}`, 60_000, () =>
    from.peers.request(to, 'echo', 'a word', { timeoutMs: 10_000 }).catch(() => undefined),
  );

test('parseFederationSniName recovers the dialing member from a link name, and rejects other names', (t) => {
  for (const name of [
    { member: 'a', federationId: FEDERATION },
    { member: 'b-1.2', federationId: FEDERATION, back: 7 },
  ])
    t.deepEqual(parseFederationSniName(formatFederationSniName(name)), name);
  for (const text of [
    '',
    'a',
    `a.b.c${FEDERATION_SNI_SUFFIX}`,
    `A.${FEDERATION}${FEDERATION_SNI_SUFFIX}`,
    `back-x.a.${FEDERATION}${FEDERATION_SNI_SUFFIX}`,
  ])
    t.is(parseFederationSniName(text), undefined, text);
});

test("a cluster that cannot be dialed still receives requests and streams, and its new leader's link replaces the old one", async (t) => {
  const a = await side('amsterdam');
  const b = await side('berlin');
  introduce(b, a, await listen(t, a));
  introduce(a, b);
  const near = await open(t, a, 1);
  const far = await open(t, b, 1);
  echo(near, 'amsterdam');
  echo(far, 'old berlin');
  t.is(await ask(far, 'amsterdam'), 'amsterdam heard a word of berlin');
  t.is(await ask(near, 'berlin'), 'old berlin heard a word of amsterdam');
  const stream = await near.peers.openStream('berlin', 'echo', null);
  await stream.write(new Uint8Array([1, 2, 3]));
  t.deepEqual([...((await stream.read()) ?? [])], [1, 2, 3]);
  stream.end();

  const next = await open(t, b, 2);
  echo(next, 'new berlin');
  await ask(next, 'amsterdam');
  t.is(await ask(near, 'berlin'), 'new berlin heard a word of amsterdam');
  await t.throwsAsync(far.peers.request('amsterdam', 'echo', 'late', { timeoutMs: 5000 }));
});

test('a federation link is relayed through a node that is not the leader, and a removed cluster is notified of its removal', async (t) => {
  const a = await side('amsterdam');
  const b = await side('berlin');
  const address = await listen(t, a, (link, pass) => {
    const arrived = (_header: unknown, stream: Parameters<typeof linkFromStream>[0]): Promise<void> => {
      pass(linkFromStream(stream, 'somewhere:1'));
      return Promise.resolve();
    };
    void openLoopbackStream(clock, arrived, null).then((stream) => forwardLinkOverStream(link, stream));
  });
  introduce(b, a, address);
  introduce(a, b);
  const near = await open(t, a, 1);
  const far = await open(t, b, 1);
  echo(near, 'amsterdam');
  t.is(await ask(far, 'amsterdam'), 'amsterdam heard a word of berlin');
  a.others['berlin']!.isRemoved = true;
  near.peers.setAddress('berlin', undefined);
  await far.close();
  await open(t, b, 2);
  t.regex(
    (await eventually('the news', 60_000, () => Promise.resolve(b.removed[0]))) ?? '',
    /amsterdam says .* removed/,
  );
});

test('a federation link is rejected if its certificate is not the pinned one', async (t) => {
  const a = await side('amsterdam');
  const b = await side('berlin');
  const c = await side('cairo');
  const address = await listen(t, a);
  introduce(a, b);
  introduce(a, c);
  await open(t, a, 1);
  const identity = { ...c.credentials, authorityPem: a.certificatePem };
  const connect = (member: string): Promise<TransportLink> =>
    transport.connect({
      address,
      kind: 'peer',
      identity,
      frameBytesMax: 1000,
      timeoutMs: 20_000,
      serverName: formatFederationSniName({ member, federationId: FEDERATION }),
    });
  (await connect('cairo')).close('it may');
  await t.throwsAsync(async () => {
    const link = await connect('berlin');
    await new Promise((_resolve, reject) => link.onClose((reason) => reject(new Error(reason))));
  });
});
