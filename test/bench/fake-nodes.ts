/**
 * Fake nodes for any Kubernetes API server. They renew their Leases, report bound Pods as running, and remove deleted
 * Pods.
 */
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { formatTime } from '#src/api/object.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { Connection } from '#test/kubernetes/connection.ts';
import type { Send } from './patient-sender.ts';

export const FAKE_LABEL = { 'bench/fake': 'yes' };
const LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases';
const RENEW_MS = 10_000;
const RETRY_MS = 500;
/** The maximum number of concurrent Pod requests of all fake nodes together. */
const LANES = 32;

export interface FakeNodes {
  /** Whether exactly `count` Pods run, all with this label `version`. Throws when the nodes have failed. */
  areRunning(count: number, version: string): boolean;
  running(): number;
  stop(): void;
}

export async function startFakeNodes(setup: {
  connection: Connection;
  send: Send;
  count: number;
  namespace: string;
}): Promise<FakeNodes> {
  const { connection, send, count, namespace } = setup;
  const pods = `/api/v1/namespaces/${namespace}/pods`;
  const running = new Map<string, string | undefined>();
  const answered = new Set<string>();
  const lanes = Array.from({ length: LANES }, (): Promise<unknown> => Promise.resolve());
  const stopped = new AbortController();
  const { signal } = stopped;
  const fail = (error: unknown): void => stopped.abort(error);

  async function renew(name: string, firstMs: number): Promise<void> {
    for (let waitMs = firstMs; ; waitMs = RENEW_MS) {
      await sleep(waitMs, undefined, { signal });
      await send('PATCH', `${LEASES}/${name}`, { spec: renewal() });
    }
  }

  function once(key: string, request: () => Promise<unknown>): void {
    if (answered.has(key)) return;
    const lane = answered.add(key).size % LANES;
    lanes[lane] = lanes[lane]!.then(() => signal.aborted || request()).catch(fail);
  }

  function see(type: string, { metadata, spec, status }: Pod): void {
    const { uid = '', name = '', labels, deletionTimestamp } = metadata;
    if (type === 'DELETED') return void running.delete(uid);
    if (status?.phase === 'Running') running.set(uid, labels?.['version']);
    if (deletionTimestamp !== undefined)
      once(`end ${uid}`, () => send('DELETE', `${pods}/${name}?gracePeriodSeconds=0`));
    else if (spec?.nodeName !== undefined) {
      const number = answered.size + 1;
      once(uid, () => send('PATCH', `${pods}/${name}/status`, { status: runningStatus(number) }));
    }
  }

  async function watch(): Promise<void> {
    for (let version = '0'; !signal.aborted; await sleep(RETRY_MS)) {
      for await (const line of connection.lines(`${pods}?watch=1&resourceVersion=${version}`)) {
        const { type, object } = JSON.parse(line) as { type?: string; object: Pod };
        if (type === undefined) break;
        if (type === 'ERROR') {
          // The watch fell behind, so the next watch starts over with all Pods.
          version = '0';
          running.clear();
          break;
        }
        version = object.metadata.resourceVersion ?? version;
        see(type, object);
      }
    }
  }

  async function register(at: number): Promise<void> {
    const name = `fake-${at}`;
    await send('POST', LEASES, {
      metadata: { name },
      spec: { holderIdentity: name, leaseDurationSeconds: 40, ...renewal() },
    });
    await send('POST', '/api/v1/nodes', nodeOf(name, at));
    renew(name, (at * RENEW_MS) / count).catch(fail);
  }

  setMaxListeners(0, signal);
  await Promise.all(
    lanes.map(async (_, lane) => {
      for (let at = lane; at < count; at += LANES) await register(at);
    }),
  );
  watch().catch(fail);
  return {
    areRunning(wanted, version) {
      signal.throwIfAborted();
      return running.size === wanted && running.values().every((one) => one === version);
    },
    running: () => running.size,
    stop: () => stopped.abort(),
  };
}

const renewal = (): object => ({ renewTime: new Date().toISOString().replace('Z', '000Z') });

function nodeOf(name: string, at: number): object {
  const room = { cpu: '32', memory: '256Gi', pods: '110' };
  const now = formatTime(Date.now());
  const ready = {
    type: 'Ready',
    status: 'True',
    reason: 'KubeletReady',
    lastHeartbeatTime: now,
    lastTransitionTime: now,
  };
  return {
    metadata: {
      name,
      labels: { ...FAKE_LABEL, 'kubernetes.io/hostname': name, 'topology.kubernetes.io/zone': `z${at % 3}` },
    },
    status: { capacity: room, allocatable: room, conditions: [ready] },
  };
}

export function runningStatus(number: number): object {
  const now = formatTime(Date.now());
  // Nothing connects to this address.
  const ip = `172.${16 + (number >> 16)}.${(number >> 8) & 255}.${number & 255}`;
  const types = ['PodScheduled', 'Initialized', 'ContainersReady', 'Ready'];
  const container = { name: 'c', image: 'x', imageID: 'x', ready: true, started: true, restartCount: 0 };
  return {
    phase: 'Running',
    podIP: ip,
    podIPs: [{ ip }],
    startTime: now,
    conditions: types.map((type) => ({ type, status: 'True', lastTransitionTime: now })),
    containerStatuses: [{ ...container, state: { running: { startedAt: now } } }],
  };
}
