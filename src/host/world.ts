/** The real machine of a node, server or agent: its drivers, and what the node is told of it. */
import { cpus, totalmem, freemem } from 'node:os';
import { promisify } from 'node:util';
import { zstdCompress, zstdDecompress } from 'node:zlib';
import { join, resolve, dirname } from 'node:path';
import { ARCHIVES } from '#src/drivers/archives.ts';
import { createClock, createRandom } from '#src/drivers/clock.ts';
import { createContainerLogs } from '#src/drivers/container-logs.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createWebKeys } from '#src/drivers/crypto/web-keys.ts';
import { createDatagrams } from '#src/drivers/datagrams/datagrams.ts';
import { createDataplane } from '#src/drivers/dataplane/dataplane.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { hostResolvConf, readResolv } from '#src/drivers/engines/pod-files.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createLogFile } from '#src/drivers/log/log.ts';
import { linkFromHost } from '#src/drivers/plugins/folder.ts';
import { createPlugins } from '#src/drivers/plugins/plugins.ts';
import { createProber } from '#src/drivers/probes/probes.ts';
import { chooseRuntime } from '#src/drivers/runtime.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { createVolumeProcess } from '#src/drivers/volume-process.ts';
import type { NodeConfig } from '#src/node/config.ts';
import type { HostFacts, NodeOptions } from '#src/node/options.ts';
import type { Log, Clock } from '#src/base/ports/clock.ts';
import { commitOf, programId, hostRoutes, ipsForEngine, systemFacts } from './machine.ts';
import type { KeepCode } from './compiled.ts';
import { createCredentialProviders } from './credential-providers.ts';
import { createExaminer, examinedOf } from './examination/examination.ts';
import { experimentFor } from './rules-module.ts';
import { lockedKeys } from './locked-keys.ts';
import { isToJournal, journalLine } from './supervisor.ts';
import type { HostUsage } from '#src/node/node.ts';
import { readdir, stat, statfs } from 'node:fs/promises';
import type { PodFile } from '#src/kubelet/static-pods.ts';
import { messageOf } from '#src/base/fault.ts';
import { readFileSync, statfsSync } from 'node:fs';
import type { DiskRoom, HostRoom } from '#src/kubelet/stats/usage.ts';
import { ignoreDirectory } from './git-ignore.ts';
import { readYamlFile } from './user-files.ts';
import { requireRoomForPods, type Resources } from '#src/node/capacity-settings.ts';

/** Quick enough for a whole disk, in threads of its own. */
const COMPRESSION: NonNullable<HostFacts['compression']> = {
  pack: async (bytes) => await promisify(zstdCompress)(bytes),
  unpack: async (bytes, maxOutputLength) => await promisify(zstdDecompress)(bytes, { maxOutputLength }),
};

export interface HostOptions {
  /** The node's data directory. */
  data: string;
  config: NodeConfig;
  /** The IPv4 address at which Pods and Services find this machine. */
  ip: string;
  /** Empty: the log goes to the error output. */
  logFile: string;
  /** Called when the node has started, and so needs no join token any more. */
  joined?: (log: Log) => Promise<void>;
  /** Given when the program runs from its joined files. */
  keepCode?: KeepCode | undefined;
}

