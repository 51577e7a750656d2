/**
 * A volume as Kubernetes uses it: the attacher and the kubelets call CSI until the volume's Pod runs on the desired
 * node.
 */
import { createLoop } from '#src/base/loop.ts';
import type { CsiRequest } from '#src/volumes/process/mounts/csi-calls.ts';
import type { VolumeProcessCluster } from './cluster.ts';
import type { SimVolumeKernel } from './kernel.ts';
import { type PossiblePageValues, SimPageWriteHistory } from './ledger.ts';
import type { SimVolumeMachine } from './node.ts';
import { SimVolumePod } from './pod.ts';

const POLL_MS = 400;
/** The time after which the attacher force-detaches a volume from an unresponsive node. */
const FORCE_MS = 4000;

export interface SimVolumeSnapshot {
  /** The contents that the snapshot may hold. After its first read, this is exactly what it holds. */
  contents: PossiblePageValues;
  /** The position of the snapshot in the order in which its volume's snapshots were taken. */
  order: number;
  /** True once its data may be gone. It then serves only as the base of a difference. */
  isReleased?: boolean;
}

/** A kubelet's state for one volume. It is stored, so it outlives a power cut. */
interface Kubelet {
  /** True if the Pod should run on this node, according to the kubelet's last information from the cluster. */
  wants: boolean;
  /** True if NodeStageVolume was called, whatever its outcome, and no NodeUnstageVolume has succeeded since. */
  mayBeStaged: boolean;
  isBusy: boolean;
  pod?: SimVolumePod | undefined;
}

export type VolumeProcessSim = VolumeProcessCluster<SimVolumeClaim>;

export class SimVolumeClaim {
  readonly id: string;
  readonly isBlock: boolean;
  readonly ledger = new SimPageWriteHistory();
  readonly snapshots = new Map<string, SimVolumeSnapshot>();
  /** True once the volume exists and has its initial content. */
  isReady = false;
  /** The requested size. */
  bytes: number;
  wantedOn: string | undefined;
  attachedTo: string | undefined;
  /** If true, the Pod sends no requests. */
  isPaused = false;
  /** If true, no kubelet calls the volume process. */
  isKubeletAway = false;
  /** True while an exclusive action is in progress (actions.ts). */
  isChanging = false;
  isDeleting = false;
  readonly #sim: VolumeProcessSim;
  readonly #kubelets = new Map<SimVolumeMachine, Kubelet>();
  readonly #loop;
  #newest: SimVolumePod | undefined;
  #isPublished = false;
  #isAttaching = false;
  #unansweredMs = 0;

  constructor(sim: VolumeProcessSim, { id, isBlock, bytes }: { id: string; isBlock: boolean; bytes: number }) {
    this.#sim = sim;
    this.id = id;
    this.isBlock = isBlock;
    this.bytes = bytes;
    for (const node of sim.nodes) this.#kubelets.set(node, { wants: false, mayBeStaged: false, isBusy: false });
    this.#loop = createLoop({ clock: sim.outside.clock, pauseMs: POLL_MS, run: () => this.#reconcile() });
    this.#loop.start();
    sim.claims.set(id, this);
  }

  end(): void {
    this.#loop.stop();
    this.#sim.claims.delete(this.id);
  }

  /** Rolls a kubelet's state back with its machine, to a time when it may have had the volume staged. */
  rollBack(node: SimVolumeMachine): void {
    this.#kubelets.get(node)!.mayBeStaged = true;
  }

  /** The Pod that is running on the desired node, if any. */
  get pod(): SimVolumePod | undefined {
    const pod = this.wantedOn === undefined ? undefined : this.#kubelets.get(this.#sim.node(this.wantedOn))!.pod;
    return pod?.hasCrashed === false && !pod.isReplaced && !pod.isUnstoppable ? pod : undefined;
  }

  /** True if nothing is left to attach, mount or unmount. */
  get isSettled(): boolean {
    const isDone = ([{ name }, { mayBeStaged, isBusy }]: [SimVolumeMachine, Kubelet]): boolean =>
      !isBusy && (name === this.wantedOn ? this.pod?.device.bytes === this.bytes : !mayBeStaged);
    return this.attachedTo === this.wantedOn && !this.#isAttaching && [...this.#kubelets].every(isDone);
  }

  get capability(): NonNullable<CsiRequest['volumeCapability']> {
    const mount = this.isBlock ? null : { fsType: '', mountFlags: [] };
    return { block: this.isBlock ? {} : null, mount, accessMode: { mode: 1 } };
  }

