/**
 * The port that runs user code separately from the node, so that it can be stopped. Real:
 * `drivers/policies/policies.ts`, with a thread for each policy; the simulator uses an in-process module.
 */

export interface UserPolicyEvaluator {
  /** Handles one request. Requests and responses are plain data. Throws whatever the policy throws. */
  answer(question: unknown): unknown;
}

export interface UserPolicyEvaluatorModule {
  /** The URL of a module that exports `createEngine`. */
  readonly url: string;
  readonly createEngine: (policy: unknown) => UserPolicyEvaluator;
}

export interface RunningUserPolicy {
  /**
   * Sends a request to the policy; requests are handled one after another. Rejects if the policy cannot be loaded,
   * throws or is stopped.
   */
  ask(question: unknown): Promise<unknown>;
  /** Stops the policy, even in the middle of an endless loop. Idempotent. */
  stop(): void;
}

export interface UserPolicyRunner {
  /** Returns a string that changes when the file does. Rejects if the file does not exist. */
  fingerprint(file: string): Promise<string>;
  /** Runs the policy file's default export in a separate instance of the policy engine. */
  open(file: string, engine: UserPolicyEvaluatorModule): RunningUserPolicy;
}
