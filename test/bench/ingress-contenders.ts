/** The proxies that `npm run bench -- ingress` compares, each with one thread and the same routes. All but HAProxy write an access log. */
import { execFileSync, spawn, type ChildProcess, type StdioOptions } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { currentBundleFolder } from '#src/local/bundles.ts';
import { NODE_COMPILE_CACHE_DIRECTORY, GLIBC_MALLOC_SETTINGS } from '#src/local/processes.ts';
import { createUntrustedSpawner, type SpawnedCompanion } from '#src/drivers/confinement/spawn.ts';
import { INGRESS_PROXY_NEEDS } from '#src/network/ingress/runner.ts';
import { LOW_MEMORY_V8_FLAGS } from '#src/drivers/companions.ts';
import type {
  IngressProxySettings,
  MessageFromIngressProxy,
  MessageToIngressProxy,
} from '#src/network/ingress/messages.ts';
import { diffToRoutingTable, emptyKeyedRoutingTable, type RoutingTableChange } from '#src/network/ingress/parts.ts';
import type { IngressRoute, RoutingTable } from '#src/network/ingress/route.ts';
import { unpackRelease } from '#test/support/earlier-release.ts';
import { freePort } from '#test/support/free-port.ts';
import { NGINX, startNginx } from '#test/support/nginx.ts';

export const HOST = '127.0.0.1';
export const NAME = 'shop.example';
/** The name of the contender that is no proxy (ingress-floor.ts). */
export const FLOOR = 'bare Node';
const QUIET: StdioOptions = ['ignore', 'ignore', 'inherit'];
const START_MS_MAX = 20_000;

export interface Contender {
  name: string;
  http: number;
  https: number;
  /** The process whose CPU time is measured. */
  pid: number;
  child: ChildProcess;
  /** For Kontiki's proxy: the node's end of their channel. Its messages are `message` events of `child`. */
  channel?: Pick<SpawnedCompanion, 'send' | 'disconnect'>;
}

export interface World {
  directory: string;
  /** The port of the backend that all proxies forward to. */
  page: number;
  /** The path prefixes to route. All of them lead to the backend. */
  paths: readonly string[];
  certificatePem: string;
  keyPem: string;
}

export async function startAll(world: World): Promise<Contender[]> {
  const found = [await kontiki(world)];
  for (const start of [nginx, haproxy, traefik, floor]) found.push(...(await start(world)));
  return found;
}

/** The part of this module that starts the proxy, in this release or in another. */
interface Starter {
  startKontiki: typeof startKontiki;
  change: typeof change;
}

/** Starts today's proxy and that of 0.5.0, which is unpacked from the history and started by its own code. */
export async function startBesideLastRelease(world: World): Promise<Contender[]> {
  const folder = join(world.directory, 'release');
  chmodSync(world.directory, 0o755);
  unpackRelease('51ee9c0b', folder);
  const starter = (await import(join(folder, 'test/bench/ingress-contenders.ts'))) as Starter;
  const own = await kontiki(world);
  delete process.env['KONTIKI_JOINED'];
  const directory = join(world.directory, 'of-release');
  return [own, { ...(await kontiki({ ...world, directory }, starter)), name: '0.5.0' }];
}

async function kontiki(world: World, starter: Starter = { startKontiki, change }): Promise<Contender> {
  // Starts the proxy once in advance, because the first process of an installation compiles the program and saves the
  // result for later processes.
  const { child, channel } = await starter.startKontiki(world);
  channel?.disconnect();
  await once(child, 'exit');
  return await startWithPage(world, starter);
}

async function startWithPage(world: World, starter: Starter): Promise<Contender> {
  const { page, paths, certificatePem, keyPem } = world;
  const started = await starter.startKontiki(world);
  const route = (path: string): IngressRoute => ({
    from: { kind: 'Ingress', namespace: 'default', name: 'page' },
    host: NAME,
    path: { type: 'prefix', value: path },
    backends: [{ pool: 'page', weight: 1 }],
    handling: {},
  });
  const table: RoutingTable = {
    certificates: [{ secret: 'default/page', names: [NAME], certificatePem, keyPem }],
    pools: { page: { name: 'page:80', protocol: 'http', endpoints: [{ host: HOST, port: page }] } },
    routes: [...paths, ''].map(route),
  };
  await starter.change(started, diffToRoutingTable(table, emptyKeyedRoutingTable()));
  return started;
}

/** Sends a route change to the proxy, and resolves once requests use the changed table. */
export async function change({ child, channel }: Contender, what: RoutingTableChange): Promise<void> {
  channel?.send({ type: 'change', change: what } satisfies MessageToIngressProxy);
  for (;;) {
    const [message] = (await once(child, 'message')) as [MessageFromIngressProxy];
    if (message.type === 'used') return;
  }
}

