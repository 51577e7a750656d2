/** The lines that `up` and `join` print about the self-tests and problems of the nodes that they have started. */
import { problemText } from '#src/base/problems.ts';
import { isStateOfMember, type HealthReport } from '#src/node/health/health.ts';
import { asTyped } from '../self.ts';

/** A failing test becomes a problem in 8 s; nodes are not awaited much longer than that. */
const SETTLE_MS = 15_000;
const POLL_MS = 100;
const NAMES: Readonly<Record<string, string>> = { services: 'Services', dns: 'DNS' };

/** Absent from nodes of earlier releases. */
export type NodeHealth = { name: string } & Partial<HealthReport>;

const isSettled = ({ selfTests = [], problems = [] }: NodeHealth): boolean =>
  selfTests.every(({ result, detail }) =>
    result === 'failed' ? problems.some(({ cause }) => cause.startsWith(detail.slice(0, 40))) : result !== 'pending',
  );

/** Waits until each self-test has passed or has become a problem, and prints what the nodes say then. */
export async function printHealth(
  ask: () => Promise<NodeHealth[]>,
  line: (mark: string, name: string, text: string) => void,
): Promise<void> {
  const endMs = performance.now() + SETTLE_MS;
  let nodes = await ask();
  while (!nodes.every(isSettled) && performance.now() < endMs) {
    await new Promise((resolve) => void setTimeout(resolve, POLL_MS));
    nodes = await ask();
  }
  const resultsOf = (test: string) => nodes.map(({ selfTests }) => selfTests?.find(({ name }) => name === test));
  const passed = Object.keys(NAMES).filter(
    (test) => nodes.length > 0 && resultsOf(test).every((one) => one?.result === 'passed'),
  );
  const where = nodes.length === 1 ? 'this node' : 'every node';
  if (passed.length > 0) line('✔', 'self-test', `passed on ${where}: ${passed.map((test) => NAMES[test]).join(', ')}`);
  for (const [test, title] of Object.entries(NAMES)) {
    if (passed.includes(test)) continue;
    const found = resultsOf(test).find((one) => one !== undefined && one.result !== 'passed');
    const isFailed = found?.result === 'failed';
    line(
      isFailed ? '✘' : '?',
      'self-test',
      `${title}: ${isFailed ? '' : 'not measured: '}${found?.detail ?? 'no answer'}`,
    );
  }
  for (const { name, problems = [] } of nodes)
    for (const problem of problems) if (!isStateOfMember(problem)) line('!', name, asTyped(problemText(problem)));
}
