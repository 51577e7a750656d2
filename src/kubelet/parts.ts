/** The parts of a kubelet that the workers of Pods use. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { RuntimeClass } from '#src/api/objects/policy.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { Dataplane } from '#src/base/ports/dataplane.ts';
import type { Prober } from '#src/base/ports/prober.ts';
import type { Runtime, RuntimeInfo } from '#src/base/ports/runtime.ts';
import type { Volumes } from '#src/base/ports/volumes.ts';
import type { Client } from '#src/client/client.ts';
import type { EventRecorder } from '#src/client/event-recorder.ts';
import type { Addresses } from './addresses.ts';
import type { Refusal } from './admission-rules.ts';
import type { KubeletConfig } from './config.ts';
import type { CsiVolumes } from './csi/volumes.ts';
import type { DevicePlugins } from './device-plugins/device-plugins.ts';
import type { DeviceDrivers } from './devices.ts';
import type { ImageExchange } from './images.ts';
import type { LogLinks } from './log-links.ts';
import type { KubeletMetrics } from './metrics/kubelet-metrics.ts';
import type { RuntimeView } from './runtime-view.ts';
import type { References } from './spec/environment.ts';
import type { MeasuredPod } from './stats/disk-meter.ts';
import type { StatusWriter } from './status-writer.ts';
import type { OwnFolders } from './volumes/own-folders.ts';
import type { ShownVolumes } from './volumes/shown-volumes.ts';

/** Resources that a container reserves on its node. */
export interface Claimed {
  cpuMillis: number;
  memoryBytes: number;
}

/** The Pods of this node, as the worker of one of them sees them (workers.ts). */
export interface Neighbours {
  measured(): MeasuredPod[];
  /** The resources that the node's other Pods were granted. */
  claimedByOthers(podUid: string): Claimed;
  /** The Pod has left this node, and nothing of it is here any more. */
  gone(worker: { readonly uid: string }): void;
}

export interface KubeletParts {
  client: Client;
  clock: Clock;
  log: Log;
  runtime: Runtime;
  volumes: Volumes;
  /** The notes that an earlier process of this node has saved, by Pod uid. The Pod's worker takes its own (pod/stop-record.ts). */
  podNotes: Map<string, string>;
  prober: Prober;
  metrics: KubeletMetrics;
  dataplane: Dataplane;
  events: EventRecorder;
  addresses: Addresses;
  statusWriter: StatusWriter;
  config: KubeletConfig;
  /** The facts that the runtime reports when it first answers. */
  engine: Pick<RuntimeInfo, 'containers' | 'idScheme'>;
  /** The RuntimeClass of this name; undefined if there is none. */
  runtimeClass(name: string): Promise<RuntimeClass | undefined>;
  /** The volumes of CSI drivers; absent if there are no drivers here. */
  csi: CsiVolumes | undefined;
  devices: DeviceDrivers;
  /** The devices of plug-ins; absent if there are no plug-ins here. */
  devicePlugins: Pick<DevicePlugins, 'grant'> | undefined;
  folders: OwnFolders;
  shownVolumes: ShownVolumes;
  logLinks: LogLinks;
  references(namespace: string, options?: { isLocal: boolean }): References;
  /** Waits for a place: only a few sandboxes start at once, since that costs processor time. */
  limitStarts<T>(start: () => Promise<T>): Promise<T>;
  /** The images of the other nodes. */
  images: ImageExchange;
  workers: Neighbours;
  /** The sandboxes and containers that the runtime has for this node, as they are now or a moment later. */
  runtimeView(): Promise<RuntimeView>;
  /** Decides if the node accepts a Pod that it has not begun yet; undefined if it does. */
  admit: Admit;
}

export interface Applicant {
  readonly pod: Pod;
  /** The Pod's requests and ports count as taken. */
  isAdmitted: boolean;
}

export interface Decision extends Refusal {
  /** The Pod does not fail yet, and asks again. */
  isHeld: boolean;
}

/** Decides if the node takes a Pod; undefined if it does. */
export type Admit = (applicant: Applicant) => Promise<Decision | undefined>;
