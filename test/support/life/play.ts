/**
 * A program that runs in a lab's network namespace. It runs the same set of activities (a "life") several times on the
 * lab's cluster, each time with new names, and prints the cluster's resource use after the last two. Its argument is
 * `LifeOptions` in JSON.
 */
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get, type IncomingMessage } from 'node:http';
import { join, relative } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import type { KubeObject } from '#src/api/object.ts';
import { findProgram } from '#src/drivers/system/commands.ts';
import { liveEntriesBelow } from '#test/support/live-tree.ts';
import { eventually } from '../lab.ts';
import {
  Act,
  breakPod,
  defineKind,
  guardNamespace,
  hostTenant,
  MARK,
  nameOf,
  runJob,
  serveSite,
  useClaim,
} from './acts.ts';
import { childCommandsOf, descriptorsOf, measureProcess, processesIn, type ProcessUse } from './processes.ts';
import { connectApi, IDLE_MS, spdyHeaders, webSocketHeaders } from './real-api.ts';

export interface LifeOptions {
  data: string;
  apiPorts: number[];
  /** The nodes that get Pods. */
  nodes: string[];
  /** The number of rounds. The activities of one round run concurrently. */
  rounds: number;
  /** The minimum time between a set of activities and its measurement. */
  restMs: number;
  hasReplicatedVolumes: boolean;
  /** A folder for heap snapshots. */
  snapshots?: string | undefined;
}

export interface ClusterUse {
  pids: Record<string, number>;
  processes: Record<string, ProcessUse>;
  /** Resource counts for the whole cluster and its machine. */
  counts: Record<'files' | 'folders' | 'series' | 'streams' | 'links' | 'rules' | 'mounts', number>;
  /** The file paths and open descriptors, for explaining a difference in the counts. */
  pathsAndDescriptors: string[];
}

const options = JSON.parse(process.argv[2] ?? '') as LifeOptions;
const { data, nodes } = options;
const api = connectApi(join(data, 'kubeconfig'), options.apiPorts);
const CHANNEL = 'v5.channel.k8s.io';

/** Like `api.drop`, with retries, because on a busy machine the link to a node may be down for a moment. */
const drop: typeof api.drop = async (path, how) =>
  void (await eventually(`${path} opens`, 30_000, () => api.drop(path, how).then(() => true)));

async function dropStreams({ name }: Act, pod: string): Promise<void> {
  const shell = `${pod}/exec?command=sh&command=-c&command=echo+${name}%3Bcat&stdin=true&stdout=true`;
  for (const isEarly of [false, true, false]) {
    const plain = [
      `/api/v1/pods?watch=1&labelSelector=app%21%3D${name}&allowWatchBookmarks=true`,
      `/api/v1/namespaces/${name}/secrets?watch=1&fieldSelector=metadata.name%3D${name}`,
      `${pod}/log?follow=true`,
      `/telemetry/v1/logs?follow=true&namespace=${name}`,
    ];
    for (const path of plain) await drop(path, { headers: {}, isEarly });
    for (const path of [shell, `${pod}/attach?stdout=true`])
      await drop(path, { headers: webSocketHeaders(CHANNEL), isEarly });
    await drop(`${pod}/portforward?ports=8080`, { headers: webSocketHeaders('v4.channel.k8s.io'), isEarly });
    await drop(shell, { method: 'POST', headers: spdyHeaders('v4.channel.k8s.io'), isEarly });
    await drop(`${pod}/portforward`, { method: 'POST', headers: spdyHeaders('portforward.k8s.io'), isEarly });
  }
}

async function visitSite(act: Act): Promise<void> {
  const { name } = act;
  type Ingress = { status?: { loadBalancer?: { ingress?: { ip: string }[] } } };
  const addressOf = (ingress?: Ingress): string | undefined => ingress?.status?.loadBalancer?.ingress?.[0]?.ip;
  const path = `/apis/networking.k8s.io/v1/namespaces/${name}/ingresses/${name}`;
  const host = addressOf(await act.until<Ingress>(path, (ingress) => addressOf(ingress) !== undefined));
  await eventually(`${name} answers through its Ingress`, 30_000, async () => {
    const sent = get({ host, headers: { host: `${name}.example` }, agent: false, signal: AbortSignal.timeout(5000) });
    const [answer] = (await once(sent, 'response')) as [IncomingMessage];
    return answer.resume().statusCode === 200;
  });
  await act.call('GET', `/prometheus/api/v1/query?query=${encodeURIComponent(`up{pod=~"${name}.*"}`)}`);
}

function actsOn(node: string): ((act: Act) => Promise<void>)[] {
  const claims = [{ storageClassName: 'local-path', accessModes: ['ReadWriteOnce'] }];
  for (const mode of options.hasReplicatedVolumes ? ['ReadWriteOnce', 'ReadWriteMany'] : [])
    claims.push({ storageClassName: 'replicated', accessModes: [mode] });
  return [
    (act) => runJob(act, node),
    (act) => breakPod(act, node),
    ...claims.map((claim) => (act: Act) => useClaim(act, node, claim)),
    async (act) => {
      await dropStreams(act, await serveSite(act, node));
      await visitSite(act);
    },
  ];
}

