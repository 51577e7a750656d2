/** An outgoing log line, with the metadata of its container. */
import type { StoredLogLine } from '../line.ts';
import type { DescribedContainerRun } from '../store/sources.ts';

export interface OutgoingLogLine extends StoredLogLine {
  run: DescribedContainerRun;
  node: string;
}

/** The id of a line, which stays the same however often the line is sent. */
export const outgoingLineId = ({ run, number }: OutgoingLogLine): string =>
  `${run.podUid}-${run.container}-${run.attempt}-${number}`;

/**
 * Returns the time of a line in nanoseconds. Lines within one microsecond get distinct times that preserve their order.
 */
export const outgoingLineNanos = ({ atUs, number }: OutgoingLogLine): string =>
  `${atUs}${String(number % 1000).padStart(3, '0')}`;

export const outgoingLineText = ({ text }: OutgoingLogLine): string => text.replaceAll('\u2028', '\n');

/** The fields that Fluentd and Fluent Bit give a container's line, so that dashboards for them work here, too. */
export function toFluentRecord(line: OutgoingLogLine): Record<string, unknown> {
  const { run, node, stream } = line;
  return {
    message: outgoingLineText(line),
    stream,
    kubernetes: {
      namespace_name: run.namespace,
      pod_name: run.pod,
      pod_id: run.podUid,
      container_name: run.container,
      host: node,
      // Dots are replaced because Elasticsearch treats a dotted name as a nested object, so a string `app` would
      // conflict with `app.kubernetes.io/name`.
      labels: Object.fromEntries(Object.entries(run.labels).map(([name, value]) => [name.replaceAll('.', '_'), value])),
    },
  };
}
