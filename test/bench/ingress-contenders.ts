/** The proxies that `npm run bench -- ingress` compares, each with one thread, an access log, and the same routes. */
import { execFileSync, fork, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { currentBundleFolder } from '#src/cli/joined.ts';
import { NODE_COMPILE_CACHE_DIRECTORY, GLIBC_MALLOC_SETTINGS } from '#src/cli/local/processes.ts';
import { LOW_MEMORY_V8_FLAGS } from '#src/drivers/companions.ts';
import type { MessageFromIngressProxy, MessageToIngressProxy } from '#src/network/ingress/messages.ts';
import { diffToRoutingTable, emptyKeyedRoutingTable, type RoutingTableChange } from '#src/network/ingress/parts.ts';
import type { IngressRoute, RoutingTable } from '#src/network/ingress/route.ts';

export const HOST = '127.0.0.1';
export const NAME = 'shop.example';
const NGINX = { http: 27_480, https: 27_482 };
const HAPROXY = { http: 27_481, https: 27_483 };
const START_MS_MAX = 20_000;

export interface Contender {
  name: string;
  http: number;
  https: number;
  /** The process whose CPU time is measured. */
  pid: number;
  child: ChildProcess;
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
  for (const start of [nginx, haproxy]) found.push(...(await start(world)));
  return found;
}

async function kontiki(world: World): Promise<Contender> {
  // Starts the proxy once in advance, because the first process of an installation compiles the program and saves the
  // result for later processes.
  const { child } = await startKontiki(world);
  child.disconnect();
  await once(child, 'exit');
  return await startWithPage(world);
}

async function startWithPage(world: World): Promise<Contender> {
  const { page, paths, certificatePem, keyPem } = world;
  const started = await startKontiki(world);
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
  await change(started, diffToRoutingTable(table, emptyKeyedRoutingTable()));
  return started;
}

/** Sends a route change to the proxy, and resolves once requests use the changed table. */
export async function change({ child }: Contender, what: RoutingTableChange): Promise<void> {
  child.send({ type: 'change', change: what } satisfies MessageToIngressProxy);
  for (;;) {
    const [message] = (await once(child, 'message')) as [MessageFromIngressProxy];
    if (message.type === 'used') return;
  }
}

/** Starts Kontiki's proxy without a routing table. */
export async function startKontiki({ directory }: Pick<World, 'directory'>): Promise<Contender> {
  const main = fileURLToPath(new URL('../../src/main.ts', import.meta.url));
  // Bundles the modules as in an installed package, unless that is already done.
  execFileSync(process.execPath, [fileURLToPath(new URL('../../.build/join.ts', import.meta.url))]);
  const joined = currentBundleFolder();
  const child = fork(main, ['ingress'], {
    execArgv: LOW_MEMORY_V8_FLAGS,
    // The same environment as when a node starts the proxy.
    env: {
      ...process.env,
      ...GLIBC_MALLOC_SETTINGS,
      NODE_COMPILE_CACHE: NODE_COMPILE_CACHE_DIRECTORY,
      ...(joined && { KONTIKI_JOINED: joined }),
    },
  });
  const tell = (message: MessageToIngressProxy): boolean => child.send(message);
  tell({ type: 'listen', host: HOST, logFile: join(directory, 'kontiki.log') });
  for (;;) {
    const [message] = (await once(child, 'message')) as [MessageFromIngressProxy];
    if (message.type === 'listening') return { ...message, name: 'Kontiki', pid: child.pid ?? 0, child };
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

async function nginx(world: World): Promise<Contender[]> {
  if (!isInstalled('nginx', '-v')) return [];
  const { directory, page, paths } = world;
  const file = join(directory, 'nginx.conf');
  mkdirSync(join(directory, 'tmp'), { recursive: true });
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(
    (name) => `${name}_temp_path ${directory}/tmp/${name};`,
  );
  const pem = pemFile(world);
  writeFileSync(
    file,
    `daemon off; master_process off; pid ${directory}/nginx.pid; error_log ${directory}/error.log;
events { worker_connections 1024; }
http {
  ${temporary.join('\n  ')}
  access_log ${directory}/access.log combined buffer=64k flush=1s;
  upstream page { server ${HOST}:${page}; keepalive 64; }
  proxy_http_version 1.1; proxy_set_header Connection ""; proxy_buffering off;
  proxy_set_header Host $host; proxy_set_header X-Real-IP $remote_addr; proxy_set_header X-Forwarded-For $remote_addr;
  server {
    listen ${HOST}:${NGINX.http}; listen ${HOST}:${NGINX.https} ssl; keepalive_requests 1000000;
    ssl_certificate ${pem}; ssl_certificate_key ${pem};
    ${[...paths, ''].map((path) => `location ${path}/ { proxy_pass http://page; }`).join('\n    ')}
  }
}
`,
  );
  return await started('nginx', ['-c', file, '-e', join(directory, 'error.log')], NGINX);
}

async function haproxy(world: World): Promise<Contender[]> {
  if (!isInstalled('haproxy', '-v')) return [];
  const { directory, page, paths } = world;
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
  bind ${HOST}:${HAPROXY.http}
  bind ${HOST}:${HAPROXY.https} ssl crt ${pemFile(world)}
  use_backend %[path,map_beg(${directory}/paths.map)]
backend page
  server page ${HOST}:${page}
`,
  );
  return await started('haproxy', ['-db', '-f', file], HAPROXY);
}

async function started(name: string, args: string[], ports: typeof NGINX): Promise<Contender[]> {
  const child = spawn(name, args, { stdio: ['ignore', 'ignore', 'inherit'] });
  const began = performance.now();
  while (performance.now() - began < START_MS_MAX) {
    const socket = connect(ports.http, HOST);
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
