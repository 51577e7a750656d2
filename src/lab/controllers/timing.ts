/**
 * Determines how long runs wait. No program can tell whether an idle controller has finished or is only pausing, so
 * wait times that an experiment leaves unset are measured in runs with long waits ("patient" runs). `quiet` comes from
 * the pauses in a first fault-free run, and `patience` from the delay of a retry, which shows only after a fault.
 */
import type { ControllerLabTarget } from './stage.ts';

/**
 * A fault-free run on real processes waits at least this long for the controller's next write, since it has no
 * reference run that shows when a step is complete.
 */
const PAUSE_MS_MIN = 2000;
/** The virtual time after which a simulated controller is assumed to have reacted. */
const SIMULATED_CALM_MS = 1000;
/** The safety factor on measured wait times, since another run may be slower than the measured run. */
const MARGIN = 1.5;
/**
 * The longest pause of a controller that the first, long-wait run can detect. Ten seconds is a common requeue delay.
 */
const PATIENT_QUIET_MS = { real: 12_000, simulated: 45_000 };
/** The longest delay of a retry that is noticed on real processes. kopf repeats a failed handler after a minute. */
const PATIENT_RETRY_MS = 75_000;

/** The wait times of one run. */
export interface ControllerRunWaitTimes {
  /** A step is over when nothing has changed for this long. */
  quietMs: number;
  /** The shorter `quietMs` that applies before the fault, while the cluster matches the reference. */
  briefQuietMs: number;
  /**
   * How long a real controller process may take for its next write, before the fault, when it lags behind the
   * fault-free runs.
   */
  pauseMs: number;
  /** A difference from the fault-free runs is reported once nothing has changed for this long. */
  patienceMs: number;
  /** A fault lasts until nothing has changed for this long. */
  calmMs: number;
}

export interface ControllerTimingSetup {
  target: Pick<ControllerLabTarget, 'isDeterministic' | 'defaults'>;
  quietMs?: number | undefined;
  patienceMs?: number | undefined;
  /** A fault lasts until nothing has changed for this long. */
  calmMs?: number;
  /** If true, wait times that are not given are measured. Otherwise they are the target's defaults. */
  measuresTimes?: boolean;
}

export interface ControllerTimingReport {
  quietMs: number;
  patienceMs: number;
  /** The longest pause in the long-wait run; absent if there was no such run. */
  pauseMs?: number | undefined;
  /** The longest retry delay for which `patience` was raised. */
  retryMs?: number | undefined;
}

export class WaitTimeEstimator {
  readonly #setup: ControllerTimingSetup;
  #pauseMs: number | undefined;
  #retryMs: number | undefined;

  constructor(setup: ControllerTimingSetup) {
    this.#setup = setup;
  }

  /** The wait times of the run that measures pauses; undefined if no such run is needed. */
  get forPatientRun(): ControllerRunWaitTimes | undefined {
    if (this.#setup.measuresTimes !== true || this.#setup.quietMs !== undefined) return undefined;
    const quietMs = this.#patientQuietMs;
    return { ...this.forFault, quietMs, patienceMs: 2 * quietMs };
  }

  get forReference(): ControllerRunWaitTimes {
    const waits = this.forFault;
    if (this.#setup.target.isDeterministic || this.#setup.quietMs !== undefined) return waits;
    return { ...waits, quietMs: waits.pauseMs, patienceMs: Math.max(waits.patienceMs, 2 * waits.pauseMs) };
  }

  get forFault(): ControllerRunWaitTimes {
    const { target, ...given } = this.#setup;
    const { defaults, isDeterministic } = target;
    // The measured wait is capped, because the run with extended waits only showed that the cluster can stay quiet for
    // `#patientQuietMs`.
    const measuredMs = Math.min(withMargin(this.#pauseMs), this.#patientQuietMs);
    const quietMs = given.quietMs ?? Math.max(defaults.quietMs, measuredMs);
    return {
      quietMs,
      briefQuietMs: isDeterministic ? quietMs : (given.quietMs ?? defaults.quietMs),
      pauseMs: Math.max(PAUSE_MS_MIN, quietMs),
      patienceMs: given.patienceMs ?? Math.max(defaults.patienceMs, 2 * quietMs, withMargin(this.#retryMs)),
      calmMs: given.calmMs ?? (isDeterministic ? Math.min(quietMs, SIMULATED_CALM_MS) : quietMs),
    };
  }

  /** The wait times of a run that checks whether a late retry repairs a difference. */
  get forPatientFault(): ControllerRunWaitTimes {
    const waits = this.forFault;
    if (this.#setup.measuresTimes !== true || this.#setup.patienceMs !== undefined) return waits;
    return { ...waits, patienceMs: Math.max(waits.patienceMs, PATIENT_RETRY_MS) };
  }

  notePause(ms: number): void {
    this.#pauseMs = ms;
  }

  noteRetry(ms: number): void {
    this.#retryMs = Math.max(this.#retryMs ?? 0, ms);
  }

  report(): ControllerTimingReport {
    const { quietMs, patienceMs } = this.forFault;
    return { quietMs, patienceMs, pauseMs: this.#pauseMs, retryMs: this.#retryMs };
  }

  get #patientQuietMs(): number {
    return PATIENT_QUIET_MS[this.#setup.target.isDeterministic ? 'simulated' : 'real'];
  }
}

/** Adds the safety margin and rounds up to a tenth of a second, because users copy the value into their file. */
const withMargin = (ms = 0): number => Math.ceil((ms * MARGIN) / 100) * 100;
