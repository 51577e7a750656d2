/** Splits text that arrives in pieces into lines, with a limit on the length of an unterminated line. Pure. */

/**
 * The maximum line length, longer than any line of a watch. The rest of a longer line is dropped, so that the page does
 * not keep it in memory.
 */
export const LINE_CHARACTERS_MAX = 16 * 1024 * 1024;

export class LineSplitter {
  readonly #most: number;
  #rest = '';

  constructor(most = LINE_CHARACTERS_MAX) {
    this.#most = most;
  }

  /** Adds a piece of text, and returns the lines that it completes. */
  add(piece: string): string[] {
    const [first = '', ...others] = piece.split('\n');
    const line = this.#rest.length < this.#most ? (this.#rest + first).slice(0, this.#most) : this.#rest;
    const last = others.pop();
    this.#rest = last ?? line;
    return last === undefined ? [] : [line, ...others];
  }

  /** The text after the last line break. */
  get rest(): string {
    return this.#rest;
  }
}
