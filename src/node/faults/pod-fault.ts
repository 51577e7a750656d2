/** Applies each kind of fault to the targets on this node, and says afterwards what it did. */
import { counted } from '#src/base/counted.ts';
import type { FaultRequest } from '#src/base/fault-request.ts';
import type { FaultKindWith } from '#src/base/fault-table.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import { pause } from '#src/base/loop.ts';
import type { DeviceFault, DeviceFaultCounts, DeviceFaultRequest, PodFaultEffect } from '#src/base/pod-faults.ts';
import type {
  AppliedPodFault,
  Interception,
  PacketFilter,
  PodFaultOutcome,
  PodFaultTools,
} from '#src/base/ports/pod-fault-tools.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Kubelet } from '#src/kubelet/kubelet.ts';
import type { NodeProcessFault } from '#src/base/ports/node-fault-tools.ts';
import { findDataReach } from './data-reach.ts';
import { type FaultTargetPod, podFaultRefusal } from './targets.ts';

/**
 * How long the processes outlive the cut of their disks. What they write meanwhile is in the device's volatile cache,
 * and a program that acknowledges before its sync has returned gets the time to do so.
 */
const POWER_CUT_MS = 100;
/** How long the Pods of a node that is about to be lost stay frozen, if it survives after all. */
const DOOM_MS = 30_000;

/** The part of a fault that one node carries out. */
export interface NodeFaultOrder {
  id: string;
  request: FaultRequest;
  pods: FaultTargetPod[];
  filter: PacketFilter;
}

export interface PodFaultHost {
  ports: Pick<Ports, 'clock' | 'runtime' | 'volumeProcess'>;
  tools: PodFaultTools;
  kubelet: Pick<Kubelet, 'resetBackoff' | 'rebootPod' | 'volumePathsOf' | 'power'>;
  clusterId: string;
}

export type EndPodFault = () => Promise<PodFaultEffect[]>;

/** @throws POD_FAULT_REFUSED, VOLUME_*, RUNTIME_*. Whatever has been applied by then is undone. */
export async function beginPodFault(host: PodFaultHost, order: NodeFaultOrder): Promise<EndPodFault> {
  const reaches = await Promise.all(
    order.pods.map((pod) =>
      findDataReach(host.tools, { ...pod, kind: order.request.kind }, host.kubelet.volumePathsOf(pod.uid)),
    ),
  );
  const end = await applyPodFault(host, order);
  return async () => (await end()).map((effect, at) => ({ ...effect, ...(reaches[at] && { data: reaches[at] }) }));
}

