/** A timestamped, human-readable log of a run, for diagnosing a failure. */
import type { SimWorld } from '../clock.ts';

const LINES_MAX = 2000;

export class SimRunNarrative {
  readonly lines: string[] = [];
  readonly #world: SimWorld;

  constructor(world: SimWorld) {
    this.#world = world;
  }

  tell(text: string): void {
    if (this.lines.length === LINES_MAX) this.lines.push(`… more than ${LINES_MAX} lines`);
    if (this.lines.length < LINES_MAX)
      this.lines.push(`${(this.#world.nowMs() / 1000).toFixed(1).padStart(7)} s  ${text}`);
  }
}

/** Formats counts per site, as in `amsterdam 2, berlin 0`. */
export const formatSiteCounts = (counts: Iterable<readonly [string, number]>): string =>
  [...counts].map(([name, count]) => `${name} ${count}`).join(', ');
