/**
 * Tests that make each call and each stream of the container engine fail in turn for one Pod. That Pod must recover,
 * and nothing else may be affected.
 */
import test from 'ava';
import { KontikiError } from '#src/base/errors.ts';
import type { ExecSession } from '#src/base/ports/runtime.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import { app, bench, condition, first } from './bench.ts';

type Point = 'before its effect' | 'after its effect' | 'in its output' | 'in its exit';
type Call = (...args: unknown[]) => Promise<unknown>;

const STREAM_POINTS: Point[] = ['in its output', 'in its exit'];
const CALL_POINTS: Point[] = ['before its effect', 'after its effect'];
/** The errors to inject. The last one simulates a driver that did not translate an error into a `KontikiError`. */
const ERRORS = [
  new KontikiError('RUNTIME_UNAVAILABLE', 'cut', 'later'),
  new KontikiError('RUNTIME_REFUSED', 'refused', 'later'),
  new Error('EPIPE'),
];

async function failAt(point: Point, error: Error, call: () => Promise<unknown>): Promise<unknown> {
  if (point === 'before its effect') throw error;
  const result = await call();
  if (point === 'after its effect') throw error;
  const session = result as ExecSession;
  if (point === 'in its output')
    return { ...session, output: { ...session.output, pump: () => Promise.reject(error) } };
  return {
    ...session,
    // A getter, so that the rejected promise exists only if the caller reads the field. A rejection is then unhandled
    // only if the caller fails to await it.
    get exited() {
      return Promise.reject(error);
    },
  };
}

/** Passes every call of `port` through `intercept`. */
function intercepted<Port extends object>(
  port: Port,
  intercept: (name: string, call: () => Promise<unknown>) => Promise<unknown>,
): Port {
  const calls = Object.entries(port).filter(([name, value]) => typeof value === 'function' && name !== 'onEvent');
  const wrapped = calls.map(([name, call]) => [
    name,
    (...args: unknown[]) => intercept(name, () => (call as Call)(...args)),
  ]);
  return { ...port, ...Object.fromEntries(wrapped) } as Port;
}

const exec = { exec: { command: ['x'] } };
const VICTIM = {
  terminationGracePeriodSeconds: 2,
  volumes: [{ name: 'v', emptyDir: {} }],
  initContainers: [app({ name: 'i', image: 'quick' })],
  containers: [
    app({
      volumeMounts: [{ name: 'v', mountPath: '/v' }],
      readinessProbe: exec,
      lifecycle: { postStart: exec, preStop: exec },
    }),
  ],
};

for (const point of [...CALL_POINTS, ...STREAM_POINTS])
  test(`a Pod starts and is removed whichever engine call fails ${point}, and another Pod keeps running`, async (t) => {
    let plan: { name: string; callsLeft: number; error: Error } | undefined;
    const called = new Set<string>();
    const intercept = (name: string, call: () => Promise<unknown>): Promise<unknown> => {
      called.add(name);
      return name === plan?.name && (plan.callsLeft -= 1) === 0 ? failAt(point, plan.error, call) : call();
    };
    const wrap = (engine: ContainerEngine): ContainerEngine => ({
      ...intercepted(engine, intercept),
      volumes: intercepted(engine.volumes, intercept),
    });
    const b = await bench(t, (h) => h.programs.set('quick', { runMs: 10 }), undefined, wrap);
    await b.create({ containers: [app()] }, 'neighbour');
    await b.pass(2000);
    const neighbour = b.running();
    const passUntil = async (what: string, isSo: () => Promise<boolean>): Promise<void> => {
      for (let seconds = 0; seconds < 60 && !(await isSo()); seconds += 1) await b.pass(1000);
      t.true(await isSo(), what);
    };
    const live = async (fault: string): Promise<void> => {
      await b.create(VICTIM);
      await passUntil(`ready with ${fault}`, async () => condition(await b.pod(), 'Ready') === 'True');
      t.is(b.running().length, 2, `one container each with ${fault}`);
      await b.remove();
      await passUntil(`gone with ${fault}`, () => b.gone());
      t.deepEqual([b.running(), b.host.sandboxes.size, b.host.podFolders.size], [neighbour, 1, 1], fault);
    };
    called.clear();
    await live('no fault');
    t.true(called.isSupersetOf(new Set(['runSandbox', 'createContainer', 'exec', 'signalContainer', 'remove'])));
    let lives = 0;
    for (const name of STREAM_POINTS.includes(point) ? ['exec'] : [...called])
      // Fail the nth call for growing n, until a Pod's whole lifecycle makes fewer than n such calls.
      for (let nth = 1; nth === 1 || (plan?.callsLeft ?? 1) <= 0; nth += 1) {
        const error = ERRORS[(lives += 1) % ERRORS.length]!;
        plan = { name, callsLeft: nth, error };
        await live(`'${error.message}' from call ${nth} of ${name}`);
      }
    t.like(first(await b.pod('neighbour')), { ready: true, restartCount: 0 });
  });

test('the engine is asked for its version every ten seconds, and not at each check of the Node', async (t) => {
  const calls: string[] = [];
  const wrap = (engine: ContainerEngine): ContainerEngine =>
    intercepted(engine, (name, call) => {
      calls.push(name);
      return call();
    });
  const b = await bench(t, undefined, undefined, wrap);
  b.settings.leaseRenewMs = 1000;
  b.crash();
  b.boot();
  await b.pass(5000);
  calls.length = 0;
  await b.pass(30_000);
  const { ping = [], info = [] } = Object.groupBy(calls, (name) => name);
  t.true(ping.length >= 20, `${ping.length} checks`);
  t.is(info.length, 3);
});
