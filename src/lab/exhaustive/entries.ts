/**
 * Groups the violations that the model checker finds in a user's reconciler into "entries": one for each object and
 * cause. Pure.
 *
 * Runs are compared with the calm run, which has no faults, no stale caches and no early steps. If the user acts
 * earlier, the final state may rightly differ. So a run that has only such changes of timing is a control. Its
 * differences are notes, unless an update was lost, and they excuse the same differences in a run that also has a fault
 * or a stale cache. A control has fewer deviations than that run, and so is played before it.
 * Read next: entry-text.ts; src/search/model-checker/reconciler/end-comparison.ts (what a lost update is).
 */
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import type { ActorStep } from '#src/search/model-checker/steps.ts';
import type { StoryViolation } from '#src/search/model-checker/tally.ts';
import { type Deviation, isChangeOfTiming } from '#src/search/model-checker/whole-runs/deviations.ts';
import type { TakenStep } from '#src/search/model-checker/words.ts';
import { OPERATOR_FAULTS, type OperatorFault } from '#src/sim/story/operator-faults.ts';

const CALM = 'in the calm run';
const NO_FAULT = 'without a fault';
/** The worst first. A user's own invariant is not in the list, and comes before all. */
const RULES_BY_HARM = ['deletions', 'converges', 'waits', 'finalizers', 'sameEnd', 'wakeUps', 'leaks'];

export interface EntryWitness {
  readonly broken: StoryViolation;
  readonly steps: ActorStep[];
  /** How its run differs from the calm one, in words. */
  readonly causes: readonly string[];
  /** Absent if the full search has found it. */
  readonly deviations?: readonly Deviation[];
  /** Its steps with their effects, if the run has kept them. */
  readonly told?: readonly TakenStep[];
}

export interface FindingEntry {
  /** Such as `Deployment/shop after kill`. */
  readonly cause: string;
  readonly isAccepted: boolean;
  /** One for each check or field, the worst first. */
  readonly witnesses: readonly EntryWitness[];
}

/** An ordinal or a hash in a name. Objects that differ only in those have one entry, which outlasts a change of the hash. */
const NUMBER_IN_NAME = /(?<=\/\S*-)(?:\d+|(?=[a-z]*\d)[a-z\d]{8,})(?=-|$| )/g;

const checkOf = ({ rule, cause = rule }: StoryViolation): string => cause.replace(NUMBER_IN_NAME, '*');
export const objectOf = (broken: StoryViolation): string =>
  broken.about?.object.replace(NUMBER_IN_NAME, '*') ?? checkOf(broken);

/** A server that has fallen behind does no harm until the reconciler restarts on it. */
export const faultOfSteps = (steps: readonly ActorStep[]): OperatorFault | undefined =>
  OPERATOR_FAULTS.find((fault) =>
    steps.some((step) => step.do === (fault === 'stale-state' ? 'restart-stale' : fault)),
  );

const byHarm = (a: EntryWitness, b: EntryWitness): number =>
  RULES_BY_HARM.indexOf(a.broken.rule) - RULES_BY_HARM.indexOf(b.broken.rule) ||
  (a.deviations?.length ?? Infinity) - (b.deviations?.length ?? Infinity) ||
  0;

export class FindingEntries {
  /** Set for a variant with a planted mistake, which needs only one finding. */
  readonly stopsAtFirst: boolean;
  readonly #accept: readonly string[];
  /** By what has caused them, and by their checks. */
  readonly #witnesses = new Map<string, Map<string, EntryWitness>>();
  /** The differences that controls have had. */
  readonly #timing = new Map<string, StoryViolation>();

  constructor(accept: readonly string[], { stopsAtFirst = false } = {}) {
    this.#accept = accept;
    this.stopsAtFirst = stopsAtFirst;
  }

  /** Returns true if the search goes on. */
  note(witness: EntryWitness): boolean {
    const { broken, steps, deviations } = witness;
    const isEarly = deviations?.some(({ step }) => step?.do === 'user');
    if (isEarly === true && deviations!.every(isChangeOfTiming) && this.noteInControl(broken)) return true;
    if (isEarly !== false && this.#isExcused(broken)) return true;
    const origin = deviations?.length === 0 ? CALM : this.#originOf(broken, faultOfSteps(steps));
    const known = this.#witnesses.getOrInsert(origin, new Map());
    // A whole run explains more than a path of the full search.
    if (known.get(checkOf(broken))?.deviations === undefined) known.set(checkOf(broken), witness);
    return !this.stopsAtFirst || matchesAnyWildcard(this.#accept, `${objectOf(broken)} ${origin}`);
  }

  /** Returns false if the violation is a finding also in a control. */
  noteInControl(broken: StoryViolation): boolean {
    const { difference, isLostUpdate } = broken.about ?? {};
    if (difference === undefined || isLostUpdate === true) return false;
    this.#timing.getOrInsert(difference, broken);
    return true;
  }

  /** For the full search: whether a path to this violation would add anything. */
  isNew(broken: StoryViolation, fault: OperatorFault | undefined): boolean {
    return !this.#isExcused(broken) && !this.#has(this.#originOf(broken, fault), broken);
  }

  #isExcused({ about }: StoryViolation): boolean {
    return about?.difference !== undefined && this.#timing.has(about.difference);
  }

  #has(origin: string, broken: StoryViolation): boolean {
    return this.#witnesses.get(origin)?.has(checkOf(broken)) === true;
  }

  /** A fault is not the cause of what happens without it too. */
  #originOf(broken: StoryViolation, fault: OperatorFault | undefined): string {
    if (this.#has(CALM, broken)) return CALM;
    return fault === undefined || this.#has(NO_FAULT, broken) ? NO_FAULT : `after ${fault}`;
  }

  /** The worst first. */
  list(): FindingEntry[] {
    const withoutFault = new Set(
      this.#witnesses
        .get(NO_FAULT)
        ?.values()
        .map(({ broken }) => objectOf(broken)),
    );
    const named = [...this.#witnesses].flatMap(([origin, byCheck]) =>
      [...byCheck.values()].flatMap((witness) => {
        const object = objectOf(witness.broken);
        // `accept` may also name a check. Only endless work gets here with such a name, since no state is asked about it.
        if (matchesAnyWildcard(this.#accept, checkOf(witness.broken)))
          return { cause: checkOf(witness.broken), witness };
        if (origin === CALM || origin === NO_FAULT) return { cause: `${object} ${origin}`, witness };
        if (this.#has(NO_FAULT, witness.broken)) return [];
        // On a slower machine, time may run out before the run that has shown it without a fault.
        const isKnown = !withoutFault.has(object) && matchesAnyWildcard(this.#accept, `${object} ${NO_FAULT}`);
        return { cause: `${object} ${isKnown ? NO_FAULT : origin}`, witness };
      }),
    );
    return [...Map.groupBy(named, ({ cause }) => cause)]
      .map(([cause, same]) => ({
        cause,
        isAccepted: matchesAnyWildcard(this.#accept, cause),
        witnesses: same.map(({ witness }) => witness).sort(byHarm),
      }))
      .sort((a, b) => byHarm(a.witnesses[0]!, b.witnesses[0]!));
  }

  /** One line for each object whose end depends on timing. */
  listNotes(): string[] {
    return [...Map.groupBy(this.#timing.values(), objectOf).values()].map((same) => {
      const { size } = new Set(same.map(checkOf));
      return `! if the user acts early: ${same[0]!.message}${size > 1 ? ` (and ${size - 1} more)` : ''}`;
    });
  }
}
