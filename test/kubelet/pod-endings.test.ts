/** Tests of how and in which order containers start and stop, and that every Pod deletion completes. */
import test from 'ava';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import type { SimNodeClock } from '#src/sim/clock.ts';
import { KontikiError } from '#src/base/errors.ts';
import { app, bench, condition, first, PODS } from './bench.ts';

test('a container is stopped with the stopSignal of its spec, else that of its image, else SIGTERM', async (t) => {
  const { create, pass, remove, host } = await bench(t, (h) => h.programs.set('app', { stopSignal: 'SIGQUIT' }));
  const lifecycle = { stopSignal: 'SIGUSR1' };
  await create({ containers: [app(), app({ name: 'own', lifecycle }), app({ name: 'plain', image: 'plain' })] });
  await pass(2000);
  await remove();
  await pass(2000);
  t.deepEqual(host.signals.toSorted(), ['SIGQUIT c', 'SIGTERM plain', 'SIGUSR1 own']);
});

test('sidecars are stopped after the main containers, in reverse order, within the grace period', async (t) => {
  const { create, pass, remove, host, gone } = await bench(t, (h) => {
    h.programs.set('app', { termMs: 3000 });
    h.programs.set('side', { termMs: 1000 });
  });
  const sidecar = (name: string) => app({ name, image: 'side', restartPolicy: 'Always' });
  await create({ initContainers: [sidecar('log'), sidecar('net')], containers: [app()] });
  await pass(2000);
  await remove();
  await pass(1000);
  t.deepEqual(host.signals, ['SIGTERM c']);
  await pass(2500);
  t.deepEqual(host.signals, ['SIGTERM c', 'SIGTERM net']);
  await pass(3000);
  t.deepEqual(host.signals, ['SIGTERM c', 'SIGTERM net', 'SIGTERM log']);
  t.true(await gone());
});

test('a sidecar still gets SIGTERM when the main container uses up the whole grace period', async (t) => {
  const { create, pass, remove, host, gone } = await bench(t, (h) => h.programs.set('app', { termMs: 'never' }));
  const initContainers = [app({ name: 'side', image: 'side', restartPolicy: 'Always' })];
  await create({ terminationGracePeriodSeconds: 5, initContainers, containers: [app()] });
  await pass(2000);
  await remove();
  await pass(7000);
  t.deepEqual(host.signals.slice(0, 1), ['SIGTERM c']);
  t.true(host.signals.includes('SIGTERM side') && host.signals.includes('SIGKILL c'));
  t.true(await gone());
});

test('a second delete with a shorter grace period shortens the first, even during a preStop hook', async (t) => {
  const { create, pass, remove, gone } = await bench(t, (h) => h.programs.set('app', { termMs: 'never' }));
  const hanging = app({ name: 'hook', lifecycle: { preStop: { sleep: { seconds: 300 } } } });
  await create({ terminationGracePeriodSeconds: 600, containers: [app(), hanging] });
  await pass(2000);
  await remove();
  await pass(10_000);
  t.false(await gone());
  await remove(1);
  await pass(5000);
  t.true(await gone());
});

test("a node restart does not extend a terminating Pod's grace period, but a Pod deleted while the node was down gets all of it", async (t) => {
  const { create, pass, remove, gone, crash, boot } = await bench(t, (h) => h.programs.set('app', { termMs: 'never' }));
  for (const name of ['told', 'untold']) await create({ terminationGracePeriodSeconds: 60, containers: [app()] }, name);
  await pass(2000);
  await remove(undefined, 'told');
  await pass(20_000);
  crash();
  await remove(undefined, 'untold');
  await pass(20_000);
  boot();
  await pass(15_000);
  t.false(await gone('told'));
  await pass(10_000);
  t.true(await gone('told'));
  await pass(30_000);
  t.false(await gone('untold'));
  await pass(10_000);
  t.true(await gone('untold'));
});

