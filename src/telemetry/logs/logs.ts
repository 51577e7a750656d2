/**
 * Stores the output of this node's containers on disk beyond the lifetime of their Pods, makes it searchable from any
 * node, and forwards it.
 * Owns: the directory of the log history; the receivers and senders that the settings name.
 * Imports: base, the telemetry process, Node.
 * Never: the API, the container engines; the node supplies the information about its Pods.
 * Read next: files/containers.ts (reading), store/history.ts (storing).
 */
import { join } from 'node:path';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import type { ProblemKind } from '#src/base/ports/problems.ts';
import type { LogFollowRequest, LogSearchRequest } from '#src/telemetry/log-requests.ts';
import type { OtlpLogRecord } from '#src/telemetry/otlp/records.ts';
import type { ContainerOutputResponse, TelemetryPodInfo } from '#src/telemetry/pod-facts.ts';
import type { TelemetryReceiverState } from '#src/telemetry/receiver-state.ts';
import type { TelemetrySubsystem, TelemetrySubsystemOptions } from '#src/telemetry/telemetry.ts';
import { watchClockJumps } from '#src/base/stored-time.ts';
import { handleLogFollow, handleLogSearch } from './answers.ts';
import { type ContainerLogGap, createContainerLogReader } from './files/containers.ts';
import { createMachineFiles } from './files/folder.ts';
import { createFluentdForwardServer } from './forward/server.ts';
import { LogCollector } from './keeper.ts';
import type { ReceivedLogEvent } from './line.ts';
import { createTelemetryListener } from './listener.ts';
import { createPodByIpLookup } from './pod-at.ts';
import { otlpRecordToLogEvent, type ReceivedLogContext, storeReceivedLogs } from './received.ts';
import { createLogSenders } from './send/destinations.ts';
import { FLUENTD_PORT_DEFAULT } from './send/fluentd.ts';
import type { LogDestinationSender } from './send/sender.ts';
import { watchLogSettings } from './settings-watch.ts';
import { type LogSecretValues, resolveLogSecret, type TelemetryLogSettings } from './settings.ts';
import { openLogHistory } from './store/history.ts';

const NO_SHARED_KEY: ProblemKind = {
  part: 'log-receiver',
  effect: 'Logs sent by the forward protocol are not received.',
  remedy: "Correct them with 'kubectl edit settings cluster'.",
  afterMs: 0,
};

const ASK_MS_MAX = 5000;

export interface LogPipelineStats {
  receivers: TelemetryReceiverState[];
  gaps: readonly ContainerLogGap[];
}

