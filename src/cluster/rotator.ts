/**
 * Drives the rotation of trust roots, on the leader. The state is in the store, so if a leader dies between two steps,
 * the next leader continues.
 * Read next: rotation.ts (the steps).
 */
import { createLoop } from '#src/base/loop.ts';
import { splitPemBlocks } from '#src/base/pem.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import type { RaftMembership } from '#src/consensus/replica/replica.ts';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { isCertificateInUse } from './access.ts';
import type { NodeKeys } from './identity.ts';
import { decodeHexOrZeros, encodeHex } from './join.ts';
import { nodeNameOfMember } from './member-names.ts';
import { decryptTrustBundle, decryptTrustWithAnyKey } from './own-key.ts';
import type { ClusterKeyRotation, ClusterKeyView } from './own-key-rotation.ts';
import {
  INITIAL_CA_NAMES,
  toPublicTrustBundle,
  encryptTrustWithKey,
  TRUST_BUNDLE_ENTRY_NAMES,
  type TrustBundle,
  type TrustBundleEntryName,
} from './pki.ts';
import type { ClusterRecords } from './records.ts';
import {
  caCommonNameOf,
  beginCaRotation,
  distrustFormerCa,
  isTrustRotationInProgress,
  nextCaRotationStep,
  rootCaRenewalTime,
  switchSigningToNextCa,
  type CertificateView,
  type CaRotationInputs,
} from './rotation.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import { type ClockReading, watchClockJumps } from '#src/base/stored-time.ts';

const NOT_ROTATED: ExpiringProblemKind = {
  part: 'trust-rotation',
  effect: 'The rotation of keys and trust roots does not advance.',
  afterMs: 30_000,
  expiresMs: 30_000,
  needsLeader: true,
};

const CHECK_MS = 1000;
/**
 * The longest interval between checks. A rotation that has waited long is checked less often, since it may wait weeks
 * for an operator.
 */
const CHECK_MAX_MS = 60_000;
const PATIENCE = 1 / 30;
/** The interval for checking whether a root that is not being rotated has become due. */
const AGE_CHECK_MS = 3_600_000;

export interface TrustRootStatus {
  name: TrustBundleEntryName;
  /** The name of the CA that currently signs, or the id of the ServiceAccount key. */
  subject: string;
  /** The expiry time. Absent for a key that does not expire. */
  notAfterMs?: number;
  state: 'stable' | 'spreading' | 'signing';
  /** The other trusted root CAs: the next root, or former roots. */
  others: string[];
  /** What the next step of the rotation waits for. */
  waitsFor: string[];
  /** The time at which the root will be rotated automatically. */
  renewMs?: number;
}

export interface CertificatesView {
  roots: TrustRootStatus[];
  nodes: (CertificateView & { node: string })[];
  /**
   * The nodes that have reported no certificates, because they have been off since they joined or run an older release.
   */
  silent: string[];
  /** The nodes whose last report names a root that is no longer trusted. Earlier releases do not report them. */
  outdated?: string[];
  /** The nodes that were removed, or were admitted and never started. Earlier releases do not report them. */
  absent?: string[];
  /** The state of the cluster key. Earlier releases do not report it. */
  clusterKey?: ClusterKeyView;
}

export interface TrustRotator {
  start(): void;
  stop(): void;
  view(): Promise<CertificatesView>;
  /** Starts rotating these roots. With `ownKey`, the cluster key is rotated first. @throws CLUSTER_ROTATING. */
  rotate(names: readonly TrustBundleEntryName[], ownKey?: boolean): Promise<void>;
  /**
   * Distrusts the former roots without waiting for kubeconfigs to be replaced. With `isStolen`, all nodes also close
   * their connections (compromise.ts).
   * @throws CLUSTER_ROTATING.
   */
  finish(names: readonly TrustBundleEntryName[], isStolen?: boolean): Promise<void>;
}

