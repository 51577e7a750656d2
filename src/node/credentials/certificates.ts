/**
 * Renews this node's certificates while it runs. Each server has the encrypted trust roots and signs its own
 * certificates, so it needs no other node, even after all nodes were off for a year. New certificates apply to new
 * connections; open connections continue. When a root CA is rotated, this node switches to the new one, and reports
 * which roots it trusts and uses (cluster/rotation.ts).
 */
import { parseCidr } from '#src/base/cidr.ts';
import { splitPemBlocks } from '#src/base/pem.ts';
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import { currentServingAuthority } from '#src/cluster/cluster.ts';
import { JOIN_TOKEN_FILE, readDiskTextFile, writeNodeKeys, type NodeKeys } from '#src/cluster/identity.ts';
import { replaceJoinTokenCaHash } from '#src/cluster/join.ts';
import {
  withCrossSignedRootCa,
  issueFrontProxyCertificate,
  toPublicTrustBundle,
  type LeafCertificate,
} from '#src/cluster/pki.ts';
import type { ClusterRecords } from '#src/cluster/records.ts';
import { clusterKeyIdOf } from '#src/cluster/own-key.ts';
import { caCommonNameOf, type CertificateReport } from '#src/cluster/rotation.ts';
import { createLoop, pause } from '#src/base/loop.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { apiHostOf } from '../settings/config.ts';
import type { NodeAddresses } from '../network/network-address.ts';
import {
  certificateLifetimeMs,
  certificateRenewalTimeMs,
  DAY_MS,
  decryptRootCasExtendingExpired,
  describeNodeCertificates,
  isCertificateRenewalDue,
  issueDueCertificates,
  type NodeCertificateContext,
} from './own-certificates.ts';
import type { SyncClusterKey } from './own-key.ts';

const POLL_MS = 1000;
/** The delay before a failed renewal is retried. */
const RETRY_MS = 10_000;
/**
 * How long to wait for the store to load. A node of an earlier release may first have to learn how much of its log is
 * committed.
 */
const STORE_PATIENCE_MS = 15_000;
const STORE_POLL_MS = 50;
/** The pause after a renewal attempt that achieved nothing. */
const QUIET_MS = 60_000;

/**
 * Normalizes a name for comparison. An IPv6 address has many spellings, and a certificate may use a different one from
 * the settings.
 */
const comparable = (name: string): string =>
  name.includes(':') ? `${parseCidr(`${name}/128`)?.address ?? name}` : name;

/** Updates the join token in the first node's data directory so that it names the CA that currently signs. */
async function keepJoinToken({ ports: { disk, crypto }, own: { keys } }: NodeCertificateContext): Promise<void> {
  const token = await readDiskTextFile(disk, JOIN_TOKEN_FILE);
  if (token === undefined) return;
  const next = replaceJoinTokenCaHash(crypto, token.trim(), currentServingAuthority(keys));
  if (next !== token.trim()) await writeFileAtomic(disk, JOIN_TOKEN_FILE, `${next}\n`);
}

export interface NodeCertificates {
  /** Resolves with the API's serving certificate once it is valid and covers this node's addresses. */
  ready(): Promise<LeafCertificate>;
  /** Registers a callback that runs after each change of `own.keys`. */
  onRenewal(apply: (keys: NodeKeys) => void): void;
  /** Returns the front-proxy certificate for aggregated API servers, which is issued on first use. */
  frontProxy(): Promise<LeafCertificate>;
  /** Returns how long a renewal has been overdue, or 0 if none is due. */
  overdueMs(): number;
  /** Returns the number of failed renewals since the node started. */
  failures(): number;
  start(): void;
  stop(): void;
}