export function createLogSubsystem(
  options: TelemetrySubsystemOptions & { /** The containers' log folder. */ logs?: string },
): TelemetrySubsystem {
  const { directory, settings, clock, log, askNode } = options;
  const limits = { bytesMax: settings.maxSizeMb * 1024 * 1024, ageMsMax: settings.maxAgeHours * 3_600_000 };
  const nowMs = (): number => clock.wallMs();
  const readClock = watchClockJumps(clock);
  /** The log settings. Nothing is read without them, because they define which lines must be excluded. */
  let set: { settings: TelemetryLogSettings; secrets: LogSecretValues } | undefined;
  let senders = new Map<string, LogDestinationSender>();
  const podAt = createPodByIpLookup(options, 'logs.sender');
  const receiver = createTelemetryListener<{ port: number; sharedKey?: string }>({
    clock,
    log,
    what: 'logs over the Fluentd forward protocol',
    listen: (wanted) =>
      createFluentdForwardServer({
        ...wanted,
        log,
        nodeName: options.nodeName,
        isKnown: async (address) => (await podAt(address)) !== undefined,
        async take(events, address) {
          keep(events, 'forward', (await podAt(address)) ?? strangerAt(address));
        },
      }),
  });
  const keeper = new LogCollector({
    directory,
    clock,
    log,
    isReady: () => set !== undefined,
    opened: () => send(),
    open() {
      const history = openLogHistory({ directory, limits, now: readClock, log });
      const containers = createContainerLogReader({
        // The log directory is next to this process's directory. Both are in the node's data directory.
        files: options.files ?? createMachineFiles(options.logs ?? join(directory, '..', '..', 'logs'), clock),
        history,
        nowMs,
        log,
        leaveOut,
        outputOf: async (id, since) =>
          (await askNode('logs.output', { id, since }, { timeoutMs: ASK_MS_MAX })) as ContainerOutputResponse,
        factsOf: async (pods) => (await askNode('logs.pods', pods, { timeoutMs: ASK_MS_MAX })) as TelemetryPodInfo[],
      });
      return { history, containers };
    },
  });

  /** Returns the regular expressions for lines that are excluded from the logs of all Pods. */
  const leaveOut = (): string => (set?.settings.leaveOut ?? []).join('\n');

  function keep(
    events: readonly ReceivedLogEvent[],
    protocol: ReceivedLogContext['protocol'],
    pod: TelemetryPodInfo,
  ): void {
    if (set === undefined)
      throw new KontikiError('LOGS_CLOSED', 'it is not known yet which lines are left out; try again later', 'later');
    const patterns = `${leaveOut()}\n${pod.leaveOut ?? ''}`;
    storeReceivedLogs(keeper.history, events, { protocol, pod, leaveOut: patterns, nowMs: nowMs() });
  }

  function send(): void {
    for (const sender of senders.values()) sender.stop();
    senders = new Map();
    if (set === undefined || !keeper.isOpen) return;
    senders = createLogSenders(set.settings.send ?? [], set.secrets, {
      history: keeper.history,
      nodeName: options.nodeName,
      clock,
      log,
      addressOf: async (service) =>
        ((await askNode('logs.service', service, { timeoutMs: ASK_MS_MAX })) as string | null) ?? undefined,
    });
  }

  function receive({ settings: { receive: wanted }, secrets }: NonNullable<typeof set>): void {
    const { port = FLUENTD_PORT_DEFAULT, sharedKey } = wanted?.forward ?? {};
    try {
      const key = sharedKey === undefined ? {} : { sharedKey: resolveLogSecret(sharedKey, secrets) };
      receiver.use(wanted?.forward && { port, ...key });
      log.problems.ended(NO_SHARED_KEY);
    } catch (error) {
      receiver.use(undefined);
      log.problems.failed(NO_SHARED_KEY, errorMessageOf(error));
      log.warn('failed to start the Fluentd forward receiver', { port, error: errorMessageOf(error) });
    }
  }

  keeper.start();
  const watch = watchLogSettings({
    askNode,
    clock,
    log,
    changed(settings, secrets) {
      set = { settings, secrets };
      send();
      receive(set);
    },
  });
  return {
    questions: {
      'logs.search': (body) => handleLogSearch(keeper.history, body as LogSearchRequest),
      'logs.follow': (body) => handleLogFollow(keeper.history, options.nodeName, body as LogFollowRequest),
      /** Stores log records that another subsystem of this process has received. */
      'logs.keep'(body) {
        const { records, pod } = body as { records: OtlpLogRecord[]; pod: TelemetryPodInfo };
        keep(records.map(otlpRecordToLogEvent), 'otlp', pod);
      },
      /** The metrics about receivers, and about lines that could not be read. */
      'logs.figures': (): LogPipelineStats => ({
        receivers: [...senders.values()].map((sender) => sender.state()),
        gaps: keeper.gaps,
      }),
      'logs.sender': (body) => askNode('logs.sender', body, { timeoutMs: ASK_MS_MAX }),
    },
    close() {
      watch.stop();
      receiver.use(undefined);
      for (const sender of senders.values()) sender.stop();
      keeper.close();
    },
  };
}

/**
 * Returns a placeholder Pod for a sender outside the cluster. Its lines are visible to users who may read the logs of
 * kube-system.
 */
const strangerAt = (address: string): TelemetryPodInfo => ({
  uid: `address-${address}`,
  namespace: 'kube-system',
  name: address,
  labels: {},
  ips: [address],
  restarts: [],
});
