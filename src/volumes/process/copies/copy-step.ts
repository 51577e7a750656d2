/**
 * One step of a copy: its waiting writes with their checksums, the sync of a flush, and the progress, as one call to the
 * disk. A round trip to another thread costs more than all of those writes, so a commit makes only one.
 */
import type { SystemError, VolumeDisk, VolumeFileCall } from '#src/base/ports/volume-disk.ts';

interface Part {
  calls: readonly VolumeFileCall[];
  done: (error: SystemError | null) => void;
}

export class CopyStep {
  readonly #disk: Pick<VolumeDisk, 'write'>;
  readonly #parts: Part[] = [];
  #hasBegun = false;

  constructor(disk: Pick<VolumeDisk, 'write'>) {
    this.#disk = disk;
  }

  /** Adds calls that succeed or fail together. Once the step has begun, they go to the disk by themselves. */
  add(calls: readonly VolumeFileCall[], done: Part['done']): void {
    if (this.#hasBegun) this.#disk.write(calls, done);
    else this.#parts.push({ calls, done });
  }

  /**
   * Carries out the parts in order, and `last` only if all of them have succeeded. `ended` gets the function that reports
   * their outcomes, so that it can treat them as one event.
   */
  begin(last: VolumeFileCall | undefined, ended: (report: () => void, hasLast: boolean) => void): void {
    this.#hasBegun = true;
    const parts = this.#parts;
    if (parts.length === 0) return;
    const calls: VolumeFileCall[] = [];
    for (const part of parts) calls.push(...part.calls);
    if (last !== undefined) calls.push(last);
    this.#disk.write(calls, (error, finished) => ended(() => this.#report(parts, error, finished), error === null));
  }

  /** The parts after one that has failed were not tried, and go on without it. */
  #report(parts: readonly Part[], error: SystemError | null, finished: number): void {
    let count = 0;
    for (const [index, { calls, done }] of parts.entries()) {
      count += calls.length;
      if (count <= finished) {
        done(null);
        continue;
      }
      const rest = new CopyStep(this.#disk);
      for (const part of parts.slice(index + 1)) rest.add(part.calls, part.done);
      rest.begin(undefined, (report) => report());
      return done(error);
    }
  }
}
