/**
 * Checks that container logs outlive their Pods. Any node finds them, with the restarts and trace spans of the same
 * period. A user finds only the logs of their namespaces, and lines with passwords are not stored.
 */
import type { ExecutionContext } from 'ava';
import type { LogSearchEntry } from '#src/telemetry/log-entries.ts';
import { eventually, type Lab } from '#test/support/lab.ts';
import { setTelemetry } from './metrics.ts';
import { make, read } from './reads.ts';

const TRACE = '0af7651916cd43dd8448eb211c80319c';
const SPAN = {
  traceId: TRACE,
  spanId: '00f067aa0ba902b7',
  name: 'take order',
  startTimeUnixNano: '1797840000000000000',
  endTimeUnixNano: '1797840000005000000',
};
const SPANS = { resourceSpans: [{ scopeSpans: [{ spans: [SPAN] }] }] };
/** A program that sends a span until it is accepted, writes log lines, and then fails. */
const PROGRAM = `
const { request } = require('node:http');
console.log('order readTimeout trace_id=${TRACE}');
console.log('secret=sesame');
const headers = { 'content-type': 'application/json' };
const again = () => setTimeout(send, 500);
const send = () =>
  request({ host: process.env.HOST_IP, port: 4318, path: '/v1/traces', method: 'POST', headers }, (answer) => {
    answer.resume();
    if (answer.statusCode !== 200) again();
    else process.exit(3);
  }).on('error', again).end(${JSON.stringify(JSON.stringify(SPANS))});
send();
`;
const POD = JSON.stringify({
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'talker', labels: { app: 'talker' }, annotations: { 'kontiki/leave-out-logs': 'secret=' } },
  spec: {
    terminationGracePeriodSeconds: 1,
    containers: [
      {
        name: 'main',
        image: 'host',
        command: [process.execPath, '-e', PROGRAM],
        env: [{ name: 'HOST_IP', valueFrom: { fieldRef: { fieldPath: 'status.hostIP' } } }],
      },
    ],
  },
});
const BINDING = `
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: reader }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view }
subjects: [{ kind: User, name: reader }]
`;

async function entriesOf(lab: Lab, node: string, query: string, as?: string): Promise<LogSearchEntry[]> {
  const text = await read(lab, `/telemetry/v1/logs?${query}`, { node, ...(as !== undefined && { as }) });
  return (JSON.parse(text) as { entries: LogSearchEntry[] }).entries;
}

export async function logs(t: ExecutionContext, lab: Lab): Promise<void> {
  const patched = await setTelemetry(lab, { 'logs.yaml': 'receive: { otlp: {} }' });
  t.is(patched.code, 0, patched.stderr);
  await make(lab, POD);
  await make(lab, BINDING);

  const query = 'labelSelector=app%3Dtalker&search=READTIMEOUT';
  await eventually('a restart stands between the lines', 90_000, async () => {
    const found = await entriesOf(lab, 'n1', query);
    const restart = found.findIndex(
      ({ kind, text }: { kind: string; text?: string }) =>
        kind === 'restart' && text === 'main restarted; it had ended with exit code 3',
    );
    return restart > 0 && found.slice(restart).some(({ kind }) => kind === 'line');
  });
  t.deepEqual(await entriesOf(lab, 'n2', 'search=secret%3Dsesame&namespace=default'), []);
  const traced = await entriesOf(lab, 'n3', `trace=${TRACE}`);
  t.like(traced[0], { kind: 'span', pod: 'talker', name: 'take order', durationMs: 5 });
  t.is(traced.at(-1)?.kind, 'line');

  const deleted = await lab.kubectl('delete', 'pod', 'talker');
  t.is(deleted.code, 0, deleted.stderr);
  for (const node of ['n1', 'n2', 'n3'])
    t.true((await entriesOf(lab, node, query, 'reader')).length > 1, `${node} finds lines of a Pod that is gone`);
  await t.throwsAsync(entriesOf(lab, 'n1', 'namespace=kube-system', 'reader'), { message: /forbidden/i });
  await t.throwsAsync(entriesOf(lab, 'n1', query, 'stranger'), { message: /forbidden/i });
  const typed = await lab.kontiki('logs', '--regexp', 'read[A-Z]\\w+out', '--limit', '1');
  t.regex(typed.stdout, /talker\/main {2}order readTimeout/, typed.stderr);
}
