/**
 * Tests that need a real Docker engine: image settings, container confinement, and which processes belong to a
 * container.
 */
import { spawn } from 'node:child_process';
import { createServer as createHttp2, type ServerHttp2Stream } from 'node:http2';
import { createServer } from 'node:http';
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer as createTcp, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { connectDockerEngine, createDockerRuntime } from '#src/drivers/docker/docker.ts';
import { createDockerImages } from '#src/drivers/docker/images.ts';
import { runOnceWithDockerLock } from '#src/drivers/docker/engine-lock.ts';
import { createPrivilegedFileHelper } from '#src/drivers/docker/root-helper.ts';
import { isContainerProcess, killContainerProcess } from '#src/drivers/engines/container-processes.ts';
import { startDockerExec } from '#src/drivers/docker/sessions.ts';
import { buildContainerSecurityOptions } from '#src/drivers/engines/security.ts';
import { createProber } from '#src/drivers/probes/probes.ts';
import type { ContainerEngine } from '#src/drivers/engines/pod-files.ts';
import { makeImage } from '#test/support/images.ts';
import { ENGINE, hasEngine } from '#test/support/engine.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { has, needs } from '#test/support/needs.ts';
import { containerSpec, ended, logOptions, NODE, run, sandboxSpec, shell, textOf, until } from './contracts/runtime.ts';

const engine = connectDockerEngine();
const onDocker = needs(ENGINE, hasEngine(), { serial: true });
const onLinux = needs('Linux', process.platform === 'linux');

const prober = createProber();

function open(t: ExecutionContext): ContainerEngine {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-engine-'));
  const options = { docker: engine, node: NODE, directory, network: 'netns', log: memoryLog() } as const;
  const runtime = createDockerRuntime(options);
  t.teardown(async () => {
    for (const { id } of await runtime.listSandboxes()) await runtime.removeSandbox(id);
    rmSync(directory, { recursive: true, force: true });
  });
  return runtime;
}

onLinux("a host process is never mistaken for a container's process or killed as one, whatever its pid", async (t) => {
  const stranger = spawn('sleep', ['300'], { stdio: 'ignore' });
  t.teardown(() => stranger.kill('SIGKILL'));
  await new Promise((resolve) => stranger.once('spawn', resolve));
  const pid = stranger.pid ?? 0;
  const containerId = 'a'.repeat(64);
  t.false(isContainerProcess(pid, containerId));
  t.false(isContainerProcess(pid, ''));
  t.false(killContainerProcess(pid, containerId));
  for (const none of [0, 1, -1]) t.false(killContainerProcess(none, containerId));
  t.true(existsSync(`/proc/${pid}`));
  t.is(stranger.exitCode, null);
});

onDocker("docker: a container's process is identified by its cgroup", async (t) => {
  const runtime = open(t);
  const { id } = await run(runtime, shell('sleep 300'));
  const { pid = 0 } = await runtime.inspectContainer(id);
  t.true(isContainerProcess(pid, id));
  t.false(isContainerProcess(pid, 'b'.repeat(64)));
  if (!has(t, 'root', process.getuid?.() === 0)) return;
  t.true(killContainerProcess(pid, id));
  t.is((await ended(runtime, id)).exitCode, 137);
});

onDocker("docker: a container's limit of open files is the node's choice, not the engine's default", async (t) => {
  const runtime = open(t);
  const { id } = await run(runtime, shell('ulimit -n'));
  await ended(runtime, id);
  const limit = Number((await textOf(await runtime.logs(id, logOptions()))).stdout);
  t.true(limit > 1024);
  const { HostConfig } = await engine.calls.getContainer(id).inspect();
  t.deepEqual(HostConfig.Ulimits, [{ Name: 'nofile', Soft: limit, Hard: limit }]);
});

