/**
 * Manages the controller instances of one run and the gates that intercept their requests. The injector records their
 * writes and watch events, and injects the run's fault when its injection point is reached. It implements every kind of
 * fault, for both the simulator and real processes.
 */
import { describeInterceptedWrite, describeWatchEvent, type PlannedControllerFault } from './faults.ts';
import type { RecordedWatchEvent, RecordedWrite } from './trace.ts';
import type { RandomNamePatterns } from './names.ts';
import { isResourceComparedBetweenRuns, type ObservedCluster } from '#src/lab/story/observed.ts';
import type {
  ControllerInstance,
  ControllerRequestGate,
  ControllerTestbed,
  InterceptedWrite,
  InterceptedWriteResponse,
  ResponseDisposition,
  TestbedWatchEvent,
} from './stage.ts';

export interface ControllerFaultInjectorSetup {
  stage: ControllerTestbed;
  cluster: ObservedCluster;
  isDeterministic: boolean;
  /** The fault to inject; absent in a fault-free run. */
  planned?: { fault: PlannedControllerFault; names: RandomNamePatterns } | undefined;
  /** Waits until the controller has finished reacting to the state that it currently sees. */
  calm: () => Promise<unknown>;
  /** Receives the errors of faults that continue in the background. */
  failed: (error: unknown) => void;
}

/** The injector's state for one controller instance. */
interface Running {
  state: 'working' | 'frozen' | 'killed';
  instance?: ControllerInstance;
}

/** A hold that delays the delivery of watch events. */
interface Hold {
  /** The resource whose events are held; undefined means all resources. */
  resource: string | undefined;
  over: PromiseWithResolvers<'deliver' | 'expire'>;
}

const never = <T>(): Promise<T> => new Promise(() => undefined);

export class ControllerFaultInjector {
  /** Writes that were applied. */
  readonly writes: RecordedWrite[] = [];
  readonly events: RecordedWatchEvent[] = [];
  /** The step during which the fault's injection point was reached. */
  reachedInStep: number | undefined;
  readonly #setup: ControllerFaultInjectorSetup;
  #current: Running = { state: 'working' };
  #step = 0;
  /** False until the first instance has started, because until then a fault has nothing to kill. */
  #isArmed = false;
  #tasks = 0;
  /**
   * The number of times that the injection point's write or event has occurred. `#underWay` counts such writes in
   * flight.
   */
  #passed = 0;
  #underWay = 0;
  readonly #seenVersions = new Set<string>();
  /** The newest revision that an instance has received. */
  #revision = 0;
  #revisionBeforeWrite: number | undefined;
  #stale: { revision: string; listed: Set<string> } | undefined;
  #hold: Hold | undefined;
  /** The number of the step in which the held watch events are released. */
  #holdsUntilStep: number | undefined;

  constructor(setup: ControllerFaultInjectorSetup) {
    this.#setup = setup;
  }

  /** True while a fault is in progress, so the objects cannot be checked yet. */
  get isBusy(): boolean {
    return this.#tasks > 0;
  }

  /** True while the watch events of the current step are hidden from the controller. */
  get hidesStep(): boolean {
    return this.#holdsUntilStep !== undefined;
  }

  async start(): Promise<void> {
    await this.#startInstance();
    this.#isArmed = true;
  }

  /** Call this when the scenario has sent the requests of a step. */
  stepTaken(): void {
    if (this.#holdsUntilStep !== this.#step) return;
    this.#holdsUntilStep = undefined;
    this.#inBackground(() => this.#releaseWhenCalm('expire'));
  }

  /** Call when a step has settled. Returns true if a fault begins now, after which the step has to be checked again. */
  stepSettled(): boolean {
    const { fault } = this.#setup.planned ?? {};
    const revision = this.#revisionBeforeWrite;
    if (fault?.kind !== 'stale-state' || revision === undefined || this.#step < fault.afterStep) return false;
    this.#revisionBeforeWrite = undefined;
    this.#inBackground(async () => {
      await this.#kill(this.#current);
      this.#stale = { revision: String(revision), listed: new Set() };
      this.#hold = { resource: undefined, over: Promise.withResolvers() };
      await this.#startInstance();
      await this.#releaseWhenCalm('deliver');
    });
    return true;
  }

  stepEnded(): void {
    this.#step += 1;
  }

