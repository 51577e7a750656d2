/** Keeps the telemetry process of this node running. A process that dies is started again; data that it had not yet written is lost. */
import { KontikiError } from '#src/base/errors.ts';
import { superviseChild } from '#src/base/supervised-child.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log, LogFields } from '#src/base/ports/log.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import { clipCompanionText, type RelayedProblemMessage } from '#src/base/problem-relay.ts';
import { createTelemetryRpcChannel, type TelemetryRpcHandlers } from './rpc-channel.ts';
import { type MessageFromTelemetry, type MessageToTelemetry, TELEMETRY_MESSAGE_FIELDS } from './messages.ts';
import type { TelemetrySettings } from './settings.ts';

const COMMAND = 'telemetry';
const FOLDER = 'telemetry';
/**
 * The delay before the first start, so that the node starts Pods first. An earlier request starts the process at once.
 */
const FIRST_START_MS = 3000;
const RETRY_MS = 500;
const RETRY_MS_MAX = 60_000;
/** The heap limit of the process, with enough space for a large query. */
export const TELEMETRY_HEAP_MB_MAX = 256;

interface Runner {
  start(): void;
  stop(): void;
  /** Sends a request to the telemetry process. @throws TELEMETRY_OFF; those of `TelemetryRpcChannel.ask`. */
  ask(question: string, body: unknown, options: { timeoutMs: number }): Promise<unknown>;
}

export function createTelemetryRunner(options: {
  companions: HelperProcesses;
  clock: Clock;
  log: Log;
  /** The node's role. If absent, the node is a server. */
  role?: 'agent' | undefined;
  nodeName: string;
  version: string;
  settings: TelemetrySettings;
  /** True if the node reads root's files for the process. */
  readsFiles: boolean;
  /** Returns the handlers for requests from the telemetry process. */
  questions: () => TelemetryRpcHandlers;
  /** Called when a new telemetry process has started, with no state yet. */
  started: () => void;
}): Runner {
  const { companions, clock, log, role, nodeName, version, settings, started } = options;
  const dialogue = createTelemetryRpcChannel({
    clock,
    questions: options.questions,
    send: (message: MessageToTelemetry) => companion.send(message),
  });

  function take(message: Exclude<MessageFromTelemetry, RelayedProblemMessage>): void {
    if (message.type === 'log') log[message.level](clipCompanionText(message.message), clipped(message.fields));
    else dialogue.take(message);
  }

  const companion = superviseChild({
    companions,
    clock,
    log,
    command: COMMAND,
    what: 'the telemetry process',
    needs: {
      folder: FOLDER,
      heapMbMax: TELEMETRY_HEAP_MB_MAX,
      isSecondary: true,
      hasBytes: true,
      // The settings may put the receivers of logs and traces on any port.
      confinement: { user: 'telemetry', hasLowPorts: true },
    },
    accepts: TELEMETRY_MESSAGE_FIELDS,
    retryMs: RETRY_MS,
    retryMsMax: RETRY_MS_MAX,
    first() {
      started();
      const extras = { ...(role && { role }), ...(options.readsFiles && { asksForFiles: true as const }) };
      return [{ type: 'begin', ...extras, nodeName, version, settings } satisfies MessageToTelemetry];
    },
    message: (message) => take(message as Exclude<MessageFromTelemetry, RelayedProblemMessage>),
    ended: (why) => dialogue.lost(`the telemetry of this node ended: ${why}`),
    problem: {
      part: 'telemetry',
      effect: 'This node stores no metrics, logs or traces. While it leads, no alerts are sent.',
    },
  });

  return {
    start: () => companion.start(FIRST_START_MS),
    stop() {
      dialogue.lost('this node stops');
      companion.stop();
    },
    async ask(question, body, { timeoutMs }) {
      if (companion.state === 'stopped')
        throw new KontikiError('TELEMETRY_OFF', 'the telemetry of this node does not run', 'elsewhere');
      // After a crash the restart delay is honored, so that requests cannot restart the process in a busy loop.
      if (companion.state === 'ended')
        throw new KontikiError('TELEMETRY_LOST', 'the telemetry of this node starts again', 'later');
      if (companion.state === 'waiting') companion.startNow();
      return await dialogue.ask(question, body, { timeoutMs });
    },
  };
}

const clipped = (fields: LogFields | undefined): LogFields | undefined =>
  fields &&
  Object.fromEntries(
    Object.entries(fields).map(([name, value]) => [
      clipCompanionText(name),
      typeof value === 'string' ? clipCompanionText(value) : value,
    ]),
  );