async function applyPodFault(host: PodFaultHost, order: NodeFaultOrder): Promise<EndPodFault> {
  const { request, pods, filter } = order;
  const { tools, clusterId } = host;
  const onEach = async (apply: (pod: FaultTargetPod) => Promise<AppliedPodFault>, did: (count: number) => string) => {
    const end = await applyToAll(pods, apply);
    return async () => (await end()).map((outcome, at) => effectOfOutcome(pods[at]!, outcome, did(outcome.count)));
  };
  const delay = `${request.byMs}${request.jitterMs > 0 ? ` ± ${request.jitterMs}` : ''} ms`;
  // These two act through the API (faults.ts).
  const kind = request.kind as Exclude<FaultKindWith<'pods'>, 'delete' | 'rollout'>;
  switch (kind) {
    case 'power':
      return await keepDown(host, order, () => cutPower(host, order));
    case 'kill':
      return await keepDown(host, order, async () =>
        onEach(await freezerOf(host, order, 'KILL'), (count) => `killed ${counted(count, 'process')}`),
      );
    case 'pause':
      return await onEach(
        await freezerOf(host, order, 'CONT'),
        (count) => `froze and resumed ${counted(count, 'process')}`,
      );
    case 'isolate':
    case 'lossy-link':
      return await onEach(
        ({ uid }) => tools.dropPackets({ clusterId, podUid: uid }, filter),
        (count) => `dropped ${counted(count, 'packet')}`,
      );
    case 'slow-link':
      return await onEach(
        ({ uid }) => tools.delayPackets({ clusterId, podUid: uid }, { ...request, only: filter.only }),
        (count) => `delayed ${counted(count, 'packet')} by ${delay}`,
      );
    case 'narrow-link':
      return await onEach(
        ({ uid }) => tools.dropPackets({ clusterId, podUid: uid }, filter),
        (count) => `limited ${counted(count, 'packet')} to ${request.bytesPerSecond / 125} kbit/s`,
      );
    case 'corrupt-link':
    case 'duplicate-link': {
      const damage = kind === 'corrupt-link' ? 'corrupt' : 'duplicate';
      const change = { byMs: 0, damage, share: request.share, only: filter.only, hosts: filter.hosts } as const;
      return await onEach(
        ({ uid }) => tools.delayPackets({ clusterId, podUid: uid }, change),
        (count) => `${damage === 'corrupt' ? 'corrupted' : 'duplicated'} ${counted(count, 'packet')}`,
      );
    }
    case 'http-status':
    case 'http-delay':
    case 'http-abort': {
      const [verb, how] = {
        'http-status': ['answered', ` with status ${request.status}`],
        'http-delay': ['delayed', ` by ${delay}`],
        'http-abort': ['aborted', ''],
      }[kind];
      return await onEach(
        await interceptorOf(host, order, { ...request, protocol: 'http', action: kind, only: filter.only }),
        (count) => `${verb} ${counted(count, 'request')}${how}`,
      );
    }
    case 'dns-error':
      return await onEach(
        await interceptorOf(host, order, { protocol: 'dns', names: (request.names ?? '*').toLowerCase().split(',') }),
        (count) => `failed ${counted(count, 'lookup')}`,
      );
    case 'cpu-pressure':
      return await onEach(await presserOf(host, order), (ms) => `used ${(ms / 1000).toFixed(1)} s of processor time`);
    case 'memory-pressure':
      return await onEach(await presserOf(host, order), (bytes) => {
        const [taken, wanted] = [bytes, request.sizeBytes].map((one) => Math.round(one / 2 ** 20));
        return `took ${taken}${taken === wanted ? '' : ` of ${wanted}`} MiB`;
      });
    case 'full-disk':
      return await fillClaims(host, pods);
    case 'slow-disk':
    case 'disk-errors': {
      const end = await beginDeviceFault(host, order, kind);
      const verb = kind === 'slow-disk' ? 'delayed' : 'failed';
      return async () =>
        (await end()).map(({ requests }, at) =>
          effectOn(pods[at]!, requests > 0, `${verb} ${counted(requests, 'request')} to ${claimsText(pods[at]!)}`),
        );
    }
    default:
      kind satisfies never;
      throw podFaultRefusal(`this node knows no fault '${request.kind}' of Pods; upgrade it first`);
  }
}

/** With `for`, the kill is completed at once, and the fault lasts as the time in which nothing starts. */
async function keepDown(
  host: PodFaultHost,
  order: NodeFaultOrder,
  freeze: () => Promise<EndPodFault>,
): Promise<EndPodFault> {
  const { request, pods } = order;
  const { tools, kubelet, clusterId, ports } = host;
  if (request.forMs === 0) return await freeze();
  // A machine without power resets no connection, and refuses none.
  const links = request.kind === 'power' ? pods.map(({ name, uid }) => ({ name, clusterId, podUid: uid })) : [];
  const endSilence = await applyToAll(
    links.filter((link) => tools.hasLink(link)),
    (link) => tools.dropPackets(link, { direction: 'both' }),
  );
  const releases: (() => void)[] = [];
  const release = (): Promise<unknown> => endSilence().finally(() => releases.forEach((one) => one()));
  try {
    const kill = await freeze();
    releases.push(...pods.map(({ uid }) => kubelet.power.keepDown(uid)));
    // A reboot waits for the starts that are under way, so it must not meet one that is held back for ever.
    const limit = ports.clock.after(request.forMs, () => releases.forEach((one) => one()));
    const effects = await kill().finally(() => limit.cancel());
    const sinceMs = ports.clock.monotonicMs();
    return async () => {
      await release();
      const seconds = ((ports.clock.monotonicMs() - sinceMs) / 1000).toFixed(1);
      return effects.map((effect) => ({ ...effect, did: `${effect.did}; kept it down for ${seconds} s` }));
    };
  } catch (error) {
    await release();
    throw error;
  }
}

/** Freezes all containers of this node. They are killed when its process dies, as each fault is ended then. */
export async function doomAllPods(host: PodFaultHost): Promise<NonNullable<NodeProcessFault['lost']>> {
  const { tools, ports, clusterId } = host;
  const containers = await listRunningContainers(host, () => true);
  const frozen = await tools.freeze(containers, 'KILL');
  ports.clock.after(DOOM_MS, () => void Promise.allSettled([frozen.end()]));
  const links = [...new Set(containers.map(({ podUid }) => podUid))].map((podUid) => ({ clusterId, podUid }));
  return { links, containers: containers.length };
}

