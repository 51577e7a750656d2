/** The state that a node's telemetry reports about its receivers of logs, alerts and samples. */

export interface ReceiverState {
  what: 'logs' | 'alerts' | 'samples';
  /** Its name for users, without secrets. */
  receiver: string;
  /** The lines, alerts or samples that are not sent yet. */
  waiting: number;
  /** Since the process or the setting began. */
  sent: number;
  /** Those that it will never get: refused, or too old to wait longer. */
  dropped: number;
  /** True while the last attempt has failed. */
  isFailing: boolean;
}

/** The host of an address: its path, and a name before the host, may be secrets. */
export const receiverName = (url: string): string => URL.parse(url)?.host ?? '';

/** Adds the series of all receivers; those of one name are added up. */
export function emitReceiverStates(
  states: readonly ReceiverState[],
  to: { add: (name: string, labels: Record<string, string>, value: number) => void },
): void {
  for (const same of Map.groupBy(states, ({ what, receiver }) => `${what} ${receiver}`).values()) {
    const { what, receiver } = same[0]!;
    const add = (name: string, valueOf: (state: ReceiverState) => number): void =>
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
