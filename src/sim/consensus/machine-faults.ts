/** Faults inside one machine: of its process, clock, disk, memory, or program version. */
import type { InjectedFaultKind } from '#src/sim/fault-kinds.ts';
import type { NodeId } from '#src/consensus/raft/types.ts';
import type { RaftGroupProcess } from './group-state.ts';
import type { SimRaftGroup } from './group.ts';
import { FakeSyncFaults } from './fake-syncs.ts';
import type { CorruptionFaults } from './corruption.ts';

/** The length of a stall, which exceeds the longest interruption that a lease read tolerates. */
const stallMs = 60;
const oldCommands = { min: 1, max: 1 } as const;
/** The delays after a failed sync at which the disk is checked. */
const suspectAfterMs = [20, 60, 150] as const;
const restartMs = 50;

export class SimHostMachineFaults {
  readonly #group: SimRaftGroup;
  readonly #rot: CorruptionFaults;
  readonly #lies: FakeSyncFaults;

  constructor(group: SimRaftGroup, rot: CorruptionFaults) {
    this.#group = group;
    this.#rot = rot;
    this.#lies = new FakeSyncFaults(group);
  }

  /** Begins a fault inside one machine, and returns a function that ends it; undefined for other kinds of fault. */
  begin(kind: InjectedFaultKind, victim: NodeId, amount: number): (() => void) | undefined {
    const group = this.#group;
    const process = group.nodes.get(victim)?.process;
    const nothing = (): void => undefined;
    const mend = (): void => {
      if (process && process.disk.faults.syncDelayMs !== Number.POSITIVE_INFINITY) mendProcess(process);
    };
    switch (kind) {
      case 'crash-in-call':
        if (process) process.disk.faults.crashInCalls = amount;
        return nothing;
      case 'pause':
        process?.clock.pause();
        return () => process?.clock.resume();
      case 'freeze':
        process?.clock.freeze();
        return () => process?.clock.thaw();
      case 'stall':
        process?.clock.stallAfter(amount, stallMs);
        return nothing;
      case 'loaded':
        group.load(victim, amount);
        return () => group.load(victim);
      case 'drift':
        process?.clock.setDrift(amount);
        return () => process?.clock.setDrift(0);
      case 'clock-jump':
        process?.clock.jumpWall(amount);
        return nothing;
      case 'slow-disk':
        if (process?.disk.faults.syncDelayMs === 0) process.disk.faults.syncDelayMs = amount;
        return mend;
      case 'late-power':
        if (process?.disk.faults.syncDelayMs === 0) process.disk.faults.syncDelayMs = amount;
        return () => {
          if (process && !process.dead) group.crash(victim, 'power');
          group.world.after(restartMs, () => group.start(victim));
        };
      case 'bit-flip':
      case 'misdirected':
        return this.#rot.disk(victim, amount, kind);
      case 'lying-sync':
        return this.#lies.begin(victim);
      case 'old-program':
        return this.#startOldProgram(victim);
      case 'rot-memory':
      case 'wrong-value':
        this.#rot.memory(victim, kind === 'wrong-value');
        return nothing;
      case 'hung-disk':
        if (process) process.disk.faults.syncDelayMs = Number.POSITIVE_INFINITY;
        // A hung disk never completes its pending calls, so only a new process can continue.
        return () => {
          if (process && !process.dead) group.crash(victim, 'process');
          group.start(victim);
        };
      case 'broken-sync':
        if (process) process.disk.faults.failSyncs = amount;
        for (const afterMs of suspectAfterMs) group.world.after(afterMs, () => group.suspect(victim));
        return mend;
      case 'failed-write':
        if (process) process.disk.faults.failWrites = amount;
        return mend;
      case 'full-disk':
        if (process) process.disk.faults.full = true;
        return mend;
      case 'little-space':
        if (process) process.disk.faults.spaceBytes = amount;
        return mend;
      default:
        return undefined;
    }
  }

  /** Restarts a node with an older release, which has no commands of version 2, and later with this release again. */
  #startOldProgram(victim: NodeId): () => void {
    const group = this.#group;
    const node = group.nodes.get(victim);
    if (node === undefined) return () => undefined;
    group.crash(victim, 'process');
    node.commands = oldCommands;
    group.start(victim);
    return () => {
      if (node.commands === undefined) return;
      node.commands = undefined;
      group.crash(victim, 'process');
      group.start(victim);
    };
  }

  /** Ends all faults of this machine and starts its node. */
  mend(id: NodeId): void {
    const group = this.#group;
    const node = group.nodes.get(id);
    group.network.refuseStreams(id, false);
    if (node?.commands !== undefined) {
      node.commands = undefined;
      group.crash(id, 'process');
    }
    this.#lies.end(id);
    const process = node?.process;
    if (process) {
      if (process.disk.faults.syncDelayMs === Number.POSITIVE_INFINITY) group.crash(id, 'process');
      else mendProcess(process);
    }
    group.load(id);
    group.start(id);
  }
}

export function isDiskUnwritable({ disk }: RaftGroupProcess): boolean {
  const { full, spaceBytes, syncDelayMs } = disk.faults;
  return full || spaceBytes !== Number.POSITIVE_INFINITY || syncDelayMs === Number.POSITIVE_INFINITY;
}

function mendProcess(process: RaftGroupProcess): void {
  process.clock.resume();
  process.clock.thaw();
  process.clock.setDrift(0);
  const { faults } = process.disk;
  faults.syncDelayMs = 0;
  faults.failSyncs = 0;
  faults.failWrites = 0;
  faults.full = false;
  faults.spaceBytes = Number.POSITIVE_INFINITY;
  faults.crashInCalls = 0;
}