/** Starts Kontiki's proxy without a routing table, as a node does: confined if this process is root. */
export async function startKontiki(
  { directory }: Pick<World, 'directory'>,
  settings: IngressProxySettings = {},
): Promise<Contender> {
  const main = fileURLToPath(new URL('../../src/main.ts', import.meta.url));
  // Bundles the modules as in an installed package, unless that is already done.
  execFileSync(process.execPath, [fileURLToPath(new URL('../../.build/join.ts', import.meta.url))]);
  const joined = currentBundleFolder();
  Object.assign(process.env, GLIBC_MALLOC_SETTINGS, joined && { KONTIKI_JOINED: joined });
  const folder = join(directory, 'ingress');
  mkdirSync(folder, { recursive: true });
  const launch = {
    flags: LOW_MEMORY_V8_FLAGS,
    command: 'ingress',
    folder,
    env: { ...process.env, NODE_COMPILE_CACHE: NODE_COMPILE_CACHE_DIRECTORY },
    hasBytes: false,
    // Each message gets a turn of its own, so that `once` misses none.
    onMessage: (message: unknown): void => void setImmediate(() => child.emit('message', message)),
  };
  const { child, ...channel } = createUntrustedSpawner({ directory, main })(launch, INGRESS_PROXY_NEEDS.confinement!);
  child.stderr?.pipe(process.stderr);
  const logFile = join(directory, 'ingress-access.log');
  channel.send({ type: 'listen', host: HOST, logFile, ...settings } satisfies MessageToIngressProxy);
  for (;;) {
    const [message] = (await once(child, 'message')) as [MessageFromIngressProxy];
    if (message.type === 'listening') return { ...message, name: 'Kontiki', pid: child.pid ?? 0, child, channel };
  }
}

function isInstalled(program: string, flag: string): boolean {
  try {
    execFileSync(program, [flag], { stdio: 'ignore' });
    return true;
  } catch {
    console.log(`${program} is not installed: it is left out`);
    return false;
  }
}

function pemFile({ directory, certificatePem, keyPem }: World): string {
  const file = join(directory, 'page.pem');
  writeFileSync(file, `${certificatePem.trimEnd()}\n${keyPem}`);
  return file;
}

type Ports = Pick<Contender, 'http' | 'https'>;

const freePorts = async (): Promise<Ports> => ({ http: await freePort(), https: await freePort() });

async function nginx(world: World): Promise<Contender[]> {
  if (!isInstalled(NGINX ?? 'nginx', '-v')) return [];
  const { directory, page, paths } = world;
  const ports = await freePorts();
  return await started(
    'nginx',
    startNginx({ directory, host: HOST, ports, backendPort: page, pemFile: pemFile(world), paths }),
    ports,
  );
}

async function traefik(world: World): Promise<Contender[]> {
  const { directory, page, paths } = world;
  // Traefik tries its rules one by one, so thousands of paths on one host are no fair test of it.
  if (paths.length > 0 || !isInstalled('traefik', 'version')) return [];
  const ports = await freePorts();
  const file = join(directory, 'traefik.yaml');
  const pem = pemFile(world);
  const router = { rule: `Host(\`${NAME}\`)`, service: 'page' };
  const routers = {
    plain: { ...router, entryPoints: ['http'] },
    secure: { ...router, entryPoints: ['https'], tls: {} },
  };
  const services = { page: { loadBalancer: { servers: [{ url: `http://${HOST}:${page}` }] } } };
  writeFileSync(
    file,
    JSON.stringify({ http: { routers, services }, tls: { certificates: [{ certFile: pem, keyFile: pem }] } }),
  );
  const flags = [
    `--entrypoints.http.address=${HOST}:${ports.http}`,
    `--entrypoints.https.address=${HOST}:${ports.https}`,
    `--providers.file.filename=${file}`,
    `--accesslog.filepath=${directory}/traefik.log`,
    '--accesslog.bufferingsize=500',
    '--global.checknewversion=false',
    '--global.sendanonymoususage=false',
  ];
  const child = spawn('traefik', flags, { stdio: 'ignore', env: { ...process.env, GOMAXPROCS: '1' } });
  const found = await started('Traefik', child, ports);
  // It listens before it has read its routes.
  await sleep(3000);
  return found;
}

async function floor(world: World): Promise<Contender[]> {
  if (world.paths.length > 0) return [];
  const ports = { http: 0, https: await freePort() };
  const program = fileURLToPath(new URL('ingress-floor.ts', import.meta.url));
  const args = [...LOW_MEMORY_V8_FLAGS, program, HOST, String(ports.https), pemFile(world)];
  return await started(FLOOR, spawn(process.execPath, args, { stdio: QUIET }), ports);
}

async function haproxy(world: World): Promise<Contender[]> {
  if (!isInstalled('haproxy', '-v')) return [];
  const { directory, page, paths } = world;
  const ports = await freePorts();
  const file = join(directory, 'haproxy.cfg');
  writeFileSync(join(directory, 'paths.map'), [...paths, ''].map((path) => `${path}/ page\n`).join(''));
  writeFileSync(
    file,
    `global
  nbthread 1
defaults
  mode http
  option forwardfor
  http-reuse always
  timeout client 60s
  timeout server 60s
  timeout connect 5s
frontend web
  bind ${HOST}:${ports.http}
  bind ${HOST}:${ports.https} ssl crt ${pemFile(world)} alpn h2,http/1.1
  use_backend %[path,map_beg(${directory}/paths.map)]
backend page
  server page ${HOST}:${page}
`,
  );
  return await started('HAProxy', spawn('haproxy', ['-db', '-f', file], { stdio: QUIET }), ports);
}

async function started(name: string, child: ChildProcess, ports: Ports): Promise<Contender[]> {
  const began = performance.now();
  while (performance.now() - began < START_MS_MAX) {
    const socket = connect(ports.https, HOST);
    const isThere = await new Promise<boolean>((resolve) => {
      socket.on('connect', () => resolve(true));
      socket.on('error', () => resolve(false));
    });
    socket.destroy();
    if (isThere) return [{ name, ...ports, pid: child.pid ?? 0, child }];
    await sleep(50);
  }
  child.kill('SIGKILL');
  console.log(`${name} did not start: it is left out`);
  return [];
}
