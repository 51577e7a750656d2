/** The path of this user's directory for the cache, in the temporary folder. */
export declare function compileCachePath(): string;

/** Creates that directory, and returns its path. Undefined if another user can write to it. */
export declare function claimCompileCacheDirectory(): string | undefined;

/** Enables the cache in that directory, unless the environment names another or disables it. */
export declare function enableOwnCompileCache(): void;
