/**
 * Planted bugs in the path of a change from a propagated copy to its owner cluster
 * (src/federation/workloads/edit-log.ts). Each rewrites what the real code writes into what the buggy code would have
 * written.
 */
import type { KubeObject } from '#src/api/object.ts';
import { applyMergePatch } from '#src/api/patch/merge-patch.ts';
import { ACCEPTED_EDITS_ANNOTATION, PROPAGATED_EDITS_ANNOTATION } from '#src/api/well-known.ts';
import { isRecord } from '#src/base/is-record.ts';
import type { Transaction } from '#src/base/store/command.ts';
import { FEDERATION_OBJECTS_PREFIX } from '#src/federation/shared-records.ts';
import { withoutEditAuthorship } from '#src/federation/workloads/edit-log.ts';
import type { StoredPropagatedObject } from '#src/federation/workloads/records.ts';
import { federationRecordWriteOp } from '#src/sim/sites/shared-records.ts';

export interface PlantedFederationBug {
  /** Rewrites a write to the shared state. */
  proposed?(transaction: Transaction): Transaction;
  /** Rewrites the body of a patch to the object or to a copy. */
  patched?(body: KubeObject): KubeObject;
}

const MISTAKES = {
  /**
   * The owner cluster compares the edits with the object that it published last, and misses an edit that changes a list
   * back.
   */
  'replaced-edit-dropped': {
    proposed: (transaction) =>
      withRecord(transaction, ({ edits, ...record }) => ({
        ...record,
        ...(edits && { edits: edits.filter((one, at) => !edits.slice(at + 1).some((later) => isAlike(one, later))) }),
      })),
  },
  /** The owner cluster does not record which edits it has applied. */
  'edit-taken-twice': {
    patched: ({ metadata: { annotations = {}, ...metadata } = {}, ...body }) => {
      const { [ACCEPTED_EDITS_ANNOTATION]: _receipt, ...others } = annotations;
      return { ...body, metadata: { ...metadata, annotations: others } };
    },
  },
  /** A record is overwritten although another writer has changed it since it was read. */
  'record-overwritten': { proposed: (transaction) => ({ ...transaction, conditions: [] }) },
  /** A copy is overwritten although a user has changed it since the write was planned. */
  'copy-overwritten': {
    patched: (body) => (body.kind === undefined ? body : withMetadata(body, { resourceVersion: null })),
  },
  /** An overwritten copy also loses all its change notes, including one that was added a moment ago. */
  'fresh-note-cleared': {
    patched: (body) =>
      body.kind === undefined
        ? body
        : withMetadata(body, { resourceVersion: null, annotations: { [PROPAGATED_EDITS_ANNOTATION]: '[]' } }),
  },
} satisfies Record<string, PlantedFederationBug>;

export type PlantedFederationBugName = keyof typeof MISTAKES;
export const PLANTED_FEDERATION_BUG_NAMES = Object.keys(MISTAKES) as readonly PlantedFederationBugName[];
export const plantedFederationBugByName = (mutation: PlantedFederationBugName | undefined): PlantedFederationBug =>
  (mutation && MISTAKES[mutation]) ?? {};

const withMetadata = (body: KubeObject, metadata: object): KubeObject =>
  applyMergePatch(body, { metadata }) as KubeObject;

/** Returns true if both edits set the same fields. */
function isAlike(a: object, b: object): boolean {
  const shape = (edit: object): string =>
    JSON.stringify(withoutEditAuthorship(edit), (_key, one: unknown) => (isRecord(one) ? one : 0));
  return shape(a) === shape(b);
}

function withRecord(
  transaction: Transaction,
  change: (record: StoredPropagatedObject) => StoredPropagatedObject,
): Transaction {
  const operations = transaction.operations.map((one) => {
    if (one.type !== 'put' || !one.key.startsWith(FEDERATION_OBJECTS_PREFIX)) return one;
    const { revision: _own, ...record } = JSON.parse(
      `${new TextDecoder().decode(one.head)}0}`,
    ) as StoredPropagatedObject & {
      revision: number;
    };
    return federationRecordWriteOp(one.key, change(record));
  });
  return { ...transaction, operations };
}
