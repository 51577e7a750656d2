/**
 * `npm run bench -- summary [--quick] [--only etcd,node,day] [--keep]` measures each row alternately with the program
 * it is compared to (its peer), and reports regressions since the last release. "Times as good" is the ratio to the
 * peer, oriented so that higher is better; other machines give other figures but a similar ratio. A row has regressed
 * if each of its rounds has a worse ratio than every round of the last release. `--keep` writes the rounds to
 * summary.json for the next release. `--quick` only checks that everything runs.
 *
 * The whole run ends within ten minutes. Everything is set up first, so that nodes become idle while a day of samples
 * is written, and the rows about idle programs run concurrently. A row that fails or runs out of time reports that, and
 * the other rows still run.
 */
import { execFile, spawn, type ChildProcess } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { availableParallelism, cpus, tmpdir, totalmem } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { errorMessageOf } from '#src/base/fault.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { findProgramCommit } from '#src/host/commit.ts';
import { hasPrometheus, startPrometheus, type Prometheus } from '#test/telemetry/promql-server.ts';
import { configMap, CONFIG_MAPS } from './api-cluster.ts';
import { fill, measure, ourTrial, restartOfOne, startBoth, theirTrial, type Both, type Side } from './consensus.ts';
import { credentialsOf } from './credentials.ts';
import { etcdPath } from './etcd.ts';
import { Http2Connection } from './http2.ts';
import { startKontiki, type KontikiCluster } from './kontiki.ts';
import { cpuSeconds, cpuSecondsWithChildren, exactCpuSeconds, median, row, titles } from './load.ts';
import { familyOf, processesOf } from './processes.ts';
import { ofPrometheus } from './telemetry-prometheus.ts';
import { QUERIES, type StoreCost } from './telemetry-store.ts';

const PORT = 25_443;
const PODS = 30;
const KEPT = new URL('summary.json', import.meta.url);
const project = fileURLToPath(new URL('../../', import.meta.url));
const run = promisify(execFile);

/** The result of one measurement round, for Kontiki and for the program that it is compared with. */
type Round = [ours: number, theirs: number];

/** The goal of a benchmark row: either a ratio to the compared program, or an absolute figure in the row's unit. */
type Goal = { times: number } | { figure: number };

interface Line {
  name: string;
  unit: string;
  peer: string;
  /** True for rates, where higher is better. For all other rows lower is better. */
  isRate?: boolean;
  goal?: Goal;
}

const INSTALLED = {
  'etcd (Debian: etcd-server)': () => etcdPath !== undefined,
  'Prometheus (Debian: prometheus)': hasPrometheus,
  kubectl: () => findProgram('kubectl') !== undefined,
};
type Program = keyof typeof INSTALLED;

/** One measurement, and the table lines that it produces. */
interface Play<World> {
  lines: Line[];
  /** A program that this measurement needs in addition to the program that its group of rows needs. */
  needs?: Program;
  /** The number of rounds. Defaults to 5. */
  rounds?: number;
  /** Set if the measurement only observes idle programs, so that other such measurements can run concurrently. */
  isIdle?: true;
  round: (world: World, sizes: Sizes) => Promise<Round[]>;
}

interface Sizes {
  rounds: number;
  roundMs: number;
  /** The length of an idle measurement. It equals the scrape interval and is a multiple of all other intervals. */
  idleMs: number;
  /** The time until a newly started node is idle. */
  settleMs: number;
  keys: number;
  series: number;
  hours: number;
}

const FULL: Sizes = {
  rounds: 5,
  roundMs: 1000,
  idleMs: 30_000,
  settleMs: 60_000,
  keys: 100_000,
  series: 10_000,
  hours: 24,
};
const QUICK: Sizes = {
  rounds: 2,
  roundMs: 300,
  idleMs: 2000,
  settleMs: 5000,
  keys: 2000,
  series: 500,
  hours: 2,
};

