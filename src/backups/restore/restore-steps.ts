/**
 * Defines the steps of a restore, and its preview. The preview is computed from the steps alone, and the executor
 * performs only these steps, so the restore does exactly what the preview showed. Pure.
 * Read next: restore-plan.ts (which steps), restore-executor.ts (what each does).
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import {
  isVolumeClaimItem,
  formatStoredObjectTitle,
  type RestoreChange,
  type RestorableObject,
  type ObjectWithKind,
} from './namespace.ts';

/** A reference to one instance of an object in the namespace that is being restored. */
export interface RestoreTargetObject {
  kind: ApiKind;
  name: string;
  uid: string;
  title: string;
}

export interface ClaimRestoreOutcome {
  claim: string;
  /**
   * What happens to the claim. `filled`: it gets a new volume with the backup's content. `kept`: it is unchanged.
   * `attached`: it gets its old volume back, with that volume's current content. `waiting`: it stays Pending until a
   * user provides its volume. `empty`: it is created without content.
   */
  fate: 'filled' | 'kept' | 'attached' | 'waiting' | 'empty';
  cutAt?: string;
  usedBytes?: number;
  /** The PersistentVolume that is attached or waited for. */
  volume?: string;
  /** The reason why the content does not come from the backup. */
  why?: string;
  /** A caveat about the content of a filled volume, or about the directory of an attached local-path volume. */
  doubt?: string;
}

export interface RestoreVolumeDataStep {
  type: 'fill';
  claim: string;
  /** The id of the volume in the backup. */
  from: string;
  volume: PersistentVolume;
  /** The new volume. If `node` is set, the files go to a directory on that node. */
  to: { id: string; bytes: number; copies: number; shared: boolean; node?: string };
  cutAt: string;
  usedBytes: number;
  /** True if an interrupted restore has created the volume, and this one goes on with it. */
  isResumed?: true;
  doubt?: string;
}

export type RestoreStep =
  /** The first three step types change nothing, and only appear in the preview. */
  | { type: 'note'; text: string }
  | { type: 'keepClaim'; claim: string; why: string }
  | { type: 'missingData'; claim: string; why: string }
  /** Creates a needed cluster-scoped object that the cluster lacks. */
  | { type: 'createAround'; stored: ObjectWithKind }
  /** Deletes a volume that an interrupted restore has filled. */
  | { type: 'dropUnused'; volume: string; id: string }
  | RestoreVolumeDataStep
  | { type: 'createNamespace'; object: KubeObject }
  /**
   * Saves the objects of the namespace. `claims` has each claim's uid and volume, which must still be as the plan saw
   * them.
   */
  | { type: 'save'; number: number; continues?: number; claims: string[] }
  /** Sets the volume's reclaim policy to Retain, so that it outlives its claim. */
  | { type: 'retain'; claim: string; volume: string }
  | { type: 'pause'; target: RestoreTargetObject }
  /** Removes these owners from an object, so that the garbage collector does not delete it with them. */
  | { type: 'disown'; target: RestoreTargetObject; owners: string[] }
  /**
   * Deletes an object. `orphans` keeps its dependents, which an operator may add at any time. `isReplaced` means that a
   * `create` follows.
   */
  | { type: 'delete'; target: RestoreTargetObject; isReplaced: boolean; orphans?: boolean; volumeName?: string }
  /** Deletes the Pods that use these deleted claims. `stops` names their workloads. */
  | { type: 'stopPods'; claims: RestoreTargetObject[]; stops: string[] }
  | { type: 'awaitGone'; targets: RestoreTargetObject[] }
  | { type: 'reserve'; claim: string; volume: string }
  | { type: 'park'; claim: string; volume: string }
  /** Creates an object. `replaces` lists how it differs from the object that was deleted for it. */
  | { type: 'create'; item: RestorableObject; replaces?: string[]; fate?: ClaimRestoreOutcome }
  | { type: 'update'; item: RestorableObject; fields: string[] }
  /** Writes an object's owner references, once all owners exist. */
  | { type: 'own'; item: RestorableObject }
  /** Restores the original reclaim policy of a volume that is in use again. */
  | { type: 'release'; volume: string }
  | { type: 'resume'; target: RestoreTargetObject }
  /** Deletes a StatefulSet's unready Pods of an older template. Its controller would wait for them for ever. */
  | { type: 'replaceStuckPods'; target: RestoreTargetObject }
  | { type: 'finish'; number: number }
  /** Releases a volume that a restore retained for `--undo`, so that its original reclaim policy applies. */
  | { type: 'forgetVolume'; claim: string; volume: string; policy: string }
  | { type: 'forgetSaved'; numbers: number[] };

