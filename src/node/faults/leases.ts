/**
 * The faults that are in force on this node. Each is a lease: it ends at its time on this node's clock, whatever becomes
 * of the client or of the node that ordered it.
 */
import { errorMessageOf } from '#src/base/errors.ts';
import type { ClusterFaultKind } from '#src/base/fault-request.ts';
import type { PodFaultEffect } from '#src/base/pod-faults.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { FaultKindWith } from '#src/base/fault-table.ts';
import { beginPodFault, type NodeFaultOrder, type PodFaultHost } from './pod-fault.ts';
import { type FaultTargetPod, podFaultRefusal } from './targets.ts';

const LEASES_MAX = 64;
/** How long the report of a fault that has ended can be fetched. */
const REPORT_KEPT_MS = 60_000;

/** Two faults that use the same part of a Pod would end each other. */
const PARTS_USED: Partial<Record<ClusterFaultKind, readonly string[]>> = {
  delete: [],
  rollout: [],
  isolate: [],
  'lossy-link': [],
  'narrow-link': [],
  'cpu-pressure': [],
  'memory-pressure': [],
  power: ['processes', 'disk'],
  kill: ['processes'],
  pause: ['processes'],
  'slow-link': ['delay'],
  'corrupt-link': ['delay'],
  'duplicate-link': ['delay'],
  'http-status': ['http'],
  'http-delay': ['http'],
  'http-abort': ['http'],
  'dns-error': ['dns'],
  'slow-disk': ['disk'],
  'full-disk': ['disk'],
  'disk-errors': ['disk'],
} satisfies Record<FaultKindWith<'pods'>, readonly string[]>;

const isKilling = ({ request: { kind } }: NodeFaultOrder): boolean => kind === 'kill' || kind === 'power';

const sharedPodOf = (one: NodeFaultOrder, other: NodeFaultOrder): FaultTargetPod | undefined =>
  one.pods.find(({ uid }) => other.pods.some((pod) => pod.uid === uid));

/** Processes that are paused can still be killed. */
const conflicts = (next: NodeFaultOrder, active: NodeFaultOrder): boolean =>
  !(isKilling(next) && active.request.kind === 'pause') &&
  (PARTS_USED[next.request.kind] ?? []).some((part) => PARTS_USED[active.request.kind]?.includes(part));

interface Lease {
  endNow(): void;
  ended: Promise<PodFaultEffect[]>;
}

export class PodFaultLeases {
  readonly #host: PodFaultHost;
  readonly #log: Log;
  /** The faults that are beginning or in force. Each promise resolves when its kill, if it has one, is complete. */
  readonly #active = new Map<NodeFaultOrder, Promise<void>>();
  readonly #leases = new Map<string, Lease>();

  constructor(host: PodFaultHost, log: Log) {
    this.#host = host;
    this.#log = log;
  }

  /** @throws POD_FAULT_REFUSED if the order conflicts with a fault in force. */
  check(order: NodeFaultOrder): void {
    if (this.#active.size >= LEASES_MAX) throw podFaultRefusal(`a node takes at most ${LEASES_MAX} faults at a time`);
    for (const other of this.#active.keys()) {
      const pod = sharedPodOf(order, other);
      if (pod !== undefined && conflicts(order, other))
        throw podFaultRefusal(`${pod.name} is still under the fault ${other.request.kind}; wait for its end`);
    }
  }

  /** Resolves when the fault is in force. @throws those of `check` and `beginPodFault`. */
  async begin(order: NodeFaultOrder): Promise<void> {
    const { id, request, pods } = order;
    const { clock } = this.#host.ports;
    this.check(order);
    const over = Promise.withResolvers<void>();
    const release = (): void => {
      this.#active.delete(order);
      over.resolve();
    };
    this.#active.set(order, over.promise);
    const end = await beginPodFault(this.#host, order).catch((error: unknown) => {
      release();
      throw error;
    });
    // Such a fault has killed already, and now only keeps its Pods down.
    if (request.forMs > 0) over.resolve();
    this.#log.info('injected a fault', {
      kind: request.kind,
      pods: pods.map(({ name }) => name).join(' '),
      forMs: request.forMs,
    });
    const due = Promise.withResolvers<void>();
    const timer = clock.after(request.forMs, due.resolve);
    const ended = due.promise
      .then(() => this.#awaitKills(order))
      .then(end)
      .finally(() => {
        timer.cancel();
        release();
        clock.after(REPORT_KEPT_MS, () => this.#leases.delete(id));
      });
    ended.catch((error: unknown) =>
      this.#log.warn('failed to end an injected fault', { error: errorMessageOf(error) }),
    );
    this.#leases.set(id, { endNow: due.resolve, ended });
  }

  /**
   * A power cut freezes its processes before it takes their disk away. If a pause of the same Pod ended in between, they
   * would run on without a disk, which they never do on a real machine.
   */
  async #awaitKills(order: NodeFaultOrder): Promise<void> {
    if (order.request.kind !== 'pause') return;
    for (const [other, over] of [...this.#active]) if (isKilling(other) && sharedPodOf(order, other)) await over;
  }

  /** Waits for the end of a fault, or with `isEarly` ends it now. */
  async ended({ id, isEarly }: { id: string; isEarly: boolean }): Promise<PodFaultEffect[]> {
    const lease = this.#leases.get(id);
    if (lease === undefined) throw podFaultRefusal('the node has restarted, which ended the fault');
    if (isEarly) lease.endNow();
    return await lease.ended;
  }
}