/** A group of rows that share one setup. */
interface Stage<World> {
  needs: Program;
  open(directory: string, sizes: Sizes): Promise<World & { close(): Promise<void> }>;
  plays: Play<World>[];
}

// --- beside etcd: three nodes and three members

type EtcdWorld = Both & { api: Side };

const VALUE = new Uint8Array(256).fill(120);
let made = 0;

/** Wraps the leader's API as a key-value store. All clients share one connection, as etcd's do. */
function apiOf({ kontiki }: Both): Side {
  const tls = credentialsOf(kontiki.layout.kubeconfig);
  return {
    name: 'API',
    pids: kontiki.pids,
    async connect() {
      const leader = await kontiki.leader();
      const port = kontiki.shape.nodes.find(({ name }) => name === leader)?.apiPort ?? 0;
      const connection = new Http2Connection(port, tls);
      // Only the first connection creates the ConfigMap, so the error that it exists is ignored.
      await connection.send('POST', CONFIG_MAPS, configMap('base')).catch(() => undefined);
      return {
        put: () => connection.send('POST', CONFIG_MAPS, configMap(`made-${(made += 1)}`)),
        get: () => connection.send('GET', `${CONFIG_MAPS}/base`),
        close: () => connection.close(),
      };
    },
  };
}

/**
 * Measures Kontiki and etcd alternately: operations per second, and the CPU ms of all three processes per operation.
 */
async function besideEtcd(
  ours: Side,
  theirs: Side,
  verb: 'put' | 'get',
  clients: number,
  ms: number,
): Promise<Round[]> {
  const cells = [];
  for (const side of [ours, theirs]) {
    const cell = await measure(side, clients, ms, (client) =>
      verb === 'put' ? client.put('base', VALUE) : client.get('base'),
    );
    if (cell.failed > 0 || cell.done === 0) throw new Error(`${side.name}: ${cell.failed} requests failed`);
    cells.push(cell);
  }
  const [a, b] = cells;
  return [
    [a?.perSecond ?? NaN, b?.perSecond ?? NaN],
    [a?.cpuMsPerOp ?? NaN, b?.cpuMsPerOp ?? NaN],
  ];
}

const apiPlay = (name: string, verb: 'put' | 'get', clients: number, goal?: Goal): Play<EtcdWorld> => ({
  lines: [
    { name, unit: '/s', peer: `etcd's own ${verb === 'put' ? 'put' : 'range'}`, isRate: true, ...(goal && { goal }) },
  ],
  round: async ({ api, sides }, { roundMs }) => (await besideEtcd(api, sides[1], verb, clients, roundMs)).slice(0, 1),
});

const BESIDE_ETCD: Stage<EtcdWorld> = {
  needs: 'etcd (Debian: etcd-server)',
  async open(directory) {
    const both = await startBoth(directory, { etcdTls: false });
    return { ...both, api: apiOf(both) };
  },
  plays: [
    {
      lines: [
        { name: 'one client that writes', unit: '/s', peer: 'etcd', isRate: true, goal: { times: 1.2 } },
        { name: '… processor time of three nodes', unit: 'ms a write', peer: 'etcd' },
      ],
      round: ({ sides }, { roundMs }) => besideEtcd(sides[0], sides[1], 'put', 1, roundMs),
    },
    apiPlay('create through the API, one client', 'put', 1, { figure: 810 }),
    apiPlay('GET through the API, one client', 'get', 1, { figure: 2550 }),
    apiPlay(`GET through the API, 100 clients, ${availableParallelism()} cores`, 'get', 100),
    {
      lines: [{ name: 'idle server with telemetry', unit: '% of a core', peer: 'etcd', goal: { figure: 1 } }],
      isIdle: true,
      rounds: 3,
      async round({ sides }, { idleMs }) {
        const groups = sides.map((side) => familyOf(side.pids()));
        const spent = (): number[] => groups.map((pids) => pids.reduce((sum, pid) => sum + exactCpuSeconds(pid), 0));
        const before = spent();
        await sleep(idleMs);
        const [ours = NaN, theirs = NaN] = spent().map((now, at) => ((now - (before[at] ?? 0)) * 1e5) / idleMs / 3);
        return [[ours, theirs]];
      },
    },
    {
      lines: [{ name: 'leader asked to end → next write', unit: 'ms', peer: 'etcd', goal: { times: 1 } }],
      round: async ({ kontiki, etcd }) => [[await ourTrial(kontiki, 'SIGTERM'), await theirTrial(etcd, 'SIGTERM')]],
    },
    {
      lines: [{ name: 'a killed member → its first local read', unit: 'ms', peer: 'etcd', goal: { figure: 1000 } }],
      rounds: 3,
      async round({ kontiki, etcd, sides }, { keys }) {
        const last = `fill/${keys - 1}`;
        for (const side of sides) {
          const client = await side.connect();
          // The first round creates the keys.
          await client.get(last).catch(() => fill(client, keys));
          client.close();
        }
        return [await restartOfOne(kontiki, etcd, last)];
      },
    },
  ],
};

