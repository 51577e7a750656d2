/** A simulated machine with a real volume process, and the real client by which its node starts that process and speaks to it. */
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { LogFields } from '#src/base/ports/log.ts';
import type { VolumeFileHandle } from '#src/base/ports/volume-disk.ts';
import type { VolumeProcess } from '#src/base/ports/volume-process.ts';
import { createVolumeContentHandler } from '#src/volumes/process/content.ts';
import { createCsiCallHandlers, type CsiCallHandlers, type CsiRequest } from '#src/volumes/process/mounts/csi-calls.ts';
import type { InheritedVolume } from '#src/volumes/process/handover.ts';
import type { SharedVolumes, VolumeProcessPorts } from '#src/volumes/process/machine.ts';
import { VolumesProcess } from '#src/volumes/process/process.ts';
import type { VolumeClusterClient } from '#src/volumes/records/messages.ts';
import { createVolumeProcessSupervisor, type VolumeProcessSupervisor } from '#src/volumes/records/process-client.ts';
import type { VolumeRecords } from '#src/volumes/records/records.ts';
import { createVolumeContentClient, type VolumeContentClient } from '#src/volumes/records/volume-content.ts';
import type { SimWorld } from '#src/sim/clock.ts';
import { createSimLog, type SimLog } from '#src/sim/log.ts';
import type { Prng } from '#src/sim/random.ts';
import { SimVolumeDisk } from './disk.ts';
import { hashSimBlock, SimFsFolder } from './files.ts';
import { SimVolumeKernel, type SimVolumeKernelEvents } from './kernel.ts';
import { SimProcessIncarnation, type SimVolumeNetwork } from './network.ts';
import { SimPodPrograms, type SimProgramEvents } from './programs.ts';
import type { VolumeProcessSimSetup } from './setup.ts';

const DIRECTORY = '/data';
export const SIM_VOLUMES_DIRECTORY = `${DIRECTORY}/volumes`;
const PORT = 6444;
const START_MS = 20_000;
const POLL_MS = 100;

const EMPTY_REQUEST: CsiRequest = {
  name: '',
  volumeId: '',
  nodeId: '',
  stagingTargetPath: '',
  targetPath: '',
  volumePath: '',
  readonly: false,
  parameters: {},
  capacityRange: null,
  volumeCapability: null,
  volumeCapabilities: [],
  accessibilityRequirements: null,
  volumeContentSource: null,
  sourceVolumeId: '',
  snapshotId: '',
  startingToken: '',
  maxEntries: 0,
};

/** The rest of the simulation (cluster.ts). */
interface SimContext {
  readonly world: SimWorld;
  readonly setup: VolumeProcessSimSetup;
  readonly network: SimVolumeNetwork;
  readonly outside: SimProcessIncarnation;
  readonly records: VolumeRecords;
  readonly kernelEvents: SimVolumeKernelEvents;
  readonly programEvents: SimProgramEvents;
  clusterFor(life: SimProcessIncarnation): VolumeClusterClient;
  logged(node: string, message: string, fields?: LogFields): void;
}

export interface RunningVolumeProcess {
  life: SimProcessIncarnation;
  release: number;
  volumes: VolumesProcess;
  openFiles: Set<VolumeFileHandle>;
  /** The CSI handlers; set while the process serves CSI. */
  csi?: CsiCallHandlers | undefined;
}

export interface RunningVolumeNode {
  life: SimProcessIncarnation;
  client: VolumeProcessSupervisor;
  content: VolumeContentClient;
  port: VolumeProcess;
  log: SimLog;
}

export class SimVolumeMachine {
  /** The runs of the node that are connected to its volume process. */
  readonly connected = new WeakSet<SimProcessIncarnation>();
  readonly name: string;
  readonly disk: SimVolumeDisk;
  readonly programs: SimPodPrograms;
  kernel: SimVolumeKernel;
  process: RunningVolumeProcess | undefined;
  running: RunningVolumeNode | undefined;
  /** The release that is installed. */
  release = 1;
  /** If true, the next successor process fails to start. */
  isReleaseBroken = false;
  readonly #sim: SimContext;
  readonly #prng: Prng;
  /** The running volume processes. During a handover there are two. */
  readonly #lives = new Set<SimProcessIncarnation>();

