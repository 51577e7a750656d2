/**
 * The interface through which an application experiment uses its cluster (the "testbed"), and the types of what a run
 * records.
 */
import type { ObjectPatch } from '#src/lab/manifests/patches.ts';
import type { PodFaultEffect } from '#src/base/pod-faults.ts';
import type { ApplicationFaultEntry } from './fault-entries.ts';
import type { ClientAttempt, ClientHistory, Visit } from './history.ts';
import type { VisitorsSpec } from './service/service.ts';
import type { ApplicationWorkload } from '#src/lab/manifests/workloads.ts';
import type { Stall } from './stalls.ts';

export interface ClientCommandResult {
  isOk: boolean;
  stdout: string;
  /** For messages: the end of the output, and the exit code or the timeout. */
  summary: string;
  /** Both are absent if the command did not end. */
  stderr?: string;
  exitCode?: number;
  /** The shell that runs the commands has ended. That says nothing about the application. */
  isShellBroken?: true;
  /** How long it took to open a shell for it, after the one before had timed out. */
  lateMs?: number;
}

/** Something that happened in the cluster, at a time of the testbed's clock. */
export interface ClusterNote {
  atMs: number;
  lane: 'restarts' | 'Events' | 'logs' | 'probe' | 'readiness';
  /** Of readiness: `ready`, `not ready` or `gone`. */
  label: string;
  /** Of restarts, readiness and a failed scheduling: `NAMESPACE/NAME`. */
  pod?: string;
}

export interface ApplicationPod {
  name: string;
  namespace: string;
  node?: string | undefined;
  isReady: boolean;
  /** Why a container does not run, such as ImagePullBackOff. */
  waiting?: string | undefined;
  /** The latest attempt of each container. */
  containerIds: string[];
  restarts?: number;
  /** If its name is random: the prefix of that, and when the Pod was created. */
  generated?: { prefix: string; at: string };
}

export const fullNameOfPod = ({ namespace, name }: ApplicationPod): string => `${namespace}/${name}`;

export interface ApplicationTestbed {
  /** Says what this machine lacks, if that and not the experiment is why a client's command has found no program. */
  explainMissingProgram?(stderr: string): string | undefined;
  /** Never goes back. */
  nowMs(): number;
  sleep(ms: number): Promise<void>;
  /** Runs one of a client's commands. Different commands, and those of different clients, may run at once. It never rejects. */
  run(
    command: 'write' | 'read' | 'probe' | 'check',
    options: { timeoutMs: number; n?: number; client?: number },
  ): Promise<ClientCommandResult>;
  /** Sends the visitors' requests until `signal` aborts, and hands them over in the order in which they were due. */
  visit(spec: VisitorsSpec, take: (visit: Visit) => void, signal: AbortSignal): Promise<void>;
  /** How many packets each Pod has received, by `NAMESPACE/NAME`. It lacks those of which that is not known. */
  countPackets(): Promise<Record<string, number>>;
  /** Changes parts of objects, and waits for the rollouts. What an earlier patch of an object had is taken back. */
  patch(objects: readonly ObjectPatch[]): Promise<void>;
  /** When Kontiki itself has not answered so far. */
  stalls(): Stall[];
  workloads(): Promise<ApplicationWorkload[]>;
  /** Lists the Pods of a fault's target by name, without those that have finished. The target '' has all of the namespace. */
  podsOf(target: string, namespace: string): Promise<ApplicationPod[]>;
  /** Resolves when the fault is in force. Rejects if it is refused. */
  inject(fault: object): Promise<{ pods: string[]; nodes?: string[]; ended: Promise<PodFaultEffect[]> }>;
  /** The restarts and Events so far. With `logsSinceMs`, also the application's first and last log lines from that time on. */
  notes(logsSinceMs?: number): Promise<ClusterNote[]>;
  /** Names the part of Kontiki that has failed since the cluster started, if any has. It never rejects. */
  instrumentFailure(): Promise<string | undefined>;
}

/** All times are in ms since the first acknowledged write, or else since the visitors' baseline began. */
export interface ApplicationRun extends ClientHistory {
  durationMs: number;
  probes: ClientAttempt[];
  /** The histories of 0.8.0 and before lack these two. */
  visits?: Visit[];
  stalls?: Stall[];
  faults: PlayedApplicationFault[];
  notes: ClusterNote[];
  /** How often the application had to recover, to converge, and to pass the user's `check`. */
  applied: { recovery: number; convergence: number; check: number };
  /** With the usual faults: the workloads that got none, since the visitors did without them in a blackout, or for another reason. */
  untested?: { unreached: string[]; leftOut: string[] };
  /** The visitors' requests a second, if the service did not keep up with the default. */
  loweredRate?: number | undefined;
  /** Why the run ended before its schedule did, unless a missed expectation was the reason. */
  end?: ApplicationRunEnd;
  /** The part of Kontiki that failed during the run. */
  instrumentFailure?: string | undefined;
}

export interface ApplicationRunEnd {
  /** `failed` blames the application, and `mistake` the experiment's file or its commands. */
  outcome: 'failed' | 'mistake' | 'not-judged';
  reason: string;
  /** The application works, but one of its replicas does not catch up. */
  isReplicaBehind?: true;
}

export interface InjectedFault {
  entry: ApplicationFaultEntry;
  pods: string[];
  nodes?: string[];
  /** When it was asked for, and when the cluster said that it was in force. 0.9.0 and before lack the second. */
  fromMs: number;
  inForceMs?: number;
  toMs: number;
  effects: PodFaultEffect[];
  /** Just before it, none of its Pods got traffic from the visitors, or from a Pod that served them. */
  hadNoTraffic?: true | undefined;
  /** After a kill or a power cut: when Kontiki had started containers of all its Pods again. */
  restartedMs?: number;
  /** For an overlapping fault: how it was to overlap. `late` if the outer fault had ended before it was in force. */
  overlap?: 'meanwhile' | 'inRecovery' | 'late';
}

/** A fault that began while the application worked, with all that began during it or during its recovery. */
export interface PlayedApplicationFault extends InjectedFault {
  overlapping: InjectedFault[];
  /** When the visitors had been served as before for some seconds. */
  recoveredMs?: number;
  /** If it was played again: the index of its first play. */
  firstPlay?: number;
}

/** The run of an experiment that could not begin. */
export const unplayedApplicationRun = (end: ApplicationRunEnd): ApplicationRun => ({
  durationMs: 0,
  writes: [],
  reads: [],
  audits: [],
  probes: [],
  faults: [],
  notes: [],
  applied: { recovery: 0, convergence: 0, check: 0 },
  end,
});
