/** The pace of the scrub, which reads and verifies all of a copy in the background. Pure. */

/** The interval between two steps of a copy's scrub. */
export const SCRUB_STEP_MS = 5000;
/** The longest that a pass takes. It leaves a day of the promised week for restarts and slow disks. */
const PASS_MS = 6 * 24 * 60 * 60 * 1000;
/** A step reads at least one region, unless a pass would then take fewer steps than this. */
const STEPS_PER_PASS_MIN = 64;

/** A restarted scrub goes back this far, to cover what was due while the process was down. */
const RESTART_MS = 15 * 60 * 1000;
/** A scrub that has fallen behind reads up to this many times as fast. */
const CATCH_UP = 4;

/**
 * The position of the scrub follows the wall clock, so a restarted process continues where the last one stopped, and no
 * position has to be stored. After a jump of the clock it catches up, and skips nothing.
 */
export class ScrubSchedule {
  /** The written regions of the current pass. */
  #regions = new Uint32Array(0);
  /** The part of the pass that is done, from 0 to 1. */
  #done: number | undefined;

  /** Returns the regions that the next step reads. */
  due(marks: Float64Array, wallMs: number): number[] {
    if (this.#done === 1 || this.#regions.length === 0)
      this.#regions = Uint32Array.from(marks.keys()).filter((region) => marks[region]! > 0);
    const { length } = this.#regions;
    const passMs = Math.min(PASS_MS, Math.max(length, STEPS_PER_PASS_MIN) * SCRUB_STEP_MS);
    const from = fractionOf(this.#done ?? (wallMs - RESTART_MS) / passMs);
    const behind = fractionOf(wallMs / passMs - from);
    this.#done = Math.min(1, from + Math.min(behind, (CATCH_UP * SCRUB_STEP_MS) / passMs));
    return [...this.#regions.subarray(Math.ceil(from * length), Math.ceil(this.#done * length))];
  }
}

const fractionOf = (value: number): number => value - Math.floor(value);
