/** The faults of this node's own links and disk. Each ends at its time on this node's clock. */
import { counted } from '#src/base/counted.ts';
import type { FaultRequest } from '#src/base/fault-request.ts';
import type { NodeFaultRecord } from '#src/base/pod-faults.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { NodeFaultTools } from '#src/base/ports/node-fault-tools.ts';
import { nodeFaultPlanOf } from './node-fault-plans.ts';
import { podFaultRefusal } from './targets.ts';

const LEASES_MAX = 64;
const ENDED_KEPT = 32;

export interface NodeLeaseOrder {
  record: NodeFaultRecord;
  request: FaultRequest;
  /** The members at the other end of the links. If absent: all. */
  members?: string[];
  /** Set if the others will have a quorum without this node. */
  leavesSharedPort: boolean;
}

export class NodeFaultLeases {
  readonly #clock: Clock;
  readonly #tools: NodeFaultTools;
  readonly #active = new Map<string, { record: NodeFaultRecord; end: () => void }>();
  #ended: NodeFaultRecord[] = [];

  constructor({ clock, tools }: { clock: Clock; tools: NodeFaultTools }) {
    this.#clock = clock;
    this.#tools = tools;
  }

  begin(order: NodeLeaseOrder): void {
    const { record, request, members, leavesSharedPort } = order;
    if (this.#active.size >= LEASES_MAX) throw podFaultRefusal(`a node takes at most ${LEASES_MAX} faults at a time`);
    const plan = nodeFaultPlanOf(request.kind);
    const lift = this.#tools.impose(plan.conditions(request, members));
    const comeBack = leavesSharedPort ? this.#tools.leaveSharedPort() : undefined;
    const end = (): void => {
      timer.cancel();
      comeBack?.();
      const count = lift();
      const ended = { atMs: this.#clock.wallMs(), acted: count > 0, did: `${plan.verb} ${counted(count, plan.noun)}` };
      this.#active.delete(record.id);
      this.#ended = [...this.#ended, { ...record, ended }].slice(-ENDED_KEPT);
    };
    const timer = this.#clock.after(record.forMs, end);
    this.#active.set(record.id, { record, end });
  }

  end(id: string): void {
    this.#active.get(id)?.end();
  }

  list(): NodeFaultRecord[] {
    return [...this.#ended, ...this.#active.values().map(({ record }) => record)];
  }
}