  #reconcile(): void {
    if (!this.isReady || this.isKubeletAway) return;
    if (!this.#isAttaching) this.#attach();
    for (const [node, kubelet] of this.#kubelets) {
      if (this.#sim.reaches(node.name))
        kubelet.wants = this.wantedOn === node.name && this.attachedTo === node.name && this.#isPublished;
      if (kubelet.isBusy || node.running === undefined) continue;
      const work = this.#next(node, kubelet);
      if (work === undefined) continue;
      kubelet.isBusy = true;
      this.#run(work, () => (kubelet.isBusy = false));
    }
  }

  #run(work: Promise<unknown>, ended: () => void): void {
    void work
      .then(
        () => this.#loop.soon(1),
        (error: unknown) => (this.#sim.failed(error), this.#sim.sleep(1000)),
      )
      .then(ended);
  }

  #attach(): void {
    const { id: volumeId, wantedOn, attachedTo } = this;
    const sim = this.#sim;
    let work: Promise<unknown>;
    if (attachedTo !== undefined && attachedTo !== wantedOn) {
      this.#isPublished = false;
      this.#unansweredMs = sim.reaches(attachedTo) ? 0 : this.#unansweredMs + POLL_MS;
      const { mayBeStaged, wants } = this.#kubelets.get(sim.node(attachedTo))!;
      if ((mayBeStaged || wants) && this.#unansweredMs < FORCE_MS) return;
      const call = sim.server().call('Controller/ControllerUnpublishVolume', { volumeId, nodeId: attachedTo });
      work = call.then(() => (this.attachedTo = undefined));
    } else if (wantedOn !== undefined && !this.#isPublished) {
      this.attachedTo = wantedOn;
      const call = sim.server().call('Controller/ControllerPublishVolume', { volumeId, nodeId: wantedOn });
      work = call.then(() => (this.#isPublished = true));
    } else return;
    this.#isAttaching = true;
    this.#run(work, () => (this.#isAttaching = false));
  }

  /** Starts the kubelet's next piece of work, if it has one. */
  #next(node: SimVolumeMachine, kubelet: Kubelet): Promise<unknown> | undefined {
    const { pod, wants, mayBeStaged } = kubelet;
    if (!wants) return mayBeStaged ? this.#unmount(node, kubelet) : undefined;
    if (pod === undefined) return this.#mount(node, kubelet);
    // A Pod that cannot be stopped stays in the API until it is fenced, so it has no replacement before then, not even
    // on this node.
    if (pod.isUnstoppable) return this.#unmount(node, kubelet);
    const mount = node.kernel.mounts.get(this.#paths.targetPath);
    // The volume process unmounts a file system that has failed. A Pod that got an error from a block device is replaced.
    if (mount?.device !== pod.device || pod.device.isAborted) return this.#mount(node, kubelet);
    if (pod.hasCrashed && this.isBlock) return this.#unmount(node, kubelet);
    if (node.process?.csi !== undefined) node.programs.start(this.id);
    if (pod.device.bytes >= this.bytes) return undefined;
    const capacityRange = { requiredBytes: this.bytes, limitBytes: 0 };
    return node.call('Node/NodeExpandVolume', { volumeId: this.id, capacityRange });
  }

  get #paths(): Pick<CsiRequest, 'volumeId' | 'stagingTargetPath' | 'targetPath'> {
    return { volumeId: this.id, stagingTargetPath: `/staging/${this.id}`, targetPath: `/pods/${this.id}` };
  }

  async #mount(node: SimVolumeMachine, kubelet: Kubelet): Promise<void> {
    const request = { ...this.#paths, volumeCapability: this.capability };
    const { kernel } = node;
    kubelet.pod?.stop();
    kubelet.pod = undefined;
    kubelet.mayBeStaged = true;
    await node.call('Node/NodeStageVolume', request);
    await node.call('Node/NodePublishVolume', request);
    const mount = kernel.mounts.get(request.targetPath);
    if (this.#sim.isCalm) this.#sim.expect(mount?.isReadOnly === false, `${this.id} is published, and not writable`);
    if (mount === undefined || mount.device.isAborted || mount.device.hasFailed) return;
    // The attacher may have given the volume to another node during these calls.
    if (this.attachedTo !== node.name) return;
    if (this.#newest !== undefined) this.#newest.isReplaced = true;
    kubelet.pod = this.#newest = new SimVolumePod(this.#sim, this, { node: node.name, device: mount.device });
    if (node.process?.csi !== undefined) node.programs.start(this.id);
    // A kubelet repeats these calls after its own restart. They must change nothing.
    if (this.#sim.prng.chance(0.3)) await node.call('Node/NodeStageVolume', request);
  }

  async #unmount(node: SimVolumeMachine, kubelet: Kubelet): Promise<void> {
    const { pod } = kubelet;
    const { kernel } = node;
    if (pod?.isUnstoppable !== true) node.programs.stop(this.id);
    if (pod?.isUnstoppable === false) {
      pod.stop();
      while (!pod.isIdle) await this.#sim.sleep(100);
      kubelet.pod = undefined;
    }
    const writeBacks = pod?.writeBacks;
    await node.call('Node/NodeUnpublishVolume', this.#paths);
    await node.call('Node/NodeUnstageVolume', this.#paths);
    kubelet.pod = undefined;
    kubelet.mayBeStaged = false;
    this.#checkUnmounted(kernel);
    if (pod?.isUnstoppable === true)
      this.#sim.expect(pod.device.isAborted, `${this.id} is unstaged, and its Pod can still write`);
    if (this.#sim.isCalm && pod !== undefined)
      this.#sim.expect(pod.writeBacks !== writeBacks, `${this.id} was unmounted without a sync`);
  }

  #checkUnmounted({ mounts }: SimVolumeKernel): void {
    const { stagingTargetPath, targetPath } = this.#paths;
    this.#sim.expect(!mounts.has(stagingTargetPath) && !mounts.has(targetPath), `${this.id} is unstaged, and mounted`);
  }
}
