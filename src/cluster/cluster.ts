/**
 * Bootstraps clusters and admits nodes: trust roots, identities, join tokens, address ranges and voters. The first node
 * bootstraps the cluster; every other node joins it, even on the same host.
 * Owns: the records under /kontiki/ and the identity of a data directory.
 * Imports: base, ports, the replica's public interfaces, the store's transactions. Never: Kubernetes objects.
 * Read next: pki.ts (which root signs what), join.ts (the token), records.ts, voters.ts.
 */
import { formatIpv4AddressRange } from '#src/base/cidr.ts';
import { formatIpv4 } from '#src/base/ip-numbers.ts';
import { pause } from '#src/base/loop.ts';
import { splitPemBlocks } from '#src/base/pem.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Random } from '#src/base/ports/random.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { KontikiError, isKontikiError } from '#src/base/errors.ts';
import { putClientCertificateRecord, type ClientCertificateRecord, type KubeconfigScope } from './access.ts';
import { nodePodRange, nodePodRangeCount, parseIpv4AddressRange } from './address-ranges.ts';
import { requireClocksInSync } from './clocks.ts';
import type { NodeKeys, StoredNodeIdentity } from './identity.ts';
import {
  createJoinSecret,
  formatJoinToken,
  sha256HexOfText,
  encodeHex,
  JOIN_SECRET_HEX_DIGITS,
  type JoinResponse,
  type JoinRequest,
} from './join.ts';
import { findCurrentMember } from './member-names.ts';
import {
  createTrustBundle,
  issueAdminCertificate,
  issueAgentCertificate,
  issuePeerClientCertificate,
  issuePeerCertificate,
  issueServingCertificate,
  toPublicTrustBundle,
  encryptTrustWithKey,
  type LeafCertificate,
  type TrustBundle,
} from './pki.ts';
import { requireMutuallyReachable } from './reach.ts';
import { caCommonNameOf } from './rotation.ts';
import { buildBootstrapTransaction } from './record-data.ts';
import { decryptTrustBundle, decryptTrustWithAnyKey, withCurrentClusterKey } from './own-key.ts';
import type { JoinTokenTerms, JoinTokenView } from './tokens.ts';
import { isMemberRespondingNow } from './voters.ts';
import type { ClusterRecords } from './records.ts';
import type { StoreOperation, Transaction } from '#src/base/store/command.ts';

const CLUSTER_KEY_BYTES = 32;
const NO_LEAF: LeafCertificate = { certificatePem: '', privateKeyPem: '' };

export interface ApiAddresses {
  dnsNames: string[];
  ipAddresses: string[];
}

/**
 * The administrator's certificate and the join token for other nodes. Only the first node has them; the store contains
 * the token's hash.
 */
export interface ClusterAccessCredentials {
  joinToken: string;
  admin: LeafCertificate & { clusterName: string; authorityPem: string };
}

export interface NewCluster extends ClusterAccessCredentials {
  identity: StoredNodeIdentity;
  keys: NodeKeys;
  /** The first transaction of the cluster, proposed as soon as the replica leads. */
  transaction: Transaction;
}

export const podCidrOf = (pods: string, index: number): string =>
  formatIpv4AddressRange(nodePodRange(parseIpv4AddressRange(pods), index));

