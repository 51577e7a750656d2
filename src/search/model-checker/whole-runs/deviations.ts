/**
 * The model checker's default order of steps (the "calm run": no faults, no stale caches, no early steps), and the ways
 * in which a run can deviate from it in one state. Pure.
 */
import type { ActorsState } from '../state.ts';
import type { ActorStep, PossibleStep } from '../steps.ts';

/** Plain JSON, so that a run can be played again from its start. */
export interface Deviation {
  /** The number of the user's steps before it. */
  readonly told: number;
  /** The number of steps since the last of those, or since the last deviation. */
  readonly after: number;
  /** The step that is taken out of turn. */
  readonly step?: ActorStep;
  /** The parties that wait from here on, until nobody else can act. */
  readonly slow?: readonly string[];
  /** Set if it only completes an earlier deviation, and so does not count. */
  readonly isFree?: boolean;
}

export type DeviationOffer = Omit<Deviation, 'told' | 'after'>;

/**
 * Caches come first, so that nobody reads an old state in the calm run. A user's reconciler comes after the cluster, which
 * keeps its calls few. A back-off comes last, since it would otherwise starve what it waits for.
 */
const CALM_ORDER: readonly ActorStep['do'][] = [
  'see',
  'reconciler-sees',
  'arrive',
  'reconcile',
  'evict',
  'collect',
  'provision',
  'control-loop',
  'bind',
  'start',
  'stop',
  'remove',
  'reconciler-acts',
  'former-acts',
  'finish',
  'retry',
  'pass-time',
];

const RECONCILER = 'the reconciler';
const RECONCILER_CACHE = "the reconciler's cache of ";
const reconcilerCacheOf = (kind: string | undefined): string => `${RECONCILER_CACHE}${kind}`;
export const kindOfReconcilerCache = (party: string): string | undefined =>
  party.startsWith(RECONCILER_CACHE) ? party.slice(RECONCILER_CACHE.length) : undefined;
const PARTIES: Partial<Record<ActorStep['do'], string>> = {
  evict: 'the drain',
  collect: 'the garbage collector',
  provision: 'the provisioner',
  bind: 'the scheduler',
  start: 'the start of Pods',
  stop: 'the termination of Pods',
  remove: 'the removal of Pods',
  finish: 'the work of Jobs',
  'reconciler-acts': RECONCILER,
  'former-acts': 'the former instance',
};

/** Beside a user's reconciler, the built-in controllers are not under test, and so are one party. */
export function partyOf({ do: verb, of }: ActorStep, { reconciler }: ActorsState): string {
  if (verb === 'see') return `the cache of ${of}`;
  if (verb === 'reconciler-sees') return reconcilerCacheOf(of);
  return PARTIES[verb] ?? (reconciler === undefined ? `the controller of ${of}` : 'the controller manager');
}

/** The order depends on names alone, since that of `steps` depends on what the model has met before. */
export const inCalmOrder = (steps: readonly PossibleStep[]): PossibleStep[] =>
  steps
    .filter(({ process, isAlternative }) => process !== undefined && isAlternative !== true)
    .sort(
      ({ step: a }, { step: b }) =>
        CALM_ORDER.indexOf(a.do) - CALM_ORDER.indexOf(b.do) || ((a.of ?? '') < (b.of ?? '') ? -1 : 1),
    );

/** Returns true if the calm order gives the turn to one of these steps, whatever a user's reconciler could do. */
export const precedesReconciler = (
  steps: readonly PossibleStep[],
  state: ActorsState,
  slow: readonly string[],
): boolean =>
  steps.some(
    ({ step, process }) =>
      process !== undefined &&
      CALM_ORDER.indexOf(step.do) < CALM_ORDER.indexOf('reconciler-acts') &&
      !slow.includes(partyOf(step, state)),
  );

export interface Turn {
  readonly state: ActorsState;
  readonly steps: readonly PossibleStep[];
  readonly slow: readonly string[];
  /** The step whose turn it is; undefined at rest, and if only slow parties can act. */
  readonly next: PossibleStep | undefined;
}

