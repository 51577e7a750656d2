/**
 * Remembers the best sort of answer that each site has given to this node's visits. It is kept in a file, because a reboot is
 * a likely moment for a site to lose its files, and its 404 must not then be learned as usual.
 */
import { boundedMapCheck, oneOfCheck } from '#src/base/shape.ts';
import { ANSWER_SORTS, type AnswerSort } from './visits.ts';

export const USUAL_ANSWERS_FILE = 'site-answers.json';
const STORED_SITES_MAX = 100_000;
const isStored = boundedMapCheck(oneOfCheck(...ANSWER_SORTS), STORED_SITES_MAX);

export interface UsualAnswersFile {
  read(): Promise<string | undefined>;
  write(text: string): Promise<void>;
}

export class UsualAnswers {
  readonly #file: UsualAnswersFile;
  readonly #sorts = new Map<string, AnswerSort>();
  #isLoaded = false;
  #isChanged = false;

  constructor(file: UsualAnswersFile) {
    this.#file = file;
  }

  of(key: string): AnswerSort | undefined {
    return this.#sorts.get(key);
  }

  /** Returns false, and learns nothing, if the sort is worse than the usual one. */
  learn(key: string, sort: AnswerSort, isChangeAccepted = false): boolean {
    const usual = this.#sorts.get(key);
    if (!isChangeAccepted && ANSWER_SORTS.indexOf(sort) < ANSWER_SORTS.indexOf(usual ?? sort)) return false;
    this.#isChanged ||= sort !== usual;
    this.#sorts.set(key, sort);
    return true;
  }

  forget(isGone: (key: string) => boolean): void {
    for (const key of this.#sorts.keys()) if (isGone(key)) this.#isChanged = this.#sorts.delete(key);
  }

  /** Reads the file, unless that has succeeded before. @throws those of the file. */
  async load(): Promise<void> {
    if (this.#isLoaded) return;
    const stored = parseUsualAnswers((await this.#file.read()) ?? '{}');
    if (this.#isLoaded) return;
    for (const [key, sort] of Object.entries(stored)) this.learn(key, sort);
    this.#isLoaded = true;
  }

  /** Writes the file if something has changed. @throws those of the file. */
  async sync(): Promise<void> {
    await this.load();
    if (!this.#isChanged) return;
    this.#isChanged = false;
    await this.#file.write(JSON.stringify(Object.fromEntries(this.#sorts))).catch((error: unknown) => {
      this.#isChanged = true;
      throw error;
    });
  }
}

function parseUsualAnswers(text: string): Record<string, AnswerSort> {
  const stored: unknown = JSON.parse(text);
  if (!isStored(stored)) throw new Error(`${USUAL_ANSWERS_FILE} must map sites to one of ${ANSWER_SORTS.join(', ')}`);
  return stored as Record<string, AnswerSort>;
}
