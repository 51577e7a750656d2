/**
 * The ready-made clients in cluster-config/experiments/clients/, as `lab try` needs them: which server images each
 * fits, and which environment variables configure those. Pure.
 */

export interface ReadyClient {
  /** Matches the last part of the name of a server's image. */
  servers: RegExp;
  /** Those images have the client's program too, so no second one is pulled. */
  isInServerImage: boolean;
  /** For a value of the client, the server's variables that set it. The first one that is given counts. */
  valuesFromEnv: Record<string, string[]>;
  /** The variable without which the official image refuses its first start. */
  passwordEnv?: string;
  /** The usual data folder of earlier images, which later ones use only if this variable names it. */
  formerFolder?: { path: string; env: string };
}

export const READY_CLIENTS = {
  postgres: {
    servers: /^(postgres|postgresql|postgis|pgvector|timescaledb)$/,
    isInServerImage: true,
    valuesFromEnv: { LOGIN: ['POSTGRES_USER'], PASSWORD: ['POSTGRES_PASSWORD'] },
    passwordEnv: 'POSTGRES_PASSWORD',
    formerFolder: { path: '/var/lib/postgresql/data', env: 'PGDATA' },
  },
  mysql: {
    servers: /^(mysql|mariadb|percona|percona-server)$/,
    isInServerImage: true,
    valuesFromEnv: { PASSWORD: ['MARIADB_ROOT_PASSWORD', 'MYSQL_ROOT_PASSWORD'] },
    passwordEnv: 'MYSQL_ROOT_PASSWORD',
  },
  redis: { servers: /^redis$/, isInServerImage: true, valuesFromEnv: { PASSWORD: ['REDIS_PASSWORD'] } },
  s3: {
    servers: /^minio$/,
    isInServerImage: false,
    valuesFromEnv: { LOGIN: ['MINIO_ROOT_USER'], PASSWORD: ['MINIO_ROOT_PASSWORD'] },
  },
  http: { servers: /^(nginx|httpd)$/, isInServerImage: false, valuesFromEnv: {} },
} satisfies Record<string, ReadyClient>;

export type ReadyClientName = keyof typeof READY_CLIENTS;
export const READY_CLIENT_NAMES = Object.keys(READY_CLIENTS) as ReadyClientName[];

/** `registry:5000/team/redis:7@sha256:…` gives `redis`. */
export const programNameOf = (image: string): string => image.replace(/^.*\//, '').replace(/[:@].*/, '');

export const readyClientOf = (image: string): ReadyClientName | undefined =>
  READY_CLIENT_NAMES.find((name) => READY_CLIENTS[name].servers.test(programNameOf(image)));
