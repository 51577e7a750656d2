/** What `kontiki up` knows of the cluster that it has started, on the machine or in a container. */

export interface RunningCluster {
  signal: AbortSignal;
  /** True if nodes were running before this command. */
  wasRunning: boolean;
  /** Returns true while any node runs. */
  isRunning: () => Promise<boolean>;
  stop: (options: { keep: boolean }) => Promise<number>;
}
