/**
 * Depth-first model checking: visits every state of a small configuration of a simulated system. Among states that
 * differ only in their `options` (the steps available), those with the most options subsume the others.
 */
import type { SimSearchCoverage } from './coverage.ts';
import { extendSimStepChain, simStepChainToArray, type SimStepChain } from './path.ts';
import type { CopyableSimState, GuaranteeViolation } from './world.ts';

/**
 * The maximum number of states that fit into memory. Beyond it, the exhaustive search reports that it is incomplete.
 */
const STATES_MAX = 3_000_000;
const STATES_PER_POLL = 256;

interface Reached<Step> {
  state: CopyableSimState<Step>;
  path: SimStepChain<Step>;
}

interface Kept<Step> {
  readonly options: bigint;
  /** The state that is waiting to be expanded; undefined once it has been expanded or subsumed by another state. */
  open: Reached<Step> | undefined;
}

export interface ExhaustiveSearchResult<Step> {
  /** True if every state within the bounds was visited. */
  isComplete: boolean;
  found?: { steps: Step[]; broken: GuaranteeViolation };
}

export function exploreStatesExhaustively<Step>(
  first: CopyableSimState<Step>,
  { coverage, isOver }: { coverage: SimSearchCoverage; isOver: () => boolean },
): ExhaustiveSearchResult<Step> {
  const seen = new Map<string, Kept<Step>[]>();
  const stack: Kept<Step>[] = [];
  const keep = (open: Reached<Step>): void => {
    const { key, options } = open.state;
    const others = seen.get(key) ?? [];
    if (others.some((other) => (other.options & options) === options)) return;
    const kept: Kept<Step> = { options, open };
    const staying = [kept];
    for (const other of others) {
      if ((other.options & options) === other.options) other.open = undefined;
      else staying.push(other);
    }
    seen.set(key, staying);
    stack.push(kept);
  };
  coverage.setups += 1;
  keep({ state: first, path: undefined });
  let count = 0;
  for (let kept = stack.pop(); kept !== undefined; kept = stack.pop()) {
    const { open } = kept;
    if (open === undefined) continue;
    kept.open = undefined;
    count += 1;
    coverage.states += 1;
    if (count > STATES_MAX || (count % STATES_PER_POLL === 0 && isOver())) return { isComplete: false };
    for (const next of successors(open)) {
      const { broken } = next.state;
      if (broken !== undefined) return { isComplete: false, found: { steps: simStepChainToArray(next.path), broken } };
      keep(next);
    }
  }
  return { isComplete: true };
}

/**
 * Returns a state's successors. A step that only adds options rules out no future behaviour, so all such steps are
 * taken at once, and the other steps branch from the result.
 */
function successors<Step>(from: Reached<Step>): Reached<Step>[] {
  let { state, path } = from;
  const branches: Reached<Step>[] = [];
  for (const step of state.steps()) {
    const next = state.after(step);
    if (next === undefined) continue;
    if (next.broken !== undefined) return [{ state: next, path: extendSimStepChain(path, step) }];
    if (next.key === state.key) [state, path] = [next, extendSimStepChain(path, step)];
    else branches.push({ state: next, path: extendSimStepChain(path, step) });
  }
  return state === from.state ? branches : [{ state, path }];
}
