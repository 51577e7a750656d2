/**
 * The steps of a restore, and its preview. The preview is computed from the steps alone, and the executor gets nothing else to do: so
 * what happens is what was shown. Pure. Read next: restore-plan.ts (which steps), restore-executor.ts (what each does).
 */
import type { Kind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import { isClaim, titleOfStored, type Change, type Item, type Stored } from './namespace.ts';

/** One instance of an object in the namespace. */
export interface Target {
  kind: Kind;
  name: string;
  uid: string;
  title: string;
}

export interface ClaimFate {
  claim: string;
  /**
   * `filled`: a new volume with the content of the backup. `kept`: stays as it is. `attached`: gets its own volume back, with what is on
   * that now. `waiting`: stays Pending until somebody provides its volume. `empty`: is created without content.
   */
  fate: 'filled' | 'kept' | 'attached' | 'waiting' | 'empty';
  cutAt?: string;
  usedBytes?: number;
  /** The PersistentVolume that is attached or waited for. */
  volume?: string;
  /** Why the content does not come from the backup. */
  why?: string;
  /** Of an attached local-path volume: what is known about its directory. */
  doubt?: string;
}

export interface FillStep {
  type: 'fill';
  claim: string;
  /** The id of the volume in the backup. */
  from: string;
  volume: PersistentVolume;
  /** `node`: the files go to a directory of this node. */
  to: { id: string; bytes: number; copies: number; shared: boolean; node?: string };
  cutAt: string;
  usedBytes: number;
}

export type Step =
  /** These change nothing, and only appear in the preview. */
  | { type: 'note'; text: string }
  | { type: 'keepClaim'; claim: string; why: string }
  | { type: 'missingData'; claim: string; why: string }
  /** A cluster-scoped object that the cluster lacks. */
  | { type: 'createAround'; stored: Stored }
  /** Deletes a volume that an interrupted restore has filled. */
  | { type: 'dropUnused'; volume: string; id: string }
  | FillStep
  | { type: 'createNamespace'; object: KubeObject }
  /** Saves the objects of the namespace. `claims`: uid and volume of each, which must be as the plan saw them. */
  | { type: 'save'; number: number; continues?: number; claims: string[] }
  /** From now on the volume outlives its claim. */
  | { type: 'retain'; claim: string; volume: string }
  | { type: 'pause'; target: Target }
  /** Keeps the garbage collector from deleting it with these owners. */
  | { type: 'disown'; target: Target; owners: string[] }
  /** `orphans`: an operator may give it dependents at any time. `isReplaced`: a `create` follows. */
  | { type: 'delete'; target: Target; isReplaced: boolean; orphans?: boolean; volumeName?: string }
  /** Deletes the Pods that use these deleted claims. `stops`: their workloads. */
  | { type: 'stopPods'; claims: Target[]; stops: string[] }
  | { type: 'awaitGone'; targets: Target[] }
  | { type: 'reserve'; claim: string; volume: string }
  | { type: 'park'; claim: string; volume: string }
  /** `replaces`: how it differs from the object that was deleted for it. */
  | { type: 'create'; item: Item; replaces?: string[]; fate?: ClaimFate }
  | { type: 'update'; item: Item; fields: string[] }
  /** Writes its owner references, when all owners are there. */
  | { type: 'own'; item: Item }
  /** The volume is in use again, with its own reclaim policy. */
  | { type: 'release'; volume: string }
  | { type: 'resume'; target: Target }
  | { type: 'finish'; number: number }
  /** The volume's own reclaim policy applies. */
  | { type: 'forgetVolume'; claim: string; volume: string; policy: string }
  | { type: 'forgetSaved'; numbers: number[] };

export interface Preview {
  /** The namespace is not there yet. */
  isNew: boolean;
  changes: Change[];
  volumes: ClaimFate[];
  /** Workloads that stop meanwhile. */
  stopped: string[];
  notes: string[];
  /** False: no step writes. This and the following are absent in the answer of an earlier release. */
  hasWork?: boolean;
  /** The number under which the present state is saved first. */
  savesAs?: number;
  /** The claims whose present volumes are kept for `--undo`. */
  setAside?: { claim: string; volume: string }[];
  /** The claims whose data was asked for and is not restored. Absent if there are none. */
  missing?: { claim: string; why: string }[];
  /** Of `--forget`. */
  forgets?: { saved: number[]; volumes: { claim: string; volume: string; isDeleted: boolean }[] };
}

export const isWork = ({ type }: Step): boolean => type !== 'note' && type !== 'keepClaim' && type !== 'missingData';

export function previewOf(steps: readonly Step[]): Preview {
  const all = <T extends Step['type']>(type: T): Extract<Step, { type: T }>[] =>
    steps.filter((step): step is Extract<Step, { type: T }> => step.type === type);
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
    hasWork: steps.some(isWork),
    ...(missing.length > 0 && { missing }),
    ...(save && { savesAs: save.number }),
    setAside: all('park')
      .map(({ claim, volume }) => ({ claim, volume }))
      .toSorted((a, b) => (a.claim < b.claim ? -1 : 1)),
    ...(forget && { forgets: { saved: forget.numbers, volumes: forgotten } }),
  };
}

function changeOf(step: Step): Change[] {
  if (step.type === 'createAround') return [{ type: 'added', title: titleOfStored(step.stored) }];
  if (step.type === 'update') return [{ type: 'changed', title: step.item.title, fields: step.fields }];
  if (step.type === 'delete') return step.isReplaced ? [] : [{ type: 'removed', title: step.target.title }];
  if (step.type !== 'create') return [];
  const { item, replaces: fields } = step;
  if (fields === undefined) return [{ type: 'added', title: item.title }];
  // The table of volumes shows that a claim is replaced.
  return isClaim(item) && fields.length === 0
    ? []
    : [{ type: 'changed', title: item.title, fields, isRecreated: true }];
}

function fateOf(step: Step): ClaimFate[] {
  if (step.type === 'fill')
    return [{ claim: step.claim, fate: 'filled', cutAt: step.cutAt, usedBytes: step.usedBytes }];
  if (step.type === 'keepClaim') return [{ claim: step.claim, fate: 'kept', why: step.why }];
  return step.type === 'create' && step.fate !== undefined ? [step.fate] : [];
}
