/** Sends the state of the volumes to the node when it has changed. The node uses it for status and metrics. */
import { errorMessageOf } from '#src/base/errors.ts';
import type { Clock, Timer } from '#src/base/ports/clock.ts';
import type { ReportedVolumeState, VolumeControlSocket } from './control.ts';

const STATE_MS = 100;
/** The delay of a report while volumes are being written, because their state then changes constantly. */
const BUSY_STATE_MS = 1000;

export interface VolumeStateReporterOptions {
  clock: Clock;
  control: Pick<VolumeControlSocket, 'isConnected' | 'sendToNode'>;
  collect: () => Promise<Record<string, ReportedVolumeState>>;
  log: (message: string) => void;
}

export class VolumeStateReporter {
  readonly #options: VolumeStateReporterOptions;
  #timer: Timer | undefined;
  /** The last report that the connected node has received, as JSON. */
  #sent = '';

  constructor(options: VolumeStateReporterOptions) {
    this.#options = options;
  }

  changed(): void {
    this.#reportAfter(STATE_MS);
  }

  /** Like `changed`, for the changes that writes and transfers cause. */
  busy(): void {
    this.#reportAfter(BUSY_STATE_MS);
  }

  /** Reports the state even if it has not changed, because a node has connected. */
  resend(): void {
    this.#sent = '';
    this.changed();
  }

  stop(): void {
    this.#timer?.cancel();
  }

  #reportAfter(delayMs: number): void {
    this.#timer ??= this.#options.clock.after(delayMs, () => void this.#report());
  }

  async #report(): Promise<void> {
    const { control, collect, log } = this.#options;
    this.#timer = undefined;
    try {
      const state = await collect();
      const text = JSON.stringify(state);
      if (text === this.#sent || !control.isConnected) return;
      this.#sent = text;
      control.sendToNode({ state });
    } catch (error) {
      // A copy may have been closed meanwhile. That must not crash the process, which also runs the writers.
      log(`failed to read the state of the local volume replicas: ${errorMessageOf(error)}`);
    }
  }
}
