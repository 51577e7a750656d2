/**
 * /cluster/v1: the requests that nodes and the CLI make to a node besides the Kubernetes API. `clusterRoutes` is the
 * route table.
 * Read next: cluster-route.ts (how a route is defined), certificate-routes.ts, ../recovery/backups.ts, why.ts, ../federation/federation.ts.
 */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import {
  issuePeerClientCredentials,
  joinTokenOf,
  servingAuthorityOf,
  createJoinToken,
  admitNode,
} from '#src/cluster/cluster.ts';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { nodeNameOfMember } from '#src/cluster/member-names.ts';
import { requireReachableMemberAddress } from '#src/cluster/reach.ts';
import type { ClusterRecords } from '#src/cluster/records.ts';
import { ApiError } from '#src/api/api-error.ts';
import { parseJoinTokenTerms } from '#src/cluster/tokens.ts';
import type { HttpRouteCall, NodeHttpRoute } from '#src/server/apiserver/route.ts';
import type { KubeconfigPermissions } from '../credentials/access-rights.ts';
import { defineClusterRoute, lastPathSegment, readAnonymousJsonBody, readJsonRequestBody } from './cluster-route.ts';
import { pause } from '#src/base/loop.ts';
import type { HttpResponse } from '#src/base/ports/http.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { errorMessageOf, KontikiError, isKontikiError } from '#src/base/errors.ts';
import type { KeyValueStore } from '#src/consensus/store/store.ts';
import type { TrustRotator } from '#src/cluster/rotator.ts';
import { createCertificateRoutes } from './certificate-routes.ts';
import { generateBackupChunks, sendBackup } from '#src/backups/format/backup.ts';
import type { DoctorService } from '#src/health/examination.ts';
import { reachablePeers } from '../membership/peer-liveness.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { EncryptionAtRest } from '#src/server/registry/encryption/encryption.ts';
import type { Wire } from '#src/consensus/wire/wire.ts';
import { keyringForStoreState } from '#src/cluster/own-key.ts';
import { checkPeerAddress, sha256HexOfText, checkMemberName, parseJoinRequest } from '#src/cluster/join.ts';
import { executeMembershipRequest, parseMembershipRequest, requireNotLeaving } from '#src/cluster/operations.ts';
import { createSecretsRoutes } from './secrets-routes.ts';
import { noLeaderReason } from '#src/health/status.ts';
import type { ServerVolumes } from '../storage/volumes.ts';

/** The pause between two chunks of 1 MiB. */
const BACKUP_REST_MS = 5;

interface RouteOptions {
  ports: Ports;
  keys: NodeKeys;
  records: ClusterRecords;
  membership: RaftMembership;
  wire: Wire;
  status: () => unknown;
  overview: () => Promise<unknown>;
  examination: DoctorService;
  actors: () => Promise<unknown[]>;
  scheduling: () => Promise<unknown>;
  why: (call: HttpRouteCall) => Promise<unknown>;
  removeContainers: () => Promise<void>;
  /** Called when a client has received a complete backup. */
  backedUp: () => void;
  imageRoutes: NodeHttpRoute[];
  sealing: EncryptionAtRest;
  kinds: Registry['kinds'];
  rotator: TrustRotator;
  volumes: Pick<ServerVolumes, 'view' | 'runCommand' | 'repair' | 'beforeRemoval'>;
  backupRoutes: NodeHttpRoute[];
  rights: KubeconfigPermissions;
  name: string;
  clusterId: string;
  clientAddress: string | undefined;
  siteAddress: string | undefined;
  store: () => KeyValueStore;
  /** Resolves when the local state includes all previously acknowledged writes. */
  confirm: () => Promise<unknown>;
}