/** Generates everything that the first node of a new cluster needs, without writing anything. */
export async function bootstrapCluster(options: {
  crypto: Crypto;
  random: Random;
  nowMs: number;
  nodeName: string;
  peerAddress: string;
  addresses: ApiAddresses;
  ranges: { pods: string; services: string };
}): Promise<NewCluster> {
  const { crypto, random, nodeName, ranges } = options;
  const trust = await createTrustBundle(crypto);
  const clusterId = random.uuid();
  const incarnation = random.uuid();
  const clusterKey = random.bytes(CLUSTER_KEY_BYTES);
  const secret = createJoinSecret(random);
  const [peer, serving, admin, sealed] = await Promise.all([
    issuePeerCertificate(crypto, trust, nodeName),
    issueServingCertificate(
      crypto,
      trust,
      nodeName,
      servingCertificateNames(options.addresses, ranges.services, podCidrOf(ranges.pods, 0)),
    ),
    issueAdminCertificate(crypto, trust),
    encryptTrustWithKey(crypto, clusterKey, trust),
  ]);
  return {
    identity: {
      version: 1,
      clusterId,
      nodeName,
      incarnation,
      createdAtMs: options.nowMs,
      podCidr: podCidrOf(ranges.pods, 0),
      ranges,
      peers: { [nodeName]: options.peerAddress },
    },
    keys: {
      peer,
      serving,
      trust: toPublicTrustBundle(trust),
      clusterKey: encodeHex(clusterKey),
      sealedTrust: encodeHex(sealed),
    },
    transaction: buildBootstrapTransaction({
      cluster: { clusterId, ranges },
      sealedTrust: encodeHex(sealed),
      tokenHash: sha256HexOfText(crypto, secret),
      node: { name: nodeName, record: { incarnation, peerAddress: options.peerAddress, podIndex: 0 } },
      others: [accessOf(crypto, { ...admin, trust }, { madeMs: options.nowMs, node: nodeName })],
    }),
    joinToken: formatJoinToken(crypto, trust.serving.certificatePem, secret),
    admin: { ...admin, clusterName: 'kontiki', authorityPem: trust.serving.certificatePem },
  };
}

/** Builds the access record of a newly issued kubeconfig. */
function accessOf(
  crypto: Crypto,
  made: { certificatePem: string; trust: TrustBundle },
  more: Partial<ClientCertificateRecord>,
): StoreOperation {
  const { fingerprint, record } = describeAccess(crypto, made);
  return putClientCertificateRecord(fingerprint, { ...record, ...more });
}

function describeAccess(
  crypto: Crypto,
  { certificatePem, trust }: { certificatePem: string; trust: TrustBundle },
): { fingerprint: string; record: ClientCertificateRecord } {
  const { commonName, issuerCommonName, notAfterMs, fingerprint } = crypto.describeCertificate(certificatePem);
  const servers = splitPemBlocks(toPublicTrustBundle(trust).serving).map((pem) => caCommonNameOf(crypto, pem));
  return { fingerprint, record: { name: commonName, expiresMs: notAfterMs, authority: issuerCommonName, servers } };
}

/** Issues new credentials for a recovered cluster, because the old ones may be lost with the first node's directory. */
export async function issueClusterAccessCredentials(
  crypto: Crypto,
  random: Random,
  trust: TrustBundle,
  more: Partial<ClientCertificateRecord> = {},
): Promise<ClusterAccessCredentials & { tokenHash: string; record: StoreOperation }> {
  const secret = createJoinSecret(random);
  const admin = await issueAdminCertificate(crypto, trust);
  return {
    joinToken: formatJoinToken(crypto, trust.serving.certificatePem, secret),
    tokenHash: sha256HexOfText(crypto, secret),
    admin: { ...admin, clusterName: 'kontiki', authorityPem: toPublicTrustBundle(trust).serving },
    record: accessOf(crypto, { ...admin, trust }, more),
  };
}

/** Aliases under the names that earlier releases export. */
export { issueClusterAccessCredentials as issueKeepsakes };
export type { ClusterAccessCredentials as Keepsakes, NewCluster as Birth };

/**
 * The names and addresses in a serving certificate. Pods reach the API at the first Service address and at the node's Pod-side
 * address.
 */
export function servingCertificateNames(addresses: ApiAddresses, services: string, podCidr: string): ApiAddresses {
  const first = (range: string): string => formatIpv4(parseIpv4AddressRange(range).base + 1);
  return { ...addresses, ipAddresses: [...addresses.ipAddresses, first(services), first(podCidr)] };
}

