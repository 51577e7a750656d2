/** The responses that a node gives its telemetry process about Pods, their output and the log settings. */

/** The identity of a Pod, as it appears in the name of its log directory. */
export interface PodLogIdentity {
  uid: string;
  namespace: string;
  name: string;
}

export interface TelemetryPodInfo extends PodLogIdentity {
  labels: Record<string, string>;
  /** The value of the annotation EXCLUDE_LOG_LINES_ANNOTATION. */
  leaveOut?: string;
  ips: string[];
  /**
   * The restarts of the Pod's containers. `attempt` identifies the new run, and `why` describes how the previous run
   * ended.
   */
  restarts: { container: string; attempt: number; why: string }[];
}

/**
 * The Pod annotation with regular expressions, one per line. Container log lines that match any of them are neither
 * stored nor forwarded.
 */
export const EXCLUDE_LOG_LINES_ANNOTATION = 'kontiki/leave-out-logs';

/**
 * The response to `logs.output`: a container's timestamped lines as the engine returns them. True marks a line from
 * stderr.
 */
export interface ContainerOutputResponse {
  rows: [boolean, string][];
  /** True when there are more lines. */
  isCut: boolean;
}
