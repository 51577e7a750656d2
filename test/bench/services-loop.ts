/**
 * Measures what Services cost a node's event loop, each compared with the naive implementation: building the kernel's
 * table in slices or at once, updating the ports of remote Pods after one change or recomputing all, and finding a
 * Service's Pods by label index or by a full scan.
 */
import { planFromStateMachine } from '#actors/machine-step.ts';
import { observeService } from '#actors/service/facts.ts';
import { serviceMachine } from '#actors/service/life.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { EndpointSlice, Service } from '#src/api/objects/service.ts';
import { createCidrMatcher } from '#src/base/cidr.ts';
import { IndexedObjectCache } from '#src/client/object-copy.ts';
import { createClock } from '#src/drivers/clock.ts';
import { ServiceNftTable } from '#src/drivers/dataplane/service-table.ts';
import { createRemotePodServicePortsBuilder } from '#src/network/service-rules.ts';
import { computeServiceRules, remotePodsAsServicePorts } from '#test/support/service-rules.ts';
import { indexByNamespace } from '#src/client/indices.ts';
import { runInTimeSlices, runToCompletion, TimeSlicer } from '#src/base/slices.ts';
import { median, row, titles } from './load.ts';

const ROUNDS = 9;
const HOST = [{ name: 'n1', podCidr: '10.210.0.0/24' }];
/** Returns a loopback address like those that a rootless cluster allocates. */
const addressOf = (i: number): string => `127.${1 + (i >> 16)}.${(i >> 8) & 255}.${i & 255}`;

/** Returns this thread's CPU time, so that background load does not look like a blocked loop. */
function nowMs(): number {
  const { user, system } = process.threadCpuUsage();
  return (user + system) / 1000;
}

function timed(work: () => unknown): number {
  const beganMs = nowMs();
  work();
  return nowMs() - beganMs;
}

const medianOf = (work: (round: number) => unknown): number =>
  median(Array.from({ length: ROUNDS }, (_, round) => timed(() => work(round))));

function service(i: number): Service {
  const clusterIP = `10.96.${16 + (i >> 8)}.${i & 255}`;
  const metadata = { name: `s${i}`, namespace: 'default', uid: `s${i}` };
  return { metadata, spec: { clusterIP, selector: { app: `s${i}` }, ports: [{ port: 80, protocol: 'TCP' }] } };
}

function slice(i: number): EndpointSlice {
  return {
    metadata: { name: `s${i}`, namespace: 'default', labels: { 'kubernetes.io/service-name': `s${i}` } },
    addressType: 'IPv4',
    ports: [{ name: '', port: 8080, protocol: 'TCP' }],
    endpoints: [0, 1, 2].map((e) => ({
      addresses: [addressOf(3 * i + e)],
      conditions: { ready: true },
      nodeName: `n${2 + e}`,
      targetRef: { kind: 'Pod', namespace: 'default', name: `p${i}-${e}`, uid: `${i}-${e}` },
    })),
  };
}

/** Returns the longest event loop stall while the work runs in slices. */
async function longestSlice(work: Iterator<unknown>): Promise<number> {
  const clock = createClock();
  let longestMs = 0;
  let beganMs = nowMs();
  const note = (): void => {
    longestMs = Math.max(longestMs, nowMs() - beganMs);
  };
  const soon = (fire: () => void): void => {
    note();
    clock.soon(() => {
      beganMs = nowMs();
      fire();
    });
  };
  await runInTimeSlices(work, new TimeSlicer({ monotonicMs: () => clock.monotonicMs(), soon }, Infinity));
  note();
  return longestMs;
}

async function table(services: Service[], slices: EndpointSlice[]): Promise<[number, number]> {
  const rules = computeServiceRules(services, slices, HOST);
  const isPod = createCidrMatcher('10.210.0.0/16');
  const wholeMs = medianOf(() => new ServiceNftTable(rules, isPod));
  const sliced: number[] = [];
  for (let round = 0; round < ROUNDS; round += 1) sliced.push(await longestSlice(ServiceNftTable.steps(rules, isPod)));
  return [wholeMs, median(sliced)];
}

function carried(slices: EndpointSlice[]): [number, number] {
  const ports = createRemotePodServicePortsBuilder();
  runToCompletion(ports.steps(slices, HOST));
  const changed = Array.from({ length: ROUNDS }, (_, round) => slices.with(round, slice(round)));
  return [
    medianOf(() => remotePodsAsServicePorts(slices, HOST)),
    medianOf((round) => runToCompletion(ports.steps(changed[round]!, HOST))),
  ];
}

/** Measures finding a Service's Pods in one namespace that has ten Pods per Service. */
function selected(count: number): [number, number] {
  const pods = new IndexedObjectCache<Pod>((error) => {
    throw error;
  });
  pods.addIndex(indexByNamespace);
  for (let i = 0; i < 10 * count; i += 1)
    pods.put({
      metadata: { name: `p${i}`, namespace: 'default', uid: `p${i}`, labels: { app: `s${i % count}`, tier: 'web' } },
      spec: { containers: [] },
      status: { podIP: addressOf(i), phase: 'Running' },
    });
  const all = Array.from({ length: count }, (_, i) => service(i));
  const planAll = (podsOf: (one: Service) => Pod[]): void => {
    for (const one of all)
      planFromStateMachine(serviceMachine, observeService({ service: one, pods: podsOf(one), slices: [] }));
  };
  return [
    medianOf(() => planAll(() => pods.byIndex(indexByNamespace, 'default'))),
    medianOf(() => planAll(({ spec }) => pods.withLabels('default', spec?.selector ?? {}))),
  ];
}

export async function servicesLoop(count: number): Promise<void> {
  const services = Array.from({ length: count }, (_, i) => service(i));
  const slices = services.map((_, i) => slice(i));
  titles([`${count} Services`, 'at once, ms', 'now, ms', 'ratio']);
  const measures: [string, [number, number]][] = [
    ["the loop held for the kernel's table", await table(services, slices)],
    ["ports of other machines' Pods after a change", carried(slices)],
    [`EndpointSlices of ${count / 20} Services among ${count / 2} Pods`, selected(count / 20)],
  ];
  for (const [what, [whole, now]] of measures) row([what, whole, now, whole / now]);
}
