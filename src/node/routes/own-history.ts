/**
 * Hides logs and spans of earlier namespaces with the same name from a user who has permissions only in individual
 * namespaces.
 */
import { isApiError } from '#src/api/api-error.ts';
import { PODS } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import type { LoggedContainerRun, LogResponse } from '#src/telemetry/log-requests.ts';
import type { StoredTraceSpan } from '#src/telemetry/traces/span.ts';

export interface NamespaceIncarnationFilter {
  /** All data of the current namespaces is from this time or later. */
  readonly sinceUs: number;
  lines(answer: LogResponse): Promise<LogResponse>;
  has(span: StoredTraceSpan): boolean;
}

/** The filter that hides nothing, for a user with cluster-wide permission. */
export const ALL_NAMESPACE_INCARNATIONS: NamespaceIncarnationFilter = {
  sinceUs: 0,
  lines: (answer) => Promise.resolve(answer),
  has: () => true,
};

/** Creates the filter for the given namespaces. `client` must be allowed to read all Pods. */
export function createNamespaceIncarnationFilter(
  registry: Pick<Registry, 'incarnationOf'>,
  client: Client,
  namespaces: readonly string[],
): NamespaceIncarnationFilter {
  const incarnations = new Map(namespaces.map((name) => [name, registry.incarnationOf(name)]));

  /** A namespace may be deleted and recreated while its logs are being followed. */
  const incarnationOf = (namespace: string) => {
    const incarnation = incarnations.get(namespace);
    return incarnation?.revision === registry.incarnationOf(namespace).revision ? incarnation : undefined;
  };

  async function isPresent({ namespace, pod, podUid }: LoggedContainerRun): Promise<boolean> {
    // The lines of a proxy belong to no Pod.
    if (podUid === '') return false;
    try {
      return (await client.get(PODS, pod, { namespace, resourceVersion: '0' })).metadata?.uid === podUid;
    } catch (error) {
      if (isApiError(error, 'NotFound')) return false;
      throw error;
    }
  }

  /** Within the second in which the namespace was created, only the Pod's uid shows which namespace a line belongs to. */
  async function beginningOf(run: LoggedContainerRun, firstUs: number): Promise<number> {
    const sinceUs = (incarnationOf(run.namespace)?.ownSinceMs ?? Infinity) * 1000;
    return firstUs < sinceUs && sinceUs < Infinity && (await isPresent(run)) ? 0 : sinceUs;
  }

  return {
    sinceUs: [...incarnations.values()].reduce(
      (least, { createdMs }) => Math.min(least, createdMs * 1000),
      Number.MAX_SAFE_INTEGER,
    ),
    async lines(answer) {
      const firstUs = new Map(answer.lines.toReversed().map(({ run, atUs }) => [run, atUs]));
      const beginnings = await Promise.all(
        answer.runs.map((run, at) => beginningOf(run, Math.min(firstUs.get(at) ?? Infinity, run.begunUs ?? Infinity))),
      );
      const isOwn = (run: number, atUs: number): boolean => atUs >= (beginnings[run] ?? Infinity);
      return {
        ...answer,
        lines: answer.lines.filter(({ run, atUs }) => isOwn(run, atUs)),
        // All container runs stay in the list, because log lines refer to them by index. A run of an earlier namespace
        // loses its start time, so that it is not shown as a restart.
        runs: answer.runs.map(({ begunUs, ...run }, at) =>
          begunUs !== undefined && isOwn(at, begunUs) ? { ...run, begunUs } : run,
        ),
      };
    },
    has: ({ namespace, beganUs }) => beganUs >= (incarnationOf(namespace)?.ownSinceMs ?? Infinity) * 1000,
  };
}
