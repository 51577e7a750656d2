/**
 * Companion processes of the node, each the same program with another command: a proxy for users' traffic never shares an
 * event loop with consensus, API or kubelet. Such a process ends when its node does.
 */
import type { Connection } from './http.ts';

export interface Companion {
  /** Messages arrive in order. A process that is ending may not take the last ones. A connection goes with its message. */
  send(message: object, connection?: Connection): void;
  /** Asks the process to end. It may finish requests that are under way, and `ended` is not called. */
  end(): void;
}

/** Without them a companion is as the node is. */
export interface CompanionNeeds {
  /** Its working directory, next to the node's data. */
  folder?: string;
  /** It dies when its objects need more. */
  heapMbMax?: number;
  /** Everything else on the machine comes first, the node too. */
  isSecondary?: boolean;
  /** It has few objects, and needs one core at most: its memory counts more than the speed of its garbage collection. */
  isSmall?: boolean;
  /** The time that it has to end before it is killed; 15 s unless this says otherwise. */
  endMsMax?: number;
  /** It works as much as the node: its young objects may take as much memory. */
  isBusy?: boolean;
  /** Messages may hold bytes, numbers that JSON lacks, and bigints. */
  hasBytes?: boolean;
}

export interface Companions {
  /** `command`: of this program. `ended` is called once, with its last output. */
  start(
    command: string,
    on: { message: (message: unknown) => void; ended: (why: string) => void },
    needs?: CompanionNeeds,
  ): Companion;
  /** Where one may write a log of its own. */
  logFile(name: string): string;
  /** The whole path of the folder that a companion with these needs gets. */
  folder(name: string): string;
}
