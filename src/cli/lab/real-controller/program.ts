/** What a command and a Deployment's Pod have in common. */

/** What runs an instance. It starts the program again when that exits by itself. */
export interface Program {
  /** How often it has exited by itself. */
  readonly exits: number;
  start(): Promise<void>;
  /** The end of its output, for an error message. */
  lastWords(): Promise<string>;
  kill(): Promise<void>;
}
