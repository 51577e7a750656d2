/** The suffix of the rotated log file, which holds the earlier lines. */
export declare const ROTATED: '.1';

interface Rotation<Result> {
  /** Moves the content to the other path, replacing what is there. It may be asynchronous only if `reopen` is. */
  move: (from: string, to: string) => void | Promise<void>;
  /** Makes the writer continue with an empty file at the log's path. */
  reopen: () => Result;
  /** The path of the rotated file; by default the log's path plus `ROTATED`. */
  to?: string;
}

/** Rotates a log file. If `reopen` throws or rejects, the old file is moved back and the error is rethrown. */
export declare function rotateLog<Result extends void | Promise<unknown>>(path: string, how: Rotation<Result>): Result;
