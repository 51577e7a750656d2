/**
 * Carries a change that a user makes to a copy back to the original object in the owner cluster (`home`). Pure.
 *
 *   1. note     The write to the copy records the change on it, with an increasing id (`src/api/policy-selection.ts`).
 *   2. report   The copy's cluster appends an edit to the shared record and sets `heard` to that id, in one conditional write.
 *               Notes are removed from the copy only when `heard` covers them.
 *   3. take     The owner cluster applies each edit to its object, and records author and id on the object in the same write.
 *   4. publish  The owner cluster replaces the record by one without edits, unless another edit has arrived meanwhile.
 *
 * Invariant: each change takes effect exactly once. The steps write to different stores, so no transaction spans them,
 * and a leader can crash between any two. Each step therefore stores its receipt in the same write as its effect, and
 * is safe to repeat. Without the receipts, a repeated step could apply an old edit again and undo a newer change.
 */
import { type PropagatedCopyEdit, propagatedCopyEditsAfter, propagatedCopyEditsOf } from '#src/api/copy-changes.ts';
import { typeNameOf } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import { restoreEmptyCollections } from '#src/api/patch/empty-collections.ts';
import { applyMergePatch, computeMergePatch } from '#src/api/patch/merge-patch.ts';
import { computeStrategicMergePatch } from '#src/api/patch/strategic-difference.ts';
import { applyStrategicMerge } from '#src/api/patch/strategic-merge.ts';
import { ACCEPTED_EDITS_ANNOTATION } from '#src/api/well-known.ts';
import { isRecord } from '#src/base/is-record.ts';
import { clusterOfAuthorId, type ClusterAuthorId } from '#src/federation/identities.ts';
import type { PropagatedObjectRecord } from './records.ts';
import { toPropagatedForm } from './sent-form.ts';

/** The author and id of an edit. Edits from earlier releases have no stamp. */
export interface CopyEditAuthorship {
  author: ClusterAuthorId;
  /** The id of the last recorded user change that this edit includes. */
  id: string;
  signature?: string;
}

/**
 * The prefix of an edit's stamp: a null-valued key in the merge patch that names the edit's author and id. As a patch,
 * the stamp removes a field that no object has, so clusters of earlier releases apply the edit normally and keep the
 * stamp.
 */
const STAMP = '$edit ';

export const withEditAuthorship = (patch: object, { author, id, signature = '' }: CopyEditAuthorship): object => ({
  ...patch,
  [`${STAMP}${author} ${id} ${signature}`]: null,
});

export function readEditAuthorship(edit: object): CopyEditAuthorship | undefined {
  const text = Object.keys(edit).find((key) => key.startsWith(STAMP));
  if (text === undefined) return undefined;
  const [author = '', id = '', signature = ''] = text.slice(STAMP.length).split(' ');
  return { author, id, signature };
}

/** The edit without its stamp. */
export const withoutEditAuthorship = (edit: object): object =>
  Object.fromEntries(Object.entries(edit).filter(([key]) => !key.startsWith(STAMP)));

// ── report ──────────────────────────────────────────────────────────────────

/**
 * The changes recorded on a copy that the shared record does not contain yet. Ids are compared numerically and not for
 * equality, because a former leader of the cluster may see a copy that is older than the record. Earlier releases write
 * only the `heard` entry under the cluster's name.
 */
export function unreportedCopyChanges(
  copy: KubeObject,
  { heard = {} }: PropagatedObjectRecord,
  self: ClusterAuthorId,
): PropagatedCopyEdit[] {
  const last = Number(heard[self] ?? -1);
  return propagatedCopyEditsAfter(propagatedCopyEditsOf(copy), heard[clusterOfAuthorId(self)]).filter(
    ({ id }) => Number(id) > last,
  );
}

/**
 * Adds a cluster's edit report to an object's shared record. If `edit` is absent, the changes to the copy had no
 * effect; their id is still written, since the record that was read may be out of date.
 */
export function addClusterEditToPropagatedRecord(
  record: PropagatedObjectRecord,
  { author, id }: CopyEditAuthorship,
  edit: object | undefined,
): PropagatedObjectRecord {
  const cluster = clusterOfAuthorId(author);
  const others = Object.entries(record.heard ?? {}).filter(([one]) => clusterOfAuthorId(one) !== cluster);
  const heard = { ...Object.fromEntries(others), [cluster]: id, [author]: id };
  return { ...record, heard, ...(edit && { edits: appendPropagatedEdit(record.edits, edit) }) };
}

/**
 * The number of oldest pending edits that are always kept. The owner cluster may already have applied an edit that a
 * later edit replaces, and needs both to merge list fields. Replaced edits are dropped only beyond this number, which
 * happens when the owner cluster stays unreachable.
 */
const EDITS_KEPT = 16;

/** Appends an edit. Repeated changes of the same field, as by an autoscaler, collapse into one edit. */
export function appendPropagatedEdit(edits: readonly object[] = [], edit: object): object[] {
  const later = withoutEditAuthorship(edit);
  const isDropped = (one: object, at: number): boolean => {
    const earlier = withoutEditAuthorship(one);
    return isReplaced(earlier, later) && (at >= EDITS_KEPT || isReplaced(later, withoutLists(earlier)));
  };
  return [...edits.filter((one, at) => !isDropped(one, at)), edit];
}

