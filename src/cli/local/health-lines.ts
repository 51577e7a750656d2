/**
 * The lines that `kontiki up` and `kontiki join` print about the self-tests and problems of the nodes that they have
 * started.
 */
import { formatNodeProblem } from '#src/base/problems.ts';
import { isLeaderOrAlarmProblem, type HealthReport } from '#src/health/health.ts';
import type { SelfTest } from '#src/health/self-tests.ts';
import { withUserInvocation } from '#src/local/self.ts';
import { showingProgress } from '../still-working.ts';

/**
 * How long to wait for the self-tests. It exceeds the 8 s after which a failing test is reported as a problem. A limit
 * is needed because an agent whose servers are down never finishes its tests.
 */
const SETTLE_MS = 15_000;
/**
 * The longer wait for the tests that run after the `services` test has passed. The test between machines takes 12 s if
 * nothing responds.
 */
const LATER_TESTS_MS = 30_000;
const POLL_MS = 100;
/** Display names of the self-tests that every node runs. */
const NAMES: Readonly<Record<string, string>> = { services: 'Services', dns: 'DNS' };
/** Display names of the self-tests that only some nodes run. */
const OTHER_NAMES: Readonly<Record<string, string>> = { container: 'container', machines: 'other machines' };

/** A node's name with its health report. Nodes of earlier releases send no report. */
export type NamedHealthReport = { name: string } & Partial<HealthReport>;

type Line = [mark: string, name: string, text: string];

const isSettled = ({ selfTests = [], problems = [] }: NamedHealthReport): boolean =>
  selfTests.every(({ result, part }) =>
    result === 'failed' ? problems.some((problem) => problem.part === part) : result !== 'pending',
  );

const reachesServices = ({ selfTests = [] }: NamedHealthReport): boolean =>
  selfTests.some(({ name, result }) => name === 'services' && result === 'passed');

/** Waits until every self-test has passed or been reported as a problem, then prints the nodes' health. */
export async function printHealth(
  ask: () => Promise<NamedHealthReport[]>,
  line: (...line: Line) => void,
): Promise<void> {
  const nodes = await showingProgress('waiting for the self-tests', settledHealth(ask));
  for (const one of formatNodeHealthLines(nodes)) line(...one);
}

async function settledHealth(ask: () => Promise<NamedHealthReport[]>): Promise<NamedHealthReport[]> {
  const beganMs = performance.now();
  let nodes = await ask();
  const limitMs = (): number => (nodes.every(reachesServices) ? LATER_TESTS_MS : SETTLE_MS);
  while (!nodes.every(isSettled) && performance.now() - beganMs < limitMs()) {
    await new Promise((resolve) => void setTimeout(resolve, POLL_MS));
    nodes = await ask();
  }
  return nodes;
}

export function formatNodeHealthLines(nodes: readonly NamedHealthReport[]): Line[] {
  const resultsOf = (test: string) => nodes.map(({ selfTests }) => selfTests?.find(({ name }) => name === test));
  const worstOf = (test: string): SelfTest | undefined =>
    ['failed', 'pending', 'not measured']
      .map((result) => resultsOf(test).find((one) => one?.result === result))
      .find((one) => one !== undefined);
  const passed = Object.keys(NAMES).filter(
    (test) => nodes.length > 0 && resultsOf(test).every((one) => one?.result === 'passed'),
  );
  const lines: Line[] = [];
  const where = nodes.length === 1 ? 'this node' : 'every node';
  if (passed.length > 0)
    lines.push(['✔', 'self-test', `passed on ${where}: ${passed.map((test) => NAMES[test]).join(', ')}`]);
  const notPassed = Object.entries(NAMES).flatMap(([test, title]) =>
    passed.includes(test) ? [] : [{ title, found: worstOf(test) }],
  );
  for (const [test, title] of Object.entries(OTHER_NAMES)) {
    const found = worstOf(test) ?? resultsOf(test).find((one) => one !== undefined);
    if (found?.result === 'passed') lines.push(['✔', 'self-test', found.detail]);
    else if (found !== undefined) notPassed.push({ title, found });
  }
  // A firewall that blocks something is among the problems below.
  const firewall = resultsOf('firewall').find((one) => one?.result === 'passed');
  if (firewall !== undefined) lines.push(['✔', 'firewall', firewall.detail]);
  // Tests with the same reason share a line.
  const reasonOf = (found: SelfTest | undefined): string =>
    found?.result === 'failed' ? found.detail : `not measured: ${found?.detail ?? 'no answer'}`;
  for (const [reason, tests] of Map.groupBy(notPassed, ({ found }) => reasonOf(found))) {
    const mark = tests[0]?.found?.result === 'failed' ? '✘' : '?';
    lines.push([mark, 'self-test', `${tests.map(({ title }) => title).join(', ')}: ${reason}`]);
  }
  for (const { name, problems = [] } of nodes)
    for (const problem of problems)
      if (!isLeaderOrAlarmProblem(problem)) lines.push(['!', name, withUserInvocation(formatNodeProblem(problem))]);
  return lines;
}