onDocker('docker: a cancelled attach or log leaves no socket open while its container runs', async (t) => {
  const runtime = open(t);
  const { id } = await run(runtime, shell('sleep 300'));
  const sockets = (): number =>
    process.getActiveResourcesInfo().filter((kind) => /^(Pipe|TCPSocket)Wrap$/.test(kind)).length;
  const before = sockets();
  for (let count = 0; count < 10; count += 1) {
    (await runtime.attach(id, { tty: false, stdin: false })).cancel();
    (await runtime.logs(id, { ...logOptions(), follow: true })).cancel();
  }
  await until('the sockets close', async () => await Promise.resolve(sockets() - before < 5));
  t.is((await runtime.inspectContainer(id)).state, 'running');
});

onDocker('docker: an exec is killed from inside its container when no host pid can be trusted', async (t) => {
  const runtime = open(t);
  const { id } = await run(runtime, shell('sleep 300'));
  const options = { command: ['/bin/sh', '-c', 'sleep 200; true'], tty: false, stdin: false };
  // Simulates an engine on another machine, whose pids mean nothing here.
  const session = await startDockerExec(engine, id, { ...options, containerPid: 0 });
  const sleepers = async (): Promise<string> => {
    const listed = await runtime.exec(id, {
      command: ['/bin/sh', '-c', 'ps | grep -c "sleep 2[0]0"'],
      tty: false,
      stdin: false,
    });
    return (await textOf(listed.output)).stdout.trim();
  };
  await until('the start', async () => (await sleepers()) !== '0');
  session.cancel();
  await until('the end', async () => (await sleepers()) === '0');
  t.is((await runtime.inspectContainer(id)).state, 'running', 'only the exec ends');
});

onDocker("docker: wget in kontiki/demo honors its timeout, also when started by the image's shell", async (t) => {
  const runtime = open(t);
  const serve = 'require("net").createServer(() => 0).listen(9, () => import("/kontiki/demo-server.js"))';
  const script = `node -e '${serve}' >&2 & url=http://127.0.0.1
    until wget -q -T 5 -O - $url:8080/healthz; do sleep 0.1; done
    wget -qT 1 -O - $url:9 || /bin/wget -q -O - --timeout=1 $url:9 || echo $?`;
  const { id } = await run(runtime, shell(script), { hostNetwork: false, podIp: '10.9.8.7' });
  t.is((await ended(runtime, id)).exitCode, 0);
  const { stdout, stderr } = await textOf(await runtime.logs(id, logOptions()));
  t.is(stdout, 'ok\n1\n', stderr);
  t.is(stderr.match(/wget: download timed out/g)?.length, 2, stderr);
});

onDocker(
  'docker: runOnceWithDockerLock runs slow work only once, and a holder that died does not block the others',
  async (t) => {
    const name = `kontiki-test-once-${process.pid}`;
    const images = createDockerImages(engine, memoryLog());
    const finish = Promise.withResolvers<void>();
    let looks = 0;
    let works = 0;
    let isDone = false;
    const begin = (): Promise<boolean> =>
      runOnceWithDockerLock(engine, memoryLog(), {
        name,
        image: async () => (await images.pause()).image,
        done() {
          looks += 1;
          return Promise.resolve(isDone || undefined);
        },
        async work() {
          works += 1;
          await finish.promise;
          isDone = true;
        },
      });
    const first = begin();
    await until('the work', () => Promise.resolve(works === 1));
    const { Config } = await engine.calls.getContainer(name).inspect();
    const second = begin();
    const looked = async (): Promise<void> => {
      const before = looks;
      await until('some looks', () => Promise.resolve(looks > before + 2));
    };
    await looked();
    const { now } = Date;
    t.teardown(() => (Date.now = now));
    Date.now = () => now() + 300_000;
    await looked();
    t.is(works, 1, 'five minutes later it still works at it');
    finish.resolve();
    t.deepEqual(await Promise.all([first, second]), [true, true]);
    Date.now = now;

    isDone = false;
    const dead = Object.entries(Config.Labels).map(([key, value]) => [key, value.replace(/(?<= )\d+$/, '1')]);
    await engine.calls.createContainer({ name, Image: Config.Image, Labels: Object.fromEntries(dead) });
    const begunMs = performance.now();
    await begin();
    t.true(performance.now() - begunMs < 30_000);
  },
);

