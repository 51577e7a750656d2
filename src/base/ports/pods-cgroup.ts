/** The port to the cgroup that holds all Pods of a machine. Real driver: drivers/pods-cgroup/pods-cgroup.ts. */

/** What can be read of a machine several times a second. */
export interface MachineReading {
  memoryBytes: number;
  memoryAvailableBytes: number;
  pids?: { max: number; used: number };
  /** The time for which some process of a Pod has waited for memory so far; 0 if the kernel does not count it. */
  stalledMs: number;
}

export interface PodsCgroup {
  /** Limits all Pods together to what the machine's other programs leave at this moment. */
  applyLimits(): Promise<void>;
  measure(): MachineReading;
}
