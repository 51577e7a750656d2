/**
 * Labels that users set on a Cluster object, in any cluster of the federation (`kubectl label cluster`). Policies
 * select clusters by them, and they override the labels that a cluster reports about itself. Each Cluster object
 * records the labels that it was written with, so that a local user's change can be distinguished from one that comes
 * from another cluster. Pure.
 *
 *   labels/CLUSTER   users' changes: a value, or null for a removed label
 */
import { deepEqual, type KubeObject } from '#src/api/object.ts';
import type { StoreView } from '#src/base/store/view.ts';
import type { ClusterName } from '#src/federation/shared-records.ts';
import { readCachedFederationRecords } from './records.ts';

export const CLUSTER_LABELS_PREFIX = 'labels/';
/** The annotation on a Cluster object that records the labels that it was written with. */
export const SYNCED_CLUSTER_LABELS_ANNOTATION = 'kontiki/labels';
const LABELS_MAX = 100;

type Labels = Record<string, string>;
export type ClusterLabelChanges = Record<string, string | null>;

const isChanges = (value: unknown): value is ClusterLabelChanges =>
  typeof value === 'object' &&
  value !== null &&
  Object.keys(value).length <= LABELS_MAX &&
  Object.values(value).every((one) => one === null || (typeof one === 'string' && one.length <= 63));

export function readClusterLabelChanges(view: StoreView): Map<ClusterName, ClusterLabelChanges> {
  const all = [...readCachedFederationRecords<{ labels?: unknown }>(view, CLUSTER_LABELS_PREFIX)];
  return new Map(all.flatMap(([cluster, { labels }]) => (isChanges(labels) ? [[cluster, labels]] : [])));
}

/** A cluster's own labels with the users' changes applied. */
export const applyClusterLabelChanges = (own: Labels, changes: ClusterLabelChanges = {}): Labels =>
  Object.fromEntries(
    Object.entries({ ...own, ...changes }).filter((entry): entry is [string, string] => entry[1] !== null),
  );

/** The labels to write to a Cluster object, and those to record in its annotation. */
export interface ClusterObjectLabels {
  labels: Labels;
  noted: Labels;
}

/**
 * Computes the labels of a Cluster object. The result's `wanted` is set if a user has changed the labels; that change
 * must be written to the shared state first.
 */
export function reconcileClusterLabels(
  object: KubeObject | undefined,
  own: Labels,
  changes: ClusterLabelChanges = {},
): { shown: ClusterObjectLabels; wanted?: ClusterLabelChanges } {
  const all = applyClusterLabelChanges(own, changes);
  const shown = { labels: all, noted: all };
  if (object === undefined) return { shown };
  const now = object.metadata?.labels ?? {};
  // Earlier releases wrote no annotation. Without it, any label that the release would not have written is treated as
  // set by a user.
  const known = notedIn(object) ?? Object.fromEntries(Object.entries(now).filter(([key]) => own[key] !== undefined));
  if (deepEqual(now, known)) return { shown };
  const next: ClusterLabelChanges = { ...changes };
  for (const key of new Set([...Object.keys(known), ...Object.keys(now)])) {
    const value = now[key] ?? null;
    if (value === (known[key] ?? null)) continue;
    if (value === (own[key] ?? null)) delete next[key];
    else next[key] = value;
  }
  return deepEqual(next, changes) || !isChanges(next)
    ? { shown }
    : { shown: { labels: now, noted: known }, wanted: next };
}

function notedIn(object: KubeObject): Labels | undefined {
  try {
    const noted: unknown = JSON.parse(object.metadata?.annotations?.[SYNCED_CLUSTER_LABELS_ANNOTATION] ?? 'null');
    return isChanges(noted) ? applyClusterLabelChanges({}, noted) : undefined;
  } catch {
    return undefined; // The annotation is malformed.
  }
}
