/** What a run of an application experiment needs from its cluster, and what it records. */
import type { PodFaultEffect } from '#src/base/pod-faults.ts';
import type { ApplicationFaultEntry } from './experiment.ts';

export interface ClientCommandResult {
  isOk: boolean;
  stdout: string;
  /** For messages: the end of the output, and the exit code or the timeout. */
  summary: string;
}

/** Something that happened in the cluster, at a time of the testbed's clock. */
export interface ClusterNote {
  atMs: number;
  lane: 'restarts' | 'Events' | 'logs' | 'probe';
  label: string;
}

export interface ApplicationTestbed {
  nowMs(): number;
  sleep(ms: number): Promise<void>;
  /** Runs one of the client's commands. Different commands may run at once. It never rejects. */
  run(
    command: 'write' | 'read' | 'probe' | 'check',
    options: { timeoutMs: number; n?: number },
  ): Promise<ClientCommandResult>;
  /** Lists the Pods of a fault's target, without those that have finished. */
  podsOf(target: string, namespace: string): Promise<{ name: string; namespace: string; isReady: boolean }[]>;
  /** Resolves when the fault is in force. Rejects if it is refused. */
  inject(fault: object): Promise<{ pods: string[]; ended: Promise<PodFaultEffect[]> }>;
  /** The restarts and Events so far. With `logsSinceMs`, also the application's last log lines from that time on. */
  notes(logsSinceMs?: number): Promise<ClusterNote[]>;
}

/** All times are in ms since the first acknowledged write. */
export interface ApplicationRun {
  durationMs: number;
  /** The write of the number N is at index N - 1. */
  writes: ClientAttempt[];
  probes: ClientAttempt[];
  faults: PlayedApplicationFault[];
  notes: ClusterNote[];
  /** Why the run ended before its schedule did, unless a missed expectation was the reason. */
  end?: { outcome: 'failed' | 'not-judged'; reason: string };
}

export interface ClientAttempt {
  atMs: number;
  latencyMs: number;
  isOk: boolean;
  summary: string;
}

export interface PlayedApplicationFault {
  entry: ApplicationFaultEntry;
  pods: string[];
  fromMs: number;
  toMs: number;
  effects: PodFaultEffect[];
  /** The acknowledged numbers that were first missing after this fault, and have been missing since. */
  lost: number[];
}
