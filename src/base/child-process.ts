/**
 * Watches a child process: when it has ended, and what it last wrote to its error output.
 * Read next: supervised-child.ts (starts a process again).
 */

/** The parts of Node's streams and child processes that are needed here. */
interface Output {
  setEncoding(encoding: 'utf8'): unknown;
  on(event: 'data', listener: (text: string) => void): unknown;
}

interface Child {
  stderr: Output | null;
  on(event: 'error', listener: (error: Error) => void): unknown;
  on(event: 'close', listener: (code: number | null, signal: string | null) => void): unknown;
}

export interface ChildProcessExit {
  /** The end of the child process's error output, or the reason why it could not start. It may be empty. */
  message: string;
  /** The child process's signal or exit code; empty if it could not start. */
  status: string;
}

/** Reads a stream and keeps its last characters. The returned function gives them, trimmed. */
export function keepOutputTail(output: Output | null, charsMax: number): () => string {
  let tail = '';
  output?.setEncoding('utf8');
  output?.on('data', (text) => {
    tail = (tail + text).slice(-charsMax);
  });
  return () => tail.trim();
}

/**
 * Calls `ended` once when the child process has ended. It waits for `close` and not for `exit`, so that the child's
 * last messages and output have arrived. A child that could not start emits `error`, which may or may not be followed
 * by `close`.
 */
export function onChildProcessExit(child: Child, outputCharsMax: number, ended: (end: ChildProcessExit) => void): void {
  const errorOutput = keepOutputTail(child.stderr, outputCharsMax);
  let hasEnded = false;
  function end(message: string, status: string): void {
    if (hasEnded) return;
    hasEnded = true;
    ended({ message, status });
  }
  child.on('error', (error) => end(error.message, ''));
  child.on('close', (code, signal) => end(errorOutput(), String(signal ?? code)));
}