async function live(life: number): Promise<void> {
  let serial = 0;
  for (let round = 0; round < options.rounds; round += 1) {
    const acts = [...nodes.flatMap(actsOn), hostTenant, defineKind, guardNamespace];
    await Promise.all(acts.map((steps) => new Act(api, nameOf(life, (serial += 1))).play(steps)));
  }
  await new Act(api, '').until<{ items: KubeObject[] }>(
    '/api/v1/persistentvolumes',
    (list) => list?.items.length === 0,
  );
  // Delete the Events of cluster-scoped objects. They remain for an hour, which would look like growth.
  await api.send('DELETE', '/api/v1/namespaces/default/events');
}

/** Returns the series that the nodes export, and those that the metrics history considers current. */
async function series(): Promise<{ exported: string[]; current: string[] }> {
  const pages = [...options.apiPorts.map(() => '/metrics')];
  for (const node of nodes)
    for (const page of ['', '/probes', '/cadvisor']) pages.push(`/api/v1/nodes/${node}/proxy/metrics${page}`);
  const reader = new Act(api, '');
  const exported: string[] = [];
  for (const page of pages) exported.push(...(await reader.call<string>('GET', page)).split('\n'));
  const query = encodeURIComponent(
    `{namespace=~"${MARK}.*"} or {name=~".*${MARK}.*"} or {priority_level=~"${MARK}.*"}`,
  );
  const answer = await reader.call<{ data: { result: { metric: object }[] } }>(
    'GET',
    `/prometheus/api/v1/query?query=${query}`,
  );
  return { exported, current: answer.data.result.map(({ metric }) => JSON.stringify(metric)) };
}

/** Lists the data directory, without the copies of deleted volumes, which are kept for a day. */
const entries = () => [...liveEntriesBelow(data)].filter(({ parentPath }) => !parentPath.includes('/volumes/removed'));
const pathsOf = (found: ReturnType<typeof entries>): string[] =>
  found.map(({ parentPath, name }) => relative(data, join(parentPath, name)));
const linesOf = (program: string, ...args: string[]): string[] =>
  execFileSync(findProgram(program) ?? program, args, { encoding: 'utf8' }).split('\n');
const mounts = (): string[] =>
  readFileSync('/proc/self/mounts', 'utf8')
    .split('\n')
    .filter((line) => line.includes(data));

async function measure(life: number): Promise<ClusterUse> {
  const endedMs = performance.now();
  await eventually(`nothing has a name of life ${life} any more`, 60_000, async () => {
    if (mounts().some((line) => line.includes('/pvc-'))) throw new Error(mounts().join('\n'));
    const { exported, current } = await series();
    // The copies of a deleted volume are removed a minute later.
    const marked = new RegExp(`${MARK}\\d+x\\d|/volumes/copies/`);
    const left = [...exported, ...current, ...pathsOf(entries()), ...linesOf('nft', 'list', 'ruleset')].filter((text) =>
      marked.test(text),
    );
    if (left.length > 0) throw new Error(left.slice(0, 10).join('\n'));
    return true;
  });
  await sleep(Math.max(0, endedMs + options.restMs - performance.now()));
  const { exported } = await series();
  await sleep(2 * IDLE_MS);
  const use: Pick<ClusterUse, 'pids' | 'processes'> = { pids: {}, processes: {} };
  const descriptors: string[] = [];
  for (const { pid, name } of processesIn(data)) {
    const snapshot = options.snapshots && join(options.snapshots, `${name.replace(' ', '-')}-${life}.heapsnapshot`);
    use.processes[name] = await measureProcess(pid, snapshot);
    use.pids[name] = pid;
    descriptors.push(...[...descriptorsOf(pid), ...childCommandsOf(pid)].map((target) => `${name}: ${target}`));
  }
  const found = entries();
  const folders = found.filter((entry) => entry.isDirectory()).length;
  // Count each series once across all nodes. Every server that has been the leader keeps the controllers' series, so an
  // election would otherwise look like growth.
  const distinct = new Set(exported.map((line) => line.replace(/ [\d.e+-]+( \d+)?$/, '')));
  const counts = {
    files: found.length - folders,
    folders,
    series: distinct.size,
    streams: exported.reduce(
      (sum, line) => sum + Number(/^apiserver_longrunning_requests.* (\d+)$/.exec(line)?.[1] ?? 0),
      0,
    ),
    links: linesOf('ip', '-o', 'link').length,
    rules: linesOf('nft', 'list', 'ruleset').length,
    mounts: mounts().length,
  };
  return { ...use, counts, pathsAndDescriptors: [...pathsOf(found), ...descriptors, ...distinct] };
}

// The Ingress proxy runs only while an Ingress exists. Keep one, so that the same process serves both measured runs.
const backend = { service: { name: 'none', port: { number: 80 } } };
const ingresses = '/apis/networking.k8s.io/v1/namespaces/default/ingresses';
const rules = [{ host: 'stays.example', http: { paths: [{ path: '/', pathType: 'Prefix', backend }] } }];
await new Act(api, '').call('POST', ingresses, { metadata: { name: 'stays' }, spec: { rules } });
const uses: ClusterUse[] = [];
for (const life of [1, 2]) {
  await live(life);
  uses.push(await measure(life));
}
console.log(JSON.stringify(uses));
