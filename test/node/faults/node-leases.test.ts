import test from 'ava';
import { type FaultRequest, parseFaultRequest } from '#src/base/fault-request.ts';
import type { NodeFaultCondition, NodeFaultTools } from '#src/base/ports/node-fault-tools.ts';
import { NodeFaultLeases } from '#src/node/faults/node-leases.ts';
import { createSimWorld } from '#src/sim/clock.ts';

function conditionsOf(request: FaultRequest, imposed: NodeFaultCondition[] = []): NodeFaultCondition[] {
  const impose: NodeFaultTools['impose'] = (conditions) => {
    imposed.push(...conditions);
    return () => 0;
  };
  const leases = new NodeFaultLeases({ clock: createSimWorld().clock(), tools: { impose } as NodeFaultTools });
  const record = { id: 'a', kind: request.kind, node: 'n1', beganAtMs: 0, forMs: 1000 };
  leases.begin({ record, request, leavesSharedPort: false });
  return imposed;
}

test('a deaf node holds back only what comes in', (t) => {
  t.deepEqual(conditionsOf(parseFaultRequest({ kind: 'deaf', target: 'n1' })), [{ kind: 'mute', isIncoming: true }]);
});

test('a kind from a later release is refused, and cuts no link', (t) => {
  const kind: string = 'hot-cpu';
  const request = { ...parseFaultRequest({ kind: 'deaf', target: 'n1' }), kind } as FaultRequest;
  const imposed: NodeFaultCondition[] = [];
  t.throws(() => conditionsOf(request, imposed), { message: /knows no fault 'hot-cpu'/ });
  t.deepEqual(imposed, []);
});