/** Whether a merge patch completely overwrites an earlier one. */
function isReplaced(earlier: unknown, later: unknown): boolean {
  if (later === undefined) return false;
  if (!isRecord(later)) return true;
  return isRecord(earlier) && Object.keys(earlier).every((key) => isReplaced(earlier[key], later[key]));
}

/**
 * Returns an object's shared record with its pending edits applied, which are the edits that the owner cluster has not
 * published yet.
 */
export function withPendingEditsApplied(record: PropagatedObjectRecord): PropagatedObjectRecord {
  if (record.edits === undefined) return record;
  return { ...record, object: record.edits.reduce<unknown>(applyMergePatch, record.object) as KubeObject };
}

const typeNameFor = ({ apiVersion = '', kind = '' }: KubeObject): string => typeNameOf(apiVersion, kind) ?? '';

/**
 * Combines the user changes recorded on a copy into one merge patch for the effective object; undefined if the object
 * already contains them.
 */
export function copyChangesAsMergePatch(object: KubeObject, changes: PropagatedCopyEdit[]): object | undefined {
  const type = typeNameFor(object);
  const changed = changes.reduce<unknown>((value, { patch = {} }) => applyStrategicMerge(value, patch, type), object);
  return computeMergePatch(restoreEmptyCollections(object, changed), restoreEmptyCollections(changed, object)) as
    | object
    | undefined;
}

// ── take ────────────────────────────────────────────────────────────────────

export interface UnappliedCopyEdit {
  edit: object;
  /** The effective object at the time when the edit was made. */
  before: KubeObject;
}

/** The edits of a record that the owner cluster has not applied yet, in order. */
export function findUnappliedEdits(
  { object, edits = [] }: PropagatedObjectRecord,
  atHome: KubeObject,
): UnappliedCopyEdit[] {
  const taken = takenBy(atHome);
  const found: UnappliedCopyEdit[] = [];
  let before = object;
  for (const edit of edits) {
    const stamp = readEditAuthorship(edit);
    if (stamp === undefined || Number(stamp.id) > Number(taken[stamp.author] ?? -1)) found.push({ edit, before });
    // Edits are applied in order, so all edits before an applied one were applied or rejected too.
    else found.length = 0;
    before = applyMergePatch(before, edit) as KubeObject;
  }
  return found;
}

/**
 * The merge patch that applies this edit to the object in the owner cluster; undefined if it is already applied. List
 * items are merged, so that concurrent changes in the owner cluster are kept. Other fields are set even if `before` has
 * the same value, because the owner cluster may have applied an edit that this one replaced.
 */
export function editPatchForOwnerCluster({ edit, before }: UnappliedCopyEdit, atHome: KubeObject): object | undefined {
  const type = typeNameFor(before);
  const sent = toPropagatedForm(atHome);
  const change = computeStrategicMergePatch(
    { ...before },
    applyMergePatch(before, edit) as Record<string, unknown>,
    type,
  );
  const merged = change === undefined ? sent : applyStrategicMerge(sent, change, type);
  const wanted = applyMergePatch(merged, withoutLists(withoutEditAuthorship(edit)) ?? {});
  return computeMergePatch(restoreEmptyCollections(sent, wanted), wanted) as object | undefined;
}

/** Removes all lists from a merge patch. Returns undefined if nothing is left. */
function withoutLists(patch: unknown): unknown {
  if (Array.isArray(patch)) return undefined;
  if (!isRecord(patch) || Object.keys(patch).length === 0) return patch;
  const left = Object.entries(patch)
    .map(([key, value]) => [key, withoutLists(value)] as const)
    .filter(([, value]) => value !== undefined);
  return left.length === 0 ? undefined : Object.fromEntries(left);
}

/**
 * The patch that applies an edit in the owner cluster and, in the same write, marks the edit as applied. Undefined if
 * there is nothing to write.
 */
export function editPatchWithAcknowledgement(one: UnappliedCopyEdit, atHome: KubeObject): object | undefined {
  const change: KubeObject | undefined = editPatchForOwnerCluster(one, atHome);
  const stamp = readEditAuthorship(one.edit);
  if (stamp === undefined) return change;
  const cluster = clusterOfAuthorId(stamp.author);
  const others = Object.entries(takenBy(atHome)).filter(([author]) => clusterOfAuthorId(author) !== cluster);
  const receipt = JSON.stringify({ ...Object.fromEntries(others), [stamp.author]: stamp.id });
  const annotations = { ...change?.metadata?.annotations, [ACCEPTED_EDITS_ANNOTATION]: receipt };
  return { ...change, metadata: { ...change?.metadata, annotations } };
}

/** For each author, the id of the last edit that was applied to the object. */
function takenBy({ metadata }: KubeObject): Record<ClusterAuthorId, unknown> {
  try {
    const taken: unknown = JSON.parse(metadata?.annotations?.[ACCEPTED_EDITS_ANNOTATION] ?? '{}');
    return isRecord(taken) ? taken : {};
  } catch {
    return {}; // The annotation is malformed.
  }
}
