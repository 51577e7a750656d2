/** The state that a node's telemetry reports about its receivers of logs, alerts and samples. */

export interface TelemetryReceiverState {
  what: 'logs' | 'alerts' | 'samples';
  /** The receiver's display name, without secrets. */
  receiver: string;
  /** The number of lines, alerts or samples that have not been sent yet. */
  waiting: number;
  /** The number of lines, alerts or samples sent since the process started or the receiver was configured. */
  sent: number;
  /**
   * The number of lines, alerts or samples that the receiver will never get, because they were rejected or became too
   * old.
   */
  dropped: number;
  /** True while the last attempt has failed. */
  isFailing: boolean;
}

/** Returns only the host of a URL, because its path and user information may be secrets. */
export const telemetryReceiverName = (url: string): string => URL.parse(url)?.host ?? '';

/** Emits the series of all receivers. Receivers with the same name are summed. */
export function emitTelemetryReceiverMetrics(
  states: readonly TelemetryReceiverState[],
  to: { add: (name: string, labels: Record<string, string>, value: number) => void },
): void {
  for (const same of Map.groupBy(states, ({ what, receiver }) => `${what} ${receiver}`).values()) {
    const { what, receiver } = same[0]!;
    const add = (name: string, valueOf: (state: TelemetryReceiverState) => number): void =>
      to.add(
        `kontiki_receiver_${name}`,
        { what, receiver },
        same.reduce((sum, one) => sum + valueOf(one), 0),
      );
    add('waiting', ({ waiting }) => waiting);
    add('sent_total', ({ sent }) => sent);
    add('dropped_total', ({ dropped }) => dropped);
    add('failing', ({ isFailing }) => Number(isFailing));
  }
}