export function clusterRoutes(options: RouteOptions): NodeHttpRoute[] {
  const { keys, records, volumes, examination } = options;
  const { crypto, clock } = options.ports;
  const members = createMemberChanges(options);
  const reach = createReach(options);
  return [
    // This route needs no authentication; the joining node verifies the CA against the hash in its join token.
    defineClusterRoute('GET ca', 'open', (call) => answerAuthority(call, options)),
    // The next two routes check the secret of a join token themselves.
    defineClusterRoute(
      'POST join',
      'open',
      async ({ request }) => await members.join(await readAnonymousJsonBody(request)),
    ),
    defineClusterRoute('POST reach', 'open', async ({ request }) => await reach(await readAnonymousJsonBody(request))),
    defineClusterRoute('GET why', 'signed-in', options.why),
    // The status of this node, and that of the cluster as its leader sees it.
    defineClusterRoute('GET status', 'administrator', () => options.status()),
    defineClusterRoute('GET overview', 'administrator', () => options.overview()),
    // Membership actions: promote, demote, remove, transfer, command-version.
    defineClusterRoute('POST members', 'administrator', async ({ request }) => {
      const body = await readJsonRequestBody(request);
      const { action, name } = parseMembershipRequest(body);
      const isAccepted = (body as { leaveVolumes?: unknown }).leaveVolumes === true;
      // The check of the volumes needs a quorum too, but cannot say why there is none.
      if (action === 'remove') members.requireRemovalPossible(name);
      const volumesLeft = action === 'remove' ? await volumes.beforeRemoval(nodeNameOfMember(name), isAccepted) : [];
      return { message: await members.change(body), ...(volumesLeft.length > 0 && { volumesLeft }) };
    }),
    defineClusterRoute('GET snapshot', 'administrator', ({ response }) => answerBackup(response, options)),
    defineClusterRoute('GET scheduling', 'administrator', () => options.scheduling()),
    defineClusterRoute('GET volumes', 'administrator', () => volumes.view()),
    defineClusterRoute('POST volumes', 'administrator', async ({ request }) => {
      await volumes.runCommand(await readJsonRequestBody(request));
      return await volumes.view();
    }),
    defineClusterRoute('POST volume-repair', 'administrator', async ({ request }) =>
      volumes.repair(await readJsonRequestBody(request)),
    ),
    defineClusterRoute('GET examination', 'administrator', ({ query }) =>
      query.has('own') ? examination.own() : examination.all(),
    ),
    defineClusterRoute('GET actors', 'administrator', async () => ({ actors: await options.actors() })),
    // Issues a certificate for clients that use the peer links.
    defineClusterRoute('POST client-certificate', 'administrator', ({ request, identity }) =>
      issuePeerClientCredentials(
        { crypto, keys, records, nowMs: clock.wallMs() },
        identity.user,
        request.client?.fingerprint,
      ),
    ),
    // Called when the operator takes the cluster down.
    defineClusterRoute('POST remove-containers', 'administrator', () => options.removeContainers()),
    ...tokenRoutes(options),
    ...createSecretsRoutes({ ...options, clusterKey: () => keyringForStoreState(keys, options.store()).clusterKey }),
    ...createCertificateRoutes(options),
    ...options.backupRoutes,
    ...options.imageRoutes,
    // The CLI recognizes a node of an earlier release by the wording of this error.
    defineClusterRoute('* *', 'administrator', ({ method, path }) => {
      throw new ApiError(
        404,
        'NotFound',
        `${FIXED_TEXTS.unknownRoute} ${method} ${path.slice('/cluster/v1/'.length)} here`,
      );
    }),
  ];
}

/** Responds with the serving CA. While the cluster has several, `?sha256=HASH` selects the one that a token names. */
function answerAuthority({ query, response }: HttpRouteCall, { ports, keys }: RouteOptions): void {
  const authority = servingAuthorityOf(ports.crypto, keys, query.get('sha256') ?? '');
  // The Date header lets a joining node detect that its clock is wrong.
  const date = new Date(ports.clock.wallMs()).toUTCString();
  response.head(200, { 'content-type': 'application/x-pem-file', date });
  response.end(new TextEncoder().encode(authority));
}