  constructor(sim: SimContext, name: string, prng: Prng) {
    this.#sim = sim;
    this.name = name;
    this.#prng = prng;
    this.disk = new SimVolumeDisk(name, prng.fork('disk'), () => sim.world.nowMs());
    this.disk.putBack(DIRECTORY, new SimFsFolder());
    this.programs = new SimPodPrograms(sim.world.clock(), sim.programEvents);
    this.kernel = this.#boot();
  }

  #boot(): SimVolumeKernel {
    return new SimVolumeKernel(this.#sim.world, this.#prng, this.#sim.kernelEvents);
  }

  #newLife(): SimProcessIncarnation {
    return new SimProcessIncarnation(this.name, this.#sim.world.clock());
  }

  /** Starts the node, which starts the volume process if there is none. */
  start(): void {
    if (this.running !== undefined) return;
    const life = this.#newLife();
    const { clock } = life;
    const log = createSimLog(clock, ({ message, fields }) => this.#sim.logged(this.name, message, fields));
    const cluster = this.#sim.clusterFor(life);
    const port = this.#processPort(life);
    const client = createVolumeProcessSupervisor({
      process: port,
      cluster,
      clock,
      log,
      nodeName: this.name,
      host: this.name,
      port: this.#sim.setup.hasFixedPorts ? PORT : 0,
      writesBack: this.#sim.setup.writesBack === true,
      certificates: () => ({ ca: '', cert: this.name, key: '' }),
    });
    const content = createVolumeContentClient({ process: port, cluster, records: this.#sim.records, clock });
    this.running = { life, client, content, port, log };
    client.start();
  }

  /** Stops the node. Its volume process keeps running. */
  stop(): void {
    this.running?.client.stop();
    this.running?.life.end();
    this.running = undefined;
  }

  /** As `kontiki down` does: the node stops, and its process gets SIGTERM. */
  shutDown(): void {
    this.stop();
    const { process } = this;
    process?.life.clock.soon(() => void process.volumes.stop().finally(() => process.life.end()));
  }

  killProcess(): void {
    for (const life of [...this.#lives]) life.end();
  }

  /** Cuts the power. Each unsynced change is lost with probability `chance`. `start` boots the machine again. */
  losePower(chance: number): void {
    this.running?.life.end(true);
    this.running = undefined;
    for (const life of [...this.#lives]) life.end(true);
    this.disk.losePower(chance);
    this.programs.losePower();
    this.kernel = this.#boot();
  }

  /** Makes a CSI call, named as in `Node/NodeStageVolume`. */
  async call<T = object>(name: string, request: Partial<CsiRequest>): Promise<T> {
    const { process } = this;
    const [service = '', method = ''] = name.split('/');
    const serve = process?.csi?.[`csi.v1.${service}`]?.[method];
    const work = (): Promise<object> => serve!({ ...EMPTY_REQUEST, ...request });
    return (await this.#sim.network.call(this.#sim.outside, serve && process?.life, work)) as T;
  }

  /** Runs work in the node's own process. */
  async inNode<T>(work: (node: RunningVolumeNode) => Promise<T>): Promise<T> {
    const { running } = this;
    return await this.#sim.network.call(this.#sim.outside, running?.life, () => work(running!));
  }

  #processPort(life: SimProcessIncarnation): VolumeProcess {
    const { network } = this.#sim;
    const dial = (): ReturnType<typeof network.dial> => network.dial(life, `${SIM_VOLUMES_DIRECTORY}/control.sock`);
    return {
      program: { id: `release-${this.release}`, command: ['kontiki'] },
      exchange: (asked, given) => network.askLocally(life, `${SIM_VOLUMES_DIRECTORY}/pieces.sock`, asked, given),
      freeBytes: () => this.disk.freeBytes,
      hasCopy: (id) => this.disk.find(`${SIM_VOLUMES_DIRECTORY}/copies/${id}/data`) !== undefined,
      connect: async (on) => {
        let socket = dial();
        let hasStarted = false;
        for (let waitedMs = 0; socket === undefined; socket = dial(), waitedMs += POLL_MS) {
          if (waitedMs > START_MS || (hasStarted && this.#lives.size === 0))
            throw new KontikiError('VOLUME_PROCESS', 'the process for volumes does not answer', 'later');
          if (this.#lives.size === 0) {
            this.#run(this.#spawn());
            hasStarted = true;
          }
          await pause(life.clock, POLL_MS);
        }
        const connection = socket;
        let text = '';
        let isClosed = false;
        this.connected.add(life);
        connection.onClose(() => {
          if (isClosed) return;
          this.connected.delete(life);
          on.closed();
        });
        connection.onData((chunk) => {
          const lines = (text + chunk.toString('latin1')).split('\n');
          text = lines.pop()!;
          for (const line of lines) on.message(JSON.parse(line));
        });
        return {
          send: (message) => connection.write([Buffer.from(`${JSON.stringify(message)}\n`)]),
          close: () => {
            isClosed = true;
            this.connected.delete(life);
            connection.close();
          },
        };
      },
    };
  }

  #spawn(): SimProcessIncarnation {
    const life = this.#newLife();
    this.#lives.add(life);
    life.onEnd.add(() => {
      this.#lives.delete(life);
      if (this.process?.life === life) this.process = undefined;
    });
    return life;
  }

  /** Runs a volume process in the same way as src/cli/commands/companions/volumes.ts. */
  #run(life: SimProcessIncarnation, inherited?: InheritedVolume[]): void {
    const openFiles = new Set<VolumeFileHandle>();
    const log = (message: string): void => this.#sim.logged(this.name, message);
    const volumes: VolumesProcess = new VolumesProcess({
      directory: DIRECTORY,
      program: `release-${this.release}`,
      machine: {
        clock: life.clock,
        disk: this.disk.portFor(life.clock, openFiles),
        hashBlock: hashSimBlock,
        network: this.#sim.network.portFor(life),
        kernel: this.kernel.portFor(life),
        pid: 1,
        handOver: (_program, _directory, held) => this.#handOver(life, held),
        pods: this.programs.portFor(life.clock),
        createShares: () => NO_SHARES,
      },
      log,
      serveCsi: () => {
        running.csi = createCsiCallHandlers(volumes);
        return Promise.resolve(() => Promise.resolve((running.csi = undefined)));
      },
      answerFor: (agent) => createVolumeContentHandler(volumes, agent),
      gone: () => life.end(),
    });
    const running: RunningVolumeProcess = { release: this.release, life, volumes, openFiles };
    this.process = running;
    volumes.start(inherited).catch((error: unknown) => {
      log(errorMessageOf(error));
      life.end();
    });
  }

  async #handOver(from: SimProcessIncarnation, volumes: Parameters<VolumeProcessPorts['handOver']>[2]): Promise<void> {
    const held = volumes.held();
    const life = this.#spawn();
    const cancel = (): void => life.end();
    from.onEnd.add(cancel);
    for (const { descriptor } of held) this.kernel.give(life, descriptor);
    try {
      await pause(from.clock, 100 + this.#prng.below(400));
      if (this.isReleaseBroken) throw new KontikiError('VOLUME_SUCCESSOR', 'the new program does not start', 'later');
      await volumes.letGo({ renewsPodLeases: true });
    } catch (error) {
      cancel();
      throw error;
    }
    from.onEnd.delete(cancel);
    life.clock.after(1, () => this.#run(life, held));
  }
}

const nothing = (): undefined => undefined;
const done = (): Promise<void> => Promise.resolve();

/** These setups have no shared volumes. */
const NO_SHARES: SharedVolumes = {
  homes: [],
  renewed: [],
  held: [],
  has: () => false,
  isHomePath: () => false,
  open: done,
  stage: done,
  publish: done,
  unpublish: done,
  unstage: done,
  sealAll: done,
  mountAgain: done,
  mountAnew: done,
  letGo: done,
  goOn: done,
  stop: done,
  goBack: nothing,
  answered: nothing,
  linked: nothing,
  unlinked: nothing,
  received: nothing,
  closed: nothing,
  diskEnded: nothing,
};