// --- a node with Pods: what its telemetry costs beside the programs that do the same, and its command line beside kubectl

interface NodeWorld {
  kontiki: KontikiCluster;
  /** Prometheus and its collectors, or undefined if Prometheus is not installed. */
  others: Others | undefined;
  pod: string;
  env: NodeJS.ProcessEnv;
}

/** Prometheus, with the programs that collect for it. */
interface Others {
  prometheus: Prometheus;
  pids: number[];
  /** Updates the extra metrics page that Prometheus scrapes in addition to the collectors' pages. */
  refresh: () => Promise<void>;
  close(): Promise<void>;
}

/** The scrape interval, the same as the node's own. */
const SCRAPE_MS = 30_000;

interface Collector {
  name: string;
  program: string;
  /** Returns the collector's arguments. `logs` is the folder where the node keeps its containers' output. */
  args: (node: { kubeconfig: string; logs: string; directory: string }) => string[];
  /** The port of the metrics page that Prometheus scrapes. */
  port?: number;
  /** The series that the collector's metrics page is expected to contain. */
  series?: string;
}

const KNOWN: Collector[] = [
  {
    name: 'node-exporter',
    program: 'prometheus-node-exporter',
    port: PORT + 90,
    series: 'node_',
    args: () => [`--web.listen-address=127.0.0.1:${PORT + 90}`],
  },
  {
    // Install this collector with `go install k8s.io/kube-state-metrics/v2@latest`.
    name: 'kube-state-metrics',
    program: 'kube-state-metrics',
    port: PORT + 91,
    series: 'kube_',
    args: ({ kubeconfig }) => [
      ...[`--kubeconfig=${kubeconfig}`, '--host=127.0.0.1', `--port=${PORT + 91}`],
      ...['--telemetry-host=127.0.0.1', `--telemetry-port=${PORT + 92}`],
    ],
  },
  {
    // rsyslog is the only log collector in Debian that follows files.
    name: 'rsyslog',
    program: 'rsyslogd',
    args({ logs, directory }) {
      const config = join(directory, 'rsyslog.conf');
      writeFileSync(
        config,
        `global(workDirectory="${directory}")
module(load="imfile")
input(type="imfile" File="${logs}/containers/*.log" Tag="pod")
action(type="omfile" file="${join(directory, 'collected.log')}")
`,
      );
      return ['-n', '-i', join(directory, 'rsyslog.pid'), '-f', config];
    },
  },
];
/** Searches PATH, because `go install` puts programs outside the standard folders. */
const isOnPath = (program: string): boolean =>
  (process.env['PATH'] ?? '').split(':').some((folder) => existsSync(join(folder, program)));
const COLLECTORS = KNOWN.filter(({ program }) => isOnPath(program));