export interface RestorePreview {
  /** True if the namespace does not exist yet. */
  isNew: boolean;
  changes: RestoreChange[];
  volumes: ClaimRestoreOutcome[];
  /** The workloads that are stopped during the restore. */
  stopped: string[];
  notes: string[];
  /** False if no step writes anything. This and the following fields are absent in responses of earlier releases. */
  hasWork?: boolean;
  /** The number under which the current state is saved before the restore. */
  savesAs?: number;
  /** The claims whose current volumes are retained for `--undo`. */
  setAside?: { claim: string; volume: string }[];
  /** The claims whose data was requested but is not restored. Absent if there are none. */
  missing?: { claim: string; why: string }[];
  /** For `--forget`, the saved states and volumes that are released. */
  forgets?: { saved: number[]; volumes: { claim: string; volume: string; isDeleted: boolean }[] };
}

export const isWritingRestoreStep = ({ type }: RestoreStep): boolean =>
  type !== 'note' && type !== 'keepClaim' && type !== 'missingData';

export function buildRestorePreview(steps: readonly RestoreStep[]): RestorePreview {
  const all = <T extends RestoreStep['type']>(type: T): Extract<RestoreStep, { type: T }>[] =>
    steps.filter((step): step is Extract<RestoreStep, { type: T }> => step.type === type);
  const changes = steps.flatMap(changeOf);
  const removed = new Set(changes.flatMap(({ type, title }) => (type === 'removed' ? [title] : [])));
  const pauses = all('pause').map(({ target }) => target.title);
  const stopped = new Set([...pauses, ...all('stopPods').flatMap(({ stops }) => stops)]).difference(removed);
  const resumed = all('resume').filter(({ target }) => !stopped.has(target.title));
  const missing = all('missingData').map(({ claim, why }) => ({ claim, why }));
  const [save] = all('save');
  const [forget] = all('forgetSaved');
  const forgotten = all('forgetVolume').map(({ claim, volume, policy }) => ({
    claim,
    volume,
    isDeleted: policy !== 'Retain',
  }));
  return {
    isNew: all('createNamespace').length > 0,
    changes: [...changes.filter(({ type }) => type !== 'removed'), ...changes.filter(({ type }) => type === 'removed')],
    volumes: steps.flatMap(fateOf).toSorted((a, b) => (a.claim < b.claim ? -1 : 1)),
    stopped: [...stopped],
    notes: [
      ...all('note').map(({ text }) => text),
      ...all('dropUnused').map(
        ({ volume }) => `the volume ${volume}, which an interrupted restore was filling, is deleted`,
      ),
      ...resumed.map(({ target }) => `${target.title}, which an interrupted restore has stopped, starts again`),
    ],
    hasWork: steps.some(isWritingRestoreStep),
    ...(missing.length > 0 && { missing }),
    ...(save && { savesAs: save.number }),
    setAside: all('park')
      .map(({ claim, volume }) => ({ claim, volume }))
      .toSorted((a, b) => (a.claim < b.claim ? -1 : 1)),
    ...(forget && { forgets: { saved: forget.numbers, volumes: forgotten } }),
  };
}

function changeOf(step: RestoreStep): RestoreChange[] {
  if (step.type === 'createAround') return [{ type: 'added', title: formatStoredObjectTitle(step.stored) }];
  if (step.type === 'update') return [{ type: 'changed', title: step.item.title, fields: step.fields }];
  if (step.type === 'delete') return step.isReplaced ? [] : [{ type: 'removed', title: step.target.title }];
  if (step.type !== 'create') return [];
  const { item, replaces: fields } = step;
  if (fields === undefined) return [{ type: 'added', title: item.title }];
  // Omit an otherwise unchanged claim, since the table of volumes already shows that it is replaced.
  return isVolumeClaimItem(item) && fields.length === 0
    ? []
    : [{ type: 'changed', title: item.title, fields, isRecreated: true }];
}

function fateOf(step: RestoreStep): ClaimRestoreOutcome[] {
  if (step.type === 'fill') {
    const { claim, cutAt, usedBytes, doubt } = step;
    return [{ claim, fate: 'filled', cutAt, usedBytes, ...(doubt !== undefined && { doubt }) }];
  }
  if (step.type === 'keepClaim') return [{ claim: step.claim, fate: 'kept', why: step.why }];
  return step.type === 'create' && step.fate !== undefined ? [step.fate] : [];
}
