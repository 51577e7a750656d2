/**
 * Determines which namespaces and Pods use the space of the log history, and whose lines are deleted when it is full.
 */
import { fairShareSizeLimit } from '#src/telemetry/fair-share.ts';
import type { LogSegment } from './segment.ts';

/** The disk space that one container run uses in one log history file. */
export interface ContainerRunLogUsage {
  source: number;
  namespace: string;
  pod: string;
  bytes: number;
}

/** A consumer above its fair share: a namespace, or only the Pod that has most of the namespace's bytes. */
export interface HeavyLogConsumer {
  namespace: string;
  pod: string | undefined;
  bytes: number;
}

/**
 * Returns the space used by each run in a file. The file's size, including indexes, is divided in proportion to the
 * bytes of their lines.
 */
export function logSegmentUsage(segment: LogSegment): ContainerRunLogUsage[] {
  const rows = segment
    .sql(
      `SELECT source, namespace, name, sum(bytes) AS bytes
      FROM (SELECT source, length(data) AS bytes FROM blocks UNION ALL SELECT source, 16 + octet_length(text) FROM recent)
      JOIN sources ON sources.id = source JOIN pods ON pods.id = pod GROUP BY source`,
    )
    .all();
  const scale = segment.bytes() / rows.reduce((sum, row) => sum + Number(row['bytes']), 0);
  return rows.map((row) => ({
    source: Number(row['source']),
    namespace: String(row['namespace']),
    pod: String(row['name']),
    bytes: Number(row['bytes']) * scale,
  }));
}

/** Returns the consumers above their fair share of `budget`, largest first. */
export function findHeavyLogConsumers(runs: readonly ContainerRunLogUsage[], budget: number): HeavyLogConsumer[] {
  const namespaces = Map.groupBy(runs, ({ namespace }) => namespace);
  const share = fairShareSizeLimit(namespaces.values().map(bytesOf), budget);
  return [...namespaces]
    .flatMap(([namespace, own]): HeavyLogConsumer[] => {
      const bytes = bytesOf(own);
      if (bytes <= share) return [];
      for (const [pod, ofPod] of Map.groupBy(own, (run) => run.pod)) {
        const podBytes = bytesOf(ofPod);
        // The other Pods keep their lines only if those fit into the namespace's share.
        if (podBytes > bytes / 2 && bytes - podBytes <= share) return [{ namespace, pod, bytes: podBytes }];
      }
      return [{ namespace, pod: undefined, bytes }];
    })
    .toSorted((a, b) => b.bytes - a.bytes);
}

export const logUsageBelongsToConsumer = (
  run: ContainerRunLogUsage,
  { namespace, pod = run.pod }: HeavyLogConsumer,
): boolean => run.namespace === namespace && run.pod === pod;

const bytesOf = (runs: readonly ContainerRunLogUsage[]): number => runs.reduce((sum, { bytes }) => sum + bytes, 0);