export function createNodeCertificates(
  options: NodeCertificateContext & {
    addresses: NodeAddresses;
    records: Pick<ClusterRecords, 'localTrust' | 'localReports' | 'report'>;
    /** Further names and addresses at which clients find the API of this node. */
    otherNames: () => readonly string[];
    followOwnKey: SyncClusterKey;
    /** Called every second. */
    onLook: () => void;
  },
): NodeCertificates {
  const { ports, config, own, addresses, records } = options;
  const { clock, crypto, disk } = ports;
  const log = ports.log.scope('certificates');
  const { keys } = own;
  const lifeMs = certificateLifetimeMs(config);
  const appliers: ((keys: NodeKeys) => void)[] = [];
  let facts = describeNodeCertificates(options);
  let frontProxy: { leaf: LeafCertificate; renewMs: number; signedBy: string } | undefined;
  /** An outdated version of the trust roots, seen in a store that is still catching up. */
  let outdated: string | undefined;
  let isWritten = true;
  /** The time before which no certificate is renewed for expiry, because the last renewal attempt achieved nothing. */
  let quietUntilMs = 0;
  /** The certificate report that the cluster has for this node; undefined until it has been read. */
  let reported: string | undefined;
  let isReported = false;
  let failures = 0;
  /** The last failure reason that was logged, kept so that it is not logged again. */
  let lastWarning = '';

  /** Whether the certificate covers every address at which clients reach this node's API and kubelet. */
  function isNamed(): boolean {
    const names = [apiHostOf(config), addresses.api.ip, addresses.node, ...options.otherNames()];
    const certified = new Set(facts.names.map(comparable));
    return names.every((name) => certified.has(comparable(name)));
  }

  function isAnyDue(): boolean {
    if (clock.monotonicMs() < quietUntilMs) return false;
    const nowMs = clock.wallMs();
    return (
      isCertificateRenewalDue(facts.peer, { nowMs, lifeMs }) ||
      isCertificateRenewalDue(facts.serving, { nowMs, lifeMs }) ||
      !isNamed()
    );
  }

  /** Updates the keys to match the given encrypted trust roots, and issues the certificates that are due. */
  async function renew(sealed: string): Promise<void> {
    const trust = await decryptRootCasExtendingExpired(options, sealed);
    if (keys.sealedTrust !== undefined && sealed !== keys.sealedTrust) {
      const mine = await decryptRootCasExtendingExpired(options, keys.sealedTrust);
      if ((trust.changes ?? 0) < (mine.changes ?? 0)) {
        outdated = sealed;
        return;
      }
    }
    const leaves = await issueDueCertificates(options, trust, facts, isNamed());
    const isNew = leaves.peer !== undefined || leaves.serving !== undefined;
    if (!isNew && sealed === keys.sealedTrust) {
      quietUntilMs = clock.monotonicMs() + QUIET_MS;
      return;
    }
    const serving = withCrossSignedRootCa(trust, leaves.serving ?? keys.serving);
    Object.assign(keys, { trust: toPublicTrustBundle(trust), sealedTrust: sealed, ...leaves, serving });
    facts = describeNodeCertificates(options);
    // A certificate may spell a name differently from the settings, so pause instead of reissuing it over and over.
    if (isNew && !isNamed()) quietUntilMs = clock.monotonicMs() + QUIET_MS;
    isWritten = false;
    isReported = false;
    if (isNew) log.info('this node has new certificates', { until: new Date(facts.peer.notAfterMs).toISOString() });
    for (const apply of appliers) apply(keys);
  }

  /** Reports this node's certificates to the cluster, unless the cluster's record is up to date. */
  async function report(): Promise<void> {
    const { trust } = keys;
    const roots = [trust.peer, trust.client, trust.serving, trust.frontProxy].flatMap(splitPemBlocks);
    const trusts = [
      ...roots.map((pem) => caCommonNameOf(crypto, pem)),
      ...splitPemBlocks(trust.serviceAccount).map((pem) => crypto.describePublicKey(pem).keyId),
    ];
    const nextKey = keys.nextClusterKey === undefined ? {} : { nextKey: clusterKeyIdOf(keys.nextClusterKey) };
    const current: CertificateReport = { trusts, certificates: [facts.peer, facts.serving], ...nextKey };
    const text = JSON.stringify(current);
    if (reported === undefined) {
      const known = records.localReports().get(config.name);
      const { revision: _own, ...content } = (known ?? {}) as CertificateReport & { revision?: number };
      reported = known && JSON.stringify(content);
    }
    if (text !== reported) await records.report(config.name, current);
    reported = text;
    isReported = true;
  }

  async function reconcileCertificates(): Promise<void> {
    options.onLook();
    if (await options.followOwnKey()) {
      isWritten = false;
      isReported = false;
    }
    const stored = records.localTrust();
    const isNews = stored !== undefined && stored !== keys.sealedTrust && stored !== outdated;
    const sealed = isNews ? stored : keys.sealedTrust;
    if (sealed !== undefined && (isNews || isAnyDue())) await renew(sealed);
    if (!isWritten) {
      await keepJoinToken(options);
      await writeNodeKeys(disk, keys);
    }
    isWritten = true;
    if (stored !== undefined && !isReported) await report();
  }

  const loop = createLoop({
    clock,
    run: reconcileCertificates,
    pauseMs: POLL_MS,
    retryMs: RETRY_MS,
    failed(error) {
      if (isAnyDue()) failures += 1;
      const why = errorMessageOf(error);
      log[isAnyDue() && why !== lastWarning ? 'warn' : 'debug']('failed to renew the certificates of this node', {
        error: why,
      });
      lastWarning = why;
    },
    log,
    problem: {
      part: 'certificates',
      effect: 'The certificates of this node are not renewed. When they expire, it loses its links.',
      remedy: 'Check the free space and the permissions of the data directory.',
      needsLeader: true,
    },
  });

  return {
    async ready() {
      const untilMs = clock.monotonicMs() + STORE_PATIENCE_MS;
      const isUsable = (): boolean => isNamed() && clock.wallMs() < facts.serving.notAfterMs;
      while (!isUsable()) {
        const sealed = keys.sealedTrust ?? records.localTrust();
        if (sealed !== undefined) {
          await renew(sealed);
          break;
        }
        if (clock.monotonicMs() >= untilMs) {
          log.warn(
            "this node's certificate is expired or lacks its current address, and cannot be renewed until there is a leader",
          );
          break;
        }
        await pause(clock, STORE_POLL_MS);
      }
      return keys.serving;
    },
    onRenewal: (apply) => void appliers.push(apply),
    async frontProxy() {
      const signedBy = splitPemBlocks(keys.trust.frontProxy)[0] ?? '';
      if (frontProxy?.signedBy === signedBy && clock.wallMs() < frontProxy.renewMs) return frontProxy.leaf;
      const sealed = keys.sealedTrust ?? records.localTrust();
      if (sealed === undefined) throw new Error('the trust roots are not in the store yet');
      const leaf = await issueFrontProxyCertificate(
        crypto,
        await decryptRootCasExtendingExpired(options, sealed),
        lifeMs / DAY_MS,
      );
      frontProxy = {
        leaf,
        signedBy,
        renewMs: certificateRenewalTimeMs(crypto.describeCertificate(leaf.certificatePem), lifeMs),
      };
      return leaf;
    },
    overdueMs: () => Math.max(0, clock.wallMs() - Math.min(facts.peer.renewMs, facts.serving.renewMs)),
    failures: () => failures,
    start: () => loop.start(),
    stop: () => loop.stop(),
  };
}