export function createTrustRotator(options: {
  crypto: Crypto;
  clock: Clock;
  log: Log;
  keys: NodeKeys;
  records: ClusterRecords;
  membership: Pick<RaftMembership, 'status'>;
  ownKey: ClusterKeyRotation;
  /** Returns human-readable names of the running Pods that read the serving CA before this time. */
  podsBefore: (startedMs: number) => Promise<string[]>;
}): TrustRotator {
  const { crypto, clock, keys, records, membership, ownKey } = options;
  const log = options.log.scope('certificates');
  let seen: string | undefined;
  let quietUntilMs = 0;

  const open = (sealed: string): Promise<TrustBundle> => decryptTrustBundle(crypto, keys, sealed);

  const watched = watchClockJumps(clock);
  const startMs = clock.monotonicMs();
  const readClock = (): ClockReading & { isSteadySinceStart: boolean } => {
    const runningMs = clock.monotonicMs() - startMs;
    const reading = watched();
    return { ...reading, isSteadySinceStart: reading.steadyMs >= runningMs };
  };

  async function change(next: (trust: TrustBundle) => Promise<TrustBundle> | TrustBundle): Promise<void> {
    await records.changeTrust(async (sealed) => {
      const { trust, clusterKey } = await decryptTrustWithAnyKey(crypto, keys, sealed);
      const changed = await next(trust);
      if (changed === trust) return undefined;
      const counted = { ...changed, changes: (trust.changes ?? 0) + 1 };
      return encodeHex(await encryptTrustWithKey(crypto, decodeHexOrZeros(clusterKey), counted));
    });
  }

  async function facts({ rotations }: TrustBundle): Promise<CaRotationInputs> {
    const serving = rotations?.serving;
    const pods = serving?.state === 'signing' ? await options.podsBefore(serving.sinceMs) : [];
    const { voters, learners } = membership.status();
    const access = records.clientCertificates.local();
    return {
      ...readClock(),
      nodes: [...new Set([...voters, ...learners].map(nodeNameOfMember))],
      // An agent that joined but never started gets new keys when it starts.
      agents: records.localAgents().flatMap(({ name, apiAddress }) => (apiAddress === undefined ? [] : [name])),
      reports: records.localReports(),
      dependents(root, authority) {
        if (root !== 'client' && root !== 'serving') return [];
        const kubeconfigs = [...access].flatMap(([fingerprint, record]) => {
          const { name, authority: signer = INITIAL_CA_NAMES.client, servers = [INITIAL_CA_NAMES.serving] } = record;
          const isDependent = root === 'client' ? signer === authority : servers.every((one) => one === authority);
          if (!isDependent || !isCertificateInUse(record, clock.wallMs())) return [];
          const kept = record.replacedMs === undefined ? ' on ' : ', copies from ';
          const place = record.node === undefined ? '' : kept + record.node;
          return [`kubeconfig ${fingerprint.slice(0, 8)} (${name}${place})`];
        });
        return root === 'serving' ? [...kubeconfigs, ...pods] : kubeconfigs;
      },
    };
  }

  async function step(sealed: string): Promise<void> {
    const trust = await open(sealed);
    const known = await facts(trust);
    for (const name of TRUST_BUNDLE_ENTRY_NAMES) {
      const next = nextCaRotationStep(crypto, trust, name, known);
      if (!('step' in next)) continue;
      const { nowMs } = known;
      // If the state has changed in the meantime, the step does nothing and the next check decides again.
      await change((now) => {
        if (next.step === 'distrust') return distrustFormerCa(crypto, now, name);
        return next.step === 'sign'
          ? switchSigningToNextCa(crypto, now, name, nowMs)
          : beginCaRotation(crypto, now, name, nowMs);
      });
      if (next.step === 'distrust' && name === 'client')
        await records.clientCertificates.forget(formerOf(crypto, trust), clock.wallMs());
      log.info(STEP_MESSAGES[next.step], { root: name });
      return;
    }
    seen = sealed;
    const begunMs = Math.max(...Object.values(trust.rotations ?? {}).map(({ sinceMs }) => sinceMs));
    const pauseMs = isTrustRotationInProgress(trust)
      ? Math.min(CHECK_MAX_MS, (known.nowMs - begunMs) * PATIENCE)
      : AGE_CHECK_MS;
    quietUntilMs = clock.monotonicMs() + pauseMs;
  }

  async function checkRotations(): Promise<void> {
    const { role } = membership.status();
    const sealed = role === 'leader' ? records.localTrust() : undefined;
    const isQuiet = sealed === seen && clock.monotonicMs() < quietUntilMs;
    try {
      if (role === 'leader') await ownKey.step();
      if (sealed !== undefined && !isQuiet) await step(sealed);
    } catch (error) {
      log.debug('failed to rotate the trust roots; retrying', { error: errorMessageOf(error) }, NOT_ROTATED);
    }
  }

  const loop = createLoop({ clock, run: checkRotations, pauseMs: CHECK_MS });
  return {
    start: () => loop.start(),
    stop: () => loop.stop(),
    async view() {
      const trust = await open(await records.sealedTrust());
      const known = await facts(trust);
      const all = new Set([...known.nodes, ...known.agents]);
      const clusterKey = ownKey.view(trust);
      const reports = [...known.reports].filter(([node]) => all.has(node));
      const roots = TRUST_BUNDLE_ENTRY_NAMES.map((name) => rootView(crypto, trust, name, known));
      const trusted = new Set(roots.flatMap(({ subject, others }) => [subject, ...others]));
      return {
        roots: roots.map((root) => {
          const isNext = root.state === 'stable' && clusterKey.roots.includes(root.name);
          return isNext ? { ...root, state: 'spreading', waitsFor: ["the cluster's next own key"] } : root;
        }),
        nodes: reports.flatMap(([node, { certificates }]) => certificates.map((one) => ({ node, ...one }))),
        silent: [...all].filter((node) => !known.reports.has(node)),
        outdated: reports.filter(([, { trusts }]) => trusts.some((one) => !trusted.has(one))).map(([node]) => node),
        absent: records.localNodeNames().filter((node) => !all.has(node)),
        clusterKey,
      };
    },
    async rotate(names, withOwnKey = false) {
      if (withOwnKey) return await ownKey.begin(names);
      await change(async (trust) => {
        let next = trust;
        for (const name of names) next = await beginCaRotation(crypto, next, name, clock.wallMs());
        return next;
      });
    },
    async finish(names, isStolen = false) {
      let client = '';
      await change(async (trust) => {
        // Skip rotations that have already finished. `--all` may name some, because rotations of the peer roots finish
        // automatically.
        const left = names.filter((name) =>
          name === 'serviceAccount' ? (trust.formerAccounts ?? []).length > 0 : trust.rotations?.[name] !== undefined,
        );
        const early = left.filter((name) => name !== 'serviceAccount' && trust.rotations?.[name]?.state !== 'signing');
        if (left.length === 0 || early.length > 0)
          throw new KontikiError(
            'CLUSTER_ROTATING',
            `nothing of ${(left.length === 0 ? names : early).join(', ')} is left to finish: no old root is trusted`,
            'never',
          );
        client = left.includes('client') ? formerOf(crypto, trust) : '';
        const known = { ...(await facts(trust)), isFinal: true };
        let next = trust;
        for (const name of left) {
          const ready = name === 'serviceAccount' ? undefined : nextCaRotationStep(crypto, next, name, known);
          if (ready !== undefined && 'waitsFor' in ready)
            throw new KontikiError(
              'CLUSTER_ROTATING',
              `${name}: the old root is still needed by ${ready.waitsFor.join(', ')}; start that node, or remove it`,
              'never',
            );
          next = distrustFormerCa(crypto, next, name);
        }
        return isStolen ? { ...next, compromises: (next.compromises ?? 0) + 1 } : next;
      });
      if (client !== '') await records.clientCertificates.forget(client, clock.wallMs());
    },
  };
}

