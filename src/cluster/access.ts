/**
 * Tracks the API client certificates of users and tools. Each is recorded when it is issued, and can be revoked. Every
 * node rejects a revoked certificate as soon as its store has the record. A certificate from an earlier release is
 * recorded when it is first used.
 * Read next: node/shared-parts.ts (rejects revoked certificates).
 */
import type { Clock } from '#src/base/ports/clock.ts';
import { KontikiError } from '#src/base/errors.ts';
import { splitPemBlocks } from '#src/base/pem.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { Proposer, StoreOperation } from '#src/base/store/command.ts';
import { type StoreReader, type StoreView, UNLIMITED_RANGE_READ } from '#src/base/store/view.ts';
import { expiryCutoffMs, hasExpiredOnTrustedClock, isPeriodicWorkDue, watchClockJumps } from '#src/base/stored-time.ts';
import type { NodeKeys } from './identity.ts';
import { sha256HexOfText } from './join.ts';
import { INITIAL_CA_NAMES } from './pki.ts';
import {
  CLUSTER_RECORD_DEADLINE_MS,
  getClusterRecord,
  keyUnchangedCondition,
  putClusterRecord,
} from './record-data.ts';

const ACCESS = '/kontiki/access/';
const WITHDRAWN = '/kontiki/withdrawn/';
export const CLIENT_CERTIFICATE_RECORDS_MAX = 1000;
/** The length of a certificate's id, which is the first digits of its fingerprint. */
const ID_DIGITS = 8;
/** The resolution of a certificate's last-use time. */
export const CERTIFICATE_USE_RESOLUTION_MS = 86_400_000;
const NAME = /^[A-Za-z0-9]([-A-Za-z0-9._@]{0,61}[A-Za-z0-9])?$/;
const LIFE_SECONDS_MAX = 3650 * 86_400;

/**
 * The prefix of the RBAC group in a certificate with limited permissions. The user's name and a random number follow
 * it.
 */
export const ACCESS_GROUP_PREFIX = 'access:';

/** The permissions of a kubeconfig. A kubeconfig without a scope may do everything. */
export interface KubeconfigScope {
  /** The name of a Role in the namespace, or of a ClusterRole. */
  role: string;
  /** The namespace in which the role applies. If absent, it applies in all namespaces. */
  namespace?: string;
}

export interface ClientCertificateRecord {
  /** The user's name in the certificate. */
  name: string;
  /** When the certificate was issued. Absent if an earlier release issued it. */
  madeMs?: number;
  scope?: KubeconfigScope;
  /** The group to which the certificate's permissions are bound (node/routes/certificate-routes.ts). */
  group?: string;
  expiresMs?: number;
  /** When the certificate was last used, accurate to a day. */
  usedMs?: number;
  /** The name of the CA that signed the certificate. If absent, it is the cluster's first CA. */
  authority?: string;
  /**
   * The names of the serving CAs in the certificate's kubeconfig. If absent, the kubeconfig has only the cluster's
   * first serving CA.
   */
  servers?: string[];
  /** The node into whose data directory the kubeconfig was written. */
  node?: string;
  /** When the node replaced this kubeconfig in its data directory. Copies of the old kubeconfig may still be in use. */
  replacedMs?: number;
  /**
   * The fingerprint of the parent certificate, with which a tool requested this certificate. Revoking the parent also
   * revokes this certificate.
   */
  by?: string;
  withdrawnMs?: number;
}

/** A kubeconfig that its node has replaced is considered abandoned once it has been unused for this long. */
const GONE_MS = 30 * 86_400_000;

/** Whether a certificate may still be in use. */
export function isCertificateInUse(
  { withdrawnMs, replacedMs, usedMs = 0, expiresMs = Infinity }: ClientCertificateRecord,
  nowMs: number,
): boolean {
  const isGone = replacedMs !== undefined && nowMs - Math.max(replacedMs, usedMs) > GONE_MS;
  return withdrawnMs === undefined && expiresMs > nowMs && !isGone;
}

export interface ClientCertificateView extends Omit<ClientCertificateRecord, 'by'> {
  id: string;
}