  async #startInstance(): Promise<void> {
    const running: Running = { state: 'working' };
    this.#current = running;
    running.instance = await this.#setup.stage.start(this.#gateOf(running));
  }

  async #kill(running: Running): Promise<void> {
    running.state = 'killed';
    await running.instance?.kill();
  }

  #gateOf(running: Running): ControllerRequestGate {
    const pass = (): Promise<void> => (running.state === 'working' ? Promise.resolve() : never());
    const listed = new Set<string>();
    return {
      read: pass,
      write: async (request) => {
        await pass();
        return await this.#write(running, request);
      },
      listAt: (resource) => {
        // A real controller process that is still filling its caches is treated as active, although it writes nothing.
        if (!this.#setup.isDeterministic && !listed.has(resource)) this.#setup.cluster.touch();
        listed.add(resource);
        const stale = this.#stale;
        // Only the initial list that fills a cache is stale. A controller that lists again gets a consistent response,
        // as the API guarantees.
        if (stale === undefined || stale.listed.has(resource) || !isResourceComparedBetweenRuns(resource))
          return undefined;
        stale.listed.add(resource);
        return stale.revision;
      },
      event: async (resource, change) => {
        if (change !== undefined && running.state === 'working') this.#noteEvent(resource, change);
        const hold = this.#hold;
        const isHeld =
          hold !== undefined && isResourceComparedBetweenRuns(resource) && (hold.resource ?? resource) === resource;
        const fate = isHeld ? await hold.over.promise : 'deliver';
        return running.state === 'working' ? fate : await never();
      },
    };
  }

  async #write(
    running: Running,
    request: InterceptedWrite,
  ): Promise<(answer: InterceptedWriteResponse) => ResponseDisposition> {
    const fateOf = (): ResponseDisposition => (running.state === 'working' ? 'deliver' : 'never');
    if (!this.#isArmed || !isResourceComparedBetweenRuns(request.resource)) return fateOf;
    const fault = this.#pending((names) => describeInterceptedWrite(request, names));
    const revision = Math.max(this.#revision, this.#setup.cluster.revision);
    let arrived: (() => void) | undefined;
    if (fault !== undefined) {
      this.#underWay += 1;
      if (this.#passed + this.#underWay === fault.nth) arrived = await this.#beforeWrite(running, fault);
    }
    return ({ isApplied, resourceVersion }) => {
      arrived?.();
      if (fault !== undefined) this.#underWay -= 1;
      if (!isApplied) return fateOf();
      this.#revision = Math.max(this.#revision, Number(resourceVersion) || 0);
      this.writes.push({ ...request, step: this.#step });
      if (fault === undefined || this.reachedInStep !== undefined || (this.#passed += 1) < fault.nth) return fateOf();
      this.reachedInStep = this.#step;
      if (fault.kind === 'lost-answer') return 'lose';
      if (fault.kind === 'stale-state') this.#revisionBeforeWrite = revision;
      if (fault.kind === 'kill')
        this.#inBackground(async () => {
          await this.#kill(running);
          await this.#startInstance();
        });
      return fateOf();
    };
  }

  /**
   * Injects the faults that begin before a write. Call the returned function when that write has reached the API
   * server.
   */
  async #beforeWrite(old: Running, { kind }: PlannedControllerFault): Promise<(() => void) | undefined> {
    if (kind !== 'leader-change' && kind !== 'second-instance') return undefined;
    this.reachedInStep = this.#step;
    const goesOn = Promise.withResolvers<void>();
    const arrived = Promise.withResolvers<void>();
    if (kind === 'leader-change') old.state = 'frozen';
    this.#inBackground(async () => {
      if (kind === 'leader-change') await old.instance?.loseLeadership?.();
      await this.#startInstance();
      // Without this wait, a real process would still be starting when the write arrives, and the two instances would
      // never overlap.
      if (kind === 'leader-change' || !this.#setup.isDeterministic) await this.#setup.calm();
      goesOn.resolve();
      // The wait also ends when the cluster is quiet, because the write never arrives if its connection has broken
      // meanwhile.
      const calm = this.#setup.calm();
      await (kind === 'leader-change' ? Promise.race([arrived.promise, calm]) : calm);
      await this.#kill(old);
    });
    await goesOn.promise;
    return arrived.resolve;
  }

  #noteEvent(resource: string, { type, object }: TestbedWatchEvent): void {
    const { namespace, name, generateName, resourceVersion = '' } = object.metadata ?? {};
    this.#revision = Math.max(this.#revision, Number(resourceVersion));
    // Several watches may deliver the same event.
    if (!this.#isArmed || !isResourceComparedBetweenRuns(resource) || this.#seenVersions.has(resourceVersion)) return;
    this.#seenVersions.add(resourceVersion);
    const event = { resource, type, namespace, name, generateName, step: this.#step };
    this.events.push(event);
    const fault = this.#pending((names) => describeWatchEvent(event, names));
    if (fault?.kind !== 'missed-state' || (this.#passed += 1) < fault.nth) return;
    this.reachedInStep = this.#step;
    this.#hold = { resource, over: Promise.withResolvers() };
    if (fault.throughNextStep) this.#holdsUntilStep = this.#step + 1;
    else this.#inBackground(() => this.#releaseWhenCalm('expire'));
  }

  /** Returns the run's fault if it has not been injected yet and its injection point matches this write or event. */
  #pending(textOf: (names: RandomNamePatterns) => string): PlannedControllerFault | undefined {
    const { planned } = this.#setup;
    if (planned === undefined || this.reachedInStep !== undefined) return undefined;
    return textOf(planned.names) === planned.fault.what ? planned.fault : undefined;
  }

  async #releaseWhenCalm(fate: 'deliver' | 'expire'): Promise<void> {
    await this.#setup.calm();
    this.#hold?.over.resolve(fate);
    this.#hold = undefined;
    this.#stale = undefined;
  }

  #inBackground(task: () => Promise<void>): void {
    this.#tasks += 1;
    task()
      .finally(() => {
        this.#tasks -= 1;
        this.#setup.cluster.touch();
      })
      .catch(this.#setup.failed);
  }
}
