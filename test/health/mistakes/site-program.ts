/**
 * The program in the image `site:1` of cluster-config/examples/from-compose.yaml. It runs in a container, and fails as a
 * small web application does: it logs the errors of its libraries, and knows nothing of Kontiki.
 */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createWriteStream, globSync, writeFileSync } from 'node:fs';
import { createServer, type IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import { pipeline } from 'node:stream/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';

const { env } = process;
const [psql = 'psql'] = globSync('/usr/lib/postgresql/*/bin/psql');

function required(name: string): string {
  const value = env[name];
  if (value === undefined) throw new Error(`${name} is not set`);
  return value;
}

const database = {
  PGHOST: required('DB_HOST'),
  PGPORT: env['DB_PORT'] ?? '5432',
  PGDATABASE: required('DB_NAME'),
  PGUSER: required('DB_USER'),
  PGPASSWORD: required('DB_PASSWORD'),
  PGSSLMODE: env['DB_SSLMODE'] ?? 'prefer',
  PGCONNECT_TIMEOUT: '10',
  RES_OPTIONS: 'timeout:2 attempts:1',
};

const query = (sql: string): Promise<unknown> =>
  promisify(execFile)(psql, ['-wXtc', sql], { env: database }).catch(({ stderr }: { stderr: string }) => {
    throw new Error(stderr.split('\n', 1)[0]);
  });

async function pingRedis(): Promise<void> {
  const socket = connect(Number(env['REDIS_PORT'] ?? 6379), required('REDIS_HOST'));
  try {
    socket.write('PING\r\n');
    const answer = String(await once(socket, 'data', { signal: AbortSignal.timeout(10_000) }));
    if (!answer.startsWith('+PONG')) throw new Error(`redis: ${answer.trim()}`);
  } finally {
    socket.destroy();
  }
}

async function answer(request: IncomingMessage): Promise<number> {
  // As in Django, this check comes before every page.
  if (env['ALLOWED_HOSTS']?.split(',').includes(request.headers.host?.split(':')[0] ?? '') === false) return 400;
  if (request.url === '/healthz') return 200;
  if (request.url === '/account') return 401;
  if (env['ALLOWED_HOST'] !== undefined && request.headers.host?.split(':')[0] !== env['ALLOWED_HOST']) {
    console.error(`Invalid HTTP_HOST header: '${request.headers.host}'`);
    return 400;
  }
  if (request.url === '/upload') await pipeline(request, createWriteStream(`/app/uploads/${Date.now()}`));
  else if (request.url === '/report') await sleep(5000);
  else if (request.url === '/')
    await Promise.all([query(`select count(*) from ${env['TABLE'] ?? 'orders'}`), pingRedis()]);
  else return 404;
  return 200;
}

const logged = (error: Error): void => console.error(error.message);

const commands: Record<string, () => Promise<unknown>> = {
  async migrate() {
    while ((await query('create table if not exists orders (id serial)').catch(logged)) === undefined)
      await sleep(3000);
  },
  report: () => query('select count(*) from orders'),
  async serve() {
    if (env['PLUGIN'] !== undefined) await import(env['PLUGIN']);
    writeFileSync(`${env['RUN_DIR'] ?? '/tmp'}/site.pid`, String(process.pid));
    const cache = Buffer.alloc(Number(env['CACHE_MIB'] ?? 0) * 2 ** 20, 1);
    await sleep(Number(env['WARM_UP_SECONDS'] ?? 0) * 1000);
    const server = createServer((request, response) => {
      void answer(request)
        .catch((error: Error) => {
          logged(error);
          return 500;
        })
        .then((status) => response.writeHead(status).end(`${status} ${cache.length}\n`));
    });
    await once(server.listen(Number(env['PORT'] ?? 8000), env['BIND'] ?? '0.0.0.0'), 'listening');
  },
};

process.on('SIGTERM', () => process.exit(0));
const [name = 'serve'] = process.argv.slice(2);
await (commands[name]?.() ?? Promise.reject(new Error(`unknown option '${name}'`)));
