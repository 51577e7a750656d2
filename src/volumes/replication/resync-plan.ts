/**
 * Plans which blocks to copy between the replicas (copies) of a volume, from their checksums. A block is verified if it
 * matches a trusted checksum. A witness is a copy that awaits a resync, but lacks no flushed write. Pure.
 *
 * The right content of a block is, in this order:
 * 1. that of an in-sync copy on which it is verified;
 * 2. what the checksum of a damaged in-sync copy describes, from any copy that has it, even one that is behind;
 * 3. that of an in-sync copy on which it is unverified, unless a witness has it verified (takeover.ts);
 * 4. that of a witness on which it is verified, if no checksum describes it.
 *
 * Otherwise the block is lost. The copies that are behind then store it as lost, so that it does not keep them behind.
 *
 * Two in-sync copies that differ, although both are verified or both are unverified, are left as they are. Nothing shows
 * which is right, so a repair could overwrite the good copy with the bad one.
 */
import {
  BLOCK_STATE,
  type BlockChecksums,
  createBlockChecksums,
  isBlockDamaged,
  ZERO_BLOCK_HASH,
} from './block-checksums.ts';

/** One copy's part in the resync of a region. */
export interface ResyncSide {
  /** A `source` is in sync and has the region. The others are made equal to the sources. */
  role: 'source' | 'witness' | 'target';
  /** True for a copy that lacks the region, and is no mere helper of a repair. */
  isFilled?: boolean;
  /** `unknown` stands for a copy of an earlier release, which has no block checksums. */
  checksums: BlockChecksums | 'unreadable' | 'unknown';
}

/** A run of blocks to copy. The sides are given by their indexes. Without `from`, the blocks are zeros. */
export interface BlockTransfer {
  first: number;
  count: number;
  from: number | undefined;
  /** True if the blocks are lost instead of zeros. */
  isLost?: true;
  to: number[];
}

export interface ResyncPlan {
  /** The number of blocks into which the checksums divide the region. */
  blocks: number;
  transfers: BlockTransfer[];
  /** For each side, the unverified blocks whose hashes it may keep as checksums. Those are listed as verified. */
  adoptions: Map<number, BlockChecksums>;
  /** True if no copy has the right content of some block. */
  isUnreadable: boolean;
  /** True if the copies that are behind cannot get such a block as lost, and so still lack the region. */
  isIncomplete: boolean;
  /** The sources that differ from all other sources in some block. Undefined if the sources agree. */
  odd: Set<number> | undefined;
}

interface Block {
  side: number;
  role: ResyncSide['role'];
  /** A BLOCK_STATE, or undefined if it is unknown. */
  state: number | undefined;
  hash: bigint | undefined;
  /** True if the copy has read its region, and found this block lost. */
  isLost?: boolean;
}

/**
 * Plans the resync of a region. Earlier sides are preferred for reads. `isOnlyCopy` means that no other copy exists.
 * `mayGiveUp` means that all in-sync copies take part, and that the others can store lost blocks.
 */
export function planRegionResync(
  sides: readonly ResyncSide[],
  { isOnlyCopy, mayGiveUp }: { isOnlyCopy: boolean; mayGiveUp: boolean },
): ResyncPlan {
  const counts = sides.map(({ checksums }) => (typeof checksums === 'string' ? 1 : checksums.states.length));
  const blocks = Math.max(...counts);
  const plan: ResyncPlan = {
    blocks,
    transfers: [],
    adoptions: new Map(),
    isUnreadable: false,
    isIncomplete: false,
    odd: undefined,
  };
  // A disk that cannot read the whole region may recover.
  const isFinal = mayGiveUp && sides.every(({ role, checksums }) => role === 'target' || typeof checksums !== 'string');
  for (let index = 0; index < blocks; index += 1) {
    const all = sides.map((side, at) => blockOf(side, at, index));
    const right = rightBlockAmong(all);
    if (right === undefined) {
      plan.isUnreadable = true;
      plan.isIncomplete ||= !isFinal;
      const unaware = all.filter(({ side, isLost }) => sides[side]!.isFilled === true && isLost !== true);
      if (isFinal && unaware.length > 0) addTransfer(plan, index, undefined, unaware);
      continue;
    }
    const to = all.filter((block) => mustReceive(block, right));
    if (to.length > 0) addTransfer(plan, index, right, to);
    const kept = all.filter((block) => block.hash !== undefined && !to.includes(block));
    if (kept.some(({ hash }) => hash !== right.hash)) noteMismatch(plan, kept);
    // A block that another copy has received or has already is the volume's content from now on.
    else if (isOnlyCopy || kept.length + to.length > 1)
      for (const block of kept) if (block.state === BLOCK_STATE.unverified) addAdoption(plan, index, block);
  }
  return plan;
}