const formerOf = (crypto: Crypto, { rotations }: TrustBundle): string =>
  rotations?.client?.state === 'signing' ? caCommonNameOf(crypto, rotations.client.former) : '';

const STEP_MESSAGES = {
  begin: 'rotating a trust root because of its age',
  sign: 'the new trust root is now used for signing',
  distrust: 'the old trust root is no longer trusted',
};

function rootView(
  crypto: Crypto,
  trust: TrustBundle,
  name: TrustBundleEntryName,
  facts: CaRotationInputs,
): TrustRootStatus {
  const next = nextCaRotationStep(crypto, trust, name, facts);
  const waitsFor = 'waitsFor' in next ? next.waitsFor : [];
  const state = trust.rotations?.[name]?.state ?? 'stable';
  const pems = splitPemBlocks(toPublicTrustBundle(trust)[name]);
  const isKey = name === 'serviceAccount';
  const [subject = '', ...others] = pems.map((pem) =>
    isKey ? crypto.describePublicKey(pem).keyId : caCommonNameOf(crypto, pem),
  );
  if (isKey) return { name, subject, state, others, waitsFor };
  const { notBeforeMs, notAfterMs } = crypto.describeCertificate(trust[name].certificatePem);
  const renewMs = Math.round(rootCaRenewalTime({ notBeforeMs, notAfterMs }));
  return { name, subject, notAfterMs, state, others, waitsFor, renewMs };
}