interface Admitting {
  crypto: Crypto;
  clock: Clock;
  keys: NodeKeys;
  records: ClusterRecords;
  membership: RaftMembership;
  /**
   * The address at which clients reach the API regardless of which servers are up. It is passed on to the joining node.
   */
  clientAddress?: string | undefined;
  siteAddress?: string | undefined;
}

/**
 * Admits a node: checks its secret, gives it a Pod range and certificates, and adds a server as a learner.
 * @throws CLUSTER_TOKEN,
 * CLUSTER_CLOCK, CLUSTER_NAME_TAKEN, CLUSTER_FULL, CLUSTER_LOOPBACK, REPLICA_NOT_LEADER (ask the leader).
 */
export async function admitNode(options: Admitting, request: JoinRequest): Promise<JoinResponse> {
  const { crypto, clock, records } = options;
  const joiner = { name: request.nodeName, incarnation: request.incarnation, role: request.role };
  const token = sha256HexOfText(crypto, request.secret);
  const isTaken = await records.tokens.use(token, joiner, clock.wallMs());
  try {
    return await admitKnown(options, request);
  } catch (error) {
    // Release a single-use join token after a definite rejection, for example of the node's name, so that the token
    // stays valid. After any other failure the node may have been admitted, and it retries with the same token. If
    // releasing the token fails, the operator creates a new token.
    if (isTaken && isKontikiError(error) && error.retry === 'never')
      await records.tokens.giveBack(token, joiner).catch(() => undefined);
    throw error;
  }
}

async function admitKnown(options: Admitting, request: JoinRequest): Promise<JoinResponse> {
  const { crypto, clock, keys, records, membership, clientAddress, siteAddress } = options;
  const { nodeName, peerAddress, role } = request;
  // Compare the clocks, because this node's clock dates the certificates and the joining node validates them with its
  // own clock.
  if (request.nowMs !== undefined)
    requireClocksInSync(request.nowMs - clock.wallMs(), `the leader, ${membership.status().self}`);
  const { clusterId, ranges } = await records.cluster();
  await endFormer(records, request);
  const member = await records.nextMember(nodeName, membership.status());
  requireMutuallyReachable({ name: member, address: peerAddress, addresses: membership.status().addresses });
  // If the node name was used before, add the new Raft member first. Adding it waits until the old member's removal is
  // committed, so the node's record never names a member whose predecessor still votes.
  if (role !== 'agent' && member !== nodeName && findCurrentMember(membership.status(), nodeName) === undefined)
    await addMember(clock, membership, member, peerAddress);
  const podRanges = nodePodRangeCount(parseIpv4AddressRange(ranges.pods));
  const joiner = { name: nodeName, member, incarnation: request.incarnation, peerAddress, role };
  const record = await records.admit(joiner, podRanges).catch(async (error: unknown) => {
    // If the node that has this name is responding, replace the fault: its usual message advises removing that node.
    if (isKontikiError(error, 'CLUSTER_NAME_TAKEN') && (await isMemberRespondingNow(clock, membership, member)))
      throw nameInUse(nodeName, membership.status().addresses[member]);
    throw error;
  });
  const sealedTrust = await records.sealedTrust();
  const { trust, clusterKey } = await decryptTrustWithAnyKey(crypto, keys, sealedTrust);
  const podCidr = podCidrOf(ranges.pods, record.podIndex);
  const place = {
    clusterId,
    member,
    ranges,
    podCidr,
    ...(clientAddress === undefined ? {} : { clientAddress }),
    ...(siteAddress === undefined ? {} : { siteAddress }),
  };
  if (role === 'agent') {
    // An agent gets neither the cluster key, with which it could decrypt the private keys of the trust roots, nor an
    // API serving certificate, with which it could impersonate a server.
    const own: NodeKeys = {
      peer: await issueAgentCertificate(crypto, trust, member),
      serving: NO_LEAF,
      trust: toPublicTrustBundle(trust),
      clusterKey: '',
    };
    return { ...place, role, keys: own, peers: { ...membership.status().addresses } };
  }
  const [peer, serving] = await Promise.all([
    issuePeerCertificate(crypto, trust, member),
    issueServingCertificate(
      crypto,
      trust,
      nodeName,
      servingCertificateNames(request.apiAddresses, ranges.services, podCidr),
    ),
  ]);
  await addMember(clock, membership, member, peerAddress);
  const { addresses } = membership.status();
  const { formerClusterKeys = [] } = withCurrentClusterKey(keys, clusterKey);
  // A pending next cluster key is not included; it is distributed only by the rotation (own-key-rotation.ts).
  const former = formerClusterKeys.length === 0 ? {} : { formerClusterKeys };
  const given: NodeKeys = { peer, serving, trust: toPublicTrustBundle(trust), clusterKey, ...former, sealedTrust };
  return { ...place, keys: given, peers: { ...addresses } };
}

