/** Faults that corrupt data on disk or in memory. */
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { RecordedSimFault } from '../engine.ts';
import { type SimInode, simSectorBytes } from '../inode.ts';
import { encodeTextValue } from './clients.ts';
import type { SimRaftGroup } from './group.ts';
import { findLastWalBatch } from './last-write.ts';
import { linksInBothDirections, type RaftGroupNetworkFaults } from './network-faults.ts';

/** Damage on a disk at rest. */
type Damage = 'bit-flip' | 'misdirected';

/**
 * How long a node is isolated before its disk is damaged. This is longer than the log needs to record a sync, even if
 * every event-loop turn is 50 ms late.
 */
const quietMs = 400;
/** The faults during which the log may not record a sync within `quietMs`. */
const DELAYING: readonly InjectedFaultKind[] = ['pause', 'freeze', 'slow-disk', 'late-power', 'hung-disk'];
const rotReachBytes = 8 * 1024;
const memoryKey = 'rot/memory';
const memoryDelayMs = 50;
const deadlineMs = 1500;

/** Corrupts data: a bit on the disk of a node that is down, or a byte in the memory of a running node. */
export class CorruptionFaults {
  readonly #group: SimRaftGroup;
  readonly #ways: RaftGroupNetworkFaults;
  readonly #isRunning: () => boolean;
  readonly #delayedUntilMs = new Map<NodeId, number>();
  #writes = 0;

  /** Creates the injector of corruption faults. `isRunning` returns true while new faults may still begin. */
  constructor(group: SimRaftGroup, ways: RaftGroupNetworkFaults, isRunning: () => boolean) {
    this.#group = group;
    this.#ways = ways;
    this.#isRunning = isRunning;
  }

  /** Called for each fault that begins. */
  see({ kind, nodes: [victim = ''], lastsMs }: RecordedSimFault): void {
    if (!DELAYING.includes(kind)) return;
    const untilMs = this.#group.world.nowMs() + lastsMs;
    this.#delayedUntilMs.set(victim, Math.max(untilMs, this.#delayedUntilMs.get(victim) ?? 0));
  }

  /**
   * Isolates a node briefly, kills it, and then corrupts its disk. The isolation lets the log record its last sync.
   * Before that, damage to the newest batch would look like a torn write, and no log on a single disk can tell the two
   * apart.
   */
  disk(victim: NodeId, amount: number, damage: Damage): () => void {
    const group = this.#group;
    const others = [...group.nodes.keys()].filter((id) => id !== victim);
    const heal = this.#ways.cut(linksInBothDirections([victim], others));
    const node = group.nodes.get(victim);
    const life = node?.process === undefined ? undefined : node.incarnations;
    const sinceMs = group.world.nowMs();
    group.world.after(quietMs, () => {
      heal();
      // No new fault may begin once the run has started healing all faults.
      if (!this.#isRunning()) return;
      // The disk is not corrupted in two cases. The node may have crashed meanwhile, which can leave a batch whose sync
      // is not recorded. Or it may still be reading its disk after earlier damage, which only its marker files record.
      if (life === undefined || node?.process?.replica === undefined || node.incarnations !== life) return;
      group.crash(victim, (amount >> 5) % 2 === 0 ? 'power' : 'process');
      const wasDelayed = (this.#delayedUntilMs.get(victim) ?? 0) > sinceMs;
      if (!wasDelayed || findLastWalBatch(node.medium)?.isNoted === true) this.#damage(victim, amount, damage);
    });
    return () => void group.world.after(quietMs, () => group.start(victim));
  }

  /**
   * Corrupts a file. `amount` selects the file, the byte and the bit. A negative amount counts bytes back from the end
   * of the log.
   */
  #damage(victim: NodeId, amount: number, damage: Damage): void {
    const names = this.#group.nodes.get(victim)?.medium?.names;
    if (names === undefined) return;
    const paths = names.list('raft').map((name) => `raft/${name}`);
    const newest = paths.filter((path) => path.includes('/segment-')).at(-1);
    // Half of the time the damage is in the newest segment, where it most resembles a torn write.
    const near = amount < 0 || amount % 2 === 0;
    const file = names.file((near ? newest : paths[(amount >> 1) % Math.max(1, paths.length)]) ?? '');
    if (file === undefined || file.size === 0) return;
    // Most of a log file is zeros after the last record, so damage near the start of the file has more effect.
    const reach = near ? writtenBytes(file) : amount % 3 === 0 ? file.size : Math.min(file.size, rotReachBytes);
    if (amount < 0) file.flipBit(Math.max(0, reach + amount), -amount % 8);
    else if (damage === 'bit-flip') file.flipBit(amount % reach, amount % 8);
    else misdirect(file, reach, amount);
  }

  /** Changes a byte of a value that no client reads, on one node only. The comparison of states must find it. */
  memory(victim: NodeId, sealed = false): void {
    const { world } = this.#group;
    this.write();
    world.after(memoryDelayMs, () => {
      const store = this.#group.nodes.get(victim)?.process?.replica?.store;
      if (this.#isRunning() && store?.get(memoryKey) !== undefined) store.corrupt(memoryKey, { sealed });
    });
  }

  /** Writes a value, so that the replicas' state comparison has something new to compare. */
  write(): void {
    const replica = this.#group.leader()?.process.replica;
    this.#writes += 1;
    const put = { type: 'put', key: memoryKey, ...encodeTextValue(`a${this.#writes}`) } as const;
    // A rejected or uncertain write does not matter, because another write follows.
    replica?.writes.propose([{ conditions: [], operations: [put] }], { deadlineMs }).catch(() => undefined);
  }
}

/** Copies a block to a wrong offset, as a misdirected write does. The intended offset may be left empty. */
function misdirect(file: SimInode, reach: number, amount: number): void {
  const blockBytes = amount % 5 < 3 ? simSectorBytes : 8 * simSectorBytes;
  const blocks = Math.ceil(reach / blockBytes);
  const from = (amount % blocks) * blockBytes;
  const to = ((amount >> 3) % Math.ceil(file.size / blockBytes)) * blockBytes;
  const block = file.read(from, blockBytes);
  file.overwrite(to, block);
  // After a misdirected write the original offset holds zeros; after a misdirected read it keeps its content.
  if (from !== to && amount % 7 < 4) file.overwrite(from, new Uint8Array(block.length));
}

/** The length up to the last byte that is not zero, at least 1. */
function writtenBytes(file: { size: number; read: (offset: number, length: number) => Uint8Array }): number {
  const bytes = file.read(0, file.size);
  return Math.max(1, bytes.findLastIndex((byte) => byte !== 0) + 1);
}