/** The drivers that every node gets, and what it is told of its machine. */
export async function worldOf(
  options: HostOptions,
  log: Log,
): Promise<Pick<NodeOptions, 'ports' | 'host' | 'replica' | 'rules'>> {
  const { data, config } = options;
  // Before the node asks to join: one that cannot start would be a member that never answers.
  requireRoomForPods(config, machineResources());
  const clock = createClock();
  const choice = await createDataplane({ log });
  const runtime = await chooseRuntime({
    wanted: config.runtime,
    node: config.name,
    directory: data,
    routed: choice.mode === 'routed',
    hostPorts: choice.hostPorts,
    imageVerification: config.images,
    clock,
    log,
  });
  const experiment = await experimentFor(data, log);
  ignoreDirectory(data);
  const disk = lockedKeys(createDisk(data), createCrypto());
  const transport = createTransport();
  const kubeletFolder = join(resolve(data), 'kubelet');
  const isAlone = config.hostShare.count === 1;
  if (isAlone) linkFromHost({ directory: kubeletFolder, log: log.scope('plugins') });
  const imageDirectory = createImageDirectory(clock, async () => await runtime.imageDirectory?.());
  return {
    ports: {
      clock,
      random: createRandom(),
      crypto: createCrypto(),
      webKeys: createWebKeys(),
      disk: experiment?.disk(disk) ?? disk,
      transport: experiment?.transport(transport) ?? transport,
      http: createHttp(),
      datagrams: createDatagrams(),
      runtime,
      volumes: runtime.volumes,
      prober: createProber(),
      dataplane: choice.dataplane,
      log,
      plugins: createPlugins({ directory: kubeletFolder, log: log.scope('plugins') }),
      volumeProcess: createVolumeProcess(resolve(data), programId()),
      containerLogs: createContainerLogs({
        directory: join(resolve(data), 'logs'),
        isAlone,
        log: log.scope('logs'),
      }),
    },
    host: {
      ...hostFacts(options, imageDirectory),
      examine: createExaminer({ data, config: examinedOf(config), limited: choice.reason }),
    },
    ...experiment?.options,
  };
}

const machineResources = (): Resources => ({ cpuMillis: cpus().length * 1000, memoryBytes: totalmem() });

function hostFacts({ data, ip }: HostOptions, imageDirectory: () => Promise<string | undefined>): HostFacts {
  return {
    ...machineResources(),
    diskBytes: hostDiskBytes(data),
    pid: process.pid,
    commit: commitOf(),
    ip,
    ...ipsForEngine(),
    usage: hostUsage,
    openDirectory: createDisk,
    compression: COMPRESSION,
    archives: ARCHIVES,
    placeOf: placeOf(data),
    room: async () => hostRoom(data, await imageDirectory()),
    staticPods: () => staticPodFiles(data),
    logins: createCredentialProviders(data),
    routes: hostRoutes(),
    resolvers: () => readResolv(hostResolvConf()),
    system: systemFacts(),
  };
}

/** Without a file the log goes to the error output, in the journal's own form when that is the journal. */
export function writerOf(file: string): { write?: (line: string) => void } {
  if (file !== '') return { write: createLogFile(file) };
  return isToJournal() ? { write: (line) => void process.stderr.write(journalLine(line)) } : {};
}

/** Measures processor time and memory: of the machine, or of this process where several nodes share the machine. */
const hostUsage: HostUsage = ({ isAlone }) => {
  if (!isAlone) {
    const { user, system } = process.cpuUsage();
    return { cpuMicros: user + system, memoryBytes: process.memoryUsage.rss(), isWhole: false };
  }
  const busyMs = cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
  // Free memory includes what the kernel would give back.
  return { cpuMicros: busyMs * 1000, memoryBytes: totalmem() - freemem(), isWhole: true };
};

/** Reads the Pods in the directory `static-pods` of a node: one Pod per file, as YAML or JSON. */
async function staticPodFiles(data: string): Promise<PodFile[]> {
  const directory = join(data, 'static-pods');
  const names = await readdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  // Editors leave files of their own in the directory.
  const wanted = names.filter((name) => /^[^.].*\.(yaml|yml|json)$/.test(name)).toSorted();
  return await Promise.all(
    wanted.map(async (name): Promise<PodFile> => {
      try {
        return { name, object: readYamlFile(join(directory, name)).document.toJS() as unknown };
      } catch (error) {
        return { name, error: messageOf(error) };
      }
    }),
  );
}

/** The answer is kept for this time: the engine may restart with another directory, and each question costs it some work. */
const KNOWN_MS = 300_000;
/** The wait after a question that failed. */
const AGAIN_MS = 60_000;
/** An engine that hangs must not keep the node from seeing that its machine runs short. */
const ANSWER_MS = 2000;

/** Remembers the directory in which the container engine keeps its images. */
export function createImageDirectory(
  clock: Clock,
  ask: () => Promise<string | undefined>,
): () => Promise<string | undefined> {
  let known: string | undefined;
  let askAtMs = -Infinity;

  async function learn(): Promise<void> {
    // There is one question at a time, however long it takes.
    askAtMs = Infinity;
    try {
      known = await ask();
      askAtMs = clock.monotonicMs() + KNOWN_MS;
    } catch {
      askAtMs = clock.monotonicMs() + AGAIN_MS;
    }
  }

  return async () => {
    if (clock.monotonicMs() < askAtMs) return known;
    const { promise, resolve } = Promise.withResolvers<void>();
    const timer = clock.after(ANSWER_MS, resolve);
    await Promise.race([learn(), promise]);
    timer.cancel();
    return known;
  };
}

