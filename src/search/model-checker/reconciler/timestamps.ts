/**
 * Translates between the model checker's time, which stands still, and the real clock that an unchanged reconciler
 * reads. Every timestamp that it gets is shifted so that the model's present is the start of its run, and those that it
 * writes are shifted back. So `lastTransitionTime: now` is the same in every run, and an object's age is what the model
 * says.
 */
import { formatTime } from '#src/api/object.ts';
import { STORY_EPOCH_MS } from '../history.ts';

const TIMESTAMP = /\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|\+00:00)/g;
/** A time that is computed from the clock is rounded down to this, since it comes up to `RUN_MS_MAX` late. */
const ROUNDING_MS = 10_000;
export const RUN_MS_MAX = ROUNDING_MS - 2000;

/** A part of a name with eight digits or more is a time, such as the minutes since 1970, unless it belongs to a uid. */
const TIME_IN_NAME = /([\da-f]{8}-0000-4000-8000-\d{12})|(?<=[a-z\d]-)\d{8,}(?![a-z\d])/g;

/** Such a time is not translated, so it comes from the real clock. */
export const withoutTimesInNames = (text: string): string =>
  text.replace(TIME_IN_NAME, (_, uid?: string) => uid ?? 'time');
export const hasTimeInName = (text: string): boolean => withoutTimesInNames(text) !== text;

export const withoutTimestamps = (text: string): string => text.replace(TIMESTAMP, '');

/**
 * Returns the timestamps whose renewal can keep a real reconciler busy. One with fractions of a second differs in every
 * reconcile. One in a Pod template starts a rollout, whose events come after its second has passed.
 */
export function listRestlessTimestamps(object: object = {}): string[] {
  const stampsOf = (value: unknown = {}): string[] => JSON.stringify(value).match(TIMESTAMP) ?? [];
  const { spec } = object as { spec?: { template?: unknown } };
  return [...stampsOf(object).filter((stamp) => stamp.includes('.')), ...stampsOf(spec?.template)];
}

/** The translation for one run. */
export class ReconcilerClock {
  readonly startMs: number;
  readonly #shiftMs: number;
  readonly #given = new Map<number, string>();

  constructor({ storyMs, realMs }: { storyMs: number; realMs: number }) {
    this.startMs = realMs - (realMs % 1000);
    this.#shiftMs = this.startMs - (storyMs - (storyMs % 1000));
  }

  toReal(text: string): string {
    return text.replace(TIMESTAMP, (stamp) => {
      const storyMs = Date.parse(stamp);
      if (!(storyMs >= STORY_EPOCH_MS)) return stamp;
      this.#given.set(storyMs + this.#shiftMs, stamp);
      return storyMs % 1000 === 0 && !stamp.includes('.')
        ? formatTime(storyMs + this.#shiftMs)
        : new Date(storyMs + this.#shiftMs).toISOString().replace('Z', '000Z');
    });
  }

  toStory(text: string): string {
    return text.replace(TIMESTAMP, (stamp) => {
      const realMs = Date.parse(stamp);
      const aheadMs = realMs - this.startMs;
      // A reading of the clock may happen to equal a time that was given, so both must translate alike.
      const isNow = aheadMs >= 0 && aheadMs < ROUNDING_MS;
      if (!isNow && this.#given.has(realMs)) return this.#given.get(realMs)!;
      if (!(realMs - this.#shiftMs >= STORY_EPOCH_MS)) return stamp;
      // A time that it has computed and that has passed, such as the last one of a schedule.
      if (aheadMs < 0) return formatTime(realMs - this.#shiftMs);
      const rounded = formatTime(realMs - (aheadMs % ROUNDING_MS) - this.#shiftMs);
      return stamp.includes('.') ? rounded.replace('Z', '.000000Z') : rounded;
    });
  }
}
