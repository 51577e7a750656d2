/**
 * Runs code of users apart from the node, so that it can be stopped. Real: `drivers/policies/policies.ts`, a thread for each
 * policy; the simulator uses a module that is at hand.
 */

export interface PolicyEngine {
  /** Takes and returns plain values. Throws what the policy throws. */
  answer(question: unknown): unknown;
}

export interface EngineModule {
  /** The URL of a module that exports `createEngine`. */
  readonly url: string;
  readonly createEngine: (policy: unknown) => PolicyEngine;
}

export interface PolicyRun {
  /**
   * Asks the policy; questions are answered one after another. Rejects when the policy cannot be loaded, throws or is stopped.
   */
  ask(question: unknown): Promise<unknown>;
  /** Stop the policy, also in the middle of an endless loop. Idempotent. */
  stop(): void;
}

export interface Policies {
  /** A text that changes when the file does. Rejects when there is no such file. */
  fingerprint(file: string): Promise<string>;
  /** Runs the file's default export in an engine of its own. */
  open(file: string, engine: EngineModule): PolicyRun;
}