function blockOf({ role, checksums }: ResyncSide, side: number, index: number): Block {
  if (checksums === 'unknown') return { side, role, state: undefined, hash: undefined };
  const state = checksums === 'unreadable' ? BLOCK_STATE.lost : checksums.states[index];
  const hash = checksums === 'unreadable' || state === BLOCK_STATE.lost ? undefined : checksums.hashes[index];
  return { side, role, state, hash, isLost: checksums !== 'unreadable' && state === BLOCK_STATE.lost };
}

function rightBlockAmong(all: readonly Block[]): Block | undefined {
  const find = (role: Block['role'], state: number | undefined): Block | undefined =>
    all.find((block) => block.role === role && block.state === state);
  const verified = find('source', BLOCK_STATE.verified);
  if (verified !== undefined) return verified;
  const damaged = find('source', BLOCK_STATE.damaged);
  if (damaged !== undefined)
    return all.find(({ state, hash }) => hash === damaged.hash && !isBlockDamaged(state)) ?? find('source', undefined);
  const unverified = find('source', BLOCK_STATE.unverified);
  if (unverified !== undefined) return find('witness', BLOCK_STATE.verified) ?? unverified;
  const isLost = all.some((block) => block.role === 'source' && block.isLost === true);
  return find('source', undefined) ?? (isLost ? find('witness', BLOCK_STATE.verified) : undefined);
}

function mustReceive(block: Block, right: Block): boolean {
  if (block === right) return false;
  if (isBlockDamaged(block.state)) return true;
  if (block.hash !== undefined && block.hash === right.hash) return false;
  if (block.role !== 'source') return true;
  const isVouchedFor = right.state === BLOCK_STATE.verified || right.role !== 'source';
  return block.state === BLOCK_STATE.unverified && isVouchedFor;
}

function addTransfer(
  { transfers }: ResyncPlan,
  index: number,
  right: Block | undefined,
  receivers: readonly Block[],
): void {
  const from = right?.hash === ZERO_BLOCK_HASH ? undefined : right?.side;
  const isLost = right === undefined || undefined;
  const to = receivers.map(({ side }) => side);
  const last = transfers.at(-1);
  const isNext = last !== undefined && last.first + last.count === index;
  if (isNext && last.from === from && last.isLost === isLost && last.to.join() === to.join()) last.count += 1;
  else transfers.push({ first: index, count: 1, from, to, ...(isLost && { isLost }) });
}

function noteMismatch(plan: ResyncPlan, kept: readonly Block[]): void {
  const sources = kept.filter(({ role }) => role === 'source');
  plan.odd ??= new Set();
  for (const block of sources)
    if (sources.every((other) => other === block || other.hash !== block.hash)) plan.odd.add(block.side);
}

function addAdoption({ adoptions, blocks }: ResyncPlan, index: number, { side, hash }: Block): void {
  let adopted = adoptions.get(side);
  if (adopted === undefined) {
    adopted = createBlockChecksums(blocks);
    adopted.states.fill(BLOCK_STATE.unverified);
    adoptions.set(side, adopted);
  }
  adopted.hashes[index] = hash!;
  adopted.states[index] = BLOCK_STATE.verified;
}
