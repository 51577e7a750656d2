/** The command line is wrong; the usage line is printed with it. */
export class UsageError extends Error {}
