/**
 * Runs one configured scheduling policy: loads its file, reloads it on change, calls it with a deadline, and reports
 * its errors. A call always returns; undefined means that the default plugins decide.
 */
import type { PodDisruptionBudget } from '#src/api/objects/policy.ts';
import { Backoff } from '#src/base/backoff.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { RunningUserPolicy, UserPolicyRunner } from '#src/base/ports/policies.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import {
  createEngine,
  type SchedulerClusterChanges,
  type SchedulerPolicyHandshake,
  type SchedulerPolicyPodGroup,
  type SchedulerPolicyResponse,
} from './policy-engine.ts';
import type { SchedulerChangeTracker, SchedulerSnapshot } from './snapshot.ts';
import type { StorageInformers } from './storage.ts';

const POLICY_FAILS: ProblemKind = {
  part: 'scheduling-policy',
  effect: 'Pods are placed by the default rules.',
  remedy: 'Correct the file of the policy.',
  afterMs: 0,
};

/** The deadline for a policy's response, after which the policy counts as hung. */
export const SCHEDULER_POLICY_REPLY_TIMEOUT_MS = 2_000;
/** The deadline for loading a policy's file. */
export const SCHEDULER_POLICY_LOAD_TIMEOUT_MS = 20_000;
/**
 * The maximum number of nodes, and of Pods, sent to a policy in one message. Sending a large cluster at once would
 * block the event loop.
 */
export const SCHEDULER_POLICY_SYNC_BATCH_MAX = 500;
/** The interval at which the policy's file is checked for changes. */
export const SCHEDULER_POLICY_FILE_POLL_MS = 2_000;
/**
 * The delay before a retry after a hang, a crash or a file that cannot be loaded. It doubles each time until the file changes.
 */
const RETRY_MIN_MS = 10_000;
const RETRY_MAX_MS = 600_000;

export interface SchedulerPolicyStatus {
  file: string;
  mode: 'live' | 'shadow';
  state: 'loading' | 'ready' | 'failed' | 'stopped';
  /** The spec.schedulerName of the Pods that the policy places. */
  schedulerName?: string;
  /** The policy's most recent error. */
  error?: string;
  errors: number;
}

export interface SchedulerPolicyHostSetup {
  file: string;
  mode: 'live' | 'shadow';
  policies: UserPolicyRunner;
  clock: Clock;
  log: Log;
  snapshot: SchedulerSnapshot;
  storage: StorageInformers;
  /** Registers a handler for devices that were allocated or have changed. */
  onDevices?: (handler: () => void) => void;
  budgets: () => readonly PodDisruptionBudget[];
  percentageOfNodesToScore?: number;
  /** Called when the policy, or a new version of its file, becomes active. */
  onReady?: (schedulerName: string) => void;
}

const NO_DEVICES = { claims: [], classes: [], slices: [] };

interface Running {
  run: RunningUserPolicy;
  schedulerName: string;
  follower: SchedulerChangeTracker;
  hasStorage: boolean;
}

export class SchedulerPolicyHost {
  readonly #setup: SchedulerPolicyHostSetup;
  readonly #log: Log;
  #running: Running | undefined;
  #loaded = '';
  readonly #backoff = new Backoff({ firstMs: RETRY_MIN_MS, maxMs: RETRY_MAX_MS });
  #notBeforeMs = 0;
  #look: Timer | undefined;
  #isStarted = false;
  /**
   * A counter that is incremented on every start and stop of the policy. Asynchronous work from before a start or stop
   * ends when it sees the new value.
   */
  #round = 0;
  /** The first read of the file since the start. */
  #first: Promise<unknown> = Promise.resolve();
  #status: SchedulerPolicyStatus;

