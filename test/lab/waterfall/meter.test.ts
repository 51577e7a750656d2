/** Tests of the waterfall's evaluation, on records that are written out, for cases that a run meets only by chance. */
import test from 'ava';
import { RECORDED_STEPS_MAX, type WaterfallMeasures, WaterfallMeter } from '#src/lab/simulated/waterfall-meter.ts';
import type { RecordedCall, RecordedStep, StepTime } from '#src/base/recorded-steps.ts';

const at = (atMs: number, busyMs = 0): StepTime => ({ atMs, order: 0, busyMs });

/** A write on n1 that is committed and answered 10 ms later, and reaches n2 after another 5 ms. */
function write(atMs: number, revision: number, subject: Partial<RecordedCall>): RecordedStep[] {
  const call = { type: 'write', node: 'n1', caller: 'controllers', operation: 'create' } as const;
  return [
    { ...call, began: at(atMs), ended: at(atMs + 10), revision, ...subject },
    { type: 'arrival', node: 'n1', revision, at: at(atMs + 10) },
    { type: 'arrival', node: 'n2', revision, at: at(atMs + 15) },
  ];
}

const POD = { resource: 'pods', podUid: 'p', replicaSet: 'web-1' };
const SET = { resource: 'replicasets', replicaSet: 'web-1' };
const KUBELET = { caller: 'kubelet', node: 'n2', podUid: 'p' } as const;
const rules = (atMs: number): RecordedStep => ({
  type: 'rules',
  node: 'n1',
  caller: 'proxy',
  operation: 'rules',
  addresses: ['10.0.0.1'],
  began: at(atMs),
  ended: at(atMs + 1),
});

const WAY: RecordedStep[] = [
  ...write(0, 1, { caller: 'user', node: 'clients', operation: 'patch', resource: 'deployments' }),
  ...write(20, 2, SET),
  ...write(40, 3, POD),
  ...write(60, 4, { ...POD, caller: 'scheduler', operation: 'bind' }),
  { ...KUBELET, type: 'runtime', operation: 'start', began: at(75), ended: at(100) },
  ...write(120, 5, { ...POD, ...KUBELET, operation: 'status', isReady: true, began: at(120, 4) }),
  ...write(140, 6, { resource: 'endpointslices', operation: 'update', endpoints: { p: '10.0.0.1' } }),
  rules(155),
];

function measure(steps: readonly RecordedStep[]): WaterfallMeasures {
  const meter = new WaterfallMeter(() => 0);
  for (const step of steps) meter.record(step);
  return meter.measures({ settings: {} });
}

test('the time between an input and a call is work as far as the process was busy, and otherwise a timer', (t) => {
  const waits = measure(WAY).waterfalls![0]!.waits.filter(({ actor }) => actor === 'kubelet');
  t.deepEqual(
    waits.map(({ kind, fromMs, toMs }) => `${fromMs}-${toMs} ${kind}`),
    ['70-75 link', '75-100 runtime', '100-116 timer', '116-120 work', '120-130 commit'],
  );
});

test("rules that lead to an earlier Pod with the same address are not this Pod's first traffic", (t) => {
  t.deepEqual(measure([...WAY, rules(145)]).samples['firstTrafficMs'], [156]);
});

test('a write that changed nothing does not become the author of the revision in its answer', (t) => {
  const [unchanged] = write(31, 2, { ...SET, operation: 'status' });
  t.deepEqual(measure([...WAY, unchanged!]), measure(WAY));
});

test("a Pod that replaces a lost one is not traced to the user's last write", (t) => {
  const later = (step: RecordedStep): RecordedStep =>
    step.revision !== undefined && step.revision > 2 ? { ...step, revision: step.revision + 1 } : step;
  const hadItsSize = write(30, 3, { ...SET, operation: 'status', isReady: true });
  t.like(measure([...WAY.map(later), ...hadItsSize]), { values: { missingWaterfalls: 1 }, waterfalls: [] });
});

test("a late report of an earlier change is not taken for the cause of the next change's Pod", (t) => {
  const user = { caller: 'user', node: 'clients', operation: 'patch', resource: 'deployments' } as const;
  const old = { resource: 'replicasets', replicaSet: 'web-0' };
  const shifted = WAY.map((step) => (step.revision === undefined ? step : { ...step, revision: 10 * step.revision }));
  const earlier = [
    ...write(-500, 1, user),
    ...write(-400, 2, old),
    ...write(5, 11, { ...old, operation: 'status', counts: '2,0,0' }),
  ];
  t.deepEqual(measure([...earlier, ...shifted]).samples['firstTrafficMs'], [156]);
});

test('a Pod with a missing record is counted, and has no time', (t) => {
  for (const lost of WAY.filter((step) => step.type === 'rules' || (step.type === 'write' && step.revision !== 3))) {
    const { values, samples } = measure(WAY.filter((step) => step !== lost));
    t.deepEqual([values['missingWaterfalls'], samples['firstTrafficMs']], [1, []]);
  }
});

test('a run with too many records fails instead of measuring a part', (t) => {
  t.throws(() => measure(Array.from({ length: RECORDED_STEPS_MAX + 1 }, () => WAY[1]!)), { code: 'LAB_WATERFALL' });
});
