/** A program that exchanges lines of text with its caller. */
export interface LineProcess {
  /**
   * Sends one line, and returns the next line that begins with `prefix`, without it. Other output is the program's log.
   * @throws LINE_PROCESS_ENDED and LINE_PROCESS_SILENT, with the end of the log.
   */
  exchange(line: string, timeoutMs: number): Promise<string>;
  /** Kills it with its children. */
  stop(): void;
}

export interface LineProcessCommand {
  readonly command: readonly string[];
  readonly directory: string;
  readonly env: Readonly<Record<string, string>>;
  readonly prefix: string;
}
