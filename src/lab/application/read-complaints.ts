/**
 * Distinguishes a client's `read` command that failed with exit code 0, as `client | sort` does, from one that returned
 * an empty result. Only stderr shows the difference. But some clients print a warning or a progress meter there every
 * time, and their wrong answers must still count. So a complaint is a word on stderr that no good read has printed.
 */
const USUAL_WORDS_MAX = 10_000;

export class ReadComplaints {
  readonly #usualWords = new Set<string>();

  /** Takes the stderr of a read whose answer was right, and not empty. */
  learn(stderr = ''): void {
    for (const word of wordsOf(stderr)) if (this.#usualWords.size < USUAL_WORDS_MAX) this.#usualWords.add(word);
  }

  isComplaint(stderr = ''): boolean {
    return wordsOf(stderr).some((word) => !this.#usualWords.has(word));
  }
}

/** Without times, sizes and ids, which differ each time. */
const wordsOf = (text: string): string[] => text.replaceAll(/[\w-]*\d[\w-]*/g, '').match(/\p{L}{3,}/gu) ?? [];