onDocker(
  "docker: an image's user and stop signal are reported, and a Pod's own stop signal takes precedence",
  async (t) => {
    const runtime = open(t);
    const image = 'kontiki-test/signal:1';
    await makeImage(engine, image, { User: '1234:5', StopSignal: 'SIGQUIT' });
    t.is((await runtime.ensureImage(image, 'Never')).user, '1234:5');
    const { id, sandboxId } = await run(runtime, {
      image,
      ...shell('trap "exit 3" QUIT; while :; do sleep 0.05; done'),
    });
    const { stopSignal = '' } = await runtime.inspectContainer(id);
    t.is(stopSignal, 'SIGQUIT');
    const own = await runtime.createContainer(sandboxId, containerSpec({ image, attempt: 1, stopSignal: 'SIGINT' }));
    t.is((await runtime.inspectContainer(own.id)).stopSignal, 'SIGINT');
    // When a Pod sets only a group, it is combined with the image's user.
    const user = { name: '1234', gid: 77 };
    const third = await runtime.createContainer(
      sandboxId,
      containerSpec({ image, attempt: 2, ...shell('id -u; id -g'), user }),
    );
    await runtime.startContainer(third.id);
    await ended(runtime, third.id);
    t.is((await textOf(await runtime.logs(third.id, logOptions()))).stdout, '1234\n77\n');
  },
);

onDocker(
  "docker: a memory limit below the engine's minimum is raised to that minimum, and the change is reported",
  async (t) => {
    const runtime = open(t);
    const { id: sandboxId } = await runtime.runSandbox(sandboxSpec());
    const spec = containerSpec({ ...shell('true'), resources: { memoryBytes: 1024 * 1024 } });
    const { id, notes } = await runtime.createContainer(sandboxId, spec);
    t.regex(notes?.[0] ?? '', /memory limit of 1048576 bytes is below .* 6 MiB/);
    t.is((await engine.calls.getContainer(id).inspect()).HostConfig.Memory, 6 * 1024 * 1024);
  },
);

onDocker("docker: a Pod's sysctls are applied, and an unknown runtime handler is rejected", async (t) => {
  const runtime = open(t);
  const sysctls = { 'net.ipv4.ip_unprivileged_port_start': '80' };
  const spec = { hostNetwork: false, podIp: '10.9.8.7', sysctls };
  const { id } = await run(runtime, shell('cat /proc/sys/net/ipv4/ip_unprivileged_port_start'), spec);
  await ended(runtime, id);
  t.is((await textOf(await runtime.logs(id, logOptions()))).stdout, '80\n');
  await t.throwsAsync(runtime.runSandbox(sandboxSpec({ runtimeHandler: 'runsc-that-nobody-has' })), {
    message: /runsc-that-nobody-has/,
  });
});

onDocker('docker: each container gets a fresh hosts file, whatever the previous container wrote to it', async (t) => {
  const runtime = open(t);
  const spec = { hostNetwork: false, hostname: 'mq-0', fqdn: 'mq-0.mq.default.svc.cluster.local', podIp: '10.9.8.7' };
  const add = shell('echo 1.1.1.1 mine >> /etc/hosts; head -n 1 /etc/hosts; grep -c mine /etc/hosts; hostname -f');
  const { id, sandboxId } = await run(runtime, add, spec);
  await ended(runtime, id);
  const second = await runtime.createContainer(sandboxId, containerSpec({ attempt: 1, ...add }));
  await runtime.startContainer(second.id);
  for (const one of [id, second.id]) {
    await ended(runtime, one);
    const { stdout } = await textOf(await runtime.logs(one, logOptions()));
    t.is(stdout, `# Kubernetes-managed hosts file.\n1\n${spec.fqdn}\n`);
  }
});

