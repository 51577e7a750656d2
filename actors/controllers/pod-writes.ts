/** Creates, updates and deletes Pods for their controller, with the usual Events. */
import { formatTime, type KubeObject } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import { isPodTerminal, observedGenerationOf } from '#src/api/pod-state.ts';
import { PODS } from '#src/api/resources.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Write } from '#src/client/client.ts';
import type { IntentContext } from './intent-context.ts';

/**
 * Creates all Pods in one batch. If the last attempt failed, it uses batches of doubling size instead (slow start), so
 * that an exhausted quota does not have to reject up to 500 requests.
 */
export async function createPods<T extends KubeObject>(act: IntentContext<T>, pods: readonly Pod[]): Promise<void> {
  let batch = act.failures > 0 ? 1 : pods.length;
  for (let made = 0; made < pods.length; made += batch, batch *= 2)
    await createPodsAtOnce(act, pods.slice(made, made + batch));
}

export async function createPodsAtOnce<T extends KubeObject>(
  act: IntentContext<T>,
  pods: readonly Pod[],
): Promise<void> {
  const namespace = act.object.metadata?.namespace ?? '';
  const writes = pods.map((object): Write => ({ verb: 'create', resource: PODS, namespace, object }));
  const { written, refusal } = await each(act, writes);
  for (const { metadata } of written)
    act.note({ type: 'Normal', reason: 'SuccessfulCreate', message: `Created pod: ${metadata?.name ?? ''}` });
  if (refusal === undefined) return;
  act.note({ type: 'Warning', reason: 'FailedCreate', message: `Error creating: ${errorMessageOf(refusal)}` });
  throw refusal;
}

export async function deletePods<T extends KubeObject>(
  act: IntentContext<T>,
  pods: readonly Pick<Pod, 'metadata'>[],
): Promise<void> {
  const { written, refusal } = await each(
    act,
    pods.map((pod) => buildPodDeletion(pod)),
  );
  for (const { metadata } of written)
    act.note({ type: 'Normal', reason: 'SuccessfulDelete', message: `Deleted pod: ${metadata?.name ?? ''}` });
  if (refusal === undefined) return;
  act.note({ type: 'Warning', reason: 'FailedDelete', message: `Error deleting: ${errorMessageOf(refusal)}` });
  throw refusal;
}

/**
 * Performs the writes in one proposal, but with a separate result for each, because a quota may admit only some of the
 * Pods.
 */
async function each<T extends KubeObject>(
  act: IntentContext<T>,
  writes: readonly Write[],
): Promise<{ written: KubeObject[]; refusal: Error | undefined }> {
  const results = await Promise.allSettled(writes.map((write) => act.write([write])));
  const refused = results.find((result) => result.status === 'rejected');
  return {
    written: results.flatMap((result) => (result.status === 'fulfilled' ? result.value : [])),
    refusal: refused?.reason as Error | undefined,
  };
}

/** Builds a patch of a Pod's metadata. The uid makes it a no-op for another Pod of the same name. */
export function buildPodMetadataPatch({ metadata }: Pick<Pod, 'metadata'>, change: object): Write {
  const { namespace = '', name = '', uid = '' } = metadata;
  const body = { metadata: { uid, ...change } };
  return { verb: 'patch', resource: PODS, namespace, name, patch: { type: 'strategic', body } };
}

export function buildPodDeletion({ metadata }: Pick<Pod, 'metadata'>, gracePeriodSeconds?: number): Write {
  const { namespace = '', name = '', uid = '' } = metadata;
  const grace = gracePeriodSeconds === undefined ? {} : { gracePeriodSeconds };
  return { verb: 'delete', resource: PODS, namespace, name, options: { ...grace, preconditions: { uid } } };
}

/**
 * Builds the write that sets DisruptionTarget on a Pod before the control plane deletes it, so that a Job need not
 * count it as a failure.
 */
export function buildDisruptionPatch(pod: Pod, why: { reason: string; message: string }, nowMs: number): Write {
  const condition = {
    type: 'DisruptionTarget',
    status: 'True',
    lastTransitionTime: formatTime(nowMs),
    ...why,
    ...observedGenerationOf(pod),
  };
  return statusPatch(pod, { conditions: [condition] });
}

/**
 * Force-deletes Pods that no kubelet will terminate. Their phase is first set to Failed, so that their controllers
 * count them.
 */
export async function failAndDeletePods(
  pods: readonly Pod[],
  write: (writes: readonly Write[]) => Promise<unknown>,
  why?: { reason: string; message: string; nowMs: number },
): Promise<void> {
  const running = pods.filter((pod) => !isPodTerminal(pod));
  if (why !== undefined) {
    const { nowMs, ...reason } = why;
    await write(running.map((pod) => buildDisruptionPatch(pod, reason, nowMs)));
  }
  await write(running.map((pod) => statusPatch(pod, { phase: 'Failed' })));
  await write(pods.map((pod) => buildPodDeletion(pod, 0)));
}

function statusPatch({ metadata }: Pod, status: object): Write {
  const { namespace = '', name = '', uid = '' } = metadata;
  const patch = { type: 'strategic' as const, body: { metadata: { uid }, status } };
  return { verb: 'patch', resource: PODS, subresource: 'status', namespace, name, patch };
}
