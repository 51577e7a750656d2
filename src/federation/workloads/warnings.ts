/**
 * Collects the warning Events of unhealthy copies and their Pods in this cluster, to report them to the owner cluster.
 */
import type { KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import type { LabelSelector } from '#src/api/objects/reference.ts';
import { EVENTS, PODS } from '#src/api/resources.ts';
import { formatLabelSelector } from '#src/api/selectors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Client } from '#src/client/client.ts';
import type { CopyStatusWarning, PropagatedObjectKey } from './records.ts';

/** How often the Events of an unhealthy copy are read. */
const CHECK_MS = 10_000;
/** The maximum number of copies that are checked in one reconciliation round; the rest wait for the next round. */
const CHECKS_MAX = 10;
/** The number of most recent warnings that are kept per copy. */
const WARNINGS_MAX = 3;

interface Check {
  atMs: number;
  warnings: CopyStatusWarning[];
}

type Selecting = KubeObject & { spec?: { selector?: LabelSelector } };

export class CopyWarningCollector {
  readonly #client: Client;
  readonly #clock: Clock;
  readonly #checks = new Map<PropagatedObjectKey, Check>();

  constructor({ client, clock }: { client: Client; clock: Clock }) {
    this.#client = client;
    this.#clock = clock;
  }

  /** Returns the warnings of each copy that has any. `copies` are the copies that are currently unhealthy. */
  async about(copies: Map<PropagatedObjectKey, KubeObject>): Promise<Map<PropagatedObjectKey, CopyStatusWarning[]>> {
    const nowMs = this.#clock.monotonicMs();
    for (const key of this.#checks.keys()) if (!copies.has(key)) this.#checks.delete(key);
    const due = [...copies].filter(([key]) => nowMs - (this.#checks.get(key)?.atMs ?? -Infinity) >= CHECK_MS);
    for (const [key, copy] of due.slice(0, CHECKS_MAX)) {
      this.#checks.set(key, { atMs: nowMs, warnings: await this.#warningsOf(copy) });
    }
    return new Map(
      [...this.#checks].flatMap(([key, { warnings }]) => (warnings.length === 0 ? [] : [[key, warnings]])),
    );
  }

  async #warningsOf({ metadata = {}, spec }: Selecting): Promise<CopyStatusWarning[]> {
    const { namespace, uid = '' } = metadata;
    if (namespace === undefined) return [];
    const about = new Set([uid]);
    if (spec?.selector !== undefined) {
      const labelSelector = formatLabelSelector(spec.selector);
      const { items } = await this.#client.list(PODS, { namespace, labelSelector, isLean: true });
      for (const pod of items) {
        about.add(pod.metadata?.uid ?? '');
        for (const owner of pod.metadata?.ownerReferences ?? []) about.add(owner.uid);
      }
    }
    const { items } = await this.#client.list<Event>(EVENTS, {
      namespace,
      fieldSelector: 'type=Warning',
      isLean: true,
    });
    const found = items
      .filter(({ involvedObject }) => about.has(involvedObject?.uid ?? ''))
      .toSorted((a, b) => timeOf(b).localeCompare(timeOf(a)))
      .map(({ involvedObject, reason = '', message = '' }): [string, CopyStatusWarning] => [
        reason,
        { reason, message: `${involvedObject?.kind} ${involvedObject?.name}: ${message}` },
      ]);
    // One warning is kept per reason, in an order that does not change each time an Event repeats.
    const newest = [...new Map(found.toReversed()).values()].toReversed().slice(0, WARNINGS_MAX);
    return newest.toSorted((a, b) => (a.reason < b.reason ? -1 : 1));
  }
}

const timeOf = ({ lastTimestamp, eventTime, metadata }: Event): string =>
  lastTimestamp ?? eventTime ?? metadata.creationTimestamp ?? '';