export interface ClientCertificateRegistry {
  /**
   * Records a new client certificate, and removes the records of expired certificates.
   * @throws CLUSTER_ACCESS if there are too many.
   */
  register(fingerprint: string, record: ClientCertificateRecord, nowMs: number): Promise<void>;
  /** Records the use of a certificate, at most once a day. */
  used(fingerprint: string, client: { name: string; expiresMs?: number | undefined }, nowMs: number): Promise<void>;
  list(): Promise<ClientCertificateView[]>;
  /** Revokes certificates by id or by user name, and returns them. @throws CLUSTER_ACCESS_UNKNOWN. */
  withdraw(asked: string, nowMs: number): Promise<ClientCertificateView[]>;
  /** Revokes the kubeconfigs that were written into this node's data directory, also earlier ones, and returns them. */
  withdrawOfNode(node: string, nowMs: number): Promise<ClientCertificateView[]>;
  /**
   * Removes the records of all certificates signed by a CA that is no longer trusted, and ends the sessions that were
   * started with them.
   */
  forget(authority: string, nowMs: number): Promise<void>;
  /** Whether a certificate is revoked, according to this node's local state. */
  isWithdrawn(fingerprint: string): boolean;
  /** Returns the fingerprints of all revoked certificates, from this node's local state. */
  withdrawn(): string[];
  /** Returns all certificate records by fingerprint, from this node's local state. */
  local(): Map<string, ClientCertificateRecord>;
}

export function readClientCertificateRecords(view: StoreView): Map<string, ClientCertificateRecord> {
  const { items } = view.range({ from: ACCESS, to: `${ACCESS}~`, ...UNLIMITED_RANGE_READ });
  return new Map(
    items.map(({ key, value }) => [
      key.slice(ACCESS.length),
      JSON.parse(new TextDecoder().decode(value.bytes)) as ClientCertificateRecord,
    ]),
  );
}

/** Builds the store operation that records a certificate, for the transaction that creates a cluster. */
export const putClientCertificateRecord = (fingerprint: string, record: ClientCertificateRecord): StoreOperation =>
  putClusterRecord(ACCESS + fingerprint, record);

const withdrawnIn = (view: StoreView): string[] =>
  view
    .range({ from: WITHDRAWN, to: `${WITHDRAWN}~`, ...UNLIMITED_RANGE_READ })
    .items.map(({ key }) => key.slice(WITHDRAWN.length));

/** The maximum lifetime of a session that was started with a certificate. */
const SESSIONS_MS = 86_400_000;

const removal = (key: string): StoreOperation => ({ type: 'deleteRange', from: key, to: `${key} `, limit: 1 });

