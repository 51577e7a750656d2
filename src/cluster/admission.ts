/**
 * Reserves a name and a Pod range for a node that joins, and checks each later start of the node against its record. Conditions of
 * the transactions keep apart two joins at the same time.
 */
import type { Proposer } from '#src/base/store/command.ts';
import { Fault } from '#src/base/fault.ts';
import type { StoreView } from '#src/base/store/view.ts';
import { followsOn, type Start } from './identity.ts';
import {
  ATTEMPTS_MAX,
  DEADLINE_MS,
  getRecord,
  NODES,
  POD_RANGES,
  podRangesOf,
  putRecord,
  unchanged,
  type NodeRecord,
} from './record-data.ts';

export interface Joiner {
  name: string;
  member: string;
  incarnation: string;
  peerAddress: string;
  role?: 'agent' | undefined;
}

export interface AdmissionStore {
  /** The newest state, confirmed by a quorum. */
  confirm: () => Promise<StoreView>;
  proposer: Proposer;
}

/** Faults: CLUSTER_NAME_TAKEN, CLUSTER_FULL, CLUSTER_BUSY. */
export async function admit(store: AdmissionStore, joiner: Joiner, podRanges: number): Promise<NodeRecord> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt += 1) {
    const record = await tryAdmit(store, joiner, podRanges);
    if (record) return record;
  }
  throw new Fault('CLUSTER_BUSY', `${ATTEMPTS_MAX} other joins took the ranges this one wanted; try again`, 'later');
}

/** Undefined when another join has changed the records meanwhile. */
async function tryAdmit(
  { confirm, proposer }: AdmissionStore,
  { name, member, incarnation, peerAddress, role }: Joiner,
  podRanges: number,
): Promise<NodeRecord | undefined> {
  const view = await confirm();
  const known = getRecord<NodeRecord>(view, NODES + name);
  if (known && (known.member ?? name) === member) {
    if (known.incarnation === incarnation && known.role === role) return known;
    if (known.incarnation === incarnation) throw otherRole(name, known);
    throw new Fault(
      'CLUSTER_NAME_TAKEN',
      `the name '${name}' belongs to another data directory (incarnation ${known.incarnation}), whose node does not answer now. If that is this node, and its disk is lost, end its old membership first ('kontiki member remove ${name}'); if it is another one that is only switched off, give this one a name of its own (--name)`,
      'never',
    );
  }
  const ranges = podRangesOf(view);
  // A name keeps its range also after the cluster was recovered, because the range in its Node object cannot change.
  const own = [...ranges].find(([, { node }]) => node === name);
  let podIndex = own?.[0] ?? 0;
  while (own === undefined && ranges.has(podIndex)) podIndex += 1;
  if (podIndex >= podRanges)
    throw new Fault('CLUSTER_FULL', `all ${podRanges} Pod ranges of this cluster are taken`, 'never');
  const record: NodeRecord = {
    ...(member === name ? {} : { member }),
    ...(role === undefined ? {} : { role }),
    ...{ incarnation, peerAddress, podIndex },
  };
  const [result] = await proposer.propose(
    [
      {
        conditions: [
          unchanged(view, NODES + name),
          own === undefined
            ? { type: 'absent', key: `${POD_RANGES}${podIndex}` }
            : { type: 'modRevision', key: `${POD_RANGES}${podIndex}`, revision: own[1].revision },
        ],
        operations: [putRecord(NODES + name, record), putRecord(`${POD_RANGES}${podIndex}`, { node: name })],
      },
    ],
    { deadlineMs: DEADLINE_MS },
  );
  return result?.ok ? record : undefined;
}

/** A server has promised to keep the log, and an agent has no key for it: the directory of one cannot become that of the other. */
function otherRole(name: string, { role }: NodeRecord): Fault {
  return new Fault(
    'CLUSTER_NAME_TAKEN',
    `'${name}' was let in as ${role === 'agent' ? 'an agent' : 'a server'}; 'kontiki role ${role === 'agent' ? 'server' : 'agent'}' on its machine changes that`,
    'never',
  );
}

