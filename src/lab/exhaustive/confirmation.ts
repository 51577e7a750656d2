/**
 * Plans how to reproduce a finding of the model checker on a real cluster: the corresponding faults, injection points
 * and checks. Pure.
 */
import { matchesAnyWildcard } from '#src/base/wildcards.ts';
import { CONTROLLER_FAULT_KINDS, type ControllerFaultKind } from '#src/lab/controllers/experiment.ts';
import type { PlannedControllerFault } from '#src/lab/controllers/faults.ts';
import type { ClusterInvariant } from '#src/lab/controllers/run.ts';
import type { RunDifference } from '#src/lab/controllers/trace.ts';
import type { ActorStep } from '#src/search/model-checker/steps.ts';
import { titleOfObject } from '#src/sim/story/steps.ts';

const ERROR_CHARACTERS_MIN = 12;

export interface SearchFindingFacts {
  /** Its steps, or those that it took out of turn. */
  steps: readonly ActorStep[];
  /** Such as `deletions of PersistentVolumeClaim/data-0`. */
  cause: string;
  message?: string;
  /** See `AnswerFacts`. */
  other?: string | undefined;
  owner?: string | undefined;
  error?: string | undefined;
  /** Whether the calm run has it. */
  isCalm?: boolean;
  /** The kinds whose caches were slow. */
  slowKinds: readonly string[];
}

export interface ConfirmationPlan {
  faults: ControllerFaultKind[];
  /** Runs on a cluster are only compared with each other, which shows nothing that all of them have. These do. */
  invariants: Record<string, ClusterInvariant>;
  /** For a reconcile that keeps failing: words of its error, which the operator's log must have. */
  errorWords: string | undefined;
  /** Whether a cluster that never comes to rest is the finding itself. */
  isShownByRestlessness: boolean;
  /** The higher, the more a difference is the finding's own. With 0 it is about something else. */
  likenessOf: (difference: RunDifference) => number;
  /** True for the places that are played first. */
  prefers: (fault: PlannedControllerFault) => boolean;
}

export function planConfirmation(facts: SearchFindingFacts): ConfirmationPlan {
  const { steps, cause, slowKinds, other, error, isCalm = false } = facts;
  const needed = CONTROLLER_FAULT_KINDS.filter((kind) => steps.some((step) => step.do === kind));
  const lateKinds = [...slowKinds, ...steps.flatMap((step) => (step.do === 'missed-state' ? (step.of ?? []) : []))];
  const [rule = ''] = cause.split(' ');
  const [, kind = '', name = ''] = /(?:^| of )(\w+)\/(?:\S+\/)?(\S+)(?: by .*)?$/.exec(other ?? cause) ?? [];
  const subject = `${kind}/${name}`;
  // A restart does the work for which nothing has woken the reconciler. A delay is played as a watch that is held back.
  const calmFaults: ControllerFaultKind[] = rule === 'wakeUps' ? ['kill'] : [];
  return {
    faults: needed.length > 0 ? needed : isCalm ? calmFaults : ['missed-state'],
    invariants: invariantsOf(rule, subject, facts),
    errorWords: tellingWordsOf(error),
    isShownByRestlessness: isCalm && rule === 'converges',
    likenessOf({ object, field }) {
      if (object === 'invariant' || object === 'story') return field === rule ? 3 : 0;
      const own = object.replace(/\/.*\//, '/');
      if (!matchesAnyWildcard([subject], own) && !matchesAnyWildcard([own], subject)) return 0;
      return cause.startsWith(`${rule} of ${field} of `) ? 2 : 1;
    },
    prefers(fault) {
      const [, resource = '', object = ''] = fault.what.split(' ');
      if (fault.kind === 'missed-state' && lateKinds.length > 0)
        return lateKinds.some((one) => isOfKind(resource, one));
      return matchesAnyWildcard([name], object) && isOfKind(resource, kind);
    },
  };
}

/** Returns the longest part that a log does not quote or escape; undefined if any log might have it. */
function tellingWordsOf(error = ''): string | undefined {
  const longest = error.split(/["'\\\n<>&]|[\w-]*\d[\w-]*/).reduce((a, b) => (b.length > a.length ? b : a));
  return longest.trim().length < ERROR_CHARACTERS_MIN ? undefined : longest;
}

function invariantsOf(
  rule: string,
  subject: string,
  { owner, message = '' }: SearchFindingFacts,
): Record<string, ClusterInvariant> {
  if (rule !== 'finalizers' && !(rule === 'leaks' && owner !== undefined)) return {};
  const invariant: ClusterInvariant = ({ objects, isQuiet }) => {
    if (!isQuiet) return { notApplicable: 'the cluster was never at rest' };
    const own = objects.filter((one) => matchesAnyWildcard([subject], titleOfObject(one)));
    const isWrong =
      rule === 'leaks'
        ? own.length > 0 && !objects.some((one) => titleOfObject(one) === owner)
        : own.some(({ metadata }) => metadata.deletionTimestamp !== undefined);
    return !isWrong || message;
  };
  return { [rule]: invariant };
}

/** The last letter is left out for plurals such as `policies`. A wrong guess only changes the order of runs. */
const isOfKind = (resource: string, kind: string): boolean => resource.startsWith(kind.toLowerCase().slice(0, -1));