/**
 * Releases the name of an agent that rejoins as a server. An agent has no Raft votes or log entries that other members
 * rely on, so it can leave and rejoin in one request.
 */
async function endFormer(records: ClusterRecords, { nodeName, former }: JoinRequest): Promise<void> {
  if (former === undefined) return;
  const known = (await records.nodes()).get(nodeName);
  if (known?.role === 'agent' && known.left !== true && known.incarnation === former) await records.release(nodeName);
}

function nameInUse(name: string, address = 'an address that is not known'): KontikiError {
  return new KontikiError(
    'CLUSTER_NAME_TAKEN',
    `another node of the name '${name}' runs, and answers at ${address}; give this one a different name (--name)`,
    'never',
  );
}

/**
 * Returns a join token that any node can provide, since the first node's token file may be lost with its machine. The
 * token is derived from the cluster key, so every node returns the same one, and it changes when a restore creates a
 * new cluster. The caller must have checked that the requester is an administrator.
 */
export async function joinTokenOf(options: {
  crypto: Crypto;
  keys: NodeKeys;
  records: ClusterRecords;
}): Promise<string> {
  const { crypto, keys, records } = options;
  const { clusterId } = await records.cluster();
  const secret = sha256HexOfText(crypto, `join token of ${clusterId}: ${keys.clusterKey}`).slice(
    0,
    JOIN_SECRET_HEX_DIGITS,
  );
  await records.tokens.allow(sha256HexOfText(crypto, secret), {}, 0);
  return formatJoinToken(crypto, currentServingAuthority(keys), secret);
}

/**
 * Returns the serving CA that currently signs, which new join tokens refer to. Older tokens still find the previous CA
 * by its hash (routes.ts).
 */
export const currentServingAuthority = ({ trust }: NodeKeys): string =>
  splitPemBlocks(trust.serving)[0] ?? trust.serving;

/**
 * Returns the serving CA whose hash is in a joining node's token. For an unknown hash it returns the current CA, which
 * the joining node then rejects itself.
 * @throws CLUSTER_TOKEN_ENDED.
 */
export function servingAuthorityOf(crypto: Crypto, keys: NodeKeys, hash: string): string {
  const current = currentServingAuthority(keys);
  if (hash === '') return current;
  const found = splitPemBlocks(keys.trust.serving).find((pem) => sha256HexOfText(crypto, pem) === hash);
  if (found !== undefined || keys.trust.ended?.includes(hash) !== true) return found ?? current;
  throw new KontikiError(
    'CLUSTER_TOKEN_ENDED',
    "the join token is older than the cluster's current serving CA; 'kontiki token create' on a node of the cluster creates a new one",
    'never',
  );
}