export function createCertificateRegistry(options: {
  confirm: () => Promise<StoreView>;
  proposer: Proposer;
  reader: StoreReader;
  clock: Clock;
}): ClientCertificateRegistry {
  const readClock = watchClockJumps(options.clock);
  const { confirm, proposer, reader } = options;
  const write = async (operations: StoreOperation[]): Promise<void> =>
    void (await proposer.propose([{ conditions: [], operations }], { deadlineMs: CLUSTER_RECORD_DEADLINE_MS }));

  async function register(fingerprint: string, record: ClientCertificateRecord, nowMs: number): Promise<void> {
    const known = readClientCertificateRecords(await confirm());
    // Require a trusted clock for expiry: if a wrong clock removed a revoked certificate's record, the certificate
    // would be accepted again.
    const now = { ...readClock(), nowMs };
    const isOver = ({ expiresMs = Infinity }: ClientCertificateRecord): boolean =>
      known.size < CLIENT_CERTIFICATE_RECORDS_MAX ? hasExpiredOnTrustedClock(expiresMs, now) : expiresMs <= nowMs;
    const expired = [...known].filter(([, one]) => isOver(one)).map(([one]) => one);
    if (known.size - expired.length >= CLIENT_CERTIFICATE_RECORDS_MAX) {
      const message = `the cluster already has ${CLIENT_CERTIFICATE_RECORDS_MAX} kubeconfigs; 'kontiki access list' shows them, and withdrawn ones count until they expire`;
      throw new KontikiError('CLUSTER_ACCESS', message, 'never');
    }
    const forgotten = expired.flatMap((one) => [removal(ACCESS + one), removal(WITHDRAWN + one)]);
    const replaced = [...known].filter(
      ([one, { node, replacedMs }]) =>
        node !== undefined && node === record.node && replacedMs === undefined && one !== fingerprint,
    );
    await write([
      ...replaced.map(([one, before]) => putClientCertificateRecord(one, { ...plain(before), replacedMs: nowMs })),
      ...forgotten,
      putClientCertificateRecord(fingerprint, record),
    ]);
  }

  /** Revokes the selected certificates and those that were requested with them. */
  async function withdrawWhere(
    isMeant: (fingerprint: string, record: ClientCertificateRecord) => boolean,
    nowMs: number,
  ): Promise<ClientCertificateView[]> {
    const all = [...readClientCertificateRecords(await confirm())].filter(
      ([, { withdrawnMs }]) => withdrawnMs === undefined,
    );
    const meant = all.filter(([one, record]) => isMeant(one, record));
    if (meant.length === 0) return [];
    const tools = all.filter(([, { by }]) => meant.some(([one]) => one === by));
    const found = [...new Map([...meant, ...tools])];
    await write(
      found.flatMap(([one, record]) => [
        putClientCertificateRecord(one, { ...plain(record), withdrawnMs: nowMs }),
        putClusterRecord(WITHDRAWN + one, {}),
      ]),
    );
    return found.map(viewOf);
  }

  return {
    register,
    async used(fingerprint, { name, expiresMs }, nowMs) {
      const key = ACCESS + fingerprint;
      // A node that is catching up may lack the record, or know an older one. Writing from that state would lose whose
      // kubeconfig it is, or that it was revoked.
      const view = reader.local().get(key) === undefined ? await confirm() : reader.local();
      const known = getClusterRecord<ClientCertificateRecord & { revision?: number }>(view, key);
      if (known === undefined)
        await register(fingerprint, { name, ...(expiresMs === undefined ? {} : { expiresMs }), usedMs: nowMs }, nowMs);
      else if (isPeriodicWorkDue(known.usedMs ?? 0, CERTIFICATE_USE_RESOLUTION_MS, nowMs)) {
        const operations = [putClientCertificateRecord(fingerprint, { ...plain(known), usedMs: nowMs })];
        const conditions = [keyUnchangedCondition(view, key)];
        await proposer.propose([{ conditions, operations }], { deadlineMs: CLUSTER_RECORD_DEADLINE_MS });
      }
    },
    list: async () => [...readClientCertificateRecords(await confirm())].map(viewOf),
    async withdraw(asked, nowMs) {
      const withdrawn = await withdrawWhere(
        (one, { name }) => name === asked || (asked.length >= ID_DIGITS && one.startsWith(asked)),
        nowMs,
      );
      if (withdrawn.length > 0) return withdrawn;
      const message = `no kubeconfig has the id or name '${asked.slice(0, 64)}'; 'kontiki access list' shows them`;
      throw new KontikiError('CLUSTER_ACCESS_UNKNOWN', message, 'never');
    },
    withdrawOfNode: (node, nowMs) => withdrawWhere((_, record) => record.node === node, nowMs),
    async forget(asked, nowMs) {
      const view = await confirm();
      const all = readClientCertificateRecords(view);
      const ended = [...all].filter(([, { authority = INITIAL_CA_NAMES.client }]) => authority === asked);
      const old = withdrawnIn(view).filter((one) => {
        const { endedMs = nowMs } = getClusterRecord<{ endedMs?: number }>(view, WITHDRAWN + one) ?? {};
        return !all.has(one) && endedMs < expiryCutoffMs(SESSIONS_MS, { ...readClock(), nowMs });
      });
      const operations = [
        ...old.map((one) => removal(WITHDRAWN + one)),
        ...ended.flatMap(([one]) => [removal(ACCESS + one), putClusterRecord(WITHDRAWN + one, { endedMs: nowMs })]),
      ];
      if (operations.length > 0) await write(operations);
    },
    isWithdrawn: (fingerprint) => reader.local().get(WITHDRAWN + fingerprint) !== undefined,
    withdrawn: () => withdrawnIn(reader.local()),
    local: () => readClientCertificateRecords(reader.local()),
  };
}

