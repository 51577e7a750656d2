/**
 * Which clusters may run and change an object, and which may read a Secret. The home derives this from its own policies and
 * signs it. The placement, which the leading cluster writes, can only choose among them. Pure.
 */
import type { Author } from '#src/federation/identities.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { matchesCluster } from '../placement/affinity.ts';
import type { Member } from '../placement/member.ts';
import type { PropagationSpec } from '../placement/policy.ts';
import { isHere } from './copies.ts';
import type { ObjectKey, ObjectRecord, PlacementRecord } from './records.ts';

/** Clusters that can each release the key of a Secret to one that takes over. Some of them may be lost with the home. */
const HELPERS_MAX = 4;

export interface Audience {
  /** The clusters that its policies admit, and those that still have an earlier copy; excludes the home. */
  sites: ClusterName[];
  /** Of a Secret. */
  keys?: KeyHolders;
}

export interface KeyHolders {
  /** They can read it. The home is the first. */
  readers: Author[];
  /** They may have to take over while the home is lost. Each can read it when one of its helpers sees it placed there. */
  standby: Record<Author, Author[]>;
  /** The overrides are encrypted, too. A reader of an earlier release would write them back unencrypted. */
  hidesOverrides: boolean;
}

/** What the deciding cluster knows of the others. */
export interface KnownMembers {
  authorOf(cluster: ClusterName): Author | undefined;
  /** It has the name of a cluster that had another certificate. */
  isStranger(cluster: ClusterName): boolean;
  isEarlier(cluster: ClusterName): boolean;
}

type Records = Pick<ReadonlyMap<ObjectKey, ObjectRecord>, 'get'>;

/** Whether the policy of an object, or that of a workload of the same home which needs it, lets it run in this cluster. */
export function admits(record: ObjectRecord, member: Member, isStranger: boolean, records?: Records): boolean {
  const users = (record.neededBy ?? []).flatMap((key) => records?.get(key) ?? []);
  return [record, ...users].some(
    ({ home, policy }) => home === record.home && policy !== undefined && policyAdmits(policy.spec, member, isStranger),
  );
}

function policyAdmits({ placement = {} }: PropagationSpec, member: Member, isStranger: boolean): boolean {
  const { clusterAffinity, clusterAffinities = [] } = placement;
  const groups = clusterAffinities.flatMap((group) => [group, ...(group.overflowAffinities ?? [])]);
  // Any member can remove a cluster and admit another under its name.
  const isNamed = (one: { clusterNames?: string[] } | undefined): boolean => (one?.clusterNames ?? []).length > 0;
  return (groups.length > 0 ? groups : [clusterAffinity]).some(
    (one) => matchesCluster(one, member) && !(isStranger && isNamed(one)),
  );
}

export interface AudienceInput {
  record: ObjectRecord;
  /** All that the home propagates. */
  records: Records;
  /** Without witnesses. */
  members: readonly Member[];
  hasWitness: boolean;
  placement: PlacementRecord | undefined;
  /** Whether a cluster reports a copy. */
  hasCopy: (cluster: ClusterName) => boolean;
  /** The audience that the home signed last. */
  before: Audience | undefined;
  known: KnownMembers;
}

export function audienceOf(input: AudienceInput): Audience {
  const { record, records, members, before, hasCopy, known } = input;
  const others = members.filter(({ name }) => name !== record.home);
  const admitted = others.filter((one) => admits(record, one, known.isStranger(one.name), records));
  // Edits of a copy still count if the policy has left that cluster meanwhile.
  const isLeaving = ({ name }: Member): boolean =>
    hasCopy(name) && !known.isStranger(name) && before?.sites.includes(name) === true;
  const sites = others.filter((one) => admitted.includes(one) || isLeaving(one)).map(({ name }) => name);
  if (record.object.kind !== 'Secret') return { sites };
  return { sites, keys: keyHoldersOf(input, others, admitted) };
}

function keyHoldersOf(input: AudienceInput, others: Member[], admitted: Member[]): KeyHolders {
  const { record, placement, before, hasCopy, hasWitness, known } = input;
  const authorsOf = (names: ClusterName[]): Author[] => names.flatMap((name) => known.authorOf(name) ?? []);
  const readers: ClusterName[] = [];
  const standby: KeyHolders['standby'] = {};
  for (const { name } of admitted) {
    const author = known.authorOf(name);
    if (author === undefined) continue;
    const runsIt =
      (placement !== undefined && isHere(placement, name)) ||
      (hasCopy(name) && before?.keys?.readers.includes(author) === true);
    const helpers = others.map((one) => one.name).filter((one) => one !== name && !known.isEarlier(one));
    // With the home lost, the rest still has a majority, and nobody in it could release the key.
    const isUnaided = helpers.length === 0 && (hasWitness || others.length > 1);
    if (runsIt || isUnaided || known.isEarlier(name)) readers.push(name);
    else standby[author] = authorsOf(helpers).slice(0, HELPERS_MAX);
  }
  const hidesOverrides = !readers.some((name) => known.isEarlier(name));
  return { readers: authorsOf([record.home, ...readers]), standby, hidesOverrides };
}
