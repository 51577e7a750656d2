/** An outgoing log line, with the metadata of its container. */
import type { FoundLine } from '../line.ts';
import type { Run } from '../store/history.ts';

export interface SentLine extends FoundLine {
  run: Run;
  node: string;
}

/** The id of a line, which stays the same however often the line is sent. */
export const idOf = ({ run, number }: SentLine): string => `${run.podUid}-${run.container}-${run.attempt}-${number}`;

/**
 * Returns the time of a line in nanoseconds. Lines within one microsecond get distinct times that preserve their order.
 */
export const nanosOf = ({ atUs, number }: SentLine): string => `${atUs}${String(number % 1000).padStart(3, '0')}`;

export const textOf = ({ text }: SentLine): string => text.replaceAll('\u2028', '\n');

/** The fields that Fluentd and Fluent Bit give a container's line, so that dashboards for them work here, too. */
export function recordOf(line: SentLine): Record<string, unknown> {
  const { run, node, stream } = line;
  return {
    message: textOf(line),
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
