/** Assembles the real environment of a server or agent node: its drivers, and the information about its machine. */
import { readdir } from 'node:fs/promises';
import { cpus, freemem, totalmem } from 'node:os';
import { join, resolve } from 'node:path';
import { errorMessageOf } from '#src/base/errors.ts';
import type { Log } from '#src/base/ports/log.ts';
import { TAR_ARCHIVES } from '#src/drivers/archives.ts';
import { createClock } from '#src/drivers/clock.ts';
import { createContainerLogs } from '#src/drivers/container-logs.ts';
import { createCrypto } from '#src/drivers/crypto/crypto.ts';
import { createJwtSignatureVerifier } from '#src/drivers/crypto/web-keys.ts';
import { createSocketDatagrams } from '#src/drivers/datagrams/datagrams.ts';
import { createDataplane } from '#src/drivers/dataplane/dataplane.ts';
import { createDisk } from '#src/drivers/disk/disk.ts';
import { hostResolvConf, parseResolvConf } from '#src/drivers/engines/pod-files.ts';
import { ensureSelfTestImage } from '#src/drivers/engines/self-test-image.ts';
import { createHttp } from '#src/drivers/http/http.ts';
import { createLogFile } from '#src/drivers/log/log-file.ts';
import { linkKubeletDirectories } from '#src/drivers/plugins/host-links.ts';
import { createPlugins } from '#src/drivers/plugins/plugins.ts';
import { withPodFence } from '#src/drivers/pod-fence/fenced-runtime.ts';
import { createProber } from '#src/drivers/probes/probes.ts';
import { createRandom } from '#src/drivers/random.ts';
import { canLimitPods, createPodsCgroup } from '#src/drivers/pods-cgroup/pods-cgroup.ts';
import { chooseRuntime, keptRuntimeKind } from '#src/drivers/runtime.ts';
import { createTransport } from '#src/drivers/transport.ts';
import { createVolumeProcess } from '#src/drivers/volume-process.ts';
import type { StaticPodFile } from '#src/kubelet/static-pods.ts';
import { type CpuAndMemory, requireCapacityForPods } from '#src/node/settings/capacity-settings.ts';
import type { NodeConfig } from '#src/node/settings/config.ts';
import type { HostUsage } from '#src/node/node.ts';
import type { HostInfo, NodeOptions } from '#src/node/options.ts';
import { BackupFolders } from './backup-folders/backup-folders.ts';
import { ZSTD_COMPRESSION } from './compression.ts';
import { findProgramCommit, programReleaseId } from './commit.ts';
import type { SaveCodeCache } from './compiled.ts';
import { createCredentialProviders } from './credential-providers.ts';
import { createHostDiagnoser, hostDiagnosisConfigOf } from './examination/examination.ts';
import { experimentOverridesFor } from './experiment.ts';
import { hostDiskBytes, measureHostFreeResources, measureHostPids } from './free-resources.ts';
import { gitIgnoreDirectory } from './git-ignore.ts';
import { createEngineImagePathCache } from './image-directory.ts';
import { withEncryptedKeyFiles } from './locked-keys.ts';
import { forwardedFromAddresses, forwardedPodPorts } from '#src/drivers/system/node-container.ts';
import { findComputerIpFromContainer, hostRoutes, hostIpsForEngineNetwork, readSystemInfo } from './machine.ts';
import { hasSystemd, isInstalledNode, isStderrJournal, withJournalPriority } from './supervisor.ts';
import { readManifestFile } from './user-files.ts';

export interface NodeProcessOptions {
  /** The node's data directory. */
  data: string;
  config: NodeConfig;
  /** The IPv4 address at which Pods and Services reach this machine. */
  ip: string;
  /** The log file; if empty, the log goes to stderr. */
  logFile: string;
  /** Called when the node has started, and so no longer needs its join token. */
  joined?: (log: Log) => Promise<void>;
  /** Saves V8's code cache; present when the program runs from its bundled files. */
  keepCode?: SaveCodeCache | undefined;
}