onDocker("docker: a container with hostPID sees the host's processes", async (t) => {
  const runtime = open(t);
  const { id } = await run(runtime, shell(`cat /proc/${process.pid}/comm`), { hostPid: true });
  await ended(runtime, id);
  const comm = readFileSync(`/proc/${process.pid}/comm`, 'utf8');
  t.is((await textOf(await runtime.logs(id, logOptions()))).stdout, comm);
});

onDocker('docker: on a non-root node, a helper container changes the group of volumes and removes them', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kontiki-engine-'));
  t.teardown(() => rmSync(directory, { recursive: true, force: true }));
  mkdirSync(join(directory, 'pod/data/below'), { recursive: true, mode: 0o755 });
  writeFileSync(join(directory, 'pod/data/below/file'), 'x', { mode: 0o600 });
  symlinkSync('/etc/passwd', join(directory, 'pod/data/link'));
  const helper = createPrivilegedFileHelper({ engine, images: createDockerImages(engine, memoryLog()), directory });
  await helper.giveToGroup('pod/data', 4321, 'write');
  const at = (path: string): [number, string] => {
    const { gid, mode } = statSync(join(directory, 'pod/data', path));
    return [gid, (mode & 0o7777).toString(8)];
  };
  t.deepEqual(
    [at('.'), at('below'), at('below/file')],
    [
      [4321, '2775'],
      [4321, '2775'],
      [4321, '660'],
    ],
  );
  await helper.remove('pod');
  t.false(existsSync(join(directory, 'pod')));
});

onDocker('docker: an image volume is unpacked once per Pod and removed with the Pod', async (t) => {
  const runtime = open(t);
  const image = 'kontiki-test/signal:1';
  await makeImage(engine, image, {});
  const volume = { podUid: sandboxSpec().podUid, name: 'data', image };
  const { hostPath } = await runtime.volumes.mountImage(volume);
  t.true(existsSync(join(hostPath, 'bin')));
  t.deepEqual(await runtime.volumes.mountImage(volume), { hostPath });
  await runtime.volumes.remove(volume.podUid);
  t.false(existsSync(hostPath));
});

onDocker(
  "docker: a running container's limits are resized without a restart, but not below the memory it uses",
  async (t) => {
    const runtime = open(t);
    const holding = shell('dd if=/dev/zero bs=30M count=1 | (head -c 1; sleep 300)');
    const { id } = await run(runtime, { ...holding, resources: { memoryBytes: 64 << 20, cpuMillis: 500 } });
    const { pid } = await runtime.inspectContainer(id);
    await runtime.resizeContainer(id, { memoryBytes: 96 << 20, cpuMillis: 250, cpuRequestMillis: 250 });
    const { HostConfig, State } = await engine.calls.getContainer(id).inspect();
    t.like(HostConfig, { Memory: 96 << 20, MemorySwap: 96 << 20, CpuQuota: 25_000, CpuShares: 256 });
    t.is(State.Pid, pid ?? 0);
    await until('30 MB in use', async () => ((await runtime.usage([id]))[0]?.memoryBytes ?? 0) > 30e6);
    const less = runtime.resizeContainer(id, { memoryBytes: 16 << 20 });
    await t.throwsAsync(less, { code: 'RUNTIME_REFUSED', message: /while the container uses/ });
  },
);

test('docker: a security profile that the engine cannot enforce is rejected, not silently dropped', (t) => {
  const seccomp = ['name=seccomp,profile=default'];
  const wanted = { seccomp: { type: 'RuntimeDefault' }, appArmor: { type: 'Unconfined' } } as const;
  t.deepEqual(buildContainerSecurityOptions({ ...wanted, noNewPrivileges: true }, seccomp), [
    'no-new-privileges:true',
    'apparmor=unconfined',
  ]);
  const refusal = { code: 'RUNTIME_UNSUPPORTED', message: /does not enforce apparmor profiles/ };
  t.throws(() => buildContainerSecurityOptions({ appArmor: { type: 'RuntimeDefault' } }, seccomp), refusal);
  const appArmor = { type: 'Localhost', profile: 'mine' } as const;
  t.throws(() => buildContainerSecurityOptions({ appArmor }, seccomp), refusal);
  t.deepEqual(buildContainerSecurityOptions({ appArmor }, ['name=apparmor']), ['apparmor=mine']);
  const own = { seccomp: { type: 'Localhost', profile: 'no/such.json' } } as const;
  t.throws(() => buildContainerSecurityOptions(own, seccomp), {
    message: /cannot load seccomp profile .*no\/such\.json/,
  });
  const outside = { seccomp: { type: 'Localhost', profile: '../../../etc/x.json' } } as const;
  t.throws(() => buildContainerSecurityOptions(outside, seccomp), { message: /is not below/ });
});

