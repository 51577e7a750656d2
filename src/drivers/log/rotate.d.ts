/** The suffix of the file with the earlier lines. */
export declare const ROTATED: '.1';

/** `reopen` makes the writer use a new file at `path`. If it throws or rejects, the old file gets its name back and the error is passed on. */
export declare function rotateLog<Result extends void | Promise<unknown>>(path: string, reopen: () => Result): Result;
