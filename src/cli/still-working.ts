/** Shows that a long step is still running. */
const SHOWN_EVERY_MS = 5000;

/** Awaits `work`, and meanwhile writes `doing` with the elapsed time to stderr. A terminal has it on one line, which goes afterwards. */
export async function showingProgress<T>(doing: string | (() => string | undefined), work: Promise<T>): Promise<T> {
  const { isTTY } = process.stderr;
  let elapsedMs = 0;
  const timer = setInterval(() => {
    elapsedMs += SHOWN_EVERY_MS;
    const text = typeof doing === 'string' ? doing : doing();
    if (text === undefined) return;
    const line = `  … ${text} (${elapsedMs / 1000} s)`;
    process.stderr.write(isTTY ? `\x1b[K${line}\r` : `${line}\n`);
  }, SHOWN_EVERY_MS);
  try {
    return await work;
  } finally {
    clearInterval(timer);
    if (isTTY && elapsedMs > 0) process.stderr.write('\x1b[K');
  }
}

/** Removes those lines from the stderr of a command, which leaves its errors. */
export const withoutProgress = (stderr: string): string => stderr.replaceAll(/^ {2}… .*\n/gm, '');
