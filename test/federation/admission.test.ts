/**
 * Tests of which clusters are admitted to a federation, and under which name. They run on one member in virtual time.
 */
import test from 'ava';

import {
  admitClusterToFederation,
  createFederationInvitation,
  otherMembersInSharedState,
  removeFederationMember,
} from '#src/federation/admission.ts';
import { parseFederationInvitation } from '#src/federation/joining.ts';
import {
  FEDERATION_PROTOCOL_VERSION,
  type FederationJoinRequest,
  parseFederationJoinRequest,
} from '#src/federation/requests.ts';
import { type FederationSelfRecord, membershipEndReason } from '#src/federation/own-records.ts';
import {
  FEDERATION_MEMBERS_PREFIX,
  FEDERATION_REMOVED_PREFIX,
  readFederationMembers,
} from '#src/federation/shared-records.ts';
import { toleratedClusterFailures } from '#src/federation/status.ts';
import { createSimWorld, type SimNodeClock } from '#src/sim/clock.ts';
import { runFor, settle } from '#test/support/virtual.ts';
import { found } from './founded.ts';

const HOUR_MS = 3_600_000;

const request = (
  secret: string,
  cluster: string,
  clock: SimNodeClock,
  more: Partial<FederationJoinRequest> = {},
): FederationJoinRequest => ({
  protocol: FEDERATION_PROTOCOL_VERSION,
  secret,
  cluster,
  certificatePem: `-----BEGIN CERTIFICATE ${cluster}`,
  addresses: [`${cluster}:7443`],
  place: { region: 'eu' },
  release: '1',
  isWitness: false,
  nowMs: clock.wallMs(),
  ...more,
});

test('a federation invitation admits only one cluster, and expires', async (t) => {
  const at = await found();
  const { world, clock } = at;
  const secret = await settle(world, createFederationInvitation(at, HOUR_MS));
  const answer = await settle(world, admitClusterToFederation(at, request(secret, 'b', clock)));
  t.is(answer.member, 'b');
  t.deepEqual(
    await settle(world, admitClusterToFederation(at, request(secret, 'b', clock))),
    answer,
    'an answer can be lost',
  );
  t.like(readFederationMembers(at.member.federation.reader.local()).get('b'), { member: 'b', region: 'eu' });
  const refused = (cluster: string, from = secret, more = {}): Promise<unknown> =>
    settle(world, admitClusterToFederation(at, request(from, cluster, clock, more)));
  await t.throwsAsync(refused('c'), { code: 'FEDERATION_INVITATION', message: /another has joined with it/ });
  await t.throwsAsync(refused('c', 'guessed'), { code: 'FEDERATION_INVITATION', message: /is unknown or has expired/ });
  const late = await settle(world, createFederationInvitation(at, HOUR_MS));
  const other = { certificatePem: '-----BEGIN CERTIFICATE other' };
  await t.throwsAsync(refused('b', late, other), {
    code: 'FEDERATION_NAME_TAKEN',
    message: /give this one another name/,
  });
  const nowMs = clock.wallMs() + HOUR_MS;
  await t.throwsAsync(refused('c', late, { nowMs }), { code: 'FEDERATION_CLOCK', message: /60 min ahead of/ });
  await runFor(world, HOUR_MS);
  await t.throwsAsync(refused('c', late), { code: 'FEDERATION_INVITATION', message: /expired at 2026-01-01T01/ });
});

test('a cluster removed from a federation is recorded as removed, and rejoins under a new member name', async (t) => {
  const at = await found();
  const { world, clock, member } = at;
  const join = async (): Promise<string> =>
    (
      await settle(
        world,
        admitClusterToFederation(at, request(await settle(world, createFederationInvitation(at, HOUR_MS)), 'b', clock)),
      )
    ).member;
  t.is(await join(), 'b');
  await settle(world, removeFederationMember(at, 'b'));
  const view = member.federation.reader.local();
  t.is(view.get(`${FEDERATION_MEMBERS_PREFIX}b`), undefined);
  t.truthy(view.get(`${FEDERATION_REMOVED_PREFIX}b`));
  t.like(otherMembersInSharedState(view, 'a'), { b: { isRemoved: true } });
  t.is(await join(), 'b.2');
  await t.throwsAsync(settle(world, removeFederationMember(at, 'x')), {
    code: 'FEDERATION_UNKNOWN_CLUSTER',
    message: /which has b/,
  });
});

test('parseFederationJoinRequest and parseFederationInvitation validate each field of input from other clusters', (t) => {
  const clock = createSimWorld().clock();
  const good = request('s', 'b', clock);
  t.deepEqual(parseFederationJoinRequest(JSON.parse(JSON.stringify(good))), good);
  const wrong: [object | null, RegExp][] = [
    [null, /speaks version/],
    [{ ...good, protocol: 9 }, /speaks version .*9.* upgrade the older one/],
    [{ ...good, cluster: 'B!' }, /name of the cluster is "B!"; it must be a DNS-1123 label/],
    [{ ...good, addresses: ['nowhere'] }, /address is "nowhere"; it must be HOST:PORT/],
    [{ ...good, addresses: ['a:99999'] }, /HOST:PORT/],
    [{ ...good, place: { zone: 'a b' } }, /zone is "a b"/],
    [{ ...good, place: { labels: { a: 1 } } }, /label a/],
    [{ ...good, certificatePem: 'x' }, /certificatePem/],
    [{ ...good, nowMs: 'now' }, /nowMs/],
  ];
  for (const [body, message] of wrong) t.throws(() => parseFederationJoinRequest(body), { message });
  for (const text of [
    undefined,
    'x',
    'federation1.ab.cd@host',
    `federation1.${'a'.repeat(64)}.${'b'.repeat(32)}@h:99999`,
  ])
    t.throws(() => parseFederationInvitation(text), { message: /must be TOKEN@HOST:PORT/ });
  t.is(parseFederationInvitation(`federation1.${'a'.repeat(64)}.${'b'.repeat(32)}@host`).server, 'https://host:6443');
});

test('a cluster restored from a backup does not resume its old federation membership', (t) => {
  const self = { clusterId: 'old', cluster: 'b', federationName: 'world' } as FederationSelfRecord;
  t.is(membershipEndReason(self, 'old'), undefined);
  t.regex(membershipEndReason(self, 'new') ?? '', /restored .* may have forgotten .*federation remove b/);
  t.is(membershipEndReason({ ...self, removed: 'a says so' }, 'old'), 'a says so');
});

test('the federation status reports how many clusters may fail without losing the quorum', (t) => {
  const of = (...up: boolean[]): number => toleratedClusterFailures(up.map((isUp) => ({ isUp, isVoter: true })));
  t.deepEqual(
    [of(true), of(true, true), of(true, true, true), of(true, true, false), of(true, false, false)],
    [0, 0, 1, 0, -1],
  );
});
