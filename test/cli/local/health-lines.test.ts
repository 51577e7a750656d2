/** Tests what `kontiki up` and `kontiki join` print about network self-tests. */
import test from 'ava';
import type { NetworkCheckResult } from '#src/base/ports/dataplane.ts';
import { formatNodeHealthLines } from '#src/cli/local/health-lines.ts';
import { networkTestResultsForPods } from '#src/health/probes.ts';

const PASSED: NetworkCheckResult = { result: 'passed', detail: 'answered' };
const FAILED: NetworkCheckResult = { result: 'failed', detail: 'refused' };

const linesOf = (...nodes: object[]): string[] =>
  formatNodeHealthLines(
    nodes.map((tests, at) => ({
      name: `n${at + 1}`,
      selfTests: Object.entries(tests).map(([name, result]) => ({ name, ...(result as NetworkCheckResult) })),
    })),
  ).map(([mark, , text]) => `${mark} ${text}`);

test('a self-test that only one node runs gets its own line, and a failure on one node is not hidden by the others', (t) => {
  const first = { services: PASSED, dns: { result: 'not measured', detail: 'no' }, container: PASSED };
  t.deepEqual(linesOf(first, { services: PASSED, dns: FAILED }), [
    '✔ passed on every node: Services',
    '✔ answered',
    '✘ DNS: refused',
  ]);
});

test("a network self-test that passed only from the host is shown as not measured for Pods on the engine's bridge, but a failure is shown", (t) => {
  const seen = (services: NetworkCheckResult): object =>
    networkTestResultsForPods({ services, dns: PASSED }, { podNetwork: 'bridge', hasResolver: true });
  t.regex(
    linesOf(seen(PASSED)).join('\n'),
    /^\? Services, DNS: not measured: Pods are in the container engine's [^\n]*$/,
  );
  t.is(linesOf(seen(FAILED))[0], '✘ Services: refused');
});
