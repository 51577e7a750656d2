/** Chooses the lines of a container's log that a diagnosis shows. Pure. */

export const LOG_LINES_SHOWN = 8;
/** As Node.js, Java and Go print them. Python ends its trace with the error, so its last lines suffice. */
const STACK_FRAME = /^\s+(?:at |\S+\.go:\d)/;
const NAMES_ERROR = /(?:Error|Exception|\bERROR|\bFATAL)\b|\b(?:error|panic):/;

const isStackFrame = (line: string): boolean => STACK_FRAME.test(line);
const isErrorLine = (line: string): boolean => !/^\s/.test(line) && NAMES_ERROR.test(line);

/** Returns the last lines. If a stack trace has pushed its error out of them, returns that error and what follows it. */
export function selectShownLogLines(all: readonly string[]): string[] {
  const last = all.slice(-LOG_LINES_SHOWN);
  const errorAt = all.findLastIndex(isErrorLine);
  const isPushedOut = errorAt >= 0 && errorAt < all.length - LOG_LINES_SHOWN;
  if (!isPushedOut || !last.some(isStackFrame)) return last;
  // The first frames say where the error was thrown, and the last line may be the program's last word.
  const first = all.slice(errorAt, errorAt + LOG_LINES_SHOWN - 2);
  // An error that no frame follows is not the head of this trace.
  if (!first.some(isStackFrame)) return last;
  return [...first, `(${all.length - errorAt - first.length - 1} more lines)`, ...all.slice(-1)];
}
