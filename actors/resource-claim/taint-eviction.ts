/**
 * Deletes the Pods whose devices have a NoExecute taint that their claim does not tolerate, and reports in each
 * DeviceTaintRule how many Pods it still has to evict. Source: KEP-5055.
 */
import type { ControllerContext } from '#actors/controllers/context.ts';
import { type ControlLoop, createKeyedLoop } from '#actors/controllers/control-loop.ts';
import { buildDisruptionPatch, buildPodDeletion } from '#actors/controllers/pod-writes.ts';
import { ruleSelectsDevice, ruleTaintsOf } from '#src/api/device-taints.ts';
import { toleratesTaint } from '#src/api/node-fit.ts';
import { findCondition, formatTime, withCondition } from '#src/api/object.ts';
import type {
  DeviceRequestAllocationResult,
  DeviceTaint,
  DeviceTaintRule,
  ResourceClaim,
  ResourceSlice,
} from '#src/api/objects/devices.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Condition } from '#src/api/objects/reference.ts';
import { isPodBeingDeleted, isPodTerminal } from '#src/api/pod-state.ts';
import { DEVICE_TAINT_RULES, RESOURCE_CLAIMS, RESOURCE_SLICES } from '#src/api/resources.ts';

/** A taint can concern any claim, so one pass looks at all of them. */
const KEY = 'all';
/** The longest wait for the end of a toleration, so that a clock that was wrong delays no eviction for long. */
const RECHECK_MS_MAX = 60_000;
const CONDITION = 'EvictionInProgress';
const DISRUPTION = {
  reason: 'DeletionByDeviceTaintManager',
  message: 'Device Taint manager: deleting due to NoExecute taint',
};

interface DeviceUse {
  readonly pod: Pod;
  readonly device: DeviceRequestAllocationResult;
}

export function evictPodsOfTaintedDevices(context: ControllerContext): ControlLoop {
  const { informers, clock, write } = context;
  const claims = informers.whole<ResourceClaim>(RESOURCE_CLAIMS);
  const slices = informers.whole<ResourceSlice>(RESOURCE_SLICES);
  const rules = informers.whole<DeviceTaintRule>(DEVICE_TAINT_RULES);

  const usesOf = ({ metadata, status }: ResourceClaim): DeviceUse[] =>
    (status?.reservedFor ?? []).flatMap(({ name, uid }) => {
      const pod = informers.pods.get(metadata.namespace, name);
      if (pod?.metadata.uid !== uid || isPodBeingDeleted(pod) || isPodTerminal(pod)) return [];
      return (status?.allocation?.devices?.results ?? []).map((device) => ({ pod, device }));
    });

  const loop = createKeyedLoop(context, {
    name: 'device-taint-eviction',
    keys: () => (claims.list().length + rules.list().length > 0 ? [KEY] : []),
    async handle(_key, term) {
      const nowMs = clock.wallMs();
      const published = noExecuteTaintsByDevice(slices.list());
      const allRules = rules.list();
      if (published.size + allRules.length === 0) return;
      const uses = claims.list().flatMap(usesOf);
      const due = new Set<Pod>();
      let nextMs = Infinity;
      for (const { pod, device } of uses) {
        const taints = [
          ...(published.get(`${device.driver}/${device.pool}/${device.device}`) ?? []),
          ...ruleTaintsOf(allRules, device),
        ];
        const inMs = Math.min(...taints.map((taint) => msUntilEviction(device, taint, nowMs)));
        if (inMs <= 0) due.add(pod);
        else nextMs = Math.min(nextMs, inMs);
      }
      if (nextMs < Infinity) loop.enqueueAfter(KEY, Math.min(nextMs, RECHECK_MS_MAX));
      const evictions = [...due].map(async (pod) => {
        await write(term, buildDisruptionPatch(pod, DISRUPTION, nowMs));
        await write(term, buildPodDeletion(pod));
      });
      const statuses = allRules.map(async (rule) => {
        const conditions = ruleConditions(rule, uses, nowMs);
        if (conditions === undefined) return;
        const object: DeviceTaintRule = { ...rule, status: { conditions } };
        await write(term, { verb: 'update', resource: DEVICE_TAINT_RULES, subresource: 'status', object });
      });
      await Promise.all([...evictions, ...statuses]);
    },
  });
  for (const informer of [claims, slices, rules]) informer.onChange(() => loop.enqueue(KEY));
  informers.pods.onChange((_type, pod) => {
    if (pod.spec?.resourceClaims !== undefined) loop.enqueue(KEY);
  });
  return loop;
}

/** Only the newest generation of a pool counts, as for the scheduler. */
function noExecuteTaintsByDevice(slices: readonly ResourceSlice[]): Map<string, DeviceTaint[]> {
  const found = new Map<string, DeviceTaint[]>();
  for (const [pool, all] of Map.groupBy(slices, ({ spec }) => `${spec.driver}/${spec.pool.name}`)) {
    const generation = Math.max(...all.map(({ spec }) => spec.pool.generation));
    const devices = all.flatMap(({ spec }) => (spec.pool.generation === generation ? (spec.devices ?? []) : []));
    for (const { name, taints = [] } of devices)
      if (taints.some(({ effect }) => effect === 'NoExecute')) found.set(`${pool}/${name}`, taints);
  }
  return found;
}

/** Returns Infinity if the taint never evicts the users of the device. */
function msUntilEviction(
  { tolerations = [] }: DeviceRequestAllocationResult,
  taint: DeviceTaint,
  nowMs: number,
): number {
  if (taint.effect !== 'NoExecute') return Infinity;
  const matching = tolerations.filter((toleration) => toleratesTaint(toleration, taint));
  if (matching.length === 0) return 0;
  const seconds = Math.min(...matching.map(({ tolerationSeconds }) => Number(tolerationSeconds ?? Infinity)));
  return (Date.parse(taint.timeAdded ?? '') || nowMs) + seconds * 1000 - nowMs;
}

/** Returns the rule's new conditions; undefined if they stay. The effect None tells once what NoExecute would do. */
function ruleConditions(rule: DeviceTaintRule, uses: readonly DeviceUse[], nowMs: number): Condition[] | undefined {
  const { taint } = rule.spec;
  const { generation = 0 } = rule.metadata;
  const before = rule.status?.conditions;
  if (taint === undefined) return undefined;
  if (taint.effect !== 'NoExecute' && findCondition(before, CONDITION)?.observedGeneration === generation)
    return undefined;
  const evicting = { ...taint, effect: 'NoExecute' };
  const hit = uses.filter(
    ({ device }) => ruleSelectsDevice(rule, device) && msUntilEviction(device, evicting, nowMs) < Infinity,
  );
  const count = new Set(hit.map(({ pod }) => pod)).size;
  const pods = count === 1 ? '1 Pod' : `${count} Pods`;
  const state =
    taint.effect === 'NoExecute'
      ? {
          status: count > 0 ? 'True' : 'False',
          reason: count > 0 ? 'PodsPendingEviction' : 'Completed',
          message: `${pods} left to evict`,
        }
      : { status: 'False', reason: 'NoEffect', message: `${pods} would be evicted with the effect NoExecute` };
  const now = formatTime(nowMs);
  const after = withCondition(
    before,
    { type: CONDITION, observedGeneration: generation, lastTransitionTime: now, ...state },
    now,
  );
  return after === before ? undefined : after;
}