/**
 * The order keeps a process from seeing anything that it would not see on a real machine. The disks go first, and answer
 * no sync from then on. The processes are frozen before their pending requests fail, and before their volumes in memory
 * are emptied. They are killed last. By then the kubelet has given up their sandbox, for it would otherwise restart
 * them in it at once, without the init containers that a restart of the machine runs again.
 */
async function cutPower(host: PodFaultHost, order: NodeFaultOrder): Promise<EndPodFault> {
  const { pods } = order;
  const freeze = await freezerOf(host, order, 'KILL');
  const endDisks = await beginDeviceFault(host, order, 'power');
  await pause(host.ports.clock, POWER_CUT_MS);
  const kill = await applyToAll(pods, freeze).catch(async (error: unknown) => {
    await endDisks();
    throw error;
  });
  return async () => {
    const ended = endDisks();
    await Promise.allSettled([ended]);
    const rebooted = Promise.all(pods.map((pod) => rebootPod(host, pod)));
    await Promise.allSettled([rebooted]);
    const killed = await kill();
    const [disks] = await Promise.all([ended, rebooted]);
    return pods.map((pod, at) => {
      const { keptBlocks, lostBlocks } = disks[at]!;
      const blocks = `of ${counted(keptBlocks + lostBlocks, 'block')} in flight, ${keptBlocks} reached the disk`;
      const disk = pod.claims.length === 0 ? 'it has no claim' : `${claimsText(pod)} lost the page cache (${blocks})`;
      const memory = pod.volumes.memory.map((name) => `; emptied ${name}`).join('');
      return effectOn(pod, true, `killed ${counted(killed[at]!.count, 'process')}; ${disk}${memory}`);
    });
  };
}

async function rebootPod({ tools, kubelet }: PodFaultHost, { uid, volumes }: FaultTargetPod): Promise<void> {
  const paths = kubelet.volumePathsOf(uid);
  for (const path of volumes.memory.flatMap((name) => paths.get(name) ?? [])) await tools.emptyFolder(path);
  await kubelet.rebootPod(uid);
}

async function fillClaims(host: PodFaultHost, pods: readonly FaultTargetPod[]): Promise<EndPodFault> {
  const volumes = volumesOf(pods);
  const paths = (await askVolumeProcess(host, { paths: volumes })) as string[];
  if (paths.includes('')) throw podFaultRefusal('a raw block volume has no file system that could be full');
  const end = await applyToAll(
    volumes.map((name, at) => ({ name, path: paths[at]! })),
    ({ path }) => host.tools.fillFileSystem(path),
  );
  return async () => {
    const taken = await end();
    return pods.map((pod) => {
      const bytes = pod.claims.reduce((sum, { volume }) => sum + taken[volumes.indexOf(volume)]!.count, 0);
      return effectOn(pod, bytes > 0, `took the free ${(bytes / 2 ** 20).toFixed(1)} MiB of ${claimsText(pod)}`);
    });
  };
}

/** Returns the function that ends the fault, and sums its counts for each Pod. */
async function beginDeviceFault(
  host: PodFaultHost,
  { id, request: { forMs, byMs, seed, share }, pods }: NodeFaultOrder,
  kind: DeviceFault['kind'],
): Promise<() => Promise<DeviceFaultCounts[]>> {
  const volumes = volumesOf(pods);
  if (volumes.length > 0) await askVolumeProcess(host, { begin: { id, kind, volumes, forMs, byMs, seed, share } });
  return async () => {
    const counts = (volumes.length > 0 ? await askVolumeProcess(host, { end: { id } }) : {}) as Record<
      string,
      DeviceFaultCounts
    >;
    return pods.map(({ claims }) => {
      const sum = (name: keyof DeviceFaultCounts): number =>
        claims.reduce((all, one) => all + counts[one.volume]![name], 0);
      return { requests: sum('requests'), keptBlocks: sum('keptBlocks'), lostBlocks: sum('lostBlocks') };
    });
  };
}

async function askVolumeProcess({ ports }: PodFaultHost, fault: DeviceFaultRequest): Promise<unknown> {
  if (ports.volumeProcess === undefined) throw podFaultRefusal('this node has no replicated volumes');
  // The answer has no content, so its first step is the result.
  return (await ports.volumeProcess.exchange({ fault }).next()).value;
}