test('a terminating Pod keeps its readiness probe but not its liveness probe', async (t) => {
  let healthy = true;
  const exec = () => ({ exitCode: healthy ? 0 : 1 });
  const { create, pass, remove, pod, host, reasons } = await bench(t, (h) =>
    h.programs.set('app', { termMs: 'never', exec }),
  );
  const probe = { exec: { command: ['x'] }, periodSeconds: 1, failureThreshold: 1 };
  const lifecycle = { preStop: { sleep: { seconds: 20 } } };
  await create({
    terminationGracePeriodSeconds: 60,
    containers: [app({ readinessProbe: probe, livenessProbe: probe, lifecycle })],
  });
  await pass(3000);
  await remove();
  await pass(5000);
  t.is(condition(await pod(), 'Ready'), 'True');
  healthy = false;
  await pass(3000);
  t.is(condition(await pod(), 'Ready'), 'False');
  t.deepEqual(host.signals, []);
  t.is((await reasons()).filter((reason) => reason === 'Killing').length, 1);
});

test("a liveness probe's own terminationGracePeriodSeconds applies when that probe kills the container", async (t) => {
  let healthy = true;
  const exec = () => ({ exitCode: healthy ? 0 : 1 });
  const { create, pass, pod } = await bench(t, (h) => h.programs.set('app', { termMs: 'never', exec }));
  const probe = { exec: { command: ['x'] }, periodSeconds: 1, failureThreshold: 1, terminationGracePeriodSeconds: 2 };
  await create({ terminationGracePeriodSeconds: 600, containers: [app({ livenessProbe: probe })] });
  await pass(3000);
  healthy = false;
  await pass(1500);
  healthy = true;
  await pass(4000);
  t.is(first(await pod())?.restartCount, 1);
});

for (const kind of ['livenessProbe', 'startupProbe'] as const)
  test(`under restartPolicy OnFailure, a container that was stopped by its ${kind} is restarted, even after exit code 0`, async (t) => {
    let exitCode = 1;
    const { create, pass, pod } = await bench(t, (h) =>
      h.programs.set('app', { exitCode: 0, exec: () => ({ exitCode }) }),
    );
    const probe = { exec: { command: ['x'] }, initialDelaySeconds: 4, failureThreshold: 1 };
    await create({ restartPolicy: 'OnFailure', containers: [app({ [kind]: probe })] });
    await pass(7000);
    exitCode = 0;
    await pass(30_000);
    t.is((await pod()).status?.phase, 'Running');
    t.like(first(await pod()), { restartCount: 1, lastState: { terminated: { exitCode: 0 } } });
  });

test('an exec probe whose output and exit both fail is reported, and leaves no unhandled rejection', async (t) => {
  const broken = new KontikiError('RUNTIME_START_FAILED', 'no such program', 'never');
  const { create, pass, pod, told } = await bench(t, (h) => h.programs.set('app', { exec: () => broken }));
  await create({ containers: [app({ readinessProbe: { exec: { command: ['absent'] }, periodSeconds: 1 } })] });
  await pass(5000);
  t.like(first(await pod()), { ready: false, restartCount: 0 });
  t.true((await told()).includes('Unhealthy: Readiness probe errored and resulted in unknown state: no such program'));
});

test('a liveness probe with an unknown port name reports an Event and does not restart the container', async (t) => {
  const { create, pass, pod, told } = await bench(t);
  await create({ containers: [app({ livenessProbe: { httpGet: { port: 'http' }, periodSeconds: 1 } })] });
  await pass(10_000);
  t.like(first(await pod()), { ready: true, restartCount: 0 });
  t.true(
    (await told()).includes(
      "Unhealthy: Liveness probe errored and resulted in unknown state: couldn't find port: http",
    ),
  );
});

test("a gRPC readiness probe sets the container's readiness", async (t) => {
  let status = 500;
  const { create, pass, pod } = await bench(t, (h) => h.programs.set('app', { probe: () => status }));
  await create({ containers: [app({ readinessProbe: { grpc: { port: 9000 }, periodSeconds: 1 } })] });
  await pass(3000);
  t.false(first(await pod())?.ready);
  status = 200;
  await pass(2000);
  t.true(first(await pod())?.ready);
});