/** Strips the revision that the store inserts into each record. */
function plain({ revision: _, ...record }: ClientCertificateRecord & { revision?: number }): ClientCertificateRecord {
  return record;
}

function viewOf([fingerprint, record]: [string, ClientCertificateRecord]): ClientCertificateView {
  const { by: _, ...view } = plain(record);
  return { id: fingerprint.slice(0, ID_DIGITS), ...view };
}

export interface KubeconfigRequest {
  name: string;
  lifeDays: number;
  scope?: KubeconfigScope;
}

/** Parses the body of a request for a kubeconfig. @throws CLUSTER_REQUEST. */
export function parseKubeconfigRequest(body: unknown): KubeconfigRequest {
  const { name, lifeSeconds = 365 * 86_400, role, namespace } = (body ?? {}) as Record<string, unknown>;
  const bad = (message: string): never => {
    throw new KontikiError('CLUSTER_REQUEST', message, 'never');
  };
  if (typeof name !== 'string' || !NAME.test(name))
    bad(
      `name must be a name of at most 63 letters, digits, '-', '.', '_' and '@', as in anna; it is ${JSON.stringify(name)?.slice(0, 100) ?? 'missing'}`,
    );
  if (typeof lifeSeconds !== 'number' || !(lifeSeconds >= 60 && lifeSeconds <= LIFE_SECONDS_MAX))
    bad(`lifeSeconds must be a number from 60 to ${LIFE_SECONDS_MAX}`);
  for (const [field, value] of Object.entries({ role, namespace }))
    if (value !== undefined && (typeof value !== 'string' || value === '')) bad(`${field} must be a name`);
  if (namespace !== undefined && role === undefined)
    bad(`role is missing; in a namespace one may be view, edit, admin or a Role of it`);
  return {
    name: name as string,
    lifeDays: (lifeSeconds as number) / 86_400,
    ...(role === undefined
      ? {}
      : { scope: { role: role as string, ...(namespace === undefined ? {} : { namespace: namespace as string }) } }),
  };
}

/** A kubeconfig in a data directory is replaced this long before it expires. */
const EARLY_MS = 90 * 86_400_000;

/** The certificates of a kubeconfig that `isKubeconfigOutdated` checks. */
export interface KubeconfigCertificates {
  /** The serving CAs that the kubeconfig trusts. */
  authorityPem: string;
  certificatePem: string;
}

/**
 * Whether a kubeconfig of this cluster needs replacing: its certificate is revoked, expires soon, or depends on a CA
 * that is being rotated. Pure.
 */
export function isKubeconfigOutdated(
  {
    crypto,
    keys,
    access,
    nowMs,
  }: { crypto: Crypto; keys: NodeKeys; access: Pick<ClientCertificateRegistry, 'isWithdrawn'>; nowMs: number },
  { authorityPem, certificatePem }: KubeconfigCertificates,
): boolean {
  const { trust } = keys;
  const known = splitPemBlocks(authorityPem).map((pem) => sha256HexOfText(crypto, pem));
  const [serving = '', ...others] = splitPemBlocks(trust.serving).map((pem) => sha256HexOfText(crypto, pem));
  // Leave a kubeconfig of another cluster alone; a user may have stored it there.
  if (!known.some((hash) => [serving, ...others, ...(trust.ended ?? [])].includes(hash))) return false;
  const { fingerprint, notAfterMs, issuerCommonName } = crypto.describeCertificate(certificatePem);
  return (
    !known.includes(serving) ||
    issuerCommonName !== crypto.describeCertificate(trust.client).commonName ||
    notAfterMs - nowMs < EARLY_MS ||
    access.isWithdrawn(fingerprint)
  );
}
