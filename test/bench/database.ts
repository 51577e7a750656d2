/**
 * Runs PostgreSQL under pgbench on a replicated volume with three nodes, and repeatedly kills its node with everything
 * on it. Measures the seconds until the database responds on another node, and checks that every acknowledged
 * transaction is present. Needs root, FUSE, loop devices and PostgreSQL.
 */
import { execFile, spawn } from 'node:child_process';
import { chmodSync, existsSync, globSync, mkdirSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { findProgram } from '#src/drivers/system/commands.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { background, createLab, eventually, type Lab } from '#test/support/lab.ts';
import { loseMachine } from '#test/support/lost-machine.ts';
import { median, percentile } from './load.ts';
import { orderOfTurn } from './turns.ts';

const NODES = ['n1', 'n2', 'n3'];
const SCALE = 5;
const CLIENTS = 4;
const LOAD_MS = 5000;
/** The folder of PostgreSQL's server programs. Distributions keep them out of PATH, in one folder per version. */
export const postgresFolder = [...globSync('/usr/lib/postgresql/*/bin'), '/usr/bin', '/usr/local/bin'].find((folder) =>
  existsSync(join(folder, 'initdb')),
);
/**
 * The Pod's start script. It bind-mounts the volume at /mnt, because PostgreSQL refuses to run as root and the user
 * postgres may not enter the node's data directory.
 */
const START = `
  PATH=${postgresFolder}:$PATH
  mount --bind "$KONTIKI_VOLUME_DATA" /mnt; data=/mnt/data; mkdir -p $data; chown postgres $data; chmod 700 $data; rm -f $data/postmaster.pid
  as="setpriv --reuid=postgres --regid=postgres --clear-groups"; cd /
  [ -s $data/PG_VERSION ] || { $as initdb -k -D $data -A trust -U postgres; echo host all all all trust >> $data/pg_hba.conf; sync $data/pg_hba.conf; }
  exec $as postgres -D $data -c listen_addresses='*' -c unix_socket_directories=
`;
const SET = `
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db }
spec:
  serviceName: db
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
      containers:
        - name: postgres
          image: host
          command: [unshare, --mount, sh, -ec, ${JSON.stringify(START)}]
          volumeMounts: [{ name: data, mountPath: /data }]
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], storageClassName: replicated, resources: { requests: { storage: 1Gi } } }
`;
/**
 * A consistency query. Each pgbench transaction changes the three balance tables by the same amount and records it in
 * pgbench_history.
 */
const LOOK = `select count(*), sum(delta) = (select sum(abalance) from pgbench_accounts)
  and sum(delta) = (select sum(tbalance) from pgbench_tellers) and sum(delta) = (select sum(bbalance) from pgbench_branches)
  from pgbench_history`;

export const hasPostgres = (): boolean => postgresFolder !== undefined && findProgram('pgbench') !== undefined;

/** Arguments for running a program as the user postgres, which cannot enter other users' folders. */
const AS_POSTGRES = ['--reuid=postgres', '--regid=postgres', '--clear-groups'];

const asPostgres = async (program: string, ...args: string[]): Promise<string> =>
  (await promisify(execFile)('setpriv', [...AS_POSTGRES, join(postgresFolder!, program), ...args], { cwd: '/' }))
    .stdout;

export interface Database {
  /** Runs pgbench and returns the transactions per second. */
  rate(load: { clients: number; seconds: number }): Promise<number>;
  stop(): Promise<void>;
}

/**
 * Starts PostgreSQL in the subfolder `database` of `place`. If it is missing, it is first created with pgbench's
 * tables.
 */
export async function startDatabase(place: string, port: number, scale = SCALE): Promise<Database> {
  const folder = join(place, 'database');
  const isNew = !existsSync(folder);
  for (let above = place; above !== '/' && above !== '/tmp'; above = dirname(above)) chmodSync(above, 0o755);
  if (isNew) {
    mkdirSync(folder);
    await promisify(execFile)('chown', ['postgres', folder]);
    await asPostgres('initdb', '-D', join(folder, 'data'), '-A', 'trust', '-U', 'postgres', '-k');
  }
  const server = [`-cport=${port}`, '-clisten_addresses=', '-cunix_socket_directories=/tmp'];
  const words = [...AS_POSTGRES, join(postgresFolder!, 'postgres'), '-D', join(folder, 'data'), ...server];
  const child = spawn('setpriv', words, { cwd: '/', stdio: 'ignore' });
  const ended = new Promise((resolve) => child.once('exit', resolve));
  const stop = async (): Promise<void> => {
    child.kill('SIGINT');
    await ended;
  };
  const socket = ['-h', '/tmp', '-p', `${port}`, '-U', 'postgres'];
  try {
    await eventually('the database answers', 30_000, async () => (await asPostgres('pg_isready', ...socket)) !== '');
    if (isNew) await asPostgres('pgbench', ...socket, '--initialize', '--quiet', '--scale', `${scale}`, 'postgres');
  } catch (error) {
    await stop();
    throw error;
  }
  return {
    stop,
    async rate({ clients, seconds }) {
      const output = await asPostgres('pgbench', ...socket, '-c', `${clients}`, '-T', `${seconds}`, 'postgres');
      return Number(/^tps = ([\d.]+)/m.exec(output)![1]);
    },
  };
}

/**
 * Runs pgbench alternately against one PostgreSQL per folder. Returns the transactions per second by number of clients,
 * folder and round. A first round warms the processes up, and does not count.
 */
export async function pgbenchRates(
  places: readonly string[],
  { clients, rounds, seconds }: { clients: readonly number[]; rounds: number; seconds: number },
): Promise<number[][][]> {
  const databases: Database[] = [];
  const rates = clients.map(() => places.map((): number[] => []));
  try {
    for (const [index, place] of places.entries()) databases.push(await startDatabase(place, 5440 + index));
    for (let round = 0; round <= rounds; round += 1)
      for (const [of, count] of clients.entries())
        for (const [index, database] of orderOfTurn([...databases.entries()], round))
          rates[of]![index]!.push(await database.rate({ clients: count, seconds }));
  } finally {
    await Promise.all(databases.map((database) => database.stop()));
    for (const place of places) rmSync(join(place, 'database'), { recursive: true, force: true });
  }
  return rates.map((seen) => seen.map((ofRounds) => ofRounds.slice(1)));
}

/** Runs PostgreSQL on a replicated volume, fills pgbench's tables, and returns the database's URL. */
export async function deployDatabase(
  lab: Lab,
  { scale, gibibytes }: { scale: number; gibibytes: number },
): Promise<string> {
  await lab.apply(SET.replace('storage: 1Gi', `storage: ${gibibytes}Gi`));
  const { address } = await whereIs(lab, NODES);
  await answer(lab, address, 'select 1');
  // Without the short timeouts of `urlOf`: a bulk load waits for the disk for seconds at a time.
  const url = `postgresql://postgres@${address}/postgres`;
  const { code, stderr } = await lab.exec('pgbench', url, '--initialize', '--quiet', '--scale', `${scale}`);
  if (code !== 0) throw new Error(stderr);
  return url;
}

export async function databaseBench({ losses }: { losses: number }): Promise<void> {
  const missing = missingHere();
  if (missing !== undefined) throw new Error(missing);
  if (postgresFolder === undefined || findProgram('pgbench') === undefined)
    throw new Error('the programs of PostgreSQL are not installed here: postgres, initdb, pgbench, psql');
  const lab = await createLab({ runtime: 'process', telemetry: true });
  try {
    const up = await lab.up();
    if (up.code !== 0) throw new Error(up.stderr);
    await deployDatabase(lab, { scale: SCALE, gibibytes: 1 });
    const seconds: number[] = [];
    const rates: number[] = [];
    const parts: Loss['parts'][] = [];
    for (let loss = 1; loss <= losses; loss += 1) {
      const found = await lose(lab, loss);
      seconds.push(found.seconds);
      rates.push(found.rate);
      parts.push(found.parts);
      console.log(
        `loss ${loss}: ${found.seconds.toFixed(1)} s; ${found.told} transactions were acknowledged, ${found.there} are there`,
      );
    }
    const [least, most] = [Math.min(...seconds), Math.max(...seconds)].map((one) => one.toFixed(1));
    console.log(
      `${seconds.length} losses: the database answers after ${median(seconds).toFixed(1)} s (median), ${percentile(seconds, 0.9).toFixed(1)} s ` +
        `(90 %), ${least} to ${most} s; ${median(rates).toFixed(0)} transactions a second before`,
    );
    const [silent, moved, recovered] = [0, 1, 2].map((part) => median(parts.map((one) => one[part]!)).toFixed(0));
    console.log(
      `of these, in median: ${silent} s until the node is given up, ${moved} s until PostgreSQL starts, ${recovered} s until it answers`,
    );
  } finally {
    await lab.close();
  }
}

/** TCP keepalive settings. A dead machine closes no connection, so a waiting client has to probe it. */
const ALIVE = 'keepalives_idle=1&keepalives_interval=1&keepalives_count=3';
const urlOf = (address: string): string[] => [
  `postgresql://postgres@${address}/postgres?connect_timeout=2&tcp_user_timeout=3000&${ALIVE}`,
];

interface Place {
  node: string;
  address: string;
  /** When the Pod was created and when its container started, with a resolution of one second. */
  madeMs: number;
  startedMs: number;
}

async function whereIs(lab: Lab, nodes: string[], at = nodes[0]!): Promise<Place> {
  const times = '{.metadata.creationTimestamp} {.status.containerStatuses[0].state.running.startedAt}';
  const path = `jsonpath={.status.phase} {.spec.nodeName} {.status.podIP} ${times}`;
  return await eventually('the database runs', 120_000, async () => {
    const { stdout } = await lab.kubectlAt(at, 'get', 'pod', 'db-0', '-o', path);
    const [phase, node = '', address = '', made = '', started = ''] = stdout.split(' ');
    const isThere = phase === 'Running' && nodes.includes(node) && address !== '' && started !== '';
    return isThere && { node, address, madeMs: Date.parse(made), startedMs: Date.parse(started) };
  });
}

async function answer(lab: Lab, address: string, query: string): Promise<string> {
  return await eventually('the database answers', 120_000, async () => {
    const { code, stdout } = await lab.exec('psql', '-At', ...urlOf(address), '-c', query);
    return code === 0 && stdout.trim();
  });
}

/** Returns the number of acknowledged transactions. pgbench logs one line for each. */
function told({ data }: Lab): number {
  const logs = readdirSync(data).filter((name) => name.startsWith('pgbench.'));
  return logs.reduce((sum, name) => sum + readFileSync(join(data, name), 'utf8').split('\n').length - 1, 0);
}

interface Loss {
  seconds: number;
  /**
   * The durations of the outage's phases: until the cluster declared the node lost, then until PostgreSQL was started,
   * then until it responded.
   */
  parts: [number, number, number];
  rate: number;
  told: number;
  there: number;
}

async function lose(lab: Lab, loss: number): Promise<Loss> {
  await eventually('both copies are whole', 120_000, async () =>
    (await lab.kontiki('volume')).stdout.includes('any node may be lost'),
  );
  const { node, address } = await whereIs(lab, NODES);
  const before = told(lab);
  const log = ['--log', '--log-prefix', join(lab.data, `pgbench.${loss}`)];
  const load = background(
    lab,
    'pgbench',
    '--no-vacuum',
    '--client',
    `${CLIENTS}`,
    '--time',
    '600',
    ...log,
    ...urlOf(address),
  );
  // pgbench may start late on a busy machine.
  await eventually('transactions are acknowledged', 60_000, async () => await Promise.resolve(told(lab) > before));
  const loadedMs = performance.now();
  const loaded = told(lab);
  await sleep(LOAD_MS);
  const beganMs = performance.now();
  const rate = ((told(lab) - loaded) * 1000) / (beganMs - loadedMs);
  const lostMs = Date.now();
  loseMachine(lab, node);
  const left = NODES.filter((name) => name !== node);
  const next = await whereIs(lab, left);
  const [there = '', isRight] = (await answer(lab, next.address, LOOK)).split('|');
  const seconds = (performance.now() - beganMs) / 1000;
  const [made, started] = [next.madeMs - lostMs, next.startedMs - lostMs].map((ms) => Math.max(0, ms / 1000));
  const parts: Loss['parts'] = [made!, started! - made!, seconds - started!];
  // pgbench detects the dead server by itself, and then writes the rest of its log.
  const ended = await Promise.race([load.end('SIGCONT'), sleep(30_000)]);
  if (ended === undefined) throw new Error(`pgbench does not end: ${load.output()}`);
  const all = told(lab);
  if (Number(there) < all || isRight !== 't')
    throw new Error(`${all} transactions were acknowledged, and ${there} are there; the sums agree: ${isRight}`);
  await lab.kontiki('start', node);
  return { seconds, parts, rate, told: all, there: Number(there) };
}
