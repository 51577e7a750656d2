/** The health of a node as findings of `kontiki doctor`. Pure. */
import type { DiagnosticFinding } from '#src/cluster/findings.ts';
import { isLeaderOrAlarmProblem, type HealthReport } from './health.ts';

const LEVELS = { passed: 'ok', failed: 'error', pending: 'unknown', 'not measured': 'unknown' } as const;
/** Maps self-test names to the names under which their problems are reported. */
const CHECKS: Readonly<Record<string, string>> = {
  services: 'pod-network',
  container: 'pod-network',
  machines: 'pod-routes',
  ingress: 'ingress-proxy',
};

export function diagnoseHealthReport({ problems = [], selfTests = [] }: Partial<HealthReport>): DiagnosticFinding[] {
  const tests = selfTests.map(({ name, result, detail }): DiagnosticFinding => ({
    check: CHECKS[name] ?? name,
    level: LEVELS[result],
    measured: detail,
  }));
  const hasFailed = (part: string): boolean => tests.some(({ check, level }) => check === part && level === 'error');
  const found = problems
    .filter((problem) => !isLeaderOrAlarmProblem(problem))
    .map(({ part, sinceMs, cause, effect, remedy, blocks }): DiagnosticFinding => ({
      check: part,
      level: blocks === 'new-pods' || hasFailed(part) ? 'error' : 'warning',
      measured: `${cause} (since ${new Date(sinceMs).toISOString().slice(0, 19)}Z)`,
      effect,
      ...(remedy === undefined ? {} : { remedy }),
    }));
  return [...found, ...tests.filter((test) => !found.some(({ check }) => check === test.check))];
}
