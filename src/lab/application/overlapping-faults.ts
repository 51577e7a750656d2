/** Injects one fault of a schedule, with the faults that overlap with it, and waits until all have ended. */
import { errorMessageOf } from '#src/base/errors.ts';
import { countVictims, drawVictims, faultTargetNodeOf, whyNoVictims } from '#src/base/fault-targets.ts';
import { type FaultRequest, namesPods } from '#src/base/fault-request.ts';
import { isClientPod } from './client-pod.ts';
import {
  type ApplicationPod,
  type ApplicationTestbed,
  fullNameOfPod,
  type InjectedFault,
  type PlayedApplicationFault,
} from './testbed.ts';
import { type RunControl, runEndError } from './run-control.ts';
import type { ScheduledFault } from './schedule.ts';

/** A recovery may be short, so its beginning is looked for more often than other things. */
const RESTART_POLL_MS = 100;
/** How long Kontiki may take to mount a Pod's claims and to start its first container again. */
const RESTART_MS = 120_000;
/** Between two init containers nothing of a Pod runs, and a fault is refused. It is tried again for this long. */
const RETRY_MS = 10_000;
/** A fault that lasts this long is shown when it begins. */
const LONG_FAULT_MS = 10_000;

interface FaultTarget {
  target: string;
  namespace: string;
}

const restartsContainers = ({ kind, aim }: FaultRequest): boolean =>
  kind === 'power' || kind === 'lose' || (kind === 'kill' && aim === 'pods');

/**
 * The Pods among which a fault's victims are found afterwards. A lost node takes more than the target with it, and a Pod
 * that stays down may lose the label by which it was chosen.
 */
const scopeOf = ({ forMs }: FaultRequest, target: FaultTarget): FaultTarget =>
  forMs > 0 && faultTargetNodeOf(target.target) === undefined ? { ...target, target: '' } : target;

/** Random names sort differently in each run. So a seed chooses among such replicas by their node, and then by their age. */
export function inRepeatableOrder(pods: readonly ApplicationPod[]): ApplicationPod[] {
  const placeOf = ({ node, generated }: ApplicationPod): string => `${node} ${generated?.at}`;
  const replicas = Map.groupBy(pods, (pod) => (pod.generated ? `${pod.namespace}/${pod.generated.prefix}` : pod));
  return [...replicas.values()].flatMap((same) => same.sort((a, b) => placeOf(a).localeCompare(placeOf(b), 'en')));
}

export class OverlappingFaults {
  readonly #testbed: ApplicationTestbed;
  readonly #control: RunControl;
  /** The run's list, to which the outermost fault is added as soon as it is in force. */
  readonly #played: PlayedApplicationFault[];
  /** The Pods of the outermost fault's target that serve no visitor. */
  readonly #idlePods: ReadonlySet<string>;
  readonly #overlapping: InjectedFault[] = [];
  /** As `NAMESPACE/NAME`. A Pod counts from the moment at which it is chosen, so that two `other`s never agree. */
  readonly #hitPods = new Set<string>();

  constructor(
    testbed: ApplicationTestbed,
    control: RunControl,
    played: PlayedApplicationFault[],
    idlePods: ReadonlySet<string> = new Set(),
  ) {
    this.#idlePods = idlePods;
    this.#testbed = testbed;
    this.#control = control;
    this.#played = played;
  }

  async play(
    scheduled: ScheduledFault,
    outer?: { overlap: 'meanwhile' | 'inRecovery'; target: FaultTarget; nodes: string[]; isInForce: () => boolean },
  ): Promise<void> {
    const { entry, afterMs, meanwhile, inRecovery } = scheduled;
    const { kind, aim, forMs, namespace } = entry.request;
    await this.#control.sleep(afterMs);
    // By now, `leader` may be another node than the one that the outer fault has hit.
    const same = aim === 'nodes' && outer?.nodes.length ? { target: outer.nodes.join(), namespace } : outer?.target;
    const target = entry.pods === 'same' ? same! : await this.#choose(scheduled);
    const {
      before,
      fromMs,
      pods,
      nodes = [],
      ended,
    } = await this.#inject(scheduled, target, outer?.overlap === 'inRecovery');
    for (const pod of pods) this.#hitPods.add(pod);
    const begun: InjectedFault = {
      entry,
      pods,
      ...(nodes.length > 0 && { nodes }),
      fromMs,
      inForceMs: this.#testbed.nowMs(),
      toMs: fromMs,
      effects: [],
    };
    if (outer === undefined && pods.length > 0 && pods.every((pod) => this.#idlePods.has(pod)))
      begun.hadNoTraffic = true;
    const fault = this.#record(begun, outer && (outer.isInForce() ? outer.overlap : 'late'));
    if (forMs >= LONG_FAULT_MS)
      this.#control.show(
        `${kind} of ${(nodes.length > 0 ? nodes : pods).join(', ') || target.target} lasts for ${forMs / 1000} s`,
      );
    let hasEnded = false;
    const playToRecovery = async (): Promise<void> => {
      // Nothing that the application does can make a fault fail, so this is the failure of a part of Kontiki.
      fault.effects = await ended.catch((error: unknown) => {
        throw runEndError(
          aim === 'command' ? 'experiment' : 'instrument',
          `${kind} of ${target.target}: ${errorMessageOf(error)}`,
        );
      });
      fault.toMs = this.#testbed.nowMs();
      hasEnded = true;
      if (restartsContainers(entry.request))
        fault.restartedMs = await this.#awaitRestart(
          scopeOf(entry.request, target),
          before.filter((pod) => pods.includes(fullNameOfPod(pod)) || nodes.includes(pod.node ?? '')),
        );
      await Promise.all(
        inRecovery.map((one) => this.play(one, { overlap: 'inRecovery', target, nodes, isInForce: () => true })),
      );
    };
    // Without `for`, a kill takes no time, so `meanwhile` there means soon after it.
    const isInForce = (): boolean => forMs === 0 || !hasEnded;
    await Promise.all([
      playToRecovery(),
      ...meanwhile.map((one) => this.play(one, { overlap: 'meanwhile', target, nodes, isInForce })),
    ]);
  }

