/**
 * The port through which a node injects faults into the processes, links and file systems of its Pods. Only nodes
 * that take faults have it. Each change is undone when the node's process exits, however it
 * exits.
 * @throws POD_FAULT_REFUSED, with the reason why this machine cannot do it.
 */
import type { FaultDirection, FaultHost, FaultRequest } from '../fault-request.ts';

export interface PodFaultOutcome {
  /** How much the fault has affected. */
  count: number;
  /** What else its report must say. */
  remark?: string | undefined;
  /** A fault of DNS was in force all the time, and the Pod sent no query. */
  madeNoLookup?: boolean;
}

export interface AppliedPodFault {
  /** Undoes the change. @throws POD_FAULT_NOT_UNDONE. */
  end(): Promise<PodFaultOutcome>;
}

export interface PodLinkName {
  clusterId: string;
  podUid: string;
}

export interface PacketFilter {
  direction: FaultDirection;
  /** The share of the packets that is dropped. If absent: all. */
  loss?: number;
  /** Only what exceeds this rate is dropped, in each direction. All packets are counted. */
  bytesPerSecond?: number;
  port?: number;
  /** The addresses whose packets are dropped. If this and `hosts` are absent: all. */
  only?: readonly string[] | undefined;
  hosts?: readonly FaultHost[] | undefined;
  /** The address ranges whose packets pass. */
  except?: readonly string[] | undefined;
}

export interface PacketDelay {
  byMs: number;
  jitterMs?: number;
  damage?: 'corrupt' | 'duplicate';
  /** The share of the packets that is hit. If absent: all. */
  share?: number;
  /** The addresses whose packets are delayed. If this and `hosts` are absent: all. */
  only?: readonly string[] | undefined;
  hosts?: readonly FaultHost[] | undefined;
}

export interface HttpInterception extends Pick<
  FaultRequest,
  'port' | 'method' | 'path' | 'share' | 'status' | 'body' | 'byMs' | 'jitterMs'
> {
  protocol: 'http';
  action: 'http-status' | 'http-delay' | 'http-abort';
  /** The addresses whose requests are hit. If absent: all. */
  only?: readonly string[] | undefined;
}

export interface DnsInterception {
  protocol: 'dns';
  /** In lower case, with `*` as a wildcard. */
  names: readonly string[];
}

export type Interception = HttpInterception | DnsInterception;

/**
 * A time of the wall clock in ms; `never` if there is no file; `unknown` for a raw device or too many files; and
 * `unreadable` if the volume cannot be found, or reading one of its folders fails.
 */
export type LastFileChange = number | 'never' | 'unknown' | 'unreadable';

export interface PodFaultTools {
  /** Stops all processes of running containers. Its end sends them the signal `then`, and counts them. */
  freeze(
    containers: readonly { id: string; pid: number; isIsolated: boolean }[],
    then: 'CONT' | 'KILL',
  ): Promise<AppliedPodFault>;
  /** Starts one process that is busy for a share of the time, and counts its ms; or one that takes bytes, and counts those. */
  press(
    container: { id: string; pid: number },
    pressure: { resource: 'cpu' | 'memory'; amount: number },
  ): Promise<AppliedPodFault>;
  /** False if the Pod uses the machine's network. */
  hasLink(link: PodLinkName): boolean;
  /** Returns how many packets each Pod has received over its present link; undefined for one without a link. */
  countPackets(links: readonly PodLinkName[]): (number | undefined)[];
  /** Drops a Pod's packets, and counts them. */
  dropPackets(link: PodLinkName, filter: PacketFilter): Promise<AppliedPodFault>;
  /** Delays the packets to a Pod, and counts them. */
  delayPackets(link: PodLinkName, delay: PacketDelay): Promise<AppliedPodFault>;
  /** Hits the HTTP requests to a Pod or its lookups while this container runs, and counts them. */
  intercept(
    link: PodLinkName,
    container: { id: string; pid: number; isIsolated: boolean },
    fault: Interception,
  ): Promise<AppliedPodFault>;
  /** Takes the free space of the file system at `path`, and counts it in bytes. */
  fillFileSystem(path: string): Promise<AppliedPodFault>;
  /** Finds out when a file of the volume at `path` was last written. */
  findLastFileChange(path: string): Promise<LastFileChange>;
  /** Removes all that is in a folder. This is not undone. */
  emptyFolder(path: string): Promise<void>;
  /** What has become of the node's helper processes. `exits` describes those that ended without being told to. */
  helpers(): { hasVolumeProcess: boolean; exits: readonly string[] };
}
