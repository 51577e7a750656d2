/**
 * `npm run bench -- outage` measures what clients notice when a database's machine reboots, restarts its node as in an
 * upgrade, loses its Docker engine, or crashes. Three machines in namespaces, each with its own Docker, run with the
 * default timeouts. They host PostgreSQL on a replicated volume, and a site with two Pods, one of them on the
 * database's machine. That machine also holds the sites' address, which is the only one that visitors ask. The clients are in
 * outage-clients.ts.
 */
import { type ChildProcess, execFile, execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { availableParallelism, tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { loopDevicesBelow, missingHere } from '#src/volumes/process/devices/device.ts';
import { eventually } from '#test/support/lab.ts';
import { createMachines, type Machine, type Machines, whyNoMachines } from '#test/support/machines.ts';
import { postgresFolder } from './database.ts';
import { row, titles } from './load.ts';
import type { ClientsReport } from './outage-clients.ts';
import { BUSYBOX, packPostgresImage, POSTGRES_IMAGE, POSTGRES_POD_SPEC, whyNoPostgresImage } from './postgres-image.ts';

const DATABASE_PORT = 30_432;
const SITE_ADDRESS = '10.99.0.100';
const EXCLUDED = 'node.kubernetes.io/exclude-from-external-load-balancers';
/** The goals for the longest outage of the site. */
const SITE_GOAL_SECONDS = { planned: 1, unplanned: 3 };
/** A timeout that is long enough for a busy machine. */
const WAIT_MS = 600_000;
/** How long the clients run before an event, and after the cluster has recovered from it. */
const MARGIN_MS = 3000;
/** The load on a busy database. The crash comes `seconds` after a checkpoint, and the recovery grows with that time. */
const PGBENCH = { scale: 5, clients: 4, seconds: 30 };

interface Event {
  title: string;
  /** The goal for the longest database outage. */
  goalSeconds: number;
  isPlanned: boolean;
  /** Set if the machine stays up, so that the database does not move. */
  staysUp?: true;
  /** Set if pgbench runs at full speed before the event, so that PostgreSQL has a log to replay. */
  isBusy?: true;
  /** Set if two programs for each core compute without a pause during the event. */
  isLoaded?: true;
  happen(machine: Machine): Promise<void>;
}

const EVENTS: Record<string, Event> = {
  reboot: {
    title: 'the machine reboots',
    goalSeconds: 10,
    isPlanned: true,
    async happen(machine) {
      // From now on the node queries the fake systemctl, which reports that the machine is shutting down.
      await machine.exec('mkdir', '-p', '/run/systemd/system');
      await machine.stopNode();
      await powerOff(machine);
    },
  },
  upgrade: {
    title: 'its node restarts, as in an upgrade',
    goalSeconds: 1,
    isPlanned: true,
    staysUp: true,
    async happen(machine) {
      const proxies = (): number => machine.log().split('the Ingress proxy is listening').length;
      await machine.stopNode();
      const before = proxies();
      await machine.startNode();
      await eventually('the new proxy', WAIT_MS, async () => await Promise.resolve(proxies() > before));
      // Gives the old proxy time to close its last connections.
      await sleep(5000);
    },
  },
  engine: {
    title: 'its Docker dies for good',
    goalSeconds: 30,
    isPlanned: false,
    async happen(machine) {
      const pids = (await machine.containers()).map(({ pid }) => String(pid));
      await machine.killEngine();
      await machine.exec('kill', '-KILL', ...pids);
    },
  },
  crash: { title: 'the machine crashes', goalSeconds: 15, isPlanned: false, happen: powerOff },
  loaded: {
    title: 'it crashes while all cores are busy',
    goalSeconds: 15,
    isPlanned: false,
    isLoaded: true,
    happen: powerOff,
  },
  busy: { title: 'it crashes under pgbench', goalSeconds: 30, isPlanned: false, isBusy: true, happen: powerOff },
};

const WORKLOAD = `
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: db }
spec:
  serviceName: db
  selector: { matchLabels: { app: db } }
  template:
    metadata: { labels: { app: db } }
    spec:
${POSTGRES_POD_SPEC}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec: { accessModes: [ReadWriteOnce], storageClassName: replicated, resources: { requests: { storage: 1Gi } } }
---
apiVersion: v1
kind: Service
metadata: { name: db }
spec: { type: NodePort, selector: { app: db }, ports: [{ port: 5432, nodePort: ${DATABASE_PORT} }] }
---
apiVersion: v1
kind: Service
metadata: { name: site }
spec: { selector: { app: site }, ports: [{ port: 80, targetPort: 8080 }] }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: site }
spec: { defaultBackend: { service: { name: site, port: { number: 80 } } } }
`;

/**
 * The manifest of one Pod of the site, which prefers this node. Its server exits at once on SIGTERM, so it must have no
 * traffic by then.
 */
const sitePod = (name: string, node: string): string => `
apiVersion: apps/v1
kind: Deployment
metadata: { name: ${name} }
spec:
  strategy: { type: Recreate }
  selector: { matchLabels: { pod: ${name} } }
  template:
    metadata: { labels: { app: site, pod: ${name} } }
    spec:
      affinity:
        nodeAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              preference: { matchExpressions: [{ key: kubernetes.io/hostname, operator: In, values: [${node}] }] }
      containers:
        - name: site
          image: ${POSTGRES_IMAGE}
          command: [/bin/sh, -c, 'echo hello > /index.html; trap exit TERM; ${BUSYBOX} httpd -f -p 8080 & wait']
          readinessProbe: { httpGet: { path: /, port: 8080 }, periodSeconds: 2 }
`;

export async function outageBench({
  only,
  rounds = 3,
}: {
  only: readonly string[];
  rounds: number | undefined;
}): Promise<void> {
  const unknown = only.find((name) => !(name in EVENTS));
  if (unknown !== undefined) throw new Error(`--only is '${unknown}'; it takes ${Object.keys(EVENTS).join(', ')}`);
  if (!(Number.isInteger(rounds) && rounds > 0)) throw new Error(`--rounds is ${rounds}; give a whole number above 0`);
  const missing = whyNoMachines() ?? missingHere() ?? whyNoPostgresImage();
  if (missing !== undefined) throw new Error(`this benchmark needs ${missing}`);
  const folder = mkdtempSync(join(tmpdir(), 'kt-outage-'));
  writeFileSync(join(folder, 'systemctl'), '#!/bin/sh\necho stopping\n', { mode: 0o755 });
  process.env['PATH'] = `${folder}:${process.env['PATH']}`;
  const machines = await createMachines({
    isOneSubnet: true,
    settings: { times: {}, network: { siteAddress: SITE_ADDRESS } },
  });
  try {
    await deploy(machines, packPostgresImage(folder));
    titles([
      'Event',
      'Runs',
      'Site away',
      'Pages slow or failing for',
      'Page requests failed',
      'Database away',
      'Acknowledged writes lost',
      'Slowest page',
      'Failures',
      'Goal',
    ]);
    const events = Object.entries(EVENTS).flatMap(([name, event]) =>
      only.length === 0 || only.includes(name) ? event : [],
    );
    let lost: Machine | undefined;
    for (const event of events) {
      const reports: ClientsReport[] = [];
      while (reports.length < rounds) {
        if (lost !== undefined) await powerOff(lost);
        await lost?.powerOn();
        const { victim, other } = await settle(machines);
        reports.push(await measure(machines, event, { victim, other }));
        lost = event.staysUp === true ? undefined : victim;
      }
      print(event, reports);
      if (reports.some(({ lostWrites }) => lostWrites > 0))
        throw new Error(`${event.title}: acknowledged writes were lost`);
    }
  } catch (error) {
    for (const machine of machines.all) console.error(`${machine.name}:\n${machine.log().slice(-3000)}`);
    console.error((await machines.kubectl('get', 'events')).stdout.slice(-4000));
    throw error;
  } finally {
    for (const machine of machines.all) await powerOff(machine);
    await machines.close();
    rmSync(folder, { recursive: true });
  }
}

async function measure(
  machines: Machines,
  event: Event,
  { victim, other }: { victim: Machine; other: Machine },
): Promise<ClientsReport> {
  const load = event.isBusy && (await startPgbench(machines, other));
  const program = [process.execPath, join(import.meta.dirname, 'outage-clients.ts')];
  const clients = spawn(
    'nsenter',
    [`--net=${machines.outside}`, ...program, `${other.ip}:${DATABASE_PORT}`, SITE_ADDRESS],
    {
      stdio: ['ignore', 'pipe', 'inherit'],
    },
  );
  const spinners = Array.from({ length: event.isLoaded === true ? 2 * availableParallelism() : 0 }, () =>
    spawn('sh', ['-c', 'while kill -0 $PPID; do :; done'], { stdio: 'ignore' }),
  );
  const lines = createInterface(clients.stdout);
  const nextLine = async (): Promise<string> =>
    ((await once(lines, 'line', { signal: AbortSignal.timeout(WAIT_MS) })) as [string])[0];
  try {
    await nextLine();
    await sleep(load === undefined ? MARGIN_MS : PGBENCH.seconds * 1000);
    if (load !== undefined && load.exitCode !== null) throw new Error('pgbench has ended before the event');
    if (!(await holdsSiteAddress(victim)))
      throw new Error(`the sites' address has left ${victim.name} before the event`);
    await event.happen(victim);
    load?.kill('SIGKILL');
    if (event.staysUp !== true)
      await eventually('the database runs elsewhere', WAIT_MS, async () => {
        await sleep(2000);
        return ![undefined, victim.name].includes(await nodeOf(machines, other, 'app=db'));
      });
    await sleep(MARGIN_MS);
    clients.kill('SIGTERM');
    return JSON.parse(await nextLine()) as ClientsReport;
  } finally {
    for (const child of [clients, load, ...spinners]) child?.kill('SIGKILL');
  }
}

const holdsSiteAddress = async (machine: Machine): Promise<boolean> =>
  (await machine.exec('ip', 'address')).stdout.includes(`${SITE_ADDRESS}/`);

async function startPgbench(machines: Machines, through: Machine): Promise<ChildProcess> {
  const url = `postgres://postgres@${through.ip}:${DATABASE_PORT}/postgres`;
  const client = (name: string, ...args: string[]): string[] => [
    `--net=${machines.outside}`,
    join(postgresFolder!, name),
    ...args,
    url,
  ];
  await eventually('the database answers', WAIT_MS, () => promisify(execFile)('nsenter', client('pg_isready', '-d')));
  await promisify(execFile)('nsenter', client('pgbench', '--initialize', '--quiet', '--scale', `${PGBENCH.scale}`));
  await promisify(execFile)('nsenter', client('psql', '-c', 'checkpoint'));
  const load = client('pgbench', '--no-vacuum', '--client', `${PGBENCH.clients}`, '--time', `${WAIT_MS / 1000}`);
  return spawn('nsenter', load, { stdio: ['ignore', 'ignore', 'inherit'] });
}

/** A time is that of the worst run, with the best in brackets. Counts are those of all runs together. */
function print({ title, goalSeconds, isPlanned }: Event, reports: readonly ClientsReport[]): void {
  type Figure = Exclude<keyof ClientsReport, 'failedPages'>;
  const secondsOf = (figure: Figure): number[] => reports.map((report) => report[figure] / 1000);
  const worst = (figure: Figure): number => Math.max(...secondsOf(figure));
  const time = (figure: Figure): string =>
    `${worst(figure).toFixed(1)} s${reports.length > 1 ? ` (${Math.min(...secondsOf(figure)).toFixed(1)})` : ''}`;
  const total = (figure: Figure): number => reports.reduce((sum, report) => sum + report[figure], 0);
  const failures = reports.flatMap(({ failedPages }) => Object.entries(failedPages));
  const siteSeconds = SITE_GOAL_SECONDS[isPlanned ? 'planned' : 'unplanned'];
  const verdict = (isMet: boolean): string => (isMet ? 'PASS' : 'MISSED');
  row([
    title,
    String(reports.length),
    time('siteAwayMs'),
    time('disturbedMs'),
    `${failures.reduce((sum, [, count]) => sum + count, 0)} of ${total('pages')}`,
    time('databaseAwayMs'),
    `${total('lostWrites')} of ${total('writes')}`,
    time('slowestPageMs'),
    [...new Set(failures.map(([why]) => why))].join(', ') || 'none',
    `site ${siteSeconds} s: ${verdict(worst('siteAwayMs') <= siteSeconds)}; ` +
      `database ${goalSeconds} s: ${verdict(worst('databaseAwayMs') <= goalSeconds && total('lostWrites') === 0)}`,
  ]);
}

/**
 * Waits until the cluster can survive the loss of any machine, and places the sites' address and one site Pod on the
 * database's machine, and one Pod on another.
 */
async function settle(machines: Machines): Promise<{ victim: Machine; other: Machine }> {
  const [first] = machines.all as [Machine];
  const ready = ['wait', '--for=condition=Ready', '--timeout=60s', 'nodes', '--all'];
  await eventually('all nodes are ready', WAIT_MS, async () => (await machines.kubectl(...ready)).code === 0);
  const name = await eventually('the database runs', WAIT_MS, () => nodeOf(machines, first, 'app=db'));
  const victim = machines.all.find((machine) => machine.name === name)!;
  const other = machines.all.find((machine) => machine !== victim)!;
  for (const [pod, machine] of Object.entries({ beside: victim, elsewhere: other }))
    await eventually(`a Pod of the site on ${machine.name}`, WAIT_MS, async () => {
      const node = await nodeOf(machines, first, `pod=${pod}`);
      if (node === machine.name) return true;
      const { stdout } = await machines.apply(sitePod(pod, machine.name));
      if (node !== undefined && stdout.includes('unchanged'))
        await machines.kubectl('delete', 'pod', '-l', `pod=${pod}`);
      await sleep(2000);
      return false;
    });
  await eventually('both copies are in sync', WAIT_MS, async () =>
    (await machines.kontiki('volume')).stdout.includes('any node may be lost'),
  );
  const others = machines.all.flatMap((machine) => (machine === victim ? [] : machine.name));
  await machines.kubectl('label', 'nodes', ...others, `${EXCLUDED}=`);
  await eventually(`the sites' address on ${name}`, WAIT_MS, () => holdsSiteAddress(victim));
  await machines.kubectl('label', 'nodes', ...others, `${EXCLUDED}-`);
  await eventually('the others stand by', WAIT_MS, async () =>
    (await machines.kontiki('status')).stdout.includes(`is on ${name}, and moves to ${others.join(' or ')}`),
  );
  return { victim, other };
}

/** The node of the ready Pod with this label, according to the API at `at`. */
async function nodeOf(machines: Machines, at: Machine, label: string): Promise<string | undefined> {
  const path = 'jsonpath={range .items[*]}{.spec.nodeName} {.status.conditions[?(@.type=="Ready")].status}{"\\n"}{end}';
  const { stdout } = await machines.kubectl(
    '--server',
    `https://${at.ip}:6443`,
    'get',
    'pods',
    '-l',
    label,
    '-o',
    path,
  );
  return /^(\S+) True$/m.exec(stdout)?.[1];
}

async function deploy(machines: Machines, archive: string): Promise<void> {
  for (const machine of machines.all) {
    const { code, stderr } = await machine.exec('docker', 'import', archive, POSTGRES_IMAGE);
    if (code !== 0) throw new Error(`the image of PostgreSQL was not imported: ${stderr}`);
  }
  const { code, stderr } = await machines.apply(WORKLOAD);
  if (code !== 0) throw new Error(stderr);
}

/**
 * Powers a machine off. The network link goes down first, so that no connection is closed cleanly. Loop devices are
 * detached explicitly, because they belong to the shared kernel and would outlive the machine.
 */
async function powerOff(machine: Machine): Promise<void> {
  const devices = loopDevicesBelow(machine.data).map(({ device }) => device);
  // This fails if the machine is already off.
  await Promise.try(() => machine.exec('ip', 'link', 'set', 'eth0', 'down')).catch(() => undefined);
  // A device that is in use is detached when its last user exits.
  if (devices.length > 0) execFileSync('losetup', ['--detach', ...devices]);
  await machine.powerOff();
}
