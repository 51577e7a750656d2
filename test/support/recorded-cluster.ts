/** A cluster's state as data, and the sources with which the judge of health reads it. */
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { privilegedSourcesOf } from '#src/health/diagnoses.ts';
import { createClientOfRecordedObjects, logKeyOf, type RecordedObservations } from '#src/health/why/recording.ts';
import type { ExplanationSources } from '#src/health/why/why.ts';

export interface RecordedCluster extends Partial<RecordedObservations> {
  nowMs: number;
  /** The objects, keyed by resource. */
  objects: Record<string, readonly object[]>;
}

/** `forbidden` names the resources that the user may not read, such as `secrets` or `pods/log`. */
export function sourcesOfRecording(recorded: RecordedCluster, forbidden: readonly string[] = []): ExplanationSources {
  const unasked = (): Promise<undefined> => Promise.resolve(undefined);
  return {
    client: createClientOfRecordedObjects(recorded.objects, forbidden),
    nowMs: recorded.nowMs,
    ...privilegedSourcesOf(createClientOfRecordedObjects(recorded.objects, []), createCrypto()),
    controller: unasked,
    kubelet: unasked,
    placement: ({ name }) => Promise.resolve(recorded.placements?.[name]),
    observe: {
      pod({ metadata }, { log }) {
        const { logs, ...seen } = recorded.pods?.[metadata.name ?? ''] ?? {};
        const lines = log && logs?.[logKeyOf(log)];
        return Promise.resolve(lines === undefined ? seen : { lines });
      },
      routes: () => Promise.resolve({ records: recorded.routes ?? [], isComplete: true }),
      alerts: () => Promise.resolve(recorded.alerts ?? []),
      unobserved: () => [],
    },
  };
}
