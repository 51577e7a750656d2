/** Tests the Dangling condition of FlowSchemas, which `kubectl get flowschemas` shows as MISSINGPL. */
import test from 'ava';
import type { KubeObject } from '#src/api/object.ts';
import type { FlowSchema } from '#src/api/objects/flowcontrol.ts';
import { FLOW_SCHEMAS, PRIORITY_LEVELS } from '#src/api/resources.ts';
import { controlPlane } from '#test/support/control-plane.ts';

test("a FlowSchema's Dangling condition tracks whether its PriorityLevelConfiguration exists", async (t) => {
  const { admin, run, pass, controllers } = await controlPlane();
  controllers.start(1);
  const spec = { matchingPrecedence: 500, priorityLevelConfiguration: { name: 'mine' }, rules: [] };
  await run(admin.create(FLOW_SCHEMAS, { metadata: { name: 'f' }, spec } as KubeObject));
  const seen = async () =>
    (await run(admin.get<FlowSchema & KubeObject>(FLOW_SCHEMAS, 'f'))).status?.conditions?.map((one) => [
      one.type,
      one.status,
      one.reason,
    ]);
  await pass(1000);
  t.deepEqual(await seen(), [['Dangling', 'True', 'NotFound']]);
  const level = { type: 'Limited', limited: { limitResponse: { type: 'Reject' } } };
  await run(admin.create(PRIORITY_LEVELS, { metadata: { name: 'mine' }, spec: level } as KubeObject));
  await pass(1000);
  t.deepEqual(await seen(), [['Dangling', 'False', 'Found']]);
  await run(admin.delete(PRIORITY_LEVELS, 'mine'));
  await pass(1000);
  t.deepEqual(await seen(), [['Dangling', 'True', 'NotFound']]);
});