async function listRunningContainers({ ports: { runtime } }: PodFaultHost, isWanted: (podUid: string) => boolean) {
  const isIsolated = (await runtime.info()).containers === 'isolated';
  const listed = (await runtime.listContainers()).filter(
    ({ podUid, state }) => state === 'running' && isWanted(podUid),
  );
  const states = await Promise.all(listed.map(({ id }) => runtime.inspectContainer(id)));
  return states.flatMap(({ id, name, pid = 0, podUid, state }) =>
    state === 'running' && pid > 1 ? { id, name, pid, podUid, isIsolated } : [],
  );
}

/** Finds the running containers of all Pods first, so that the Pods are then hit at nearly the same moment. */
async function findTargetContainers(host: PodFaultHost, { pods }: NodeFaultOrder) {
  const all = await listRunningContainers(host, (podUid) => pods.some(({ uid }) => uid === podUid));
  const containersOf = ({ uid, container }: FaultTargetPod) =>
    all.filter(({ podUid, name }) => podUid === uid && name === (container ?? name));
  const idle = pods.find((pod) => containersOf(pod).length === 0);
  if (idle !== undefined)
    throw podFaultRefusal(`${idle.name}: no container${idle.container ? ` named ${idle.container}` : ''} is running`);
  return containersOf;
}

async function presserOf(
  host: PodFaultHost,
  order: NodeFaultOrder,
): Promise<(pod: FaultTargetPod) => Promise<AppliedPodFault>> {
  const { kind, workers, load, sizeBytes } = order.request;
  const containersOf = await findTargetContainers(host, order);
  const pressure =
    kind === 'cpu-pressure'
      ? ({ resource: 'cpu', amount: load } as const)
      : ({ resource: 'memory', amount: sizeBytes } as const);
  return async (pod) => {
    const places = Array.from({ length: workers }, () => containersOf(pod)[0]!);
    const end = await applyToAll(places, (container) => host.tools.press(container, pressure));
    return { end: async () => (await end()).reduce((all, one) => ({ ...all, ...one, count: all.count + one.count })) };
  };
}

async function interceptorOf(
  host: PodFaultHost,
  order: NodeFaultOrder,
  fault: Interception,
): Promise<(pod: FaultTargetPod) => Promise<AppliedPodFault>> {
  const containersOf = await findTargetContainers(host, order);
  return (pod) => host.tools.intercept({ clusterId: host.clusterId, podUid: pod.uid }, containersOf(pod)[0]!, fault);
}

async function freezerOf(
  host: PodFaultHost,
  order: NodeFaultOrder,
  then: 'CONT' | 'KILL',
): Promise<(pod: FaultTargetPod) => Promise<AppliedPodFault>> {
  const { tools, kubelet } = host;
  const containersOf = await findTargetContainers(host, order);
  return async (pod) => {
    const frozen = await tools.freeze(containersOf(pod), then);
    // The exit is not the program's own, so it must not lead to CrashLoopBackOff.
    if (then === 'KILL') kubelet.resetBackoff(pod.uid);
    return frozen;
  };
}

/** Applies a change to all targets or to none, and returns the function that ends them all. */
async function applyToAll<Target extends { name: string }>(
  targets: readonly Target[],
  apply: (target: Target) => Promise<AppliedPodFault>,
): Promise<() => Promise<PodFaultOutcome[]>> {
  const outcomes = await Promise.allSettled(targets.map(apply));
  const applied = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? outcome.value : []));
  const end = (): Promise<PodFaultOutcome[]> => Promise.all(applied.map((one) => one.end()));
  for (const [at, outcome] of outcomes.entries()) {
    if (outcome.status === 'fulfilled') continue;
    await end();
    throw podFaultRefusal(`${targets[at]!.name}: ${errorMessageOf(outcome.reason)}`);
  }
  return end;
}

function effectOfOutcome(
  pod: FaultTargetPod,
  { count, remark, madeNoLookup }: PodFaultOutcome,
  did: string,
): PodFaultEffect {
  if (madeNoLookup)
    return { ...effectOn(pod, false, 'the fault was in force, and the Pod made no DNS lookup'), madeNoLookup };
  return { ...effectOn(pod, count > 0, did), ...(remark && { did: `${did}; ${remark}`, hasRemark: true }) };
}

const volumesOf = (pods: readonly FaultTargetPod[]): string[] => [
  ...new Set(pods.flatMap(({ claims }) => claims.map(({ volume }) => volume))),
];
const claimsText = ({ claims }: FaultTargetPod): string =>
  `${claims.length === 1 ? 'claim' : 'claims'} ${claims.map(({ name }) => name).join(', ')}`;
const effectOn = ({ name, notReached }: FaultTargetPod, acted: boolean, did: string): PodFaultEffect => ({
  pod: name,
  acted,
  did,
  notReached,
});
