/** Tests of requests to the telemetry process of the local node and of other nodes. */
import test from 'ava';
import { KontikiError } from '#src/base/errors.ts';
import { telemetryLab } from './lab.ts';

const timeoutMs = 5000;
const says = (node: string) => ({
  greeting: () => ({
    questions: {
      'greeting.say': (body: unknown) => `${node} greets ${String(body)}`,
      'greeting.bytes': () => new Uint8Array([1, 2, 3]),
      'greeting.refuse': () => {
        throw new KontikiError('GREETING_RUDE', 'no greeting today', 'never');
      },
      'greeting.never': () => new Promise(() => undefined),
    },
    close: () => undefined,
  }),
});

test('a request starts the telemetry process, and returns the response of one node or all nodes, or the reason for a failure', async (t) => {
  const { nodes, hand, cut } = telemetryLab(t, { nodes: ['n1', 'n2', 'n3'], parts: says });
  const { n1 } = nodes;
  t.is(n1?.starts(), 0);
  t.is(await n1?.telemetry.ask('greeting.say', 'you', { timeoutMs }), 'n1 greets you');
  cut.add('n3');
  const all = await n1?.telemetry.askAll('greeting.say', 'all', { timeoutMs });
  t.deepEqual(all?.answers.map(({ answer }) => answer).toSorted(), ['n1 greets all', 'n2 greets all']);
  t.deepEqual(all?.away, [{ node: 'n3', why: 'it cannot be reached (n3 is away)' }]);
  const nobody = await n1?.telemetry.askAll('greeting.say', 'you', { timeoutMs, nodes: ['a1'] });
  t.deepEqual(nobody?.away, [{ node: 'a1', why: 'the cluster has no node of this name', keepsNone: true }]);
  const bytes = await n1?.telemetry.askAll('greeting.bytes', null, { timeoutMs });
  for (const { answer } of bytes?.answers ?? []) t.deepEqual(answer, new Uint8Array([1, 2, 3]));
  await t.throwsAsync(async () => await n1?.telemetry.ask('greeting.refuse', null, { timeoutMs }), {
    code: 'GREETING_RUDE',
  });
  await t.throwsAsync(async () => await n1?.telemetry.ask('nobody.knows', null, { timeoutMs }), {
    code: 'TELEMETRY_QUESTION',
  });
  const late = n1?.telemetry.ask('greeting.never', null, { timeoutMs });
  hand.move(timeoutMs);
  await t.throwsAsync(async () => await late, { code: 'TELEMETRY_TIMEOUT' });
});

test('when the telemetry process dies, its pending requests fail and it is restarted after a delay', async (t) => {
  const { nodes, hand } = telemetryLab(t, { nodes: ['n1'], parts: says });
  const { n1 } = nodes;
  await n1?.telemetry.ask('greeting.say', 'you', { timeoutMs });
  const asked = n1?.telemetry.ask('greeting.never', null, { timeoutMs });
  n1?.kill();
  await t.throwsAsync(async () => await asked, { code: 'TELEMETRY_LOST' });
  hand.move(1000);
  t.is(n1?.starts(), 2);
  t.is(await n1?.telemetry.ask('greeting.say', 'again', { timeoutMs }), 'n1 greets again');
});

test('a telemetry component that fails to open does not stop the other components', async (t) => {
  const { nodes } = telemetryLab(t, {
    nodes: ['n1'],
    parts: (node) => ({
      broken: () => {
        throw new Error('the disk is full');
      },
      ...says(node),
    }),
  });
  t.is(await nodes['n1']?.telemetry.ask('greeting.say', 'you', { timeoutMs }), 'n1 greets you');
  t.like(nodes['n1']?.log.lines[0], { level: 'error', fields: { error: 'the disk is full' } });
});
