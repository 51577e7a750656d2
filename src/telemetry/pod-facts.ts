/** The answers of a node to its telemetry process about Pods, their output and the settings of logs. */

/** A Pod as the folder of its logs names it. */
export interface PodName {
  uid: string;
  namespace: string;
  name: string;
}

export interface PodFacts extends PodName {
  labels: Record<string, string>;
  /** The value of the annotation LEAVE_OUT_ANNOTATION. */
  leaveOut?: string;
  ips: string[];
  /** The reasons why runs of containers began: `attempt` is the run, and `why` tells how the one before ended. */
  restarts: { container: string; attempt: number; why: string }[];
}

/** Regular expressions, one a line: lines of the Pod's containers that match one are neither kept nor sent. */
export const LEAVE_OUT_ANNOTATION = 'kontiki/leave-out-logs';

/** The answer to `logs.output`: lines of a container with their times, as its engine gives them; true marks a line of stderr. */
export interface AskedOutput {
  rows: [boolean, string][];
  /** True when there are more lines. */
  isCut: boolean;
}