/** Creates a join token with the given terms. The caller must have checked that the requester is an administrator. */
export async function createJoinToken(
  options: { crypto: Crypto; random: Random; keys: NodeKeys; records: ClusterRecords },
  terms: JoinTokenTerms,
): Promise<JoinTokenView & { token: string }> {
  const { crypto, random, keys, records } = options;
  const secret = createJoinSecret(random);
  const view = await records.tokens.allow(sha256HexOfText(crypto, secret), terms, terms.createdMs ?? 0);
  return { ...view, token: formatJoinToken(crypto, currentServingAuthority(keys), secret) };
}

/**
 * The credentials of a client that connects to the peer port (wire/admission.ts). They are issued only to
 * administrators.
 */
export interface ClientCredentials extends LeafCertificate {
  name: string;
  clusterId: string;
  authorityPem: string;
}

/**
 * Issues a client certificate for the peer port. `by` is the fingerprint of the certificate that the request was made
 * with.
 */
export async function issuePeerClientCredentials(
  options: { crypto: Crypto; keys: NodeKeys; records: ClusterRecords; nowMs: number },
  user: string,
  by?: string,
): Promise<ClientCredentials> {
  const { crypto, keys, records, nowMs } = options;
  const trust: TrustBundle = await decryptTrustBundle(crypto, keys, await records.sealedTrust());
  // No node can have this name, because node names have no colon.
  const name = `client:${user}`;
  const { clusterId } = await records.cluster();
  const leaf = await issuePeerClientCertificate(crypto, trust, name);
  const { fingerprint, record } = describeAccess(crypto, { ...leaf, trust });
  await records.clientCertificates.register(
    fingerprint,
    { ...record, madeMs: nowMs, ...(by === undefined ? {} : { by }) },
    nowMs,
  );
  return { ...leaf, name, clusterId, authorityPem: keys.trust.peer };
}

/** Issues a new administrator's certificate for a kubeconfig, and records it. */
export async function issueKubeconfigCredentials(
  options: { crypto: Crypto; keys: NodeKeys; records: ClusterRecords; nowMs: number },
  {
    node,
    scope,
    ...request
  }: {
    name?: string;
    lifeDays?: number;
    /** If set, the certificate's user is only in this group instead of being an administrator. */
    group?: string;
    scope?: KubeconfigScope;
    /** The node that stores the kubeconfig in its data directory. */
    node?: string;
  } = {},
): Promise<ClusterAccessCredentials['admin']> {
  const { crypto, keys, records, nowMs } = options;
  const trust: TrustBundle = await decryptTrustBundle(crypto, keys, await records.sealedTrust());
  const leaf = await issueAdminCertificate(crypto, trust, request);
  const { fingerprint, record } = describeAccess(crypto, { ...leaf, trust });
  const { group } = request;
  const limits = { ...(scope === undefined ? {} : { scope }), ...(group === undefined ? {} : { group }) };
  const made = { ...record, madeMs: nowMs, ...limits, ...(node === undefined ? {} : { node }) };
  await records.clientCertificates.register(fingerprint, made, nowMs);
  return { ...leaf, clusterName: 'kontiki', authorityPem: toPublicTrustBundle(trust).serving };
}

const ADD_ATTEMPTS_MAX = 50;
const ADD_PAUSE_MS = 100;

/**
 * Adds a learner, waiting for any other membership change to finish. It is idempotent, because a joining node retries
 * if the response was lost.
 */
async function addMember(clock: Clock, membership: RaftMembership, id: string, address: string): Promise<void> {
  for (let attempt = 0; ; attempt += 1) {
    const status = membership.status();
    try {
      if (!status.voters.includes(id) && !status.learners.includes(id)) await membership.addLearner(id, address);
      else if (status.addresses[id] !== address) await membership.setAddress(id, address);
      return;
    } catch (error) {
      if (!isKontikiError(error, 'REPLICA_CHANGE_IN_FLIGHT') || attempt >= ADD_ATTEMPTS_MAX) throw error;
    }
    await pause(clock, ADD_PAUSE_MS);
  }
}
