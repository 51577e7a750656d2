/**
 * Watches whether an application's Pods stay up. One poll is not enough: a container without a readiness probe is ready
 * while it loads, also if it exits at the end of every load.
 *
 * It watches the Pods that the faults name, and the bystanders: the other Pods beside them that had run without a
 * restart until the first fault. A bystander may become unready, as a former leader does, but must not keep exiting.
 */
import { namesPods } from '#src/base/fault-request.ts';
import { faultTargetNodeOf } from '#src/base/fault-targets.ts';
import { type ApplicationFaultEntry, withOverlappingFaults } from './fault-entries.ts';
import { RUN_POLL_MS, type RunControl, runEndError } from './run-control.ts';
import { isClientPod } from './client-pod.ts';
import { type ApplicationPod, type ApplicationTestbed, fullNameOfPod } from './testbed.ts';

type Testbed = Pick<ApplicationTestbed, 'nowMs' | 'podsOf'>;
type Target = { target: string; namespace: string };

export class ApplicationMembers {
  readonly namespaces: string[];
  /** What the faults name, as targets or with `from`. */
  readonly #targets: Target[];
  readonly #testbed: Testbed;
  #before = { named: [] as ApplicationPod[], all: [] as ApplicationPod[] };
  /** For each member, its containers at the last look, and when it was last seen down or with new ones. */
  readonly #lives = new Map<string, { containers: string; sinceMs: number }>();
  /** The members at the last look. `#lives` also has those that are gone. */
  #presentCount = 0;

  constructor(faults: readonly ApplicationFaultEntry[], testbed: Testbed) {
    const all = withOverlappingFaults(faults).flatMap(
      ({ request: { aim, target, from, namespace, fromNamespaces } }) => {
        // A fault of a node, or a command, may hit any Pod.
        const named =
          aim === 'pods'
            ? [target, (fromNamespaces ? undefined : from) ?? target]
            : ['', namesPods({ aim, target }) ? target : ''];
        return named.map((one) => ({ target: one, namespace }));
      },
    );
    this.#targets = [...new Map(all.map((one) => [`${one.namespace} ${one.target}`, one])).values()];
    this.namespaces = [...new Set(all.map(({ namespace }) => namespace))];
    this.#testbed = testbed;
  }

  /** How many Pods could answer a read. */
  get podCount(): number {
    return Math.max(this.#before.all.length, this.#presentCount);
  }

  /** How many Pods the largest target had. A visitor's request passes at most one of them. */
  targetPodsMax = 0;

  async noteBeforeFaults(): Promise<void> {
    for (const one of this.#targets)
      this.targetPodsMax = Math.max(this.targetPodsMax, (await this.#list([one])).length);
    const named = await this.#list(this.#targets.filter(({ target }) => faultTargetNodeOf(target) === undefined));
    this.#before = { named, all: await this.#listAll() };
    await this.#look();
    for (const life of this.#lives.values()) life.sinceMs = -Infinity;
  }

  async whyNoTarget(): Promise<string | undefined> {
    for (const { target, namespace } of this.#targets)
      if ((await this.#testbed.podsOf(target, namespace)).length === 0)
        return target === ''
          ? `the namespace ${namespace} has no Pod; give the fault the application's 'namespace'`
          : `${target} matches no Pod in the namespace ${namespace}`;
    return undefined;
  }

  async whyNotReady(): Promise<string | undefined> {
    const unready = (await this.#list(this.#targets)).find(({ isReady }) => !isReady);
    return unready && describeUnready(unready);
  }

  /**
   * Waits until every member has been up for `uptimeMs`, or for `afterRelapseMs` if one goes down meanwhile.
   * @throws those of RUN_END_CODES.
   */
  async requireUptime(
    control: RunControl,
    { uptimeMs, afterRelapseMs, recoveryMs }: Record<'uptimeMs' | 'afterRelapseMs' | 'recoveryMs', number>,
  ): Promise<void> {
    const beganMs = this.#testbed.nowMs();
    let relapse: string | undefined;
    for (await this.#look(); ; await control.sleep(RUN_POLL_MS)) {
      const { names, trouble } = await this.#look();
      const nowMs = this.#testbed.nowMs();
      if (trouble !== undefined && nowMs - beganMs >= recoveryMs)
        throw runEndError('application', `the application did not recover within ${recoveryMs / 1000} s: ${trouble}`);
      if (trouble !== undefined && trouble !== relapse) control.show(`waiting for the recovery: ${trouble}`);
      relapse = trouble ?? relapse;
      const wantedMs = relapse === undefined ? uptimeMs : afterRelapseMs;
      if (names.every((name) => nowMs - this.#lives.get(name)!.sinceMs >= wantedMs)) return;
      if (nowMs - beganMs > recoveryMs + afterRelapseMs)
        throw runEndError('nobody', `the faults' targets keep getting new Pods, so it is unknown whether they stay up`);
    }
  }

  /** A Pod that has ended is in no list, so it would never count as down. It may also have finished its work. */
  async requireNoneGone(): Promise<void> {
    const now = new Set((await this.#listAll()).map(fullNameOfPod));
    const gone = this.#before.named.filter((pod) => !now.has(fullNameOfPod(pod)));
    if (gone.length > now.difference(new Set(this.#before.all.map(fullNameOfPod))).size)
      throw runEndError('nobody', `the Pod ${gone[0]!.name} has ended and has no successor; check its restartPolicy`);
  }

  async #look(): Promise<{ names: string[]; trouble: string | undefined }> {
    const named = await this.#list(this.#targets);
    const sound = this.#before.all.filter(({ isReady, restarts = 0 }) => isReady && restarts === 0);
    const others = new Set(sound.map(fullNameOfPod)).difference(new Set(named.map(fullNameOfPod)));
    const bystanders = others.size === 0 ? [] : (await this.#listAll()).filter((pod) => others.has(fullNameOfPod(pod)));
    const members = [...named, ...bystanders];
    this.#presentCount = members.length;
    let trouble: string | undefined;
    for (const pod of members) {
      const containers = pod.containerIds.join();
      const life = this.#lives.get(fullNameOfPod(pod));
      const isDown = named.includes(pod) ? !pod.isReady : pod.waiting !== undefined;
      if (!isDown && life?.containers === containers) continue;
      this.#lives.set(fullNameOfPod(pod), { containers, sinceMs: this.#testbed.nowMs() });
      if (isDown) trouble ??= describeUnready(pod);
      else if (life !== undefined) trouble ??= `the Pod ${pod.name} starts, but does not stay up`;
    }
    return { names: members.map(fullNameOfPod), trouble };
  }

  #listAll(): Promise<ApplicationPod[]> {
    return this.#list(this.namespaces.map((namespace) => ({ target: '', namespace })));
  }

  async #list(targets: readonly Target[]): Promise<ApplicationPod[]> {
    const pods = new Map<string, ApplicationPod>();
    for (const { target, namespace } of targets)
      for (const pod of await this.#testbed.podsOf(target, namespace)) pods.set(fullNameOfPod(pod), pod);
    return [...pods.values()].filter(({ name }) => !isClientPod(name));
  }
}

const describeUnready = ({ name, waiting }: ApplicationPod): string =>
  `the Pod ${name} is not ready${waiting ? ` (${waiting})` : ''}`;