test('a postStart hook runs before later containers start, and a failing hook kills its container', async (t) => {
  const ran: string[] = [];
  let exitCode = 0;
  const { create, pass, pod, told, host } = await bench(t, (h) =>
    h.programs.set('app', {
      exec: (command) => {
        ran.push(command.join(' '));
        return { exitCode };
      },
    }),
  );
  const lifecycle = { postStart: { exec: { command: ['warm', 'up'] } } };
  const slow = { postStart: { sleep: { seconds: 5 } } };
  await create({ containers: [app({ lifecycle }), app({ name: 'slow', lifecycle: slow }), app({ name: 'last' })] });
  await pass(3000);
  t.deepEqual(ran, ['warm up']);
  t.deepEqual(
    [...host.containers.values()].map(({ state }) => state.name),
    ['c', 'slow'],
  );
  await pass(5000);
  t.is((await pod()).status?.containerStatuses?.filter(({ ready }) => ready).length, 3);

  exitCode = 4;
  await create({ restartPolicy: 'Never', containers: [app({ lifecycle })] }, 'bad');
  await pass(5000);
  t.is((await pod('bad')).status?.phase, 'Failed');
  t.true(
    (await told()).some((line) => line.startsWith("FailedPostStartHook: PostStartHook failed: command 'warm up'")),
  );
});

for (const [restartPolicy, phase] of [
  ['Never', 'Failed'],
  ['OnFailure', 'Running'],
] as const)
  test(`a command that does not exist terminates with StartError and exit code 128 under restartPolicy ${restartPolicy}`, async (t) => {
    const { create, pass, pod } = await bench(t, (h) =>
      h.programs.set('app', { startFails: 'exec: "nope": not found' }),
    );
    await create({ restartPolicy, containers: [app()] });
    await pass(3000);
    const seen = await pod();
    t.is(seen.status?.phase, phase);
    const { state, lastState, restartCount } = first(seen) ?? {};
    const over = phase === 'Failed' ? state?.terminated : lastState?.terminated;
    t.like(over, { exitCode: 128, reason: 'StartError', message: 'exec: "nope": not found' });
    t.is(restartCount, phase === 'Failed' ? 0 : 1, 'each try counts, so that a Job can give up');
  });

test('a container that is removed from the engine externally is restarted, and its Pod can still be deleted', async (t) => {
  const { create, pass, pod, host, running, remove, gone } = await bench(t, (h) =>
    h.programs.set('init', { runMs: 10 }),
  );
  await create({ initContainers: [app({ name: 'i', image: 'init' })], containers: [app()] });
  await pass(3000);
  const [id = ''] = running();
  const container = host.containers.get(id);
  // The engine shows a container as unknown while it is being removed; afterwards the container disappears without an
  // event.
  if (container) container.state = { ...container.state, state: 'unknown' };
  await pass(11_000);
  host.containers.delete(id);
  await pass(15_000);
  t.like(first(await pod()), { restartCount: 1, ready: true, lastState: { terminated: { exitCode: 137 } } });
  host.containers.delete(running()[0] ?? '');
  await remove();
  await pass(5000);
  t.true(await gone());
});

test('pruning exited containers from the engine does not rerun a container of a Pod with restartPolicy Never', async (t) => {
  const { create, pass, pod, host, crash, boot } = await bench(t, (h) => h.programs.set('once', { runMs: 10 }));
  await create({ restartPolicy: 'Never', containers: [app({ name: 'once', image: 'once' }), app()] });
  await pass(3000);
  crash();
  for (const [id, { state }] of host.containers) if (state.state === 'exited') host.containers.delete(id);
  boot();
  await pass(5000);
  t.deepEqual(
    [...host.containers.values()].map(({ state }) => state.name),
    ['c'],
  );
  t.like((await pod()).status?.containerStatuses?.[0]?.state?.terminated, { exitCode: 0 });
});

