/** What the node tells the launcher of a confined container. */

export interface PathMount {
  hostPath: string;
  containerPath: string;
  readOnly: boolean;
}

export interface ContainerRootPlan {
  /** An empty directory, on which the root is assembled. */
  stage: string;
  /** The directory with the cluster's keys and the volumes of other Pods. It appears empty. */
  hidden: string;
  mounts: PathMount[];
  /** Files of the host without which the container cannot start. They are visible even below /tmp or `hidden`. */
  programs: string[];
}

export type LaunchPlan = {
  cwd: string;
  /** The container's program, which must exist. */
  program: string;
  /** Where the launcher writes why it has failed. */
  errorDescriptor: number;
} & ({ root: ContainerRootPlan } | { writable: string[] });

/** Hides the container's variables, such as NODE_OPTIONS and LD_PRELOAD, from the launcher, which is not confined yet. */
export const CONTAINER_VARIABLE_PREFIX = 'KONTIKI_CONTAINER_';
