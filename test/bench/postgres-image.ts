/** A small image with this machine's PostgreSQL and busybox, and the Pod that runs it. */
import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { findProgram } from '#src/drivers/system/commands.ts';
import { postgresFolder } from './database.ts';

export const POSTGRES_IMAGE = 'bench/postgres:1';
export const BUSYBOX = findProgram('busybox');
const POSTGRES_ID = 999;

export const whyNoPostgresImage = (): string | undefined =>
  postgresFolder === undefined || BUSYBOX === undefined ? 'PostgreSQL and busybox' : undefined;

/** PostgreSQL is stopped with SIGINT, as in its official image: after SIGTERM it would wait for all clients to leave. */
const START = `
  export PATH=${postgresFolder} PGDATA=/data/pg
  [ -s $PGDATA/PG_VERSION ] || { initdb -A trust -U postgres --locale=C; echo host all all all trust >> $PGDATA/pg_hba.conf; ${BUSYBOX} sync -f $PGDATA; }
  postgres -c listen_addresses='*' -c unix_socket_directories= &
  trap 'kill -INT $!; wait' TERM; wait
`;

/** The spec of a StatefulSet's template with the claim `data`. It ends within the container, so that fields can follow. */
export const POSTGRES_POD_SPEC = `
      securityContext: { runAsUser: ${POSTGRES_ID}, runAsGroup: ${POSTGRES_ID} }
      initContainers:
        - name: own
          image: ${POSTGRES_IMAGE}
          command: [/bin/chown, '${POSTGRES_ID}', /data]
          securityContext: { runAsUser: 0 }
          volumeMounts: [{ name: data, mountPath: /data }]
      containers:
        - name: postgres
          image: ${POSTGRES_IMAGE}
          command: [/bin/sh, -ec, ${JSON.stringify(START)}]
          volumeMounts: [{ name: data, mountPath: /data }]`;

/** Packs this machine's PostgreSQL and busybox into an image archive, and returns its path. */
export function packPostgresImage(folder: string): string {
  const run = (program: string, ...args: string[]): string => execFileSync(program, args, { encoding: 'utf8' });
  const configured = (flag: string): string => run(join(postgresFolder!, 'pg_config'), flag).trim();
  const modules = ['plpgsql.so', 'dict_snowball.so'].map((name) => join(configured('--pkglibdir'), name));
  const programs = ['/bin/sh', '/bin/chown', ...['postgres', 'initdb'].map((name) => join(postgresFolder!, name))];
  const libraries = new Set(run('ldd', ...programs).match(/\/\S+(?= \(0x)/g));
  const zones = ['/usr/share/zoneinfo/UTC', '/usr/share/zoneinfo/Etc/UTC'];
  // With the cache, the loader also finds libraries outside its own folders, such as a second compiler's.
  const files = [
    BUSYBOX!,
    ...programs,
    ...modules,
    ...libraries,
    '/etc/ld.so.cache',
    ...zones,
    configured('--sharedir'),
  ];
  writeFileSync(join(folder, 'passwd'), `postgres:x:${POSTGRES_ID}:${POSTGRES_ID}::/:/bin/sh\n`);
  const archive = join(folder, 'postgres.tar');
  const own = ['-C', folder, '--transform', 's,^passwd$,etc/passwd,', 'passwd'];
  run('tar', '-chf', archive, '--hard-dereference', '-C', '/', ...files.map((path) => path.slice(1)), ...own);
  return archive;
}