test('a Pod that is deleted, or past its deadline, does not wait for an image that is still being pulled', async (t) => {
  const { create, pass, pod, remove, gone, host } = await bench(t, (h) => (h.latency.pull = 300_000));
  await create({ containers: [app()] });
  await create({ activeDeadlineSeconds: 5, containers: [app()] }, 'late');
  await pass(3000);
  await remove();
  await pass(3000);
  t.true(await gone());
  t.like((await pod('late')).status, { phase: 'Failed', reason: 'DeadlineExceeded' });
  await pass(600_000);
  t.is(host.containers.size, 0);
});

test('pruning exited containers from the engine does not rerun an init container, which stays completed in the status', async (t) => {
  const { create, pass, pod, host, crash, boot } = await bench(t, (h) => {
    h.programs.set('quick', { runMs: 10 });
    h.programs.set('slow', { runMs: 20_000 });
  });
  const initContainers = [app({ name: 'first', image: 'quick' }), app({ name: 'second', image: 'slow' })];
  await create({ initContainers, containers: [app()] });
  const phases: (string | undefined)[] = [];
  for (const restMs of [20_000, 3000]) {
    await pass(3000);
    crash();
    for (const [id, { state }] of host.containers) if (state.state === 'exited') host.containers.delete(id);
    boot();
    await pass(restMs);
    const { initContainerStatuses, phase } = (await pod()).status ?? {};
    t.deepEqual(
      initContainerStatuses?.map(({ state }) => state?.terminated?.exitCode),
      [0, 0],
    );
    phases.push(phase);
  }
  t.deepEqual(phases, ['Running', 'Running']);
  t.false([...host.containers.values()].some(({ state }) => state.name === 'first'));
});

test('when a sandbox was removed while the node was down, its leftover containers are stopped and none runs twice', async (t) => {
  const { create, pass, remove, host, running, crash, boot } = await bench(t);
  await create({ containers: [app()] });
  await create({ containers: [app()] }, 'deleted');
  await pass(3000);
  crash();
  host.sandboxes.clear();
  await remove(0, 'deleted');
  boot();
  let most = 0;
  for (let ms = 0; ms < 5000; ms += 10) {
    await pass(10);
    most = Math.max(
      most,
      running().filter((id) => host.containers.get(id)?.state.labels['io.kubernetes.pod.name'] === 'p').length,
    );
  }
  t.is(most, 1);
  t.is(running().length, 1);
});

test('a sidecar that was removed while the node was down is started again', async (t) => {
  const { create, pass, host, running, crash, boot } = await bench(t);
  await create({ initContainers: [app({ name: 'side', restartPolicy: 'Always' })], containers: [app()] });
  await pass(3000);
  crash();
  for (const [id, { state }] of host.containers) if (state.name === 'side') host.containers.delete(id);
  boot();
  await pass(3000);
  t.deepEqual(new Set(running().map((id) => host.containers.get(id)?.state.name)), new Set(['c', 'side']));
});

test('a Pod whose phase is set to Failed by another client has its containers stopped', async (t) => {
  const { admin, run, create, pass, pod, host } = await bench(t);
  await create({ containers: [app()] });
  await pass(2000);
  const status = { phase: 'Failed', reason: 'Preempted', message: 'by an operator' };
  const place = { namespace: 'default', subresource: 'status' };
  await run(admin.patch(PODS, 'p', { type: 'strategic', body: { status } }, place));
  await pass(3000);
  t.deepEqual(host.signals, ['SIGTERM c']);
  t.like((await pod()).status, status);
  t.like(first(await pod())?.state, { terminated: { exitCode: 143 } });
});

test("a force delete kills a terminating Pod's containers without waiting for the earlier grace period", async (t) => {
  const { create, pass, remove, running } = await bench(t, (h) => h.programs.set('app', { termMs: 'never' }));
  await create({ terminationGracePeriodSeconds: 3600, containers: [app()] });
  await pass(2000);
  await remove();
  await pass(2000);
  t.is(running().length, 1);
  await remove(0);
  await pass(3000);
  t.is(running().length, 0);
});