/** Sends the backup as fast as the client takes it, with pauses, so that heartbeats are on time. */
async function answerBackup(response: HttpResponse, options: RouteOptions): Promise<void> {
  const { clock, log } = options.ports;
  const { term, voters } = options.membership.status();
  const { clusterId, name: node, keys } = options;
  const facts = { clusterId, node, takenAtMs: clock.wallMs(), term, voters, keys };
  const rest = (): Promise<void> => pause(clock, BACKUP_REST_MS);
  // A linearizable read comes first, so that the backup has all writes that were acknowledged before this request.
  await options.confirm();
  response.head(200, { 'content-type': 'application/octet-stream' });
  const why = await sendBackup(response, generateBackupChunks(options.store(), facts, rest), clock);
  if (why === undefined) options.backedUp();
  else log.scope('backup').warn('failed to send a backup to a client; its download is incomplete', { error: why });
}

function tokenRoutes({
  ports,
  keys,
  records,
}: {
  ports: Ports;
  keys: NodeKeys;
  records: ClusterRecords;
}): NodeHttpRoute[] {
  const { crypto, random, clock } = ports;
  return [
    defineClusterRoute('POST join-token', 'administrator', async () => ({
      token: await joinTokenOf({ crypto, keys, records }),
    })),
    defineClusterRoute('GET join-tokens', 'administrator', async () => ({ tokens: await records.tokens.list() })),
    defineClusterRoute(
      'POST join-tokens',
      'administrator',
      async ({ request }) =>
        await createJoinToken(
          { crypto, random, keys, records },
          parseJoinTokenTerms(await readJsonRequestBody(request), clock.wallMs()),
        ),
    ),
    defineClusterRoute('DELETE join-tokens/*', 'administrator', async ({ path }) => {
      await records.tokens.withdraw(lastPathSegment(path));
    }),
  ];
}

const DIAL_MS = 2000;

/**
 * POST /cluster/v1/reach: lets a machine that is about to join check whether this node can reach it. Between two
 * members, the member whose name sorts first dials, so a closed port would otherwise be noticed only after the join.
 * The route requires a join token, with which the caller could have any address dialed anyway. With `role` and no
 * address it only checks the token.
 */
function createReach(options: {
  ports: Pick<Ports, 'clock' | 'crypto' | 'prober'>;
  records: Pick<ClusterRecords, 'tokens'>;
}): (body: unknown) => Promise<{ trouble?: string }> {
  const { ports, records } = options;
  return async (body) => {
    const { secret, address, role } = (body ?? {}) as { secret?: unknown; address?: unknown; role?: unknown };
    const place = role !== undefined && address === undefined ? undefined : checkPeerAddress(address);
    const isGood =
      typeof secret === 'string' &&
      (await records.tokens.isGood(sha256HexOfText(ports.crypto, secret), ports.clock.wallMs()));
    if (!isGood)
      throw new KontikiError(
        'CLUSTER_TOKEN',
        'the join token is not from this cluster, or is no longer valid',
        'never',
      );
    if (role === 'server' && (await records.tokens.isForAgentsOnly(sha256HexOfText(ports.crypto, secret))))
      throw new KontikiError('CLUSTER_TOKEN', 'the join token admits agents only', 'never');
    if (place === undefined) return {};
    const at = place.lastIndexOf(':');
    const target = { type: 'tcp', host: place.slice(0, at), port: Number(place.slice(at + 1)) } as const;
    return await ports.prober.probe(target, DIAL_MS).then(
      () => ({}),
      (error: unknown) => ({ trouble: errorMessageOf(error) }),
    );
  };
}

const TIMEOUT_MS = 15_000;
const JOIN_METHOD = 'cluster.join';
const MEMBERS_METHOD = 'cluster.members';
const ADDRESS_METHOD = 'cluster.address';
const LEADER_ATTEMPTS_MAX = 20;
const LEADER_PAUSE_MS = 100;

