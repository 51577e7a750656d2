/** Says why a Pod does not start, and ends the wait for an application when more time will not help. */
import { runEndError } from './run-control.ts';
import { isClientPod } from './client-pod.ts';
import type { ApplicationPod, ApplicationTestbed } from './testbed.ts';

/** A Pod may crash until another one is up, and then still has its back-off to wait out. A Pod that is alone has no such excuse. */
const PATIENCE_MS = { alone: 5000, amongOthers: 60_000 };
const STUCK_REASON = /BackOff|^Err|Error$|^Invalid/;
const LOG_LINES = 10;

type Testbed = Pick<ApplicationTestbed, 'nowMs' | 'podsOf' | 'notes'>;

export class StuckPods {
  readonly #testbed: Testbed;
  /** Since when a Pod has been stuck while no other was still starting. */
  #sinceMs: number | undefined;

  constructor(testbed: Testbed) {
    this.#testbed = testbed;
  }

  /** Call it while the application does not work yet. @throws those of RUN_END_CODES, with the Pod's log. */
  async look(namespaces: readonly string[]): Promise<{ arePodsReady: boolean; trouble: string | undefined }> {
    const lists = await Promise.all([...new Set(namespaces)].map((one) => this.#testbed.podsOf('', one)));
    const pods = lists.flat().filter(({ name }) => !isClientPod(name));
    return { arePodsReady: pods.every(({ isReady }) => isReady), trouble: await this.#explain(pods) };
  }

  async #explain(pods: readonly ApplicationPod[]): Promise<string | undefined> {
    const stuck = pods.find(({ waiting = '' }) => STUCK_REASON.test(waiting));
    const nowMs = this.#testbed.nowMs();
    if (pods.some(isStarting)) this.#sinceMs = undefined;
    else if (stuck !== undefined) this.#sinceMs ??= nowMs;
    const pod = stuck ?? pods.find(({ isReady }) => !isReady);
    if (pod === undefined) return undefined;
    const event = (await this.#testbed.notes()).findLast(
      ({ lane, label }) => lane === 'Events' && label.startsWith(`${pod.name}: `),
    );
    if (stuck === undefined)
      return event && `the Pod ${pod.name} is not ready yet (${event.label.slice(pod.name.length + 2)})`;
    const why = `the Pod ${pod.name} does not start (${pod.waiting})`;
    const told = why + (event?.label.slice(pod.name.length) ?? '');
    if (nowMs - (this.#sinceMs ?? nowMs) < PATIENCE_MS[pods.length === 1 ? 'alone' : 'amongOthers']) return told;
    const logs = (await this.#testbed.notes(-Infinity))
      .filter(({ lane, label }) => lane === 'logs' && label.startsWith(`${pod.name} | `))
      .sort((a, b) => a.atMs - b.atMs);
    const lines = [...new Set(logs.map(({ label }) => `\n    ${label}`))].slice(-LOG_LINES);
    throw runEndError('experiment', lines.length === 0 ? told : `${why}; its log ends with:${lines.join('')}`);
  }
}

const isStarting = ({ isReady, restarts = 0, waiting = '' }: ApplicationPod): boolean =>
  !isReady && restarts === 0 && !STUCK_REASON.test(waiting);