export function listDeviations({ state, steps, slow, next }: Turn): DeviationOffer[] {
  const party = next === undefined || next.step.do === 'pass-time' ? undefined : partyOf(next.step, state);
  const offers: DeviationOffer[] = party === undefined ? [] : [{ slow: [party] }];
  for (const { step, isAlternative, process } of steps)
    if (isAlternative === true && process === next?.process) offers.push({ step });
  // A reconciler cannot tell the moments between two of its own steps apart, unless a party is slow, which gives it a turn.
  if (state.reconciler !== undefined && party !== undefined && party !== RECONCILER && next?.step.do !== 'finish')
    return offers;
  const isAtRest = steps.every(({ process }) => process === undefined);
  for (const { step } of steps.filter(({ process }) => process === undefined))
    switch (step.do) {
      case 'user':
        if (!isAtRest) offers.push({ step });
        break;
      // The second half of a fault is free at rest, so that each fault fits into a run with one deviation.
      case 'arrive-late':
      case 'former-write-arrives':
        offers.push({ step, isFree: isAtRest });
        break;
      case 'restart-stale':
        offers.push(...listStaleCaches(state).map((caches) => ({ step, slow: caches, isFree: isAtRest })));
        break;
      // Only a watch that is behind can miss a state, so its slowness was the first half.
      case 'missed-state':
        offers.push({ step, isFree: next === undefined && slow.includes(reconcilerCacheOf(step.of)) });
        break;
      default:
        offers.push({ step });
    }
  return offers;
}

/** Old caches that catch up at once would do no harm. So all of them stay behind, or that of one custom kind. */
function listStaleCaches({ reconciler }: ActorsState): string[][] {
  const behind = (reconciler?.stale ?? []).filter(({ unseen }) => unseen.length > 0).map(({ resource }) => resource);
  const custom = behind.length > 1 ? behind.filter((one) => one.custom !== undefined) : [];
  return [behind, ...custom.map((one) => [one])].map((kinds) => kinds.map(({ kind }) => reconcilerCacheOf(kind)));
}

const FAULT_WORDS: Partial<Record<ActorStep['do'], (of: string | undefined) => string>> = {
  refuse: (of) => `a write of ${of} is refused`,
  'lose-answer': (of) => `an answer to ${of} is lost`,
  'lose-request': (of) => `a request of ${of} is lost`,
  'change-leader': () => 'the leader changes',
  crash: (of) => `${of} crashes`,
  'lose-pod': (of) => `${of} is lost`,
  'lose-node': (of) => `${of} is lost`,
  kill: () => 'the reconciler is killed',
  'lost-answer': () => 'the answer to a write is lost',
  'stale-state': () => 'an API server falls behind',
  'restart-stale': () => 'the reconciler restarts on that server',
  'missed-state': (of) => `the watch of ${of} expires`,
  'leader-change': () => 'a new instance takes over',
  'second-instance': () => 'a second instance starts',
};
const ORDER_WORDS: typeof FAULT_WORDS = {
  user: () => "the user's step comes early",
  reconcile: (of) => `${of} is reconciled without a wake-up`,
  'pass-time': () => 'a timer fires while work is pending',
  bind: (of) => `${of} gets another node`,
  start: (of) => `${of} gets another node`,
  'arrive-late': () => "the former leader's request arrives late",
  'former-write-arrives': () => "the former instance's write arrives late",
};

export const isFaultStep = (step: ActorStep | undefined): boolean => step !== undefined && step.do in FAULT_WORDS;

/** True for an early step of the user, and for a slow party other than the reconciler's caches. Any cluster has those. */
export const isChangeOfTiming = ({ step, slow = [] }: DeviationOffer): boolean =>
  !isFaultStep(step) && slow.every((party) => kindOfReconcilerCache(party) === undefined);

/** `index` is the number of steps before it. */
export function describeDeviation({ step, slow = [] }: DeviationOffer, index: number): string {
  if (step === undefined) return `${slow.join(' and ')} is slow (from step ${index + 1})`;
  return `${(FAULT_WORDS[step.do] ?? ORDER_WORDS[step.do])?.(step.of) ?? step.do} (step ${index + 1})`;
}