/** Creates the drivers that every node gets, and the information about its machine. */
export async function createHostDrivers(
  options: NodeProcessOptions,
  log: Log,
): Promise<Pick<NodeOptions, 'ports' | 'host' | 'replica' | 'rules'>> {
  const { data, config } = options;
  // The machine's capacity is checked before the node asks to join, because a node that cannot start would become a
  // member that never responds.
  requireCapacityForPods(config, machineResources());
  const clock = createClock();
  const isLocal = config.local === true;
  const choice = await createDataplane({ log });
  // A machine has one installed node, so the limits have one writer.
  const hasPodsCgroup = config.containers.parentCgroup && isInstalledNode() && hasSystemd() && canLimitPods();
  const engine = await chooseRuntime({
    hasPodsCgroup,
    // Beside the engine's other containers, such as that of this node, a Pod without a CPU request has 1/512 of their weight.
    // It would starve on a busy machine, and an experiment would blame the application.
    groupsPods: config.containers.parentCgroup && config.faults === true,
    wanted: config.runtime,
    node: config.name,
    directory: data,
    routed: choice.mode === 'routed',
    isLocal,
    hasSiblings: config.hostShare.count > 1,
    hostPorts: choice.hostPorts,
    imageVerification: config.images,
    clock,
    log,
  });
  const runtime = withPodFence(engine, { directory: data, log });
  const experiment = await experimentOverridesFor(data, { log, clock, node: config.name });
  gitIgnoreDirectory(data);
  const disk = withEncryptedKeyFiles(createDisk(data), createCrypto());
  const transport = createTransport();
  const kubeletFolder = join(resolve(data), 'kubelet');
  const isAlone = config.hostShare.count === 1;
  if (isAlone) linkKubeletDirectories({ directory: kubeletFolder, log: log.scope('plugins') });
  const imageDirectory = createEngineImagePathCache(clock, async () => await runtime.imageDirectory?.());
  const backupFolders = new BackupFolders({ clock, problems: log.problems });
  return {
    ports: {
      clock,
      random: createRandom(),
      crypto: createCrypto(),
      jwtVerifier: createJwtSignatureVerifier(),
      disk: experiment?.disk(disk) ?? disk,
      transport: experiment?.transport(transport) ?? transport,
      http: createHttp(),
      datagrams: createSocketDatagrams(),
      runtime,
      volumes: runtime.volumes,
      prober: createProber(),
      dataplane: choice.dataplane,
      log,
      plugins: createPlugins({ directory: kubeletFolder, log: log.scope('plugins') }),
      volumeProcess: createVolumeProcess(resolve(data), programReleaseId(), isLocal ? config.peer.host : undefined),
      containerLogs: createContainerLogs({
        directory: join(resolve(data), 'logs'),
        isAlone,
        log: log.scope('logs'),
      }),
    },
    host: {
      ...hostFacts(options, imageDirectory),
      computerIp: await findComputerIpFromContainer(),
      openDirectory: (path) => backupFolders.open(path),
      placeOf: (path) => backupFolders.inspect(path, resolve(data)),
      podsCgroup: hasPodsCgroup && keptRuntimeKind(data) !== 'process' ? createPodsCgroup(measureHostPids) : undefined,
      selfTestImage: () => ensureSelfTestImage(runtime),
      examine: createHostDiagnoser({ data, config: hostDiagnosisConfigOf(config), limited: choice.reason }),
    },
    ...experiment?.options,
  };
}

const machineResources = (): CpuAndMemory => ({ cpuMillis: cpus().length * 1000, memoryBytes: totalmem() });

function hostFacts({ data, ip }: NodeProcessOptions, imageDirectory: () => Promise<string | undefined>): HostInfo {
  return {
    ...machineResources(),
    // Without a limit, `constrainedMemory` is 0 or more than the machine has.
    memoryLimitBytes: process.constrainedMemory() || totalmem(),
    diskBytes: hostDiskBytes(data),
    pid: process.pid,
    isInstalled: isInstalledNode(),
    commit: findProgramCommit(),
    ip,
    ...hostIpsForEngineNetwork(),
    forwardedPorts: forwardedPodPorts(),
    forwardedFrom: forwardedFromAddresses(),
    usage: hostUsage,
    compression: ZSTD_COMPRESSION,
    archives: TAR_ARCHIVES,
    measureFreeResources: async () => measureHostFreeResources(data, await imageDirectory()),
    staticPods: () => staticPodFiles(data),
    lookUpCredentials: createCredentialProviders(data),
    routes: hostRoutes(),
    resolvers: () => parseResolvConf(hostResolvConf()),
    system: readSystemInfo(),
  };
}

/** The log writer. Without a file the log goes to stderr, in the journal's format if stderr is the journal. */
export function logWriterOptions(file: string): { write?: (line: string) => void } {
  if (file !== '') return { write: createLogFile(file) };
  return isStderrJournal() ? { write: (line) => void process.stderr.write(withJournalPriority(line)) } : {};
}

/** Measures the CPU time and memory of the machine, or only of this process if several nodes share the machine. */
const hostUsage: HostUsage = ({ isAlone }) => {
  if (!isAlone) {
    const { user, system } = process.cpuUsage();
    return { cpuMicros: user + system, memoryBytes: process.memoryUsage.rss(), isWhole: false };
  }
  const busyMs = cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys + times.irq, 0);
  // Free memory includes what the kernel could reclaim.
  return { cpuMicros: busyMs * 1000, memoryBytes: totalmem() - freemem(), isWhole: true };
};

/** Reads the Pods in the directory `static-pods` of a node: one Pod per file, as YAML or JSON. */
async function staticPodFiles(data: string): Promise<StaticPodFile[]> {
  const directory = join(data, 'static-pods');
  const names = await readdir(directory).catch((error: NodeJS.ErrnoException) => {
    if (error.code === 'ENOENT') return [];
    throw error;
  });
  // Other files, such as those that editors leave behind, are ignored.
  const wanted = names.filter((name) => /^[^.].*\.(yaml|yml|json)$/.test(name)).toSorted();
  return await Promise.all(
    wanted.map(async (name): Promise<StaticPodFile> => {
      try {
        return { name, object: readManifestFile(join(directory, name)) };
      } catch (error) {
        return { name, error: errorMessageOf(error) };
      }
    }),
  );
}