  #record(fault: InjectedFault, overlap: InjectedFault['overlap']): InjectedFault {
    if (overlap === undefined) this.#played.push({ ...fault, overlapping: this.#overlapping });
    else this.#overlapping.push({ ...fault, overlap });
    return (overlap === undefined ? this.#played : this.#overlapping).at(-1)!;
  }

  async #choose({ entry, draw }: ScheduledFault): Promise<FaultTarget> {
    const { kind, target, namespace } = entry.request;
    if (entry.pods === 'all') return { target, namespace };
    const listed = (await this.#testbed.podsOf(target, namespace)).filter(({ name }) => !isClientPod(name));
    // A fault of a Pod that serves nobody, such as a standby, would pass whatever the application does.
    const serving = listed.filter((pod) => !this.#idlePods.has(fullNameOfPod(pod)));
    const all = inRepeatableOrder(entry.pods === 'one' && serving.length > 0 ? serving : listed);
    const isOther = entry.pods === 'other';
    const wanted = isOther ? 'one' : entry.pods;
    // One request has one namespace, although the Pods of a node may be in several.
    const choices = all.filter(
      (pod) => (wanted === 'one' || pod.namespace === namespace) && !(isOther && this.#hitPods.has(fullNameOfPod(pod))),
    );
    if (choices.length === 0) throw runEndError('nobody', `${target} has no ${isOther ? 'other ' : ''}Pod for ${kind}`);
    const why = whyNoVictims(wanted, choices.length);
    if (why !== undefined)
      throw runEndError('experiment', `cannot choose '${wanted}' of the Pods of ${target}: ${why}`);
    const chosen = drawVictims(choices, { count: countVictims(wanted, choices.length), draw });
    for (const pod of chosen) this.#hitPods.add(fullNameOfPod(pod));
    return { target: chosen.map(({ name }) => `pod/${name}`).join(), namespace: chosen[0]!.namespace };
  }

  async #inject({ entry, draw }: ScheduledFault, target: FaultTarget, mayRetry: boolean) {
    const { kind, aim, fromPods } = entry.request;
    const order = {
      ...entry.given,
      ...target,
      ...((kind === 'power' || aim === 'nodes' || fromPods !== undefined) && { seed: draw }),
      ...(aim === 'nodes' && namesPods({ aim, ...target }) && { pods: 'all' }),
    };
    const scope = scopeOf(entry.request, target);
    for (const endMs = this.#testbed.nowMs() + RETRY_MS; ; await this.#control.sleep(RESTART_POLL_MS)) {
      const before = restartsContainers(entry.request) ? await this.#testbed.podsOf(scope.target, scope.namespace) : [];
      const fromMs = this.#testbed.nowMs();
      try {
        return { before, fromMs, ...(await this.#testbed.inject(order)) };
      } catch (error) {
        const { code } = error as { code?: string };
        if (code === 'POD_FAULT_COMMAND') throw runEndError('experiment', errorMessageOf(error));
        if (!mayRetry || code !== 'POD_FAULT_REFUSED' || fromMs > endMs) throw error;
      }
    }
  }

  /**
   * Until a new container has started, the application has had no chance to recover, and the Pod's status may still be
   * the ready one from before the fault. If none ever starts, that is Kontiki's failure and not the application's.
   */
  async #awaitRestart({ target, namespace }: FaultTarget, before: readonly ApplicationPod[]): Promise<number> {
    const oldIds = new Map(before.map((pod) => [fullNameOfPod(pod), pod.containerIds]));
    const wait = {
      what: 'the restart',
      failure: 'the kubelet did not restart the application',
      blame: 'instrument',
      limitMs: RESTART_MS,
      pollMs: RESTART_POLL_MS,
    } as const;
    await this.#control.until(wait, async () => {
      const down = (await this.#testbed.podsOf(target, namespace)).find((pod) => {
        const old = oldIds.get(fullNameOfPod(pod));
        return old !== undefined && pod.containerIds.every((id) => old.includes(id));
      });
      return down && `the Pod ${down.name} has no new container${down.waiting ? ` (${down.waiting})` : ''}`;
    });
    return this.#testbed.nowMs();
  }
}
