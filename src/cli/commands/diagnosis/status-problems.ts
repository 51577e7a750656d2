/** The lines of `kontiki status` about the failing parts of a node. Pure. */
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { formatNodeProblem, type Problem } from '#src/base/problems.ts';
import { isLeaderOrAlarmProblem } from '#src/health/health.ts';

/** A full disk makes every part fail that writes, so those get one line. Each of `alarms` begins with its node's name. */
export function describeNodeProblems(name: string, problems: readonly Problem[], alarms: readonly string[]): string[] {
  const own = problems.filter((problem) => !isLeaderOrAlarmProblem(problem));
  const isFull = alarms.some((alarm) => alarm.startsWith(`${name}: DISK_FULL`));
  const lineOf = (problem: Problem): string => `PROBLEM ${name}: ${formatNodeProblem(problem)}`;
  const engine = own.find(({ cause }) => cause.includes(FIXED_TEXTS.containerRuntimeDown));
  if (engine !== undefined && !isFull)
    return [
      lineOf(engine),
      ...describeFurtherProblems(
        name,
        own.filter((one) => one !== engine),
      ),
    ];
  // What keeps Pods or traffic away may have another cause, and must not wait for the disk to be mended.
  const { blocking = [], others = [] } = Object.groupBy(own, ({ blocks }) =>
    blocks === undefined ? 'others' : 'blocking',
  );
  if (!isFull || others.length < 2) return own.map(lineOf);
  const parts = [...new Set(others.map(({ part }) => part))].join(', ');
  return [
    ...blocking.map(lineOf),
    `these parts of ${name} fail while its disk is full: ${parts}; 'kontiki status --json' has the details`,
  ];
}

/** The lines of a machine whose trouble has a line already. */
export const describeFurtherProblems = (name: string, problems: readonly Problem[]): string[] =>
  problems.flatMap((problem) =>
    isLeaderOrAlarmProblem(problem) ? [] : `  also on ${name}: ${formatNodeProblem(problem)}`,
  );
