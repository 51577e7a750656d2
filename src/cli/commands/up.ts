/**
 * `kontiki up`: starts a cluster on this machine. The first node bootstraps it; the others join in the same way as nodes on other
 * machines. A second start on the same data starts the same cluster. Where nodes on the machine would lack the rights that Pods
 * need, this command runs itself in a container (../container/).
 */
import { existsSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { join, resolve, sep } from 'node:path';
import { fileURLToPath } from 'node:url';
import { isRecord } from '#src/base/is-record.ts';
import { ASIDE } from '#src/base/ports/whole-file.ts';
import { parseControllers, parseTelemetry, parseTimes, type NodeTimes } from '#src/node/config.ts';
import { Fault, messageOf } from '#src/base/fault.ts';
import {
  isThere,
  isWritten,
  makeClusterDirectory,
  writeClusterFile,
  writeNewClusterFile,
} from '#src/host/cluster-files.ts';
import { localIngressPorts } from '#src/network/ingress/local-ports.ts';
import type { Form } from '../help.ts';
import { reserveOutputForJson } from '../local/start-json.ts';
import { untilEnded } from '../local/down-notice.ts';
import { RANGE_FLAGS, rangeSettings, rangeSettingsHere, requireApart, requireUsable } from '../local/range-flags.ts';
import { hasData, prepareToJoin, timesOf } from '../local/rejoin.ts';
import { STOP_GRACE_MS, stopAll } from './down.ts';
import { endProcess, logTail, runningPid, spawnServer, waitFor } from '../local/processes.ts';
import {
  type CommonSettings,
  READY_DEADLINE_MS,
  requireAlive,
  startFirst,
  writeMissingSettings,
} from '../local/first-start.ts';
import {
  choiceFlag,
  DATA_FLAG,
  type Flags,
  type FlagTable,
  integerFlag,
  PEER_PORT_OFFSET,
  readFlags,
  RUNTIMES,
  textFlag,
  UsageError,
} from '../usage.ts';
import { layoutOf, readCluster, readContainerRecord, readShape, type Layout, type Shape } from '../local/layout.ts';
import {
  anyFreePort,
  diskSyncP99,
  type EngineFinding,
  findEngine,
  freePortFrom,
  requireFreePorts,
} from '../local/preflight.ts';
import { hasSupervisor } from '../machine/machine.ts';
import { NEW_NODE_FLAGS } from '../machine/node-flags.ts';
import { INSTALLED_DATA } from '../machine/unit.ts';
import { directoryOfUp, upMachine } from '../machine/up-machine.ts';
import { asTyped, ownFile } from '../self.ts';
import { PLAIN_FLAGS } from './node-settings.ts';
import { clusterStatus, removedText, type ClusterStatus } from './status.ts';
import { GIT_IGNORE } from '#src/host/git-ignore.ts';
import { readSettings } from '#src/host/user-files.ts';
import { printHealth } from '../local/health-lines.ts';
import { unlessInterrupted, untilSignal } from '../local/interruption.ts';
import { line, printIngressPorts, printNextSteps, takenIngressPorts } from '../local/start-lines.ts';
import { choosePlacement, type Placement, PLACEMENTS, requireLinux } from '../container/placement.ts';
import { findTools, subnetsOfHost } from '#src/drivers/dataplane/routed.ts';
import { nodeContainerName } from '#src/drivers/system/node-container.ts';

interface LocalDefaults {
  nodes: number;
  port: number;
  runtime: 'auto' | 'docker' | 'containerd' | 'process';
  common: CommonSettings;
}

const LOCAL = fileURLToPath(new URL('../../../cluster-config/local.yaml', import.meta.url));
const NODES = { min: 1, max: 9 };
const PORTS = { min: 1, max: 65_535 - PEER_PORT_OFFSET - NODES.max };

/** A file of users, read like flags. Faults: CONFIG_INVALID. */
function mappingIn(path: string): Record<string, unknown> {
  const read = readSettings(path, 'the file') ?? {};
  if (isRecord(read)) return read;
  throw new Fault('CONFIG_INVALID', `${path}: it must be a mapping, as cluster-config/local.yaml is`, 'never');
}

/** What `path` leaves out is as in cluster-config/local.yaml. Faults: CONFIG_INVALID. */
function defaultsIn(path: string): LocalDefaults {
  const local = mappingIn(LOCAL);
  const own = mappingIn(path);
  try {
    const { nodes, port, runtime, times, telemetry, controllers, ...others } = { ...local, ...own };
    const [unknown] = Object.keys(others);
    if (unknown !== undefined)
      throw new UsageError(
        `'${unknown}' is not a setting; the settings are nodes, port, runtime, times, telemetry, controllers`,
      );
    const isPart = typeof times === 'object' && !Array.isArray(times);
    const given: Flags = {
      values: { nodes: String(nodes), port: String(port), runtime: String(runtime) },
      positionals: [],
    };
    return {
      nodes: integerFlag(given, 'nodes', 0, NODES),
      port: integerFlag(given, 'port', 0, PORTS),
      runtime: choiceFlag(given, 'runtime', 'auto', RUNTIMES),
      common: {
        times: parseTimes(isPart ? { ...(local['times'] as object), ...times } : times),
        ...(telemetry === undefined ? {} : { telemetry: parseTelemetry(telemetry) }),
        ...(controllers === undefined ? {} : { controllers: parseControllers(controllers) }),
      },
    };
  } catch (error) {
    throw new Fault('CONFIG_INVALID', `${path}: ${messageOf(error).replace(/^--/, '')}`, 'never', error);
  }
}

const flagsOf = ({ nodes, port, runtime }: LocalDefaults): FlagTable => ({
  nodes: { type: 'string', value: 'COUNT', default: String(nodes), meaning: 'how many nodes, from 1 to 9' },
  data: {
    ...DATA_FLAG,
    meaning: `the data directory, which is resumed; ${INSTALLED_DATA} for a node that systemd runs`,
  },
  port: {
    type: 'string',
    value: 'PORT',
    default: String(port),
    meaning: 'the API port; the following ports are used too; 0 chooses free ones',
  },
  runtime: {
    type: 'string',
    value: 'RUNTIME',
    default: runtime,
    choices: RUNTIMES,
    meaning: 'what runs containers: docker, containerd, process, or auto (Docker if an engine answers)',
  },
  'nodes-in': {
    type: 'string',
    value: 'PLACE',
    default: 'auto',
    choices: PLACEMENTS,
    meaning: 'where the nodes run: machine, container, or auto (a container if Docker answers and you are not root)',
  },
  config: {
    type: 'string',
    value: 'FILE',
    meaning:
      'for the first start: nodes, port, runtime, times, telemetry and controllers, in place of cluster-config/local.yaml',
  },
  ...RANGE_FLAGS,
  fresh: { type: 'boolean', meaning: 'delete the existing cluster and create a new one' },
  detach: { type: 'boolean', meaning: "return when the cluster is ready; 'kontiki down' stops the cluster" },
  json: { type: 'boolean', meaning: 'when ready, print the kubeconfig and addresses as JSON, and all else to stderr' },
  keep: { type: 'boolean', meaning: 'on exit, stop only the nodes; their containers keep running' },
  host: {
    type: 'string',
    value: 'HOST',
    meaning: 'start one node that other machines can join at this address; as root, systemd runs it',
  },
  peers: {
    ...PLAIN_FLAGS.peers,
    meaning: "with --host: the other nodes' peer addresses, after all addresses have changed",
  },
  'address-for-clients': {
    type: 'string',
    value: 'ADDRESS',
    meaning: 'with --host: a free IPv4 address in this network, shared by the servers for kubectl',
  },
  name: { type: 'string', value: 'NAME', meaning: "with --host: the node's name (default: the host name)" },
  background: { ...NEW_NODE_FLAGS.background, meaning: `with --host: ${NEW_NODE_FLAGS.background.meaning}` },
});

/** The ports of a cluster with `count` nodes, from `port` on. */
const portsFrom = (port: number, count: number): { port: number; use: string }[] => [
  { port, use: 'API shared by all nodes' },
  ...Array.from({ length: count }, (_, i) => [
    { port: port + i + 1, use: `API of n${i + 1}` },
    { port: port + PEER_PORT_OFFSET + i + 1, use: `peer link of n${i + 1}` },
  ]).flat(),
];

/** The flags for the help. */
export function upForm(): Form {
  const defaults = defaultsIn(LOCAL);
  const ports = portsFrom(defaults.port, defaults.nodes).map(({ port, use }) => `  ${port}  ${use}`);
  const ingress = localIngressPorts(defaults.port);
  if (ingress !== undefined) ports.push(`  ${ingress.http}  Ingresses, HTTP`, `  ${ingress.https}  Ingresses, HTTPS`);
  return { names: '', flags: flagsOf(defaults), notes: [['ports, on 127.0.0.1:', ...ports].join('\n')] };
}

/** Replaces `--port 0` with the port of the cluster that is resumed, or with one from which all needed ports are free. */
async function choosePort(layout: Layout, flags: Flags, defaults: LocalDefaults): Promise<void> {
  if (flags.values['port'] !== '0') return;
  if (flags.values['host'] !== undefined || hasSupervisor(layout.directory))
    throw new UsageError('--port 0 is for a local cluster; other machines need a fixed port to join');
  const isResumed = flags.values['fresh'] !== true && [layout.shapeFile, layout.containerFile].some(isWritten);
  const count = integerFlag(flags, 'nodes', defaults.nodes, NODES);
  const port = isResumed ? readCluster(layout).sharedPort : await anyFreePort((first) => portsFrom(first, count));
  flags.values['port'] = String(port);
}

function newShape(flags: Flags, defaults: LocalDefaults): Shape {
  const count = integerFlag(flags, 'nodes', defaults.nodes, NODES);
  const port = integerFlag(flags, 'port', defaults.port, PORTS);
  // Checked with the other flags, before --fresh deletes anything.
  rangeSettings(flags, { nodes: flags.values['host'] === undefined ? count : 1 });
  return {
    version: 1,
    sharedPort: port,
    runtime: choiceFlag(flags, 'runtime', defaults.runtime, RUNTIMES),
    nodes: Array.from({ length: count }, (_, i) => ({
      name: `n${i + 1}`,
      apiPort: port + i + 1,
      peerPort: port + PEER_PORT_OFFSET + i + 1,
    })),
  };
}

/** The files that belong to a cluster. Logs and incomplete files of a failed start do not count. */
function made({ directory }: Layout): string[] {
  return readdirSync(directory).filter(
    (name) => !name.startsWith('.') && !/\.log(\.1)?$/.test(name) && !name.endsWith(ASIDE),
  );
}

/** The shape on disk wins; a flag that contradicts it is refused rather than ignored. */
function settleShape(layout: Layout, flags: Flags, defaults: LocalDefaults): { shape: Shape; isNew: boolean } {
  const wanted = newShape(flags, defaults);
  const isInContainer = placementOf(layout) === 'container';
  if (placementOf(layout) === undefined) {
    const left = isThere(layout.directory) ? made(layout) : [];
    if (left.length > 0) {
      throw new UsageError(
        `--data ${layout.directory} is not empty and holds no cluster (found ${left.slice(0, 3).join(', ')}); name an empty directory`,
      );
    }
    return { shape: wanted, isNew: true };
  }
  if (!isInContainer && !isWritten(layout.shapeFile)) {
    const note = `use the same flags as at the first start`;
    console.log(`  ! ${layout.shapeFile} was empty, probably after a power cut, and has been recreated; ${note}`);
    return { shape: wanted, isNew: false };
  }
  const shape = isInContainer ? readContainerRecord(layout).shape : readShape(layout);
  const conflicts = [
    flags.values['nodes'] !== undefined &&
      wanted.nodes.length !== shape.nodes.length &&
      `--nodes ${wanted.nodes.length} (it has ${shape.nodes.length})`,
    flags.values['port'] !== undefined &&
      wanted.sharedPort !== shape.sharedPort &&
      `--port ${wanted.sharedPort} (it uses ${shape.sharedPort})`,
    flags.values['runtime'] !== undefined &&
      wanted.runtime !== shape.runtime &&
      `--runtime ${wanted.runtime} (it uses ${shape.runtime})`,
  ].filter((one) => one !== false);
  if (conflicts.length > 0) throw conflict(layout, conflicts);
  return { shape, isNew: false };
}

const conflict = ({ directory }: Layout, flags: readonly string[]): UsageError =>
  new UsageError(
    `the cluster in ${directory} was created with other flags: ${flags.join('; ')}; leave the flag out; --fresh removes this cluster with all its data, and creates a new one`,
  );

interface Started {
  status: ClusterStatus;
  /** By node: why it does not run. The others form a cluster without it. */
  missing: Map<string, string>;
}

async function startAll(
  layout: Layout,
  shape: Shape,
  { isNew, common, signal }: { isNew: boolean; common: CommonSettings; signal: AbortSignal },
): Promise<Started> {
  // The kubeconfig is the last file that a first start writes.
  if (!isWritten(layout.kubeconfig)) await startFirst(layout, shape, common);
  signal.throwIfAborted();
  await writeMissingSettings(layout, shape, common);
  // Nodes with data start first, because a node without data joins through them.
  const idle = shape.nodes.filter(({ name }) => runningPid(layout, name) === undefined);
  const known = shape.nodes.filter((node) => hasData(layout, node)).map(({ name }) => name);
  for (const node of idle.toSorted((a, b) => Number(known.includes(b.name)) - Number(known.includes(a.name)))) {
    await prepareToJoin(layout, shape, node);
    // An interrupted start ends the nodes that it has started.
    signal.throwIfAborted();
    await spawnServer(layout, node.name);
  }
  return await waitFor('a leader with every node ready', READY_DEADLINE_MS, async () => {
    const ended = shape.nodes.map(({ name }) => name).filter((name) => runningPid(layout, name) === undefined);
    const [first] = ended;
    // Two of three nodes must be able to form the cluster when the disk of the third is damaged.
    if (first !== undefined && (isNew || 2 * ended.length >= shape.nodes.length)) requireAlive(layout, first);
    const status = await clusterStatus(layout, shape);
    const missing = new Map(
      ended.map((name) => [
        name,
        `exited while starting; last log line (${layout.log(name)}): ${logTail(layout, name, 1)}`,
      ]),
    );
    for (const { name, removed } of status.nodes)
      if (removed && known.includes(name)) missing.set(name, removedText(name));
    if (status.leader === null || !status.nodes.every(({ name, ready }) => ready || missing.has(name)))
      return undefined;
    for (const name of missing.keys()) await endProcess(layout, name, STOP_GRACE_MS);
    return { status, missing };
  });
}

async function printSummary(
  layout: Layout,
  shape: Shape,
  times: NodeTimes,
  { status, missing }: Started,
  elapsedMs: number,
): Promise<void> {
  const running = status.nodes.filter(({ name }) => !missing.has(name));
  const names = running.map((node) => node.name).join(' ');
  const pids = running.map((node) => node.pid).join(' ');
  const ports = shape.nodes.map((node) => `:${node.apiPort} ${node.name}`).join(' ');
  const seconds = (ms: number): number => Math.round(ms / 100) / 10;
  line(
    '✔',
    `${running.length} node${running.length === 1 ? '' : 's'}`,
    `${names} (pids ${pids}) · leader ${status.leader}, term ${status.term}   ${seconds(elapsedMs)} s`,
  );
  for (const [name, why] of missing) line('!', name, asTyped(why));
  line('✔', 'api', `https://127.0.0.1:${shape.sharedPort} (any node) · ${ports}`);
  const isRunning = ({ name }: { name: string }): boolean => running.some((node) => node.name === name);
  await printHealth(async () => (await clusterStatus(layout, shape)).health.filter(isRunning), line);
  line(' ', 'reached by', "this machine only, including Ingresses; use '--host ADDRESS' to serve other machines");
  line(
    '✔',
    'node grace',
    `${seconds(times.nodeGraceMs)} s + ${seconds(times.podEvictionMs)} s in a local cluster (Kubernetes: 40 s + 300 s)`,
  );
}

/** What a user should know about the place of the nodes. */
async function printLimits(layout: Layout, shape: Shape): Promise<void> {
  if (nodeContainerName() !== undefined) {
    const { missingHere } = await import('#src/volumes/process/device.ts');
    const missing = missingHere();
    if (missing !== undefined) line('!', 'volumes', `only local volumes work: ${missing}`);
    return;
  }
  const chosen = join(layout.data(shape.nodes[0]?.name ?? ''), 'runtime/chosen');
  const usesDocker = isThere(chosen) && readFileSync(chosen, 'utf8').trim() === 'docker';
  if (!usesDocker || (process.getuid?.() === 0 && findTools().tools !== undefined)) return;
  const limit = 'Pods reach no Service, DNS or API, since the nodes run on this machine without root or network tools';
  line('!', 'limited', limit);
  const move = `'kontiki up --fresh' deletes this cluster and creates a complete one in a container; to keep its objects, see 'Moving to a container' in ${ownFile('docs/local-cluster.md')}`;
  line(' ', '', asTyped(move));
}

/** Faults: CLI_NO_ENGINE. */
async function engineFor(shape: Shape, isNew: boolean): Promise<EngineFinding> {
  const engine = await findEngine();
  if (shape.runtime === 'docker' && engine.version === undefined) {
    const why = engine.forbidden
      ? 'this user cannot open its socket; add the user to the group docker'
      : 'no engine answers; start dockerd';
    const instead = isNew ? ', or leave --runtime out to use plain processes' : '';
    throw new Fault('CLI_NO_ENGINE', `--runtime docker: ${why}${instead} (${engine.text})`, 'never');
  }
  return engine;
}

async function preflight(layout: Layout, shape: Shape, isNew: boolean): Promise<void> {
  const engine = await engineFor(shape, isNew);
  const runtime =
    shape.runtime === 'containerd'
      ? 'containerd'
      : shape.runtime === 'process' || engine.version === undefined
        ? `${shape.runtime === 'process' ? 'processes' : engine.text}, using the process runtime`
        : engine.text;
  if (engine.forbidden && shape.runtime === 'auto')
    line('!', 'docker', 'this user cannot open its socket (add the user to the group docker to use it)');
  const sync = diskSyncP99(layout.directory);
  line('✔', 'preflight', `node ${process.versions.node} · ${runtime} · disk sync p99 ${sync.toFixed(1)} ms`);
}

function takenPorts(layout: Layout, shape: Shape): { port: number; use: string }[] {
  const idle = shape.nodes.filter((node) => runningPid(layout, node.name) === undefined);
  const own = idle.flatMap((node) => [
    { port: node.apiPort, use: `API of ${node.name}` },
    { port: node.peerPort, use: `peer link of ${node.name}` },
  ]);
  return idle.length === shape.nodes.length
    ? [{ port: shape.sharedPort, use: 'API shared by all nodes' }, ...own]
    : own;
}

interface Running {
  signal: AbortSignal;
  stop: (options: { keep: boolean }) => Promise<number>;
}

/** Without --detach, stays in the foreground until Ctrl-C, then stops all nodes; or until another command has stopped them. */
async function stayUntilInterrupted(layout: Layout, flags: Flags, { signal, stop }: Running): Promise<number> {
  if (flags.values['detach']) return 0;
  const keep = flags.values['keep'] === true;
  console.log(`\n  Ctrl-C stops all nodes${keep ? '' : ' and their containers'}`);
  if (await untilEnded(layout, signal)) {
    console.log(asTyped("  this cluster was stopped from another terminal ('kontiki down')"));
    return 0;
  }
  return await stop({ keep });
}

export async function upCommand(args: string[]): Promise<number> {
  const builtIn = flagsOf(defaultsIn(LOCAL));
  const file = textFlag(readFlags(args, builtIn), 'config', '');
  const defaults = defaultsIn(file === '' ? LOCAL : file);
  const flags = readFlags(args, flagsOf(defaults));
  const layout = layoutOf(directoryOfUp(flags));
  if (isThere(layout.directory) && !statSync(layout.directory).isDirectory())
    throw new UsageError(`--data is ${layout.directory}, which is a file; name a directory`);
  await choosePort(layout, flags, defaults);
  newShape(flags, defaults);
  const wanted = choiceFlag(flags, 'nodes-in', 'auto', PLACEMENTS);
  if (flags.values['host'] !== undefined || hasSupervisor(layout.directory)) {
    if (wanted === 'container' || isThere(layout.containerFile))
      throw new UsageError('a node that other machines join runs on the machine, not in a container');
    if (flags.values['json'] === true)
      throw new UsageError("--json is for a local cluster; 'kontiki status --json' describes this machine's node");
    requireLinux('a node that other machines join');
    return await upMachine(layout.directory, flags);
  }
  const lone = ['address-for-clients', 'name', 'peers', 'background'].find((name) => flags.values[name] !== undefined);
  if (lone !== undefined)
    throw new UsageError(`--${lone} is for a node that other machines join; add --host, the address of this machine`);
  const onReady = flags.values['json'] === true ? reserveOutputForJson(layout) : undefined;
  const isFresh = flags.values['fresh'] === true;
  const existing = isFresh ? undefined : placementOf(layout);
  if (existing !== undefined && wanted !== 'auto' && wanted !== existing)
    throw conflict(layout, [`--nodes-in ${wanted} (it uses ${existing})`]);
  // Before --fresh deletes anything, since it may find that no cluster can start.
  const placement = existing ?? (await choosePlacement(wanted, newShape(flags, defaults).runtime));
  if (isFresh && placementOf(layout) !== undefined)
    await requireReplaceable(layout, flags, { shape: newShape(flags, defaults), placement });
  if (isFresh) await removeData(layout);
  const started = await (placement === 'container' ? upInContainer : upOnMachine)(layout, flags, defaults);
  if ('exitCode' in started) return started.exitCode;
  onReady?.();
  return await stayUntilInterrupted(layout, flags, started);
}

/** Where the nodes of the cluster in the directory run; undefined if it has none. */
function placementOf(layout: Layout): Placement | undefined {
  if (isThere(layout.shapeFile)) return 'machine';
  return isThere(layout.containerFile) ? 'container' : undefined;
}

/** Refuses what the first start of the new cluster would refuse, while the old one is still untouched. */
async function requireReplaceable(
  layout: Layout,
  flags: Flags,
  { shape, placement }: { shape: Shape; placement: Placement },
): Promise<void> {
  const nodes = shape.nodes.length;
  if (placement === 'container') {
    const { ranges } = rangeSettings(flags, { nodes });
    if (ranges !== undefined) {
      requireUsable(ranges, { isRouted: true });
      requireApart(ranges, await (await import('../container/up.ts')).subnetsOfEngine());
    }
    const { config } = flags.values;
    if (typeof config === 'string' && resolve(config).startsWith(layout.directory + sep))
      throw new UsageError(`--config is ${config}, which --fresh would delete; move it out of ${layout.directory}`);
  } else {
    const { ranges = {} } = await rangeSettingsHere(flags, { nodes });
    requireApart(ranges, subnetsOfHost(undefined));
    if (shape.runtime === 'containerd') await requireContainerd();
    await engineFor(shape, true);
  }
  const held = await heldPorts(layout);
  const needed = portsFrom(shape.sharedPort, nodes).filter(({ port }) => !held.includes(port));
  await requirePorts(needed, { shape, isNew: true });
  if (placement === 'container') await (await import('../container/up.ts')).prepareImage();
}

/** Faults: RUNTIME_*. */
async function requireContainerd(): Promise<void> {
  if (process.getuid?.() !== 0)
    throw new Fault('RUNTIME_PERMISSION', '--runtime containerd needs root; use docker or process', 'never');
  const engine = (await import('#src/drivers/cri/client.ts')).connectCri();
  try {
    await engine.call('Version', {});
  } finally {
    engine.close();
  }
}

/** The ports that become free when the cluster in the directory stops. */
async function heldPorts(layout: Layout): Promise<number[]> {
  const portsOf = ({ sharedPort }: Shape, nodes: Shape['nodes']): number[] =>
    nodes.length === 0 ? [] : [sharedPort, ...nodes.flatMap(({ apiPort, peerPort }) => [apiPort, peerPort])];
  if (placementOf(layout) === 'container') {
    const { shape } = readContainerRecord(layout);
    const { isContainerRunning } = await import('../container/up.ts');
    return portsOf(shape, (await isContainerRunning(layout)) ? shape.nodes : []);
  }
  if (!isWritten(layout.shapeFile)) return [];
  const shape = readShape(layout);
  return portsOf(
    shape,
    shape.nodes.filter(({ name }) => runningPid(layout, name) !== undefined),
  );
}

async function requirePorts(
  ports: { port: number; use: string }[],
  { shape, isNew }: { shape: Shape; isNew: boolean },
): Promise<void> {
  const instead = async (): Promise<string> => {
    if (!isNew) return 'since a cluster keeps the ports of its first start';
    const count = shape.nodes.length;
    const free = await freePortFrom(shape.sharedPort, PORTS.max, (port) => portsFrom(port, count));
    return free === undefined ? 'choose other ports with --port' : `or use --port ${free}, where all are free`;
  };
  await requireFreePorts(ports, instead);
}

async function upInContainer(
  layout: Layout,
  flags: Flags,
  defaults: LocalDefaults,
): Promise<Running | { exitCode: number }> {
  const settled = settleShape(layout, flags, defaults);
  const { shape } = settled;
  let taken: number[] = [];
  const { startInContainer } = await import('../container/up.ts');
  const started = await startInContainer({
    layout,
    shape,
    flags,
    async checkPorts() {
      await requirePorts(takenPorts(layout, shape), settled);
      taken = await takenIngressPorts(shape);
    },
  });
  if ('exitCode' in started) return started;
  printIngressPorts(shape, taken);
  printNextSteps(layout, shape.nodes.length);
  return started;
}

async function upOnMachine(layout: Layout, flags: Flags, defaults: LocalDefaults): Promise<Running> {
  const { shape, isNew } = settleShape(layout, flags, defaults);
  const first = { nodes: shape.nodes.length, data: layout.data(shape.nodes[0]?.name ?? '') };
  const common = { ...defaults.common, ...(await rangeSettingsHere(flags, first)) };
  await preflight(layout, shape, isNew);
  await requirePorts(takenPorts(layout, shape), { shape, isNew });
  await makeClusterDirectory(layout.directory);
  const started = performance.now();
  if (isNew || !isWritten(layout.shapeFile)) await writeShape(layout, shape);
  const signal = untilSignal();
  const before = shape.nodes.map(({ name }) => name).filter((name) => runningPid(layout, name) !== undefined);
  const taken = before.length === 0 ? await takenIngressPorts(shape) : [];
  let outcome: Started;
  try {
    outcome = await unlessInterrupted(signal, () => startAll(layout, shape, { isNew, common, signal }));
  } catch (error) {
    // Nodes that ran before, and existing containers, continue.
    await stopAll(layout, { keep: !isNew, except: before, isQuiet: true });
    // A failed first start removes its directory, which would otherwise make the next start fail.
    if (isNew && !isWritten(layout.kubeconfig))
      for (const name of made(layout)) rmSync(join(layout.directory, name), { recursive: true, force: true });
    throw error;
  }
  await printSummary(
    layout,
    shape,
    timesOf(layout, shape, outcome.status.leader),
    outcome,
    performance.now() - started,
  );
  await printLimits(layout, shape);
  // In a container, the command outside prints these.
  if (nodeContainerName() === undefined) {
    printIngressPorts(shape, taken);
    printNextSteps(layout, shape.nodes.length - outcome.missing.size);
  }
  return { signal, stop: (options) => stopAll(layout, options) };
}

/** Faults: CLI_STARTING when another command has written the file meanwhile. */
async function writeShape(layout: Layout, shape: Shape): Promise<void> {
  const text = `${JSON.stringify(shape, null, 2)}\n`;
  // An empty file is left from a power cut, not from another command that has just begun.
  if (isThere(layout.shapeFile) && !isWritten(layout.shapeFile)) await writeClusterFile(layout.shapeFile, text);
  else if (!(await writeNewClusterFile(layout.shapeFile, text))) {
    const message = `another 'kontiki up' has just started a cluster in ${layout.directory}; wait for that one`;
    throw new Fault('CLI_STARTING', message, 'later');
  }
}

async function removeData(layout: Layout): Promise<void> {
  if (!existsSync(layout.directory)) return;
  const placement = placementOf(layout);
  if (placement === undefined && readdirSync(layout.directory).some((name) => name !== GIT_IGNORE)) {
    throw new UsageError(
      `--fresh would remove ${layout.directory}, which holds no cluster; remove it by hand if you are sure`,
    );
  }
  if (isWritten(layout.shapeFile)) await stopAll(layout, { keep: false, isQuiet: true });
  if (placement === 'container') await (await import('../container/up.ts')).removeFromEngine(layout);
  // Removes the content and keeps the directory, which may be a link or a mount point.
  for (const name of readdirSync(layout.directory))
    rmSync(join(layout.directory, name), { recursive: true, force: true });
  if (placement !== undefined) console.log(`  deleted the old cluster in ${layout.directory}, with its data`);
}