  constructor(setup: SchedulerPolicyHostSetup) {
    this.#setup = setup;
    this.#log = setup.log.scope('policy');
    this.#status = { file: setup.file, mode: setup.mode, state: 'stopped', errors: 0 };
    const forget = (): void => {
      if (this.#running !== undefined) this.#running.hasStorage = false;
    };
    setup.storage.onChange(forget);
    setup.onDevices?.(forget);
  }

  get status(): SchedulerPolicyStatus {
    return this.#status;
  }

  start(): void {
    if (this.#isStarted) return;
    this.#isStarted = true;
    this.#round += 1;
    this.#status = { ...this.#status, state: 'loading' };
    this.#first = this.#within(SCHEDULER_POLICY_REPLY_TIMEOUT_MS, this.#check(this.#round)).catch(() => undefined);
  }

  /** Resolves when the policy has loaded or failed to load, or when the response deadline has passed. */
  async settled(): Promise<void> {
    await this.#first;
  }

  stop(): void {
    this.#isStarted = false;
    this.#round += 1;
    this.#look?.cancel();
    this.#end();
    this.#loaded = '';
    const { schedulerName: _none, ...status } = this.#status;
    this.#status = { ...status, state: 'stopped' };
    this.#log.problems.ended(POLICY_FAILS, this.#setup.file);
  }

  /** Returns true if the policy is running and places the Pods with this schedulerName. */
  isFor(schedulerName: string): boolean {
    return this.#running?.schedulerName === schedulerName;
  }

  async ask(groups: readonly SchedulerPolicyPodGroup[]): Promise<SchedulerPolicyResponse['groups'] | undefined> {
    const running = this.#running;
    if (running === undefined) return undefined;
    try {
      const { snapshot, budgets, percentageOfNodesToScore = 0 } = this.#setup;
      const nominated = snapshot.nominations.map(({ pod: { pod }, node }) => ({ pod, node }));
      const changes = this.#changes(running);
      const question = { changes, budgets: budgets(), nominated, groups, percentageOfNodesToScore };
      const answer = (await this.#within(
        SCHEDULER_POLICY_REPLY_TIMEOUT_MS,
        running.run.ask(question),
      )) as SchedulerPolicyResponse;
      for (const one of answer.groups) if ('error' in one) this.report(one.error);
      return answer.groups;
    } catch (error) {
      this.#fail(running, error);
      return undefined;
    }
  }

  #fail(running: Running, error: unknown): void {
    if (running !== this.#running) return;
    this.#end();
    this.#backOff();
    this.#status = { ...this.#status, state: 'failed' };
    this.report(errorMessageOf(error));
  }

  /** Sends the cluster's changes in chunks, until the rest is small enough to go with the next request. */
  async #catchUp(running: Running, round: number): Promise<void> {
    const { nodes, pods } = running.follower;
    while (round === this.#round && Math.max(nodes.size, pods.size) > SCHEDULER_POLICY_SYNC_BATCH_MAX) {
      const question = { changes: this.#changes(running, SCHEDULER_POLICY_SYNC_BATCH_MAX), budgets: [], groups: [] };
      await this.#within(SCHEDULER_POLICY_REPLY_TIMEOUT_MS, running.run.ask(question));
    }
  }

  /** Reports an error of the policy that does not stop it. */
  report(error: string): void {
    const { file, mode } = this.#setup;
    // Log the error only when it changes, since thousands of Pods may cause the same error.
    if (this.#status.error !== error)
      this.#log.warn('a custom scheduling policy failed; using the default policy', { file, mode, error });
    if (this.#status.state === 'failed') this.#log.problems.failed(POLICY_FAILS, error, file);
    this.#status = { ...this.#status, error, errors: this.#status.errors + 1 };
  }

  #backOff(): void {
    this.#notBeforeMs = this.#setup.clock.monotonicMs() + this.#backoff.fail();
  }

  async #check(round: number): Promise<void> {
    const { policies, clock, file } = this.#setup;
    try {
      const fingerprint = await policies.fingerprint(file);
      const isDue = this.#running === undefined && clock.monotonicMs() >= this.#notBeforeMs;
      if (round === this.#round && (fingerprint !== this.#loaded || (isDue && this.#status.state === 'failed'))) {
        if (fingerprint !== this.#loaded) this.#backoff.reset();
        this.#loaded = fingerprint;
        await this.#load(round);
      }
    } catch (error) {
      if (round !== this.#round) return;
      // If a version of the policy is already running, it stays active.
      if (this.#running === undefined) this.#status = { ...this.#status, state: 'failed' };
      if (this.#status.error !== errorMessageOf(error)) this.report(errorMessageOf(error));
    }
    // Send cluster changes to the policy periodically, so that they do not pile up if the policy is seldom called.
    const running = this.#running;
    if (running !== undefined)
      await this.#catchUp(running, round).catch((error: unknown) => this.#fail(running, error));
    if (round === this.#round) this.#look = clock.after(SCHEDULER_POLICY_FILE_POLL_MS, () => void this.#check(round));
  }

  async #load(round: number): Promise<void> {
    const { policies, file, snapshot } = this.#setup;
    const run = policies.open(file, { url: new URL('./policy-engine.ts', import.meta.url).href, createEngine });
    let follower: SchedulerChangeTracker | undefined;
    try {
      const { schedulerName } = (await this.#within(
        SCHEDULER_POLICY_LOAD_TIMEOUT_MS,
        run.ask(undefined),
      )) as SchedulerPolicyHandshake;
      follower = snapshot.follow();
      const next = { run, schedulerName, follower, hasStorage: true };
      await this.#catchUp(next, round);
      if (round !== this.#round) {
        run.stop();
        snapshot.followers.delete(follower);
        return;
      }
      this.#end();
      this.#running = { ...next, hasStorage: false };
      const { error: _error, ...status } = this.#status;
      this.#status = { ...status, state: 'ready', schedulerName };
      this.#log.problems.ended(POLICY_FAILS, file);
      this.#log.info('loaded a custom scheduling policy', { file, mode: this.#setup.mode, schedulerName });
      this.#setup.onReady?.(schedulerName);
    } catch (error) {
      run.stop();
      if (follower !== undefined) snapshot.followers.delete(follower);
      if (round === this.#round) this.#backOff();
      throw error;
    }
  }

  #end(): void {
    if (this.#running === undefined) return;
    this.#running.run.stop();
    this.#setup.snapshot.followers.delete(this.#running.follower);
    this.#running = undefined;
  }

  async #within(limitMs: number, answer: Promise<unknown>): Promise<unknown> {
    let timer: Timer | undefined;
    const late = new Promise((_resolve, reject) => {
      timer = this.#setup.clock.after(limitMs, () => reject(new Error(`no answer within ${limitMs / 1000} s`)));
    });
    try {
      return await Promise.race([answer, late]);
    } finally {
      timer?.cancel();
    }
  }

  #changes(running: Running, most = Infinity): SchedulerClusterChanges {
    const { snapshot, storage } = this.#setup;
    const { nodes, pods, namespaces } = running.follower;
    const changes: SchedulerClusterChanges = {
      nodes: taken(nodes, most).map((name) => [name, snapshot.node(name)?.node] as const),
      pods: taken(pods, most).map((key) => {
        const placed = snapshot.podAt(key);
        return [key, placed && { pod: placed.info.pod, node: placed.node }] as const;
      }),
      namespaces: taken(namespaces, most).map((name) => [name, snapshot.namespaceLabels(name)] as const),
      ...(running.hasStorage
        ? {}
        : { storage: { ...storage.lists(), devices: snapshot.devices?.lists() ?? NO_DEVICES } }),
    };
    running.hasStorage = true;
    return changes;
  }
}

function taken(messages: Set<string>, most: number): string[] {
  const some: string[] = [];
  for (const one of messages) {
    if (some.length >= most) break;
    some.push(one);
    messages.delete(one);
  }
  return some;
}