async function listen(
  t: ExecutionContext,
  server: ReturnType<typeof createServer | typeof createHttp2 | typeof createTcp>,
): Promise<number> {
  server.listen(0, '127.0.0.1');
  await new Promise((resolve) => server.once('listening', resolve));
  t.teardown(() => server.close());
  return (server.address() as AddressInfo).port;
}

test('an HTTP probe follows up to 10 redirects on the same host, as in Kubernetes', async (t) => {
  const places: Record<string, string> = {
    '/ok': '/login',
    '/bad': '/broken',
    '/away': 'http://elsewhere.invalid/x',
    '/loop': '/loop',
  };
  const port = await listen(
    t,
    createServer((request, response) => {
      const location = places[request.url ?? ''];
      response.writeHead(location ? 302 : request.url === '/broken' ? 500 : 200, location ? { location } : {}).end();
    }),
  );
  const ask = (path: string): ReturnType<typeof prober.probe> =>
    prober.probe({ type: 'http', host: '127.0.0.1', port, path, scheme: 'http', headers: [] }, 5000);
  t.like(await ask('/ok'), { status: 200 });
  t.like(await ask('/bad'), { status: 500 });
  t.like(await ask('/away'), { status: 302 }, 'another host is not asked');
  await t.throwsAsync(ask('/loop'), { message: /stopped after 10 redirects/ });
});

test('an HTTP probe accepts a response with bare LF line endings, as a shell script sends', async (t) => {
  const server = createTcp((socket) => {
    socket.on('error', () => undefined);
    socket.once('data', () => socket.end('HTTP/1.0 200 OK\nContent-Type: text/plain\n\nok\n'));
  });
  const port = await listen(t, server);
  const answer = await prober.probe(
    { type: 'http', host: '127.0.0.1', port, path: '/', scheme: 'http', headers: [] },
    5000,
  );
  t.like(answer, { status: 200, body: 'ok\n' });
});

test('a gRPC probe checks the health of the named service', async (t) => {
  const server = createHttp2();
  server.on('stream', (stream: ServerHttp2Stream, headers) => {
    const parts: Buffer[] = [];
    stream.on('data', (part: Buffer) => parts.push(part));
    stream.on('end', () => {
      const service = Buffer.concat(parts).subarray(7).toString();
      const isKnown = headers[':path'] === '/grpc.health.v1.Health/Check' && service !== 'none';
      stream.respond({ ':status': 200, 'content-type': 'application/grpc' }, { waitForTrailers: true });
      stream.on('wantTrailers', () =>
        stream.sendTrailers({ 'grpc-status': isKnown ? '0' : '5', 'grpc-message': 'unknown service' }),
      );
      stream.end(isKnown ? Buffer.from([0, 0, 0, 0, 2, 8, service === 'db' ? 2 : 1]) : undefined);
    });
  });
  const port = await listen(t, server);
  const ask = (service: string): ReturnType<typeof prober.probe> =>
    prober.probe({ type: 'grpc', host: '127.0.0.1', port, service }, 5000);
  t.deepEqual(await ask(''), {});
  t.deepEqual(await ask('web'), {});
  await t.throwsAsync(ask('db'), { message: 'service unhealthy (responded with "NOT_SERVING")' });
  await t.throwsAsync(ask('none'), { message: /health rpc failed: unknown service/ });
});