/**
 * Starts the collectors and a Prometheus that scrapes them. The metrics of cAdvisor, and of each collector that is not
 * installed, come from a page with the node's own latest samples, so producing them costs these programs nothing.
 */
async function startOthers(
  node: { kubeconfig: string; logs: string; directory: string },
  get: (path: string) => Promise<string>,
): Promise<Others> {
  const made = COLLECTORS.flatMap(({ series = [] }) => series);
  const match = `{__name__=~".+"${made.map((prefix) => `,__name__!~"${prefix}.*"`).join('')}}`;
  const page = `/prometheus/federate?${new URLSearchParams({ 'match[]': match }).toString()}`;
  let text = '';
  const server = createServer((_request, response) => {
    response.setHeader('content-type', 'text/plain; version=0.0.4');
    response.end(text);
  });
  // Strips the timestamps, which would be too old for the next scrape.
  const refresh = async (): Promise<void> => void (text = (await get(page)).replaceAll(/^([^#].*) \d+$/gm, '$1'));
  const children: ChildProcess[] = [];
  let prometheus: Prometheus | undefined;
  const close = async (): Promise<void> => {
    for (const child of children) child.kill('SIGKILL');
    server.close();
    await prometheus?.close();
  };
  try {
    for (const { program, args } of COLLECTORS) {
      const child = spawn(program, args(node), { stdio: 'ignore' });
      child.on('error', () => undefined); // A failed start leaves the child without a pid, which is reported below.
      children.push(child);
    }
    await refresh();
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    prometheus = await startPrometheus('# EOF\n', ['--web.enable-lifecycle']);
    const ports = [(server.address() as AddressInfo).port, ...COLLECTORS.flatMap(({ port = [] }) => port)];
    const jobs = ports.map((port) => ({
      job_name: String(port),
      honor_labels: true,
      static_configs: [{ targets: [`127.0.0.1:${port}`] }],
    }));
    const config = { global: { scrape_interval: `${SCRAPE_MS / 1000}s` }, scrape_configs: jobs };
    writeFileSync(join(prometheus.directory, 'config.yaml'), JSON.stringify(config));
    await prometheus.post('/-/reload', Buffer.alloc(0));
    const pids = [prometheus.process, ...children].map(({ pid = 0 }) => pid);
    return { prometheus, pids, refresh, close };
  } catch (error) {
    await close();
    throw error;
  }
}

/**
 * Fails unless Prometheus has scraped the expected series, because without them the programs would cost almost nothing.
 */
async function refuseWithoutSeries({ prometheus }: Others): Promise<void> {
  const { data } = await prometheus.query('query', { query: 'scrape_samples_scraped > 100' });
  const found = (data?.result as unknown[] | undefined)?.length ?? 0;
  const wanted = 1 + COLLECTORS.filter(({ port }) => port !== undefined).length;
  if (found !== wanted) throw new Error(`Prometheus got the series of ${found} pages, not of ${wanted}`);
}

/** Runs a program to completion and returns its CPU time in ms. */
async function costOf(program: string, args: string[], env: NodeJS.ProcessEnv): Promise<number> {
  const ended = (): number => cpuSecondsWithChildren(process.pid) - cpuSeconds(process.pid);
  const before = ended();
  // Averages three runs, because the kernel counts CPU time in steps of 10 ms.
  for (let at = 0; at < 3; at += 1) await run(program, args, { cwd: project, env, maxBuffer: 1 << 26 });
  return ((ended() - before) * 1000) / 3;
}

/** Compares a `kontiki` command with a kubectl command. `POD` in either is replaced with a Pod's name. */
const commandPlay = (ours: string, theirs: string): Play<NodeWorld> => ({
  lines: [{ name: `kontiki ${ours}`, unit: 'ms of CPU', peer: `kubectl ${theirs}`, goal: { figure: 150 } }],
  async round({ kontiki, pod, env }) {
    const [own = [], other = []] = [ours, theirs].map((text) => text.replace('POD', pod).split(' '));
    // Uses the same entry point as `kontiki` and `npm run kontiki`. Running src/main.ts directly would add 45 ms for
    // type stripping.
    const ownArgs = ['src/kontiki.js', ...own, '--data', kontiki.layout.directory];
    return [[await costOf(process.execPath, ownArgs, env), await costOf('kubectl', other, env)]];
  },
});

const WITH_PODS: Stage<NodeWorld> = {
  needs: 'kubectl',
  async open(directory) {
    const kontiki = await startKontiki(join(directory, 'node'), PORT, undefined, 1);
    const { kubeconfig } = kontiki.layout;
    const env = { ...process.env, KUBECONFIG: kubeconfig };
    const kubectl = async (...args: string[]): Promise<string> =>
      (await run('kubectl', args, { env, maxBuffer: 1 << 28 })).stdout;
    let others: Others | undefined;
    const close = async (): Promise<void> => {
      await others?.close();
      await kontiki.close();
    };
    try {
      await kubectl('create', 'deployment', 'web', '--image=kontiki/demo', `--replicas=${PODS}`);
      await kubectl('rollout', 'status', 'deployment/web', '--timeout=120s');
      const pod = (await kubectl('get', 'pods', '-o', 'jsonpath={.items[0].metadata.name}')).trim();
      const logs = join(kontiki.layout.data(kontiki.shape.nodes[0]?.name ?? ''), 'logs');
      if (hasPrometheus())
        others = await startOthers({ kubeconfig, logs, directory }, (path) => kubectl('get', '--raw', path));
      return { kontiki, others, pod, env, close };
    } catch (error) {
      await close();
      throw error;
    }
  },
  plays: [
    commandPlay('status', 'get nodes'),
    commandPlay('why pod/POD', 'describe pod POD'),
    commandPlay('logs POD', 'logs POD'),
    {
      lines: [
        {
          name: `telemetry of a node with ${PODS} Pods`,
          unit: '% of a core',
          peer: ['Prometheus', ...COLLECTORS.map(({ name }) => name)].join(' + '),
          goal: { times: 1 },
        },
      ],
      needs: 'Prometheus (Debian: prometheus)',
      isIdle: true,
      rounds: 3,
      async round({ kontiki, others }, { idleMs }) {
        await others?.refresh();
        const isTelemetry = (pid: number): boolean =>
          readFileSync(`/proc/${pid}/cmdline`, 'utf8').split('\0').includes('telemetry');
        const own = familyOf(kontiki.pids()).find(isTelemetry);
        if (own === undefined || others === undefined) throw new Error('there is no process for telemetry');
        const spent = (): Round => [
          exactCpuSeconds(own),
          others.pids.reduce((sum, pid) => sum + exactCpuSeconds(pid), 0),
        ];
        const before = spent();
        await sleep(idleMs);
        const after = spent();
        if (idleMs >= SCRAPE_MS) await refuseWithoutSeries(others);
        const percent = (at: 0 | 1): number => ((after[at] - before[at]) * 1e5) / idleMs;
        return [[percent(0), percent(1)]];
      },
    },
  ],
};

// --- a day of samples: the first query

interface DayWorld {
  file: string;
  theirs: StoreCost;
}

const QUERY = 3;
const STORE = fileURLToPath(new URL('telemetry-store.ts', import.meta.url));

async function askStore(file: string, series: number, hours: number): Promise<StoreCost> {
  const args = [file, series, hours, QUERY].map(String);
  return JSON.parse((await run(process.execPath, ['--max-semi-space-size=1', STORE, ...args])).stdout) as StoreCost;
}

const A_DAY: Stage<DayWorld> = {
  needs: 'Prometheus (Debian: prometheus)',
  async open(directory, { series, hours }) {
    const file = join(directory, 'metrics.db');
    const own = askStore(file, series, hours);
    const other = ofPrometheus(series, hours, [QUERIES[QUERY]]);
    // Waits for both even if one fails, so that the other does not keep running during the next rows.
    await Promise.allSettled([own, other]);
    await own;
    const theirs = await other;
    return { file, theirs, close: () => Promise.resolve() };
  },
  plays: [
    {
      lines: [
        {
          name: 'first query over a day of 10,000 series',
          unit: 'ms of CPU',
          peer: 'Prometheus',
          goal: { figure: 100 },
        },
      ],
      async round({ file, theirs }, { hours }) {
        const ours = await askStore(file, 0, hours);
        return [[ours.queries[0]?.firstMs ?? NaN, theirs.queries[0]?.firstMs ?? NaN]];
      },
    },
  ],
};

// --- running the measurements

interface Played {
  line: Line;
  rounds: Round[];
  /** The reason why the row has no figures. */
  why?: string;
}

/** The time limit for the whole run. */
const WHOLE_MS = 10 * 60_000;
/** The part of the time limit that is reserved for stopping all processes. */
const CLOSING_MS = 30_000;
/** The time limit for setting up one stage. */
const OPEN_MS = 5 * 60_000;
/** The time limit for a single row. */
const PLAY_MS = 150_000;

/**
 * Rejects if `work` takes longer than `ms`. Any processes it started are killed with the others at the end of the run.
 */
async function within<T>(ms: number, work: () => Promise<T>): Promise<T> {
  if (ms <= 0) throw new Error('no time was left for it');
  const late = Promise.withResolvers<never>();
  const timer = setTimeout(() => late.reject(new Error(`it was not done after ${Math.round(ms / 1000)} s`)), ms);
  return await Promise.race([work(), late.promise]).finally(() => clearTimeout(timer));
}

/** A group of benchmark rows whose shared setup is complete. */
interface Ready {
  play: (which: 'idle' | 'others') => Promise<void>;
  close: () => Promise<void>;
}

class Run {
  readonly #sizes: Sizes;
  readonly #endMs = performance.now() + WHOLE_MS - CLOSING_MS;
  readonly #played = new Map<string, Played>();
  /** The number of measurements that share the remaining time. */
  #waiting = 0;

  constructor(sizes: Sizes) {
    this.#sizes = sizes;
  }

  get #leftMs(): number {
    return this.#endMs - performance.now();
  }

  /** All rows, in the order in which they were announced. */
  get played(): Played[] {
    return [...this.#played.values()];
  }

  #note(lines: readonly Line[], rounds: Round[][], why?: string): void {
    for (const [at, line] of lines.entries())
      this.#played.set(line.name, {
        line,
        rounds: rounds.map((round) => round[at] ?? [NaN, NaN]),
        ...(why === undefined ? {} : { why }),
      });
  }

  #fail({ lines }: { lines: readonly Line[] }, error: unknown): void {
    // The last line of a command's output has the error.
    const why = errorMessageOf(error).trim().split('\n').at(-1) ?? '';
    this.#note(lines, [], why);
    console.error(`${lines.map(({ name }) => name).join('; ')}: ${String(error)}`);
    process.exitCode = 1;
  }

  async open<World>(stage: Stage<World>, directory: string): Promise<Ready> {
    const plays = stage.plays.filter((play) => {
      const missing = [stage.needs, ...(play.needs ? [play.needs] : [])].find((program) => !INSTALLED[program]());
      this.#note(play.lines, [], missing === undefined ? 'the run was broken off' : `${missing} is not installed`);
      return missing === undefined;
    });
    let world: World & { close(): Promise<void> };
    try {
      if (plays.length > 0) mkdirSync(directory);
      else return { play: () => Promise.resolve(), close: () => Promise.resolve() };
      world = await within(Math.min(OPEN_MS, this.#leftMs), () => stage.open(directory, this.#sizes));
    } catch (error) {
      for (const play of plays) this.#fail(play, error);
      return { play: () => Promise.resolve(), close: () => Promise.resolve() };
    }
    this.#waiting += plays.length;
    return {
      play: async (which) => {
        for (const play of plays) if ((which === 'idle') === (play.isIdle === true)) await this.#play(play, world);
      },
      close: () => within(CLOSING_MS / 2, () => world.close()).catch((error: unknown) => console.error(String(error))),
    };
  }

  /**
   * Runs one measurement. A failure affects only its own rows, because the machine may only have been too busy for this
   * one.
   */
  async #play<World>(play: Play<World>, world: World): Promise<void> {
    const { rounds = this.#sizes.rounds, lines } = play;
    const count = Math.min(rounds, this.#sizes.rounds);
    // A slow row gets fewer rounds, so that the other rows keep their time. Idle rows are exempt, because they run
    // concurrently.
    const shareMs = performance.now() + this.#leftMs / Math.max(1, this.#waiting--);
    const untilMs = performance.now() + Math.min(PLAY_MS, this.#leftMs);
    const all: Round[][] = [];
    try {
      while (all.length < count && (all.length === 0 || play.isIdle === true || performance.now() < shareMs))
        all.push(await within(untilMs - performance.now(), () => play.round(world, this.#sizes)));
      if (!all.flat(2).every(Number.isFinite)) throw new Error('a round never came to its end');
      this.#note(lines, all);
    } catch (error) {
      this.#fail(play, error);
    }
  }
}

/**
 * Kills the processes that an abandoned row left behind: this process's children, and the nodes in this run's folder.
 */
function endOthers(directory: string): void {
  const isOurs = (pid: number): boolean => {
    try {
      return readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(directory);
    } catch {
      return false; // The process has exited.
    }
  };
  for (const pid of new Set([...familyOf([process.pid]), ...processesOf().filter(isOurs)]))
    try {
      if (pid !== process.pid) process.kill(pid, 'SIGKILL');
    } catch {
      // The process has exited.
    }
}

// --- the table

/** The results of one release, as stored in summary.json. */
interface Release {
  version: string;
  commit: string;
  machine: string;
  rows: Record<string, Round[]>;
}

/** Returns the ratio of Kontiki to the compared program for each round, oriented so that higher is better. */
const ratiosOf = ({ isRate = false }: Line, rounds: Round[]): number[] =>
  rounds.map(([ours, theirs]) => (isRate ? ours / theirs : theirs / ours));

/** Returns whether every current round is worse than every round of the last release. */
const fellBehind = (now: number[], before: number[]): boolean => Math.max(...now) < Math.min(...before);

function outcomeOf({ goal, isRate = false }: Line, ours: number, ratio: number): string {
  if (goal === undefined) return '';
  if ('times' in goal) return `${ratio >= goal.times ? 'PASS' : 'MISSED'} (>= ${goal.times} times)`;
  const isReached = isRate ? ours >= goal.figure : ours <= goal.figure;
  return `${isReached ? 'PASS' : 'MISSED'} (${isRate ? '>=' : '<='} ${goal.figure})`;
}

function show(played: Played[], last: Release | undefined): void {
  console.log();
  titles(['Row', 'Unit', 'Kontiki', 'Peer', 'Its figure', 'Times as good', 'Its rounds', 'Goal', 'Last release', '']);
  const behind: string[] = [];
  for (const { line, rounds, why } of played) {
    if (why !== undefined) {
      row([line.name, line.unit, '-', line.peer, '-', '-', '-', `NOT PLAYED: ${why}`, '-', '']);
      continue;
    }
    const ratios = ratiosOf(line, rounds);
    const before = last?.rows[line.name] && ratiosOf(line, last.rows[line.name] ?? []);
    const isBehind = before !== undefined && fellBehind(ratios, before);
    if (isBehind) behind.push(line.name);
    const [ours = NaN, theirs = NaN] = [0, 1].map((side) => median(rounds.map((round) => round[side] ?? NaN)));
    row([
      ...[line.name, line.unit, ours, line.peer, theirs, median(ratios)],
      `${Math.min(...ratios).toFixed(2)} to ${Math.max(...ratios).toFixed(2)}`,
      outcomeOf(line, ours, median(ratios)),
      ...[before === undefined ? '' : median(before), isBehind ? 'FELL BEHIND' : ''],
    ]);
  }
  if (last === undefined) console.log('\nNo release to compare with: --keep writes its figures.');
  else {
    console.log(`\nLast release: ${last.version}, ${last.commit.slice(0, 12)}, on ${last.machine}`);
    console.log(behind.length === 0 ? 'No row fell behind it.' : `Fell behind it: ${behind.join('; ')}`);
  }
}

export async function summaryBench(options: { quick: boolean; keep: boolean; only: string[] }): Promise<void> {
  const { quick, keep, only } = options;
  const sizes = quick ? QUICK : FULL;
  const play = new Run(sizes);
  const stages: Record<string, (directory: string) => Promise<Ready>> = {
    node: (directory) => play.open(WITH_PODS, directory),
    etcd: (directory) => play.open(BESIDE_ETCD, directory),
    day: (directory) => play.open(A_DAY, directory),
  };
  const unknown = only.find((name) => !(name in stages));
  if (unknown !== undefined) throw new Error(`--only ${unknown}: the parts are ${Object.keys(stages).join(', ')}`);
  if (keep && (quick || only.length > 0)) throw new Error('--keep is for a whole run: leave out --quick and --only');
  const last = existsSync(KEPT) ? (JSON.parse(readFileSync(KEPT, 'utf8')) as Release) : undefined;
  const machine = `${availableParallelism()} cores of ${cpus()[0]?.model}, ${Math.round(totalmem() / 2 ** 30)} GB`;
  console.log(`\n${machine}${quick ? '; --quick has smaller sizes than the rows say: no figures to keep' : ''}\n`);
  const beganMs = performance.now();
  // Bundles the program as `npm start` does, because each command would otherwise load its modules one by one.
  await run(process.execPath, ['.build/join.ts'], { cwd: project });
  const directory = mkdtempSync(join(tmpdir(), 'kt-bench-summary-'));
  const ready: Ready[] = [];
  try {
    const names = Object.keys(stages).filter((name) => only.length === 0 || only.includes(name));
    for (const name of names) ready.push(await stages[name]!(join(directory, name)));
    if (names.some((name) => name !== 'day')) await sleep(sizes.settleMs);
    await Promise.all(ready.map((one) => one.play('idle')));
    for (const one of ready) {
      await one.play('others');
      await one.close();
    }
  } finally {
    endOthers(directory);
    rmSync(directory, { recursive: true, force: true });
  }
  const { played } = play;
  show(played, last);
  console.log(`\nPlayed in ${((performance.now() - beganMs) / 60_000).toFixed(1)} minutes`);
  if (!keep) return;
  const { version } = JSON.parse(readFileSync(join(project, 'package.json'), 'utf8')) as { version: string };
  const rows = Object.fromEntries(played.flatMap(({ line, rounds, why }) => (why ? [] : [[line.name, rounds]])));
  const release: Release = { version, commit: findProgramCommit() ?? 'unknown', machine, rows };
  const short = (_key: string, value: unknown): unknown =>
    typeof value === 'number' ? Number(value.toPrecision(4)) : value;
  // Puts each round on one line, as the formatter requires.
  const text = JSON.stringify(release, short, 2).replaceAll(/\[\s+([^\s[\]]+)\s+([^\s[\]]+)\s+\]/g, '[$1 $2]');
  writeFileSync(KEPT, `${text}\n`);
  console.log(`\nWritten to ${fileURLToPath(KEPT)}`);
}