interface MemberChanges {
  /** Admits a node. `body` is the node's join request, and the result is the response to it. */
  join(body: unknown): Promise<unknown>;
  /** Promotes, demotes or removes a member, or makes a similar change. Returns a sentence that says what was done. */
  change(body: unknown): Promise<unknown>;
  /** @throws CLUSTER_NO_LEADER, CLUSTER_REMOVING. */
  requireRemovalPossible(name: string): void;
}

/** Handles membership changes, which only the leader makes. Any other node forwards the request to it. */
function createMemberChanges(options: {
  ports: Pick<Ports, 'clock' | 'crypto'>;
  keys: NodeKeys;
  records: ClusterRecords;
  membership: RaftMembership;
  wire: Wire;
  /** The shared API address that is given to joining nodes, which works whichever servers are up. */
  clientAddress: string | undefined;
  siteAddress: string | undefined;
}): MemberChanges {
  const { ports, keys, records, membership, wire, clientAddress, siteAddress } = options;
  const { clock, crypto } = ports;

  function requireLeader(): string {
    const { leader } = membership.status();
    if (leader !== undefined) return leader;
    const why = noLeaderReason(membership, wire) ?? 'the leader has just changed; try again';
    throw new KontikiError('CLUSTER_NO_LEADER', why, 'later');
  }

  /** Does the work here if this node is the leader, and otherwise forwards the request to the leader. */
  async function byLeader(method: string, body: unknown, work: (body: unknown) => Promise<unknown>): Promise<unknown> {
    const leader = requireLeader();
    if (leader === membership.status().self) return await work(body);
    return await wire.request(leader, method, body, { timeoutMs: TIMEOUT_MS });
  }

  const admit = (body: unknown): Promise<unknown> =>
    admitNode({ crypto, clock, keys, records, membership, clientAddress, siteAddress }, parseJoinRequest(body));
  const change = (body: unknown): Promise<unknown> =>
    executeMembershipRequest(
      { membership, records, clock, isHeard: (agent) => reachablePeers(wire).has(agent) },
      parseMembershipRequest(body),
    );

  /**
   * Handles a member's report of its address; the member is identified by its certificate. A follower forwards the
   * report once.
   */
  async function takeAddress(from: string, payload: unknown): Promise<null> {
    const isPassedOn = typeof payload !== 'string';
    const given = isPassedOn
      ? (payload as { name?: unknown; address?: unknown } | null)
      : { name: from, address: payload };
    const name = checkMemberName(given?.name);
    const address = checkPeerAddress(given?.address);
    const { leader, self, addresses } = membership.status();
    requireReachableMemberAddress({ name, address, addresses });
    if (isPassedOn || leader === undefined || leader === self) await membership.setAddress(name, address);
    else await wire.request(leader, ADDRESS_METHOD, { name, address }, { timeoutMs: TIMEOUT_MS });
    return null;
  }

  wire.onRequest(JOIN_METHOD, (_from, payload) => admit(payload));
  wire.onRequest(MEMBERS_METHOD, (_from, payload) => change(payload));
  wire.onRequest(ADDRESS_METHOD, takeAddress);

  return {
    async join(body) {
      parseJoinRequest(body);
      return await byLeader(JOIN_METHOD, body, admit);
    },
    requireRemovalPossible(name) {
      requireLeader();
      requireNotLeaving(membership.status(), name);
    },
    async change(body) {
      parseMembershipRequest(body);
      for (let attempt = 1; ; attempt += 1) {
        try {
          return await byLeader(MEMBERS_METHOD, body, change);
        } catch (error) {
          // The request is retried, because a leader that is to be removed first transfers its leadership.
          if (!isKontikiError(error, 'REPLICA_NOT_LEADER') || attempt >= LEADER_ATTEMPTS_MAX) throw error;
        }
        await pause(clock, LEADER_PAUSE_MS);
      }
    },
  };
}