/** Faults: CLUSTER_UNFINISHED, CLUSTER_NAME_TAKEN, CLUSTER_OLD_COPY. */
export function checkStart(
  name: string,
  known: NodeRecord | undefined,
  { incarnation, boots, runs }: Start & { incarnation: string },
): asserts known is NodeRecord {
  if (known === undefined) throw new Fault('CLUSTER_UNFINISHED', `the cluster has no record of '${name}' yet`, 'later');
  if (known.incarnation !== incarnation) {
    throw new Fault(
      'CLUSTER_NAME_TAKEN',
      `the cluster knows node '${name}' by another data directory than this one; it was removed, or it joined anew elsewhere`,
      'never',
    );
  }
  if (!followsOn({ boots, runs }, { boots: known.boots ?? 0, run: known.run })) {
    throw new Fault(
      'CLUSTER_OLD_COPY',
      `this data directory of '${name}' says that it was started ${boots} times, the cluster has seen ${known.boots} starts: it is an older copy, and may lack what this node has promised; use the newest one, or end its membership ('kontiki member remove ${name}') and join with an empty directory`,
      'never',
    );
  }
}

// Address ranges: parsing, overlap, and the choice of free ones. IPv4, pure.

export interface Range {
  base: number;
  bits: number;
}

export function parseIp(text: string): number {
  const parts = text.split('.').map(Number);
  if (parts.length !== 4 || parts.some((part) => !Number.isInteger(part) || part < 0 || part > 255)) {
    throw new Fault('CLUSTER_RANGE', `'${text}' is no IPv4 address`, 'never');
  }
  return parts.reduce((value, part) => value * 256 + part, 0);
}

export function formatIp(value: number): string {
  return [24, 16, 8, 0].map((shift) => Math.floor(value / 2 ** shift) % 256).join('.');
}

/** Faults: CLUSTER_RANGE. */
export function parseRange(text: string): Range {
  const [ip = '', bitsText = ''] = text.split('/');
  const bits = Number(bitsText);
  if (!Number.isInteger(bits) || bits < 0 || bits > 32 || bitsText === '')
    throw new Fault('CLUSTER_RANGE', `'${text}' is no IPv4 range such as 10.64.0.0/16`, 'never');
  const size = 2 ** (32 - bits);
  return { base: Math.floor(parseIp(ip) / size) * size, bits };
}

export function formatRange(range: Range): string {
  return `${formatIp(range.base)}/${range.bits}`;
}

export function overlaps(a: Range, b: Range): boolean {
  const bits = Math.min(a.bits, b.bits);
  const size = 2 ** (32 - bits);
  return Math.floor(a.base / size) === Math.floor(b.base / size);
}

/** The prefix length of the range that each node gets for its Pods. */
export const NODE_BITS = 24;

export function nodeRangeCount(pods: Range): number {
  return 2 ** Math.max(0, NODE_BITS - pods.bits);
}

export function nodeRange(pods: Range, index: number): Range {
  return { base: pods.base + index * 2 ** (32 - NODE_BITS), bits: NODE_BITS };
}

/** The ranges that are tried; loopback addresses when Pods have no network of their own. */
const CANDIDATES = {
  routed: Array.from({ length: 64 }, (_, i) => [`10.${64 + 2 * i}.0.0/16`, `10.${65 + 2 * i}.0.0/16`] as const),
  loopback: Array.from({ length: 32 }, (_, i) => [`127.${64 + 2 * i}.0.0/16`, `127.${65 + 2 * i}.0.0/16`] as const),
};

/** Chooses two free /16 ranges that neither the host's routes nor other clusters use. Faults: CLUSTER_RANGE. */
export function chooseRanges(
  mode: 'routed' | 'loopback',
  inUse: string[],
  startAt: number,
): { pods: string; services: string } {
  const used = inUse.map(parseRange).filter((range) => range.bits > 0);
  const candidates = CANDIDATES[mode];
  for (let i = 0; i < candidates.length; i += 1) {
    const pair = candidates[(startAt + i) % candidates.length];
    if (!pair) continue;
    const [pods, services] = pair;
    if (!used.some((range) => overlaps(range, parseRange(pods)) || overlaps(range, parseRange(services))))
      return { pods, services };
  }
  throw new Fault(
    'CLUSTER_RANGE',
    'no free pair of /16 ranges was found; set ranges.pods and ranges.services',
    'never',
  );
}