/** Where a directory for backups lies: one on the disk of the data is lost with it, and a share that is not mounted is an empty directory there. */
const placeOf =
  (data: string): NonNullable<HostFacts['placeOf']> =>
  async (path) => {
    const unmounted = unmountedIn(textOf('/etc/fstab'), textOf('/proc/self/mounts'), path);
    const [own, its] = [await stat(data), await stat(await nearestOf(path))];
    return { isOnDataDisk: own.dev === its.dev, ...(unmounted === undefined ? {} : { unmounted }) };
  };

/** The mount point of /etc/fstab at or above the path where nothing is mounted now. */
export function unmountedIn(fstab: string, mounts: string, path: string): string | undefined {
  const pointsIn = (text: string): string[] =>
    text
      .split('\n')
      .filter((line) => !line.trimStart().startsWith('#'))
      .flatMap((line) => line.trim().split(/\s+/)[1] ?? [])
      // Both files write a blank as \040.
      .map((point) => point.replaceAll(String.raw`\040`, ' '))
      .filter((point) => point.startsWith('/') && point !== '/');
  const isWithin = (point: string): boolean => resolve(path) === point || resolve(path).startsWith(`${point}/`);
  const mounted = new Set(pointsIn(mounts));
  return pointsIn(fstab).find((point) => isWithin(point) && !mounted.has(point));
}

function textOf(file: string): string {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return ''; // Containers and other systems have no such file.
  }
}

/** The directory itself, or the one in which it will be made. */
async function nearestOf(path: string): Promise<string> {
  const isThere = await stat(path).then(
    () => true,
    () => false,
  );
  return isThere || path === dirname(path) ? path : await nearestOf(dirname(path));
}

/**
 * Measures what is free on this machine: memory, space on the disks with the node's data and the engine's images, and process
 * ids.
 */

interface MeasuredDisk {
  /** The number of the device. */
  device: number;
  room: DiskRoom;
}

/** `images` is the directory of the engine's images, if it is known. */
async function hostRoom(data: string, images?: string): Promise<HostRoom> {
  const [own, other] = await Promise.all([
    diskAt(data),
    // This user may be without access to the directory, or it may have moved.
    images === undefined ? undefined : diskAt(images).catch(() => undefined),
  ]);
  const pids = pidsOf();
  return {
    // Includes memory that the kernel would free.
    memoryAvailableBytes: freemem(),
    disk: own.room,
    ...(other && !isSameDisk(own, other) ? { imageDisk: other.room } : {}),
    ...(pids ? { pids } : {}),
  };
}

async function diskAt(path: string): Promise<MeasuredDisk> {
  const [{ dev }, { bsize, blocks, bavail, files, ffree }] = await Promise.all([stat(path), statfs(path)]);
  return {
    device: dev,
    room: {
      bytes: blocks * bsize,
      availableBytes: bavail * bsize,
      inodes: files,
      // Some file systems do not count inodes.
      inodesFree: files === 0 ? 0 : ffree,
    },
  };
}

/** Subvolumes of Btrfs have device numbers of their own and share the space of their disk. */
export const isSameDisk = (a: MeasuredDisk, b: MeasuredDisk): boolean =>
  a.device === b.device || (a.room.bytes === b.room.bytes && a.room.availableBytes === b.room.availableBytes);

function hostDiskBytes(data: string): number {
  const { blocks, bsize } = statfsSync(data);
  return blocks * bsize;
}

function pidsOf(): HostRoom['pids'] {
  try {
    const read = (name: string): string => readFileSync(`/proc/${name}`, 'utf8');
    const max = Math.min(Number(read('sys/kernel/pid_max')), Number(read('sys/kernel/threads-max')));
    const used = Number(/\/(\d+) /.exec(read('loadavg'))?.[1]);
    return max > 0 && used > 0 ? { max, used } : undefined;
  } catch {
    return undefined; // Not Linux.
  }
}