test('a container that cannot be stopped during an engine outage gets SIGTERM and its full grace period afterwards', async (t) => {
  const { create, pass, host, remove, gone } = await bench(t, (h) => h.programs.set('app', { termMs: 4000 }));
  await create({ terminationGracePeriodSeconds: 5, containers: [app()] });
  await pass(2000);
  host.down = true;
  await remove();
  await pass(60_000);
  host.down = false;
  await pass(10_000);
  t.true(await gone());
  t.deepEqual(host.signals, ['SIGTERM c']);
});

test('a SIGKILL that fails during an engine outage is retried', async (t) => {
  const { create, pass, host, remove, gone } = await bench(t, (h) => h.programs.set('app', { termMs: 'never' }));
  await create({ terminationGracePeriodSeconds: 2, containers: [app()] });
  await pass(2000);
  await remove();
  await pass(1000);
  host.down = true;
  await pass(20_000);
  host.down = false;
  await pass(20_000);
  t.true(await gone());
});

test('a finished Pod keeps its network briefly, so that its last packets are delivered', async (t) => {
  const { create, pass, host, dataplane } = await bench(t, (h) => h.programs.set('app', { runMs: 1000 }));
  await create({ restartPolicy: 'Never', containers: [app()] });
  const hasEnded = (): boolean => [...host.containers.values()].some(({ state }) => state.state === 'exited');
  for (let passed = 0; !hasEnded() && passed < 10_000; passed += 50) await pass(50);
  await pass(300);
  t.is(dataplane.pods.size, 1);
  await pass(500);
  t.is(dataplane.pods.size, 0);
});

test('the kubelet retries with back-off when the engine cannot stop the sandbox of a finished Pod', async (t) => {
  let isAway = true;
  let asked = 0;
  const wrap = (runtime: ContainerEngine): ContainerEngine => ({
    ...runtime,
    async stopSandbox(id) {
      asked += 1;
      if (isAway) throw new KontikiError('RUNTIME_UNAVAILABLE', 'no engine answers', 'later');
      await runtime.stopSandbox(id);
    },
  });
  const job = { runMs: 1000, exitCode: 0 };
  const { create, pass, host } = await bench(t, (h) => h.programs.set('app', job), undefined, wrap);
  await create({ restartPolicy: 'Never', containers: [app()] });
  await pass(60_000);
  const states = (): string[] => [...host.sandboxes.values()].map(({ state }) => state);
  t.deepEqual(states(), ['ready']);
  t.true(asked > 1 && asked < 8, `${asked} times in a minute`);
  isAway = false;
  await pass(25_000);
  t.deepEqual(states(), ['notReady']);
});

test("a sandbox's IP address is released when the sandbox stopped but the engine's response timed out", async (t) => {
  let isSilent = true;
  const wrap = (runtime: ContainerEngine): ContainerEngine => ({
    ...runtime,
    async stopSandbox(id) {
      await runtime.stopSandbox(id);
      if (isSilent) throw new KontikiError('RUNTIME_UNAVAILABLE', 'no answer came in time', 'later');
    },
  });
  // This Pod CIDR has an address for only one Pod.
  const { create, pass, pod } = await bench(t, (h) => h.programs.set('job', { runMs: 10 }), '10.244.1.0/30', wrap);
  await create({ restartPolicy: 'Never', containers: [app({ image: 'job' })] });
  await pass(5000);
  isSilent = false;
  await create({ containers: [app()] }, 'next');
  await pass(60_000);
  t.is((await pod('next')).status?.phase, 'Running');
});

test("an evicted Pod's emptyDirs and sandbox are removed, even after an engine outage", async (t) => {
  let isAway = true;
  const away = () => Promise.reject(new KontikiError('RUNTIME_UNAVAILABLE', 'no engine answers', 'later'));
  const wrap = (runtime: ContainerEngine): ContainerEngine => ({
    ...runtime,
    stopSandbox: (id) => (isAway ? away() : runtime.stopSandbox(id)),
    removeSandbox: (id) => (isAway ? away() : runtime.removeSandbox(id)),
  });
  const { create, pass, pod, host } = await bench(t, undefined, undefined, wrap);
  const volumes = [{ name: 'data', emptyDir: { sizeLimit: '1Mi' } }];
  const { metadata } = await create({ volumes, containers: [app()] });
  await pass(2000);
  host.emptyDirs.set(`${metadata.uid}/data`, 2 ** 20 + 1);
  await pass(30_000);
  t.like((await pod()).status, { phase: 'Failed', reason: 'Evicted' });
  isAway = false;
  await pass(25_000);
  t.deepEqual([...host.emptyDirs.keys(), ...host.sandboxes.keys()], []);
});

