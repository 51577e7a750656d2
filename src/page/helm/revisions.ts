/**
 * The revisions of Helm releases, read from the labels of Helm's release Secrets, and the contents of those Secrets.
 */
import { useEffect, useMemo, useState } from 'preact/hooks';
import { apiPathForKind, discoveredKindOf } from '../cluster/kinds.ts';
import type { LiveTableRow } from '../cluster/live-table.ts';
import { fetchClusterJson, withRequestRetries } from '../cluster/request.ts';
import type { StatusTone } from '../parts/state.tsx';
import { decodeHelmRelease, type HelmRelease } from './release.ts';

export interface HelmRevision {
  namespace: string;
  release: string;
  version: number;
  status: string;
  /** The name of the Secret in which Helm stores this revision. */
  record: string;
  /**
   * Identifies the current version of the release Secret. Helm rewrites the Secret whenever the revision's status
   * changes.
   */
  key: string;
  atMs: number;
}

export const helmRevisionFromRow = ({ namespace, name, labels, createdMs }: LiveTableRow): HelmRevision => ({
  namespace,
  record: name,
  atMs: createdMs,
  key: `${namespace}/${name}/${createdMs}/${labels['status']}`,
  release: labels['name'] ?? '',
  version: Number(labels['version']),
  status: labels['status'] ?? '',
});

/** The maximum number of Helm release Secrets read to find the chart versions; each may be a megabyte. */
const READ_MAX = 200;
const AT_ONCE = 4;

export const statusToneOfHelmRelease = (status: string): StatusTone =>
  status === 'deployed' ? 'good' : status === 'failed' ? 'bad' : status.startsWith('pending') ? 'wait' : 'calm';

/** A hook that loads the release record of each revision, and returns the records loaded so far, by `key`. */
export function useHelmReleaseRecords(revisions: readonly HelmRevision[]): ReadonlyMap<string, HelmRelease> {
  const [read, setRead] = useState<ReadonlyMap<string, HelmRelease>>(new Map());
  const keys = revisions.map(({ key }) => key);
  useEffect(() => {
    const secrets = discoveredKindOf('', 'secrets');
    const left = revisions.slice(0, READ_MAX).filter(({ key }) => !read.has(key));
    let isOpen = true;
    const work = async (): Promise<void> => {
      for (let next = left.shift(); next !== undefined && isOpen && secrets !== undefined; next = left.shift()) {
        const { record, namespace, key } = next;
        // A release Secret that was deleted or cannot be read leaves its table cells empty.
        const path = apiPathForKind(secrets, namespace, record);
        const found = await withRequestRetries(() => fetchClusterJson<{ data?: Record<string, string> }>(path))
          .then(decodeHelmRelease)
          .catch(() => undefined);
        if (found !== undefined && isOpen) setRead((before) => new Map([...before, [key, found]]));
      }
    };
    for (let at = 0; at < AT_ONCE; at += 1) void work();
    return () => void (isOpen = false);
  }, [keys.join()]);
  return useMemo(() => new Map([...read].filter(([key]) => keys.includes(key))), [read, keys.join()]);
}
