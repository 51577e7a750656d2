/**
 * The interface through which a crash-consistency test uses its cluster (the "testbed"), and the types of its results.
 */
import type {
  CrashStatesTarget,
  DiskHolds,
  JournalCommits,
  PodStartProgress,
  TakenDiskEvents,
} from '#src/base/crash-states.ts';
import type { ApplicationTestbed } from '../testbed.ts';
import type { CrashMistakeKind } from './mistake-kinds.ts';
import type { BlockStore, DiskImage, RecordedDiskEvent } from './record.ts';
import type { DiskDamageKind } from './spec.ts';
import type { RecordTimeline } from './timeline.ts';

export interface CrashTestbed extends Pick<
  ApplicationTestbed,
  'nowMs' | 'sleep' | 'run' | 'podsOf' | 'notes' | 'instrumentFailure'
> {
  readonly store: BlockStore;
  /** Switches the target's Pods off, and takes over their claims. */
  open(): Promise<CrashStatesTarget>;
  /** Starts the Pods anew on this content of their claims. An empty image is a blank disk, which gets a file system. */
  start(images: readonly DiskImage[], record?: JournalCommits): Promise<void>;
  progress(): Promise<PodStartProgress>;
  /** Returns what the disks have seen since the last call, up to a moment after this one began. */
  take(): Promise<{ events: RecordedDiskEvent[]; failed: TakenDiskEvents['failed'] }>;
  /** Lets this many writes and flushes pass, and fails the next one. */
  failRequest(after: number): Promise<void>;
  /** Releases the requests that the disks hold up, and says which to hold from now on. */
  hold(holds: DiskHolds): Promise<void>;
  /** Makes all changes of the claims durable. */
  writeBack(): Promise<void>;
  /** Returns the beginning of what the target's containers have printed since `start`. It never rejects. */
  firstLogLines(): Promise<string[]>;
}

export type CrashRoundKind = 'crash' | DiskDamageKind;

/** A state of the disks, with all that is needed to judge it. */
export interface TestedState {
  kind: CrashRoundKind;
  images: DiskImage[];
  diskBytes: number[];
  /** The numbers that the application must have. */
  acknowledged: number[];
  /** Numbers in this range were written only after the cut, so the application cannot have them. */
  unwritten: { from: number; to: number };
  /** The size of an appended file is on the disk, and its data is not. */
  hasZeroTail?: boolean | undefined;
}

/** The states of one kind, and for crashes of one record. */
export interface CrashRound {
  kind: CrashRoundKind;
  /** For crash states: the record that they are from. */
  recorded?: {
    commits: JournalCommits;
    acknowledged: number;
    /** The writes during which each flush has waited for the client's answer. */
    heldWrites: number;
    /** The clients of which a write was acknowledged. */
    writers: number[];
    cuts: number;
    /** The cuts of the first start, if they are left out. */
    skippedCuts: number;
    comparedCuts: number;
    drawnCuts: number;
  };
  timeline?: RecordTimeline;
  /** How many there are, and how many of them were chosen. */
  found: number;
  chosen: number;
  tried: number;
  /** The damaged states on which the application did not work, as it may. */
  refused: number;
  /** The first answer after damage that may be an error message, or damaged data. */
  unclearAnswer?: string;
  /** By cause: the number of bad states, accepted or not. */
  bad: Record<string, number>;
  tookMs: number;
}

/** The first bad state of a cause. */
export interface CrashFinding {
  state: TestedState;
  cause: string;
  /** For example "lost the acknowledged number 3". */
  reason: string;
  /** For example "cut 14 of 51, during the write of 4". */
  moment: string;
  looksLike: CrashMistakeKind | undefined;
  /** What happened to the files around the cut. */
  order: string[];
  /** The damage, and the writes in flight. */
  details: string[];
  /** The files that differ from those of the last good state. */
  differences: string[];
  /** How the files would differ if all blocks in flight had reached the disk. */
  unstored: string[];
  /** What the client's commands and the application have printed first. */
  logs: string[];
}

export type CrashStateCheck = 'recovery' | 'uptime' | 'lostWrites' | 'duplicates' | 'reordered' | 'probe' | 'check';

export const createCrashStatesRun = (): CrashStatesRun => ({
  rounds: [],
  unconfirmed: [],
  findings: [],
  accepted: [],
  applied: {},
  clusters: 1,
});

export interface CrashStatesRun {
  target?: CrashStatesTarget;
  rounds: CrashRound[];
  /** How many clusters have tried states, and why one has stopped. */
  clusters: number;
  clusterLoss?: string;
  findings: CrashFinding[];
  /** Each bad state whose cause the file accepts. */
  accepted: Pick<CrashFinding, 'cause' | 'reason' | 'moment'>[];
  /** The number of states on which each check was made. */
  applied: Partial<Record<CrashStateCheck, number>>;
  /** The states that were bad in only one of three plays. A busy machine can explain only those that were late. */
  unconfirmed: { moment: string; reason: string; isLate: boolean }[];
  /** Why the run could not go on. `isMistake` blames the experiment's file or commands, and `isOurs` Kontiki. */
  end?: { reason: string; isMistake: boolean; isOurs?: boolean };
}