test('a Pod that the kubelet has failed does not run again after a node restart, whatever its restart policy', async (t) => {
  const b = await bench(t);
  await b.create({ activeDeadlineSeconds: 2, containers: [app()] });
  await b.pass(10_000);
  const ended = { phase: 'Failed', reason: 'DeadlineExceeded' };
  t.like((await b.pod()).status, ended);
  b.crash();
  b.boot();
  await b.pass(60_000);
  const { status } = await b.pod();
  t.like(status, ended);
  t.like(status?.containerStatuses?.[0], { restartCount: 0, state: { terminated: { exitCode: 143 } } });
  t.deepEqual(b.running(), []);
});

test('a finished Pod has no network after a node restart, even if its volumes are slow to respond', async (t) => {
  let isLater = false;
  const wrap = (runtime: ContainerEngine, clock: SimNodeClock): ContainerEngine => ({
    ...runtime,
    stopSandbox: (id) =>
      isLater ? runtime.stopSandbox(id) : Promise.reject(new KontikiError('RUNTIME_UNAVAILABLE', 'away', 'later')),
    volumes: {
      ...runtime.volumes,
      async makeEmptyDir(volume) {
        if (isLater) await new Promise<void>((resolve) => void clock.after(25_000, resolve));
        return await runtime.volumes.makeEmptyDir(volume);
      },
    },
  });
  const b = await bench(t, (h) => h.programs.set('job', { runMs: 10 }), undefined, wrap);
  const volumes = [{ name: 'data', emptyDir: {} }];
  await b.create({ restartPolicy: 'Never', volumes, containers: [app({ image: 'job' })] });
  await b.pass(5000);
  b.crash();
  isLater = true;
  b.boot();
  await b.pass(60_000);
  t.is((await b.pod()).status?.phase, 'Succeeded');
  t.deepEqual([...b.dataplane.pods.keys()], []);
  t.deepEqual(
    [...b.host.sandboxes.values()].map(({ state }) => state),
    ['notReady'],
  );
});

test("a container's restartPolicyRules override the restart policy of its Pod", async (t) => {
  const { create, pass, pod, host } = await bench(t, (h) => h.programs.set('app', { runMs: 100, exitCode: 42 }));
  const exitCodes = { operator: 'In', values: [42] };
  const rules = { restartPolicy: 'Never', restartPolicyRules: [{ action: 'Restart', exitCodes }] };
  await create({ restartPolicy: 'Never', containers: [app(rules)] });
  await pass(2000);
  t.is(first(await pod())?.restartCount, 1);
  host.programs.set('app', { runMs: 100, exitCode: 7 });
  await pass(15_000);
  t.is((await pod()).status?.phase, 'Failed');
});

test('a Pod with restartPolicy Always succeeds when its only container has restartPolicy Never and completes', async (t) => {
  const { create, pass, pod } = await bench(t, (h) => h.programs.set('app', { runMs: 100 }));
  await create({ restartPolicy: 'Always', containers: [app({ restartPolicy: 'Never' })] });
  await pass(3000);
  t.like((await pod()).status, { phase: 'Succeeded' });
});

test("a container's termination message is reported in its terminated state", async (t) => {
  const { create, pass, pod } = await bench(t, (h) => h.programs.set('app', { runMs: 100, lastWords: 'no space' }));
  await create({ restartPolicy: 'Never', containers: [app()] });
  await pass(2000);
  t.is(first(await pod())?.state?.terminated?.message, 'no space');
});
