/** The requests and responses of the restore API (restores.ts). */
import { KontikiError } from '#src/base/errors.ts';
import type { BackupPlace } from '../places/place.ts';
import type { ClaimCopy } from './restore-one-claim.ts';
import type { RestorePlan } from './restore.ts';

const NAME = /^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$/;
const CLAIM_NAME = /^(?=.{1,253}$)[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$/;

export interface RestoreRequest {
  namespace: string;
  /** The namespace's name in this cluster; by default the same as in the backup. */
  to?: string;
  /**
   * The location of the backups, if it is not this cluster's destination. A directory is on the node that receives the
   * request.
   */
  place?: BackupPlace;
  /** The name of the backup file; by default the newest. */
  backup?: string;
  /** The encryption keys of another cluster, in hex. */
  keys?: string[];
  /** Restores only this claim, under a name that is free. */
  claim?: ClaimCopy;
  keepsNew?: boolean;
  keepsVolumes?: boolean;
  /** Restores volumes although some of their blocks are lost. */
  isPartial?: boolean;
  /** Restores a saved state instead of a backup: the state before the last restore, or the one with this number. */
  undo?: true | number;
  /** Deletes the saved states instead of restoring anything. */
  forget?: true;
  /** True if the client accepts a `PendingPlanResponse`. Nodes of earlier releases ignore it. */
  isPolled?: boolean;
}

/** The plan takes longer. Its progress will have `planned` or `error`. */
export interface PendingPlanResponse {
  id: string;
  isPending: true;
}

export interface PlannedRestoreResponse {
  id: string;
  backup: string;
  plan: RestorePlan;
}

export interface RestoreProgress {
  steps: string[];
  /** The plan, from when it is made until it runs. */
  planned?: PlannedRestoreResponse;
  /** What the restore is waiting for at the moment, one line for each Pod. */
  waiting?: string[];
  /** The result of the restore; absent while it is running. */
  end?: { troubles: string[]; unready: string[]; ms: number };
  /** The error that ended the restore early. */
  error?: string;
}

export interface BackupListResponse {
  place: string;
  /** `lacks` names what an incomplete backup lacks. `isDamaged` is set if it needs a file that is absent or damaged. */
  backups: { name: string; takenAt: string; bytes: number; lacks?: string[]; isDamaged?: true }[];
}

export function planIdIn(given: unknown, field: string): string {
  const id = (given as Record<string, unknown> | null)?.[field];
  if (typeof id === 'string') return id;
  throw new KontikiError('CLUSTER_REQUEST', `${field}: the id of a plan is needed`, 'never');
}

/** Validates a restore request. @throws CLUSTER_REQUEST, which names the invalid field. */
export function checkRestoreRequest(given: unknown): RestoreRequest {
  const request = (given ?? {}) as RestoreRequest;
  for (const field of ['namespace', 'to'] as const) {
    const value = request[field] ?? (field === 'to' ? request.namespace : undefined);
    if (typeof value !== 'string' || !NAME.test(value))
      throw new KontikiError(
        'CLUSTER_REQUEST',
        `${field} is ${JSON.stringify(value)}; it must be the name of a namespace`,
        'never',
      );
    if (value === 'kube-system')
      throw new KontikiError(
        'CLUSTER_REQUEST',
        "kube-system cannot be restored alone: 'kontiki restore --cluster' restores the whole cluster",
        'never',
      );
  }
  const { backup, undo, forget, claim } = request;
  for (const field of claim === undefined ? [] : (['name', 'as'] as const)) {
    const value: unknown = claim?.[field];
    if (typeof value !== 'string' || !CLAIM_NAME.test(value))
      throw new KontikiError(
        'CLUSTER_REQUEST',
        `claim.${field} is ${JSON.stringify(value)}; a claim's name has only lower-case letters, digits, '-' and '.', such as 'data-old'`,
        'never',
      );
  }
  if (claim !== undefined && (undo ?? forget) !== undefined)
    throw new KontikiError('CLUSTER_REQUEST', 'claim cannot be combined with undo or forget', 'never');
  if (undo !== undefined && undo !== true && !Number.isSafeInteger(undo))
    throw new KontikiError(
      'CLUSTER_REQUEST',
      `undo is ${JSON.stringify(undo)}; it must be true or the number of a saved state`,
      'never',
    );
  if (forget !== undefined && (forget !== true || undo !== undefined))
    throw new KontikiError(
      'CLUSTER_REQUEST',
      `forget is ${JSON.stringify(forget)}; it must be true, and without undo`,
      'never',
    );
  if (backup !== undefined && (typeof backup !== 'string' || backup === '' || /(^|\/)\.\.(\/|$)/.test(backup)))
    throw new KontikiError(
      'CLUSTER_REQUEST',
      `backup is ${JSON.stringify(backup)}; it must be the name of a file`,
      'never',
    );
  return request;
}
