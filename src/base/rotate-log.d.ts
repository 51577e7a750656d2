/** The suffix of the file with the earlier lines. */
export declare const ROTATED: '.1';

interface Rotation<Result> {
  /** Moves the content to the other path, replacing what is there. It may be asynchronous only if `reopen` is. */
  move: (from: string, to: string) => void | Promise<void>;
  /** Makes the writer continue at the start of the log's path. */
  reopen: () => Result;
  /** Where the full file goes; default: its path with ROTATED. */
  to?: string;
}

/** If `reopen` throws or rejects, the old file is moved back and the error is passed on. */
export declare function rotateLog<Result extends void | Promise<unknown>>(path: string, how: Rotation<Result>): Result;
