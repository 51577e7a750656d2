/**
 * The dashboard's writes, described as data: each step changes one object. A step can first be tried as a server-side
 * dry run, and can be undone afterwards.
 */
import { apiPathForKind, type DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import {
  ApiRejectionError,
  fetchClusterJson,
  fetchFromCluster,
  isDefiniteRejection,
  requestErrorMessage,
  withRequestRetries,
} from '../cluster/request.ts';
import { diffObjectsAsYaml } from './difference.tsx';
import { rebaseUserEdit } from './proposal.ts';
import { type DiffLine } from './lines.ts';

export const DASHBOARD_FIELD_MANAGER = 'kontiki-dashboard';
const TYPES = {
  apply: 'application/apply-patch+yaml',
  merge: 'application/merge-patch+json',
  json: 'application/json-patch+json',
};
const CONFLICT = 409;
const NOT_FOUND = 404;
const INVALID = 422;
/** The number of objects that are changed concurrently. */
const AT_ONCE = 6;

export interface ApiWriteStep {
  kind: DiscoveredKind;
  namespace?: string | undefined;
  name: string;
  /** The field manager; by default the dashboard's own. */
  manager?: string;
  /** Inspects the live object before the write. Returning a reason rejects the step, and `false` skips it. */
  check?: (live: DashboardKubeObject | undefined) => string | boolean;
  does:
    | { by: 'apply'; object: DashboardKubeObject }
    | { by: 'merge' | 'json'; patch: object; subresource?: 'scale' }
    /** Replaces the whole object, which was derived from the version `before`. */
    | { by: 'replace'; object: DashboardKubeObject; before: DashboardKubeObject }
    /**
     * Reverts the object, keeping what others have changed since. With `isMade`, the object is recreated if it was
     * deleted.
     */
    | { by: 'back'; before: DashboardKubeObject; after: DashboardKubeObject; isMade?: true }
    | { by: 'create'; object: DashboardKubeObject }
    | { by: 'delete'; uid: string | undefined };
}

/** What a step would do, or has done. */
export interface ApiWriteStepOutcome {
  step: ApiWriteStep;
  /**
   * The result of the step. 'waits': another step creates its namespace, so a dry run cannot check it. 'taken': an
   * object of this name exists. 'unknown': the cluster did not respond, even after retries. 'skipped': not sent,
   * because an earlier step failed.
   */
  state: 'new' | 'changed' | 'same' | 'gone' | 'waits' | 'refused' | 'conflict' | 'taken' | 'unknown' | 'skipped';
  lines: readonly DiffLine[];
  problem: string;
  before?: DashboardKubeObject;
  after?: DashboardKubeObject;
  refusal?: ApiRejectionError;
  /** For the state 'unknown': the information that a retry needs. */
  attempt?: Attempt;
}

/** The state of a write whose response may get lost. */
interface Attempt {
  /** Whether a write was sent, and so may have taken effect. */
  isSent: boolean;
  /** The object before the first write. */
  before?: DashboardKubeObject | undefined;
}

export interface ApiWriteRunOptions {
  isTrial: boolean;
  /** Takes over fields that other field managers own. */
  isForced?: boolean;
  /** Stops writing after the first rejected step. */
  isWhole?: boolean;
  /** The outcomes of an interrupted run of the same steps. What succeeded then is not written again. */
  earlier?: readonly ApiWriteStepOutcome[];
}

/**
 * Runs the steps. They run one at a time, in order, if `isWhole` is set or any step applies or creates an object, since
 * an object may depend on earlier ones. Otherwise they run concurrently.
 */
export async function runApiWriteSteps(
  steps: readonly ApiWriteStep[],
  run: ApiWriteRunOptions,
  onProgress: (outcomes: readonly ApiWriteStepOutcome[]) => void,
): Promise<readonly ApiWriteStepOutcome[]> {
  const outcomes: ApiWriteStepOutcome[] = [];
  const left = [...steps.entries()];
  const work = async (): Promise<void> => {
    for (let next = left.shift(); next !== undefined; next = left.shift()) {
      const [at, step] = next;
      const earlier = run.earlier?.[at];
      const isDone = earlier !== undefined && earlier.problem === '' && earlier.state !== 'skipped';
      const isStopped = run.isWhole && !run.isTrial && outcomes.some(({ problem }) => problem !== '');
      const skipped: ApiWriteStepOutcome = { step, state: 'skipped', lines: [], problem: '' };
      const outcome = isDone ? earlier : isStopped ? skipped : await runStep(step, run, steps, earlier?.attempt);
      outcomes[at] = outcome;
      onProgress(outcomes.filter(Boolean));
    }
  };
  const isOrdered = run.isWhole || steps.some(({ does }) => does.by === 'apply' || does.by === 'create');
  await Promise.all(Array.from({ length: isOrdered ? 1 : AT_ONCE }, work));
  return outcomes;
}

async function runStep(
  step: ApiWriteStep,
  run: ApiWriteRunOptions,
  all: readonly ApiWriteStep[],
  attempt: Attempt = { isSent: false },
): Promise<ApiWriteStepOutcome> {
  const outcome = (
    state: ApiWriteStepOutcome['state'],
    rest: Partial<ApiWriteStepOutcome> = {},
  ): ApiWriteStepOutcome => ({
    step,
    state,
    lines: [],
    problem: '',
    ...rest,
  });
  try {
    const { before, after } = await withRequestRetries(() => write(step, run, attempt));
    const known = { ...(before && { before }), ...(after && { after }) };
    if (after === undefined) return outcome(before === undefined ? 'same' : 'gone', known);
    if (before === undefined) return outcome('new', known);
    const lines = diffObjectsAsYaml(before, after);
    return outcome(lines.length === 0 ? 'same' : 'changed', { ...known, lines });
  } catch (error) {
    const refusal = error instanceof ApiRejectionError ? error : undefined;
    const isMade = all.some(({ kind, name }) => kind.kind === 'Namespace' && name === step.namespace);
    if (run.isTrial && refusal?.status === NOT_FOUND && isMade) return outcome('waits');
    if (!isDefiniteRejection(error)) return outcome('unknown', { problem: requestErrorMessage(error), attempt });
    if (step.does.by === 'create' && refusal?.reason === 'AlreadyExists')
      return outcome('taken', { problem: `The name is taken: ${step.kind.kind} ${step.name} already exists.` });
    const isShared = step.does.by === 'apply' && refusal?.status === CONFLICT;
    return outcome(isShared ? 'conflict' : 'refused', {
      problem: requestErrorMessage(error),
      ...(refusal && { refusal }),
    });
  }
}

/**
 * Performs the write of a step. It can be called again after an error, and then checks whether the earlier write took
 * effect.
 */
async function write(
  step: ApiWriteStep,
  run: ApiWriteRunOptions,
  attempt: Attempt,
): Promise<{ before?: DashboardKubeObject | undefined; after?: DashboardKubeObject | undefined }> {
  const { kind, namespace, name, does } = step;
  const subresource = 'subresource' in does && does.subresource !== undefined ? `/${does.subresource}` : '';
  const path = apiPathForKind(kind, namespace, name) + subresource;
  // The object is not read before a create, so that creating needs no read permission.
  const isRead = does.by !== 'create' || attempt.isSent;
  const live = isRead ? await fetchClusterJson<DashboardKubeObject>(path).catch(noneIfMissing) : undefined;
  if (attempt.isSent && hasHappened(step, attempt.before, live))
    return { before: attempt.before, after: does.by === 'delete' ? undefined : live };
  const verdict = step.check?.(live) ?? true;
  if (typeof verdict === 'string') throw new ApiRejectionError(INVALID, { message: verdict });
  if (!verdict) return { before: live, after: live };
  if (!attempt.isSent) attempt.before = does.by === 'replace' ? does.before : live;
  attempt.isSent = !run.isTrial;
  return { before: attempt.before, after: await send(step, run, { path, live }) };
}

function noneIfMissing(error: unknown): undefined {
  if (error instanceof ApiRejectionError && error.status === NOT_FOUND) return undefined;
  throw error;
}

/**
 * Whether an earlier delete, create or replace took effect. Patches and applies can simply be sent again, but these
 * three would be rejected the second time.
 */
function hasHappened(
  { does }: ApiWriteStep,
  before: DashboardKubeObject | undefined,
  live: DashboardKubeObject | undefined,
): boolean {
  if (does.by === 'delete')
    return (
      live === undefined || live.metadata.uid !== before?.metadata.uid || live.metadata.deletionTimestamp !== undefined
    );
  if (live === undefined) return false;
  if (does.by === 'replace') return diffObjectsAsYaml(does.object, live).length === 0;
  if (does.by !== 'create') return false;
  const { stringData = {}, ...object } = does.object as { stringData?: Record<string, string> };
  const data = Object.entries(stringData).map(([key, text]) => [key, new TextEncoder().encode(text).toBase64()]);
  return contains(live, object) && (data.length === 0 || contains(live['data'], Object.fromEntries(data)));
}

/** Whether a stored value contains everything that was sent; the cluster may have added defaults. */
function contains(stored: unknown, sent: unknown): boolean {
  if (sent === null || sent === undefined) return true;
  if (typeof sent !== 'object') return stored === sent;
  return Object.entries(sent).every(([key, value]) =>
    contains((stored as Record<string, unknown> | undefined)?.[key], value),
  );
}

async function send(
  { kind, namespace, name, manager = DASHBOARD_FIELD_MANAGER, does }: ApiWriteStep,
  { isTrial, isForced = false }: ApiWriteRunOptions,
  { path, live }: { path: string; live: DashboardKubeObject | undefined },
): Promise<DashboardKubeObject | undefined> {
  const query = `?fieldManager=${manager}${isTrial ? '&dryRun=All' : ''}`;
  const create = async (body: DashboardKubeObject): Promise<DashboardKubeObject> =>
    await fetchClusterJson(apiPathForKind(kind, namespace) + query, { method: 'POST', body });
  switch (does.by) {
    case 'apply':
      return await fetchClusterJson(`${path}${query}&force=${isForced}`, {
        method: 'PATCH',
        type: TYPES.apply,
        body: does.object,
      });
    case 'merge':
    case 'json':
      return await fetchClusterJson(path + query, { method: 'PATCH', type: TYPES[does.by], body: does.patch });
    case 'replace':
      return await fetchClusterJson(path + query, { method: 'PUT', body: does.object });
    case 'back': {
      if (live === undefined && does.isMade) return await create(does.before);
      if (live === undefined)
        throw new ApiRejectionError(NOT_FOUND, { message: `${kind.kind} ${name} no longer exists` });
      const { object } = rebaseUserEdit({ base: does.after, mine: does.before, newest: live });
      return await fetchClusterJson(path + query, { method: 'PUT', body: object });
    }
    case 'create':
      return await create(does.object);
    case 'delete': {
      const preconditions = { uid: does.uid ?? live?.metadata.uid };
      const body = { kind: 'DeleteOptions', apiVersion: 'v1', propagationPolicy: 'Background', preconditions };
      await fetchFromCluster(path + query, { method: 'DELETE', body });
      return undefined;
    }
  }
}

/** Returns the steps that undo the given outcomes. Changes that cannot be undone are left out. */
export function undoStepsFor(outcomes: readonly ApiWriteStepOutcome[]): ApiWriteStep[] {
  return outcomes.toReversed().flatMap(({ step, state, before, after }): ApiWriteStep[] => {
    const place = { kind: step.kind, namespace: step.namespace, name: step.name };
    if (state === 'new') return [{ ...place, does: { by: 'delete', uid: after?.metadata.uid } }];
    if (state === 'gone' && before !== undefined && isDeletionUndoable(step.kind, before))
      return [{ ...place, does: { by: 'create', object: restored(before) } }];
    if (state !== 'changed' || before === undefined || after === undefined) return [];
    if (step.does.by === 'merge' && step.does.subresource === 'scale') {
      const patch = { spec: { replicas: before.spec?.['replicas'] ?? 0 } };
      return [{ ...place, does: { by: 'merge', subresource: 'scale', patch } }];
    }
    return [{ ...place, does: { by: 'back', before, after } }];
  });
}

/** The kinds whose deletion also removes other objects or data, which recreating the object does not restore. */
export const IRREVERSIBLE_DELETION_KINDS = [
  'Namespace',
  'PersistentVolumeClaim',
  'PersistentVolume',
  'CustomResourceDefinition',
  'Node',
];

/**
 * Whether a deleted object can be restored by Undo. Objects with a controller are excluded, since it recreates them
 * itself.
 */
export const isDeletionUndoable = (kind: DiscoveredKind, { metadata }: DashboardKubeObject): boolean =>
  !IRREVERSIBLE_DELETION_KINDS.includes(kind.kind) && !metadata.ownerReferences?.some(({ controller }) => controller);

/** The labels by which a Job finds its Pods. The cluster generates new ones for each Job. */
const OF_JOB = ['controller-uid', 'batch.kubernetes.io/controller-uid', 'job-name', 'batch.kubernetes.io/job-name'];

/** Returns the object to recreate, without the fields that the cluster filled in for the old one. */
function restored({ status: _status, ...object }: DashboardKubeObject): DashboardKubeObject {
  const { name, namespace, labels, annotations, ownerReferences, finalizers } = object.metadata;
  // The round trip through JSON drops undefined fields.
  const kept = JSON.stringify({ name, namespace, labels, annotations, ownerReferences, finalizers });
  const metadata = JSON.parse(kept) as DashboardKubeObject['metadata'];
  const spec = structuredClone(object.spec);
  if (object.kind === 'Pod') delete spec?.['nodeName'];
  if (object.kind === 'Job' && spec?.['manualSelector'] !== true) {
    delete spec?.['selector'];
    const template = spec?.['template'] as { metadata?: { labels?: Record<string, string> } } | undefined;
    for (const label of OF_JOB) {
      delete template?.metadata?.labels?.[label];
      if (metadata.labels !== undefined) delete metadata.labels[label];
    }
  }
  return { ...object, metadata, ...(spec === undefined ? {} : { spec }) };
}
