/**
 * Reports in each FlowSchema's status whether its priority level exists. kubectl shows this in the column MISSINGPL.
 */
import type { ReconcilePlan } from '#actors/plan.ts';
import { type ConditionLike, findCondition, formatTime, type KubeObject, withCondition } from '#src/api/object.ts';
import { FLOW_SCHEMAS, PRIORITY_LEVELS } from '#src/api/resources.ts';
import { objectCacheKey } from '#src/client/object-copy.ts';
import { defineController } from './define-controller.ts';
import type { ReconcileWakeSource } from './wakes.ts';

interface FlowSchema extends KubeObject {
  spec?: { priorityLevelConfiguration?: { name?: string } };
  status?: { conditions?: ConditionLike[] };
}

interface Facts {
  schema: FlowSchema;
  level: string;
  isThere: boolean;
}

export const flowSchemaController = defineController<FlowSchema, Facts, ReconcilePlan<never>, never>({
  kind: 'FlowSchema',
  apiVersion: 'flowcontrol.apiserver.k8s.io/v1',
  resource: FLOW_SCHEMAS,
  component: 'flowschema-controller',
  wakes: [levelsThatComeAndGo()],
  observe(schema, informers) {
    const level = schema.spec?.priorityLevelConfiguration?.name ?? '';
    return { schema, level, isThere: informers.metadata(PRIORITY_LEVELS)?.get(undefined, level) !== undefined };
  },
  plan({ schema, level, isThere }, { nowMs }) {
    const condition = {
      type: 'Dangling',
      status: isThere ? 'False' : 'True',
      reason: isThere ? 'Found' : 'NotFound',
      message: `This FlowSchema references the PriorityLevelConfiguration object named ${JSON.stringify(level)} ${isThere ? 'and it exists' : 'but there is no such object'}`,
    };
    const before = findCondition(schema.status?.conditions, 'Dangling');
    const isReported = before?.status === condition.status && before.message === condition.message;
    if (isReported || schema.metadata?.deletionTimestamp !== undefined) return { state: 'settled', intents: [] };
    const conditions = withCondition<ConditionLike>(schema.status?.conditions, condition, formatTime(nowMs));
    return { state: 'settled', intents: [], status: { ...schema.status, conditions } };
  },
  life: { settled: { isSettled: true } },
  perform: {},
});

function levelsThatComeAndGo(): ReconcileWakeSource {
  return (informers, wake) => {
    informers.metadata(PRIORITY_LEVELS)?.onChange((type) => {
      if (type !== 'MODIFIED') for (const schema of informers.whole(FLOW_SCHEMAS).list()) wake(objectCacheKey(schema));
    });
  };
}
