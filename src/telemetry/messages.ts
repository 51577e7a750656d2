/** The messages between a node and its telemetry process, over the socket between them. */
import type { LogFields } from '#src/base/ports/log.ts';
import type { RelayedProblemMessage } from '#src/base/problem-relay.ts';
import type { TelemetryRpcMessage } from './rpc-channel.ts';
import type { TelemetrySettings } from './settings.ts';

export type MessageToTelemetry =
  /** `begin` is the first message. */
  | {
      type: 'begin';
      /** The node's role. If absent, the node is a server. */ role?: 'agent';
      nodeName: string;
      version: string;
      settings: TelemetrySettings;
    }
  | TelemetryRpcMessage
  | { type: 'end' };

export type MessageFromTelemetry =
  | { type: 'log'; level: 'debug' | 'info' | 'warn' | 'error'; message: string; fields?: LogFields }
  | RelayedProblemMessage
  | TelemetryRpcMessage;
