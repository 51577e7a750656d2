/**
 * A witness: a member without a cluster, on an ordinary disk. Its vote breaks the tie when two clusters are partitioned. It
 * dials the clusters, so it needs no open port.
 */
import { writeFileAtomic } from '#src/base/ports/atomic-file.ts';
import { encodeHex } from '#src/cluster/join.ts';
import type { Disk } from '#src/base/ports/disk.ts';
import type { Http } from '#src/base/ports/http.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import { KontikiError } from '#src/base/errors.ts';
import { parseFederationInvitation, requestFederationJoin } from './joining.ts';
import {
  createFederationLinkCa,
  type EncryptedFederationLinkCa,
  issueFederationLinkCredentials,
} from './links/credentials.ts';
import { startFederationMemberSync } from './member-sync.ts';
import { FEDERATION_PROTOCOL_VERSION } from './requests.ts';
import { connectClusters } from './links/connect.ts';
import { openFederationMember, type FederationMember } from './member.ts';
import type { FederationMembership, PeerClusters } from './own-records.ts';
import { FEDERATION_TIMES, type FederationTimes } from './settings.ts';
import type { ClusterLocation } from './shared-records.ts';

const FILE = 'witness.json';
const FILE_BYTES_MAX = 4 * 1024 * 1024;

/** What a witness stores besides the log. */
interface StoredWitness extends EncryptedFederationLinkCa {
  version: 1;
  bond: FederationMembership;
  key: string;
  place: ClusterLocation;
  others: PeerClusters;
}

export interface FederationWitnessOptions {
  ports: Pick<Ports, 'clock' | 'random' | 'log' | 'crypto' | 'transport'> & { http: Http; disk: Disk };
  /** The invitation, as TOKEN@HOST:PORT; needed only for the first start. */
  invitation: string | undefined;
  /** The witness's name in the federation. */
  as: string;
  place: ClusterLocation;
  release: string;
  times?: FederationTimes;
  /** Called when the witness cannot continue, because its disk failed or the federation has removed it. */
  onFatal: (fault: KontikiError) => void;
}

export interface FederationWitness {
  member: FederationMember;
  membership: FederationMembership;
  stop(): Promise<void>;
}

/**
 * Starts a witness, joining the federation on the first start.
 * @throws those of `requestFederationJoin`, of the disk and of `openFederationMember`.
 */
export async function startFederationWitness(options: FederationWitnessOptions): Promise<FederationWitness> {
  const { ports, release, onFatal, times = FEDERATION_TIMES } = options;
  const { disk, clock, crypto } = ports;
  await disk.lock(onFatal);
  let kept = (await read(disk)) ?? (await join(options));
  const { bond: membership } = kept;
  const removed = (why: string): void => {
    const message = `${why}; its data directory can no longer be used: a new witness needs an empty one, and an invitation`;
    onFatal(new KontikiError('FEDERATION_REMOVED', message, 'never'));
  };
  const links = await connectClusters({
    ports,
    membership,
    release,
    onRemoved: removed,
    // A witness uses the wall-clock time as its link term, so that a restarted witness supersedes its earlier process.
    term: Math.round(clock.wallMs()),
    credentials: await issueFederationLinkCredentials(crypto, kept.key, kept),
    others: () => kept.others,
  });
  const member = await openFederationMember({ ports, disk, membership, times, onFatal, peers: links.peers });
  const end = startFederationMemberSync({
    member,
    membership,
    clock,
    log: ports.log,
    onRemoved: removed,
    facts: () =>
      Promise.resolve({
        ...kept.place,
        isWitness: true,
        addresses: [],
        certificatePem: kept.certificatePem,
        release,
      }),
    keepOthers: async (others) => {
      kept = { ...kept, others };
      await write(disk, kept);
    },
  });
  member.start();
  return {
    member,
    membership,
    async stop() {
      end();
      await member.stop({ transfer: true });
      await links.close();
    },
  };
}

async function join({ ports, invitation, as, place, release }: FederationWitnessOptions): Promise<StoredWitness> {
  if (invitation === undefined) {
    const message =
      "this data directory holds no witness yet; name an invitation, as 'kontiki federation invite' prints it";
    throw new KontikiError('FEDERATION_REQUEST', message, 'never');
  }
  const key = encodeHex(ports.random.bytes(32));
  const authority = await createFederationLinkCa(ports.crypto, key);
  const { others, ...membership } = await requestFederationJoin(ports, parseFederationInvitation(invitation), {
    protocol: FEDERATION_PROTOCOL_VERSION,
    cluster: as,
    place,
    release,
    isWitness: true,
    addresses: [],
    certificatePem: authority.certificatePem,
    nowMs: ports.clock.wallMs(),
  });
  const kept: StoredWitness = { version: 1, bond: { ...membership, cluster: as }, key, place, others, ...authority };
  await write(ports.disk, kept);
  return kept;
}

async function read(disk: Disk): Promise<StoredWitness | undefined> {
  if (!(await disk.exists(FILE))) return undefined;
  const file = await disk.open(FILE);
  try {
    return JSON.parse(new TextDecoder().decode(await file.read(0, FILE_BYTES_MAX))) as StoredWitness;
  } finally {
    await file.close();
  }
}

const write = (disk: Disk, kept: StoredWitness): Promise<void> =>
  writeFileAtomic(disk, FILE, `${JSON.stringify(kept)}\n`);
