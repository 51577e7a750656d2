/**
 * The process in which the leader's controllers and scheduler run when the cluster is large. Like a follower, it reads from its
 * own copy of the store and plans, admits and validates its writes itself. The server only proposes the finished transactions.
 * Read next: link.ts (the server's side), placement.ts (when it is used).
 */
import { KontikiError } from '#src/base/errors.ts';
import { createLogSender } from '#src/base/log-relay.ts';
import { createLoop } from '#src/base/loop.ts';
import { createMetrics, type Metrics } from '#src/base/metrics.ts';
import type { Ports } from '#src/base/ports/ports.ts';
import type { Proposer } from '#src/base/store/command.ts';
import { createServerCache } from '#src/client/cache.ts';
import type { NodeKeys } from '#src/cluster/identity.ts';
import { encodeTransactionBatchItem } from '#src/consensus/store/codec.ts';
import { WorkerStoreReader } from '../api-workers/feed.ts';
import { createHelperProcessRegistry, withEmptyPeerKey } from '../api-workers/companion-registry.ts';
import {
  type ControllerManager,
  type ControllerQueries,
  createControllerManager,
} from '../leader/controller-manager.ts';
import { createProcessRpc, isProcessRpcMessage, type ProcessRpc } from './calls.ts';
import {
  CONTROLLER_REPORT_INTERVAL_MS,
  type ControllerProcessSettings,
  type ControllerServerMethods,
  type FromControllerProcess,
  type ToControllerProcess,
} from './messages.ts';

/** If the process's copy of the store stays behind the server for this long, the process exits. */
const CATCH_UP_MS = 60_000;

interface ProcessOptions {
  ports: Pick<Ports, 'clock' | 'random' | 'crypto' | 'http' | 'jwtVerifier' | 'policies'>;
  send: (message: FromControllerProcess) => void;
  /** Called on a fatal error, after which the process must exit. */
  failed: (error: unknown) => void;
}

export interface ControllerProcess {
  take(message: ToControllerProcess): void;
  stop(): void;
}

export function createControllerProcess(options: ProcessOptions): ControllerProcess {
  const { ports, send, failed } = options;
  const { clock } = ports;
  const reader = new WorkerStoreReader(clock, send);
  const metrics = createMetrics();
  let keys: NodeKeys | undefined;
  let manager: ControllerManager | undefined;
  // `manager` is set by then, because the server calls only a process that has reported `ready`.
  const server = createProcessRpc<ControllerServerMethods, ControllerQueries>({
    clock,
    send,
    methods: () => manager!.views,
  });
  const reports = createLoop({
    clock,
    pauseMs: CONTROLLER_REPORT_INTERVAL_MS,
    run() {
      metrics.collect();
      send({ type: 'counted', counted: metrics.seriesDeltas() });
    },
  });

  async function begin(settings: ControllerProcessSettings, own: NodeKeys): Promise<void> {
    send({ type: 'begun' });
    reports.start();
    await reader.ready;
    manager = managerOf({ ...options, settings, keys: own, reader, server, metrics });
    manager.warm();
    await manager.caughtUp();
    send({ type: 'ready' });
  }

  async function work(term: number, revision: number): Promise<void> {
    await reader.confirm({ type: 'atLeast', revision }, { deadlineMs: CATCH_UP_MS });
    manager!.start(term);
  }

  return {
    take(message) {
      if (isProcessRpcMessage(message)) server.take(message);
      else if (message.type === 'begin') begin(message.settings, (keys = withEmptyPeerKey(message.keys))).catch(failed);
      else if (message.type === 'work') work(message.term, message.revision).catch(failed);
      else if (message.type === 'keys') {
        Object.assign(keys!, message.keys);
        manager?.setRootCa(message.keys.trust.serving);
      } else reader.receive(message);
    },
    stop() {
      reports.stop();
      manager?.close();
      server.end(new KontikiError('CONTROLLER_PROCESS', 'the server has ended this process', 'elsewhere'));
    },
  };
}

function managerOf(
  given: ProcessOptions & {
    settings: ControllerProcessSettings;
    keys: NodeKeys;
    reader: WorkerStoreReader;
    server: ProcessRpc<ControllerServerMethods>;
    metrics: Metrics;
  },
): ControllerManager {
  const { settings, keys, reader, server, metrics } = given;
  const { config } = settings;
  const log = createLogSender(given.send, { least: config.logLevel, subsystem: 'controllers' });
  const ports = { ...given.ports, log };
  const { clock, random, policies } = ports;
  const propose = server.method('propose');
  let serverBusyMs = 0;
  const proposer: Proposer = {
    async propose(transactions, { deadlineMs }) {
      const { results, revision, busyMs } = await propose(
        encodeTransactionBatchItem({ session: '', sequence: 0, transactions }),
        deadlineMs,
      );
      serverBusyMs = busyMs;
      // A writer must see its own write. Returning an error here would hide that the write succeeded, so the process
      // exits instead.
      await reader.confirm({ type: 'atLeast', revision }, { deadlineMs: CATCH_UP_MS }).catch(given.failed);
      return results;
    },
  };
  const links = { measureNode: server.method('measureNode'), frontProxy: server.method('frontProxy') };
  const { registry } = createHelperProcessRegistry({ ...settings, ports, keys, reader, server: { proposer, links } });
  const clientOf = (user: string, ...groups: string[]) =>
    registry.clientFor({ user, groups: [...groups, 'system:authenticated'] });
  return createControllerManager({
    clientOf,
    clock,
    random,
    log,
    metrics,
    policies,
    cache: createServerCache({ client: clientOf('system:apiserver', 'system:masters'), clock, random, log }),
    services: {
      checkApiService: server.method('checkApiService'),
      signRequest: server.method('signRequest'),
      readApi: server.method('readApi'),
      askApi: server.method('askApi'),
      callDriver: server.method('callDriver'),
      isHeard: server.method('isHeard'),
    },
    reader,
    serverBusyMs: () => serverBusyMs,
    times: config.times,
    failover: settings.failover,
    scheduler: settings.scheduler,
    balancerAddresses: config.network.loadBalancer,
    localBalancers: settings.localBalancers,
    rootCa: keys.trust.serving,
  });
}
