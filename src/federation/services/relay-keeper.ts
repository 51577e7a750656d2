/** Runs a node's relay process while its cluster has a relay table, and restarts the process if it dies. */
import { clipCompanionText } from '#src/base/problem-relay.ts';
import { type FieldChecks, isPortNumber, isString } from '#src/base/shape.ts';
import { superviseChild, type SupervisedChild } from '#src/base/supervised-child.ts';
import { createLoop, type PeriodicLoop } from '#src/base/loop.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Log } from '#src/base/ports/log.ts';
import type { HelperProcesses } from '#src/base/ports/companions.ts';
import { errorMessageOf } from '#src/base/errors.ts';
import type { MessageFromRelay, MessageToRelay, RelayRoutingTable } from './relay-table.ts';
import type { ExpiringProblemKind } from '#src/base/ports/problems.ts';
import type { FederationLinkCredentials } from '#src/federation/links/credentials.ts';

const RELAY_FAILS: ExpiringProblemKind = {
  part: 'federation-relay',
  effect: 'Some connections to Services of other clusters fail.',
  afterMs: 30_000,
  expiresMs: 60_000,
};

const COMMAND = 'federation-relay';
const RETRY_MS = 2_000;
const LOW_PORTS_END = 1024;

/** What the node accepts from its relay, which may have been taken over. */
const MESSAGE_FIELDS: Readonly<Record<MessageFromRelay['type'], FieldChecks>> = {
  listening: { port: isPortNumber },
  log: { message: isString },
};

export interface RelaySupervisorOptions {
  companions: HelperProcesses;
  clock: Clock;
  log: Log;
  /** The address at which other clusters reach this node. `port` is used if it is free. */
  host: string;
  port: number;
  /** The address on which the relay listens for TCP connections from Pods. */
  podSide: string;
  /** The single address at which Pods reach this node over UDP. */
  datagramSide: string;
  credentials: () => Promise<FederationLinkCredentials>;
  /** Publishes the port at which the relay accepts connections from other clusters. */
  announce: (port: number) => Promise<void>;
}

export class RelaySupervisor {
  readonly #relay: SupervisedChild;
  readonly #announcing: PeriodicLoop;
  #table: RelayRoutingTable | undefined;
  /** The port at which the relay accepts connections from other clusters. */
  #port = 0;

  constructor(options: RelaySupervisorOptions) {
    const { companions, clock, log, host, port, podSide, datagramSide, credentials, announce } = options;
    this.#relay = superviseChild({
      companions,
      clock,
      log,
      command: COMMAND,
      needs: { folder: RELAY_FOLDER, confinement: { user: 'relay', hasLowPorts: port > 0 && port < LOW_PORTS_END } },
      accepts: MESSAGE_FIELDS,
      what: 'the relay for Services of other clusters',
      retryMs: RETRY_MS,
      retryMsMax: RETRY_MS,
      first: async () => {
        const identity = await credentials();
        return [
          { type: 'listen', host, port, podSide, datagramSide, ...identity },
          { type: 'table', table: this.#table },
        ];
      },
      message: (message) => this.#take(message as MessageFromRelay, log),
      ended: () => this.#announcing.stop(),
      problem: {
        part: 'federation-relay',
        effect: 'Services of other clusters are not reached through this node.',
      },
    });
    // Publishing the port is retried until it succeeds, because other clusters cannot find this node's relay without
    // it.
    this.#announcing = createLoop({
      clock,
      pauseMs: RETRY_MS,
      run: async () => {
        await announce(this.#port);
        this.#announcing.stop();
      },
      failed: (error) =>
        log.warn('failed to publish the address of the cross-cluster Service relay; retrying', {
          error: errorMessageOf(error),
        }),
      log,
      problem: {
        part: 'federation-relay',
        effect: 'Other clusters do not reach exported Services through this node.',
        needsLeader: true,
      },
    });
  }

  /** Sets the relay table. It is undefined if the cluster is in no federation, or if no cluster exports a Service. */
  use(table: RelayRoutingTable | undefined): void {
    this.#table = table;
    if (table === undefined) {
      this.#relay.send({ type: 'end' } satisfies MessageToRelay);
      this.stop();
    } else if (this.#relay.state === 'running') this.#relay.send({ type: 'table', table });
    else this.#relay.start();
  }

  /** Called when the node stops. The relay keeps serving its open connections until the next start. */
  stop(): void {
    this.#table = undefined;
    this.#announcing.stop();
    this.#relay.stop();
  }

  #take(message: MessageFromRelay, log: Log): void {
    if (message.type === 'log') {
      log.warn(clipCompanionText(message.message), {}, RELAY_FAILS);
      return;
    }
    this.#port = message.port;
    this.#announcing.stop();
    this.#announcing.start(0);
  }
}

/** The Node annotation with the HOST:PORT at which other clusters reach the node's relay. */
export const RELAY_ADDRESS_ANNOTATION = 'kontiki/relay';
/** The folder of a node's relay, in the node's data directory. */
export const RELAY_FOLDER = 'relay';
/** The file in the relay's folder that identifies the node's newest relay. If it is missing, relays exit. */
export const CURRENT_RELAY_ID_FILE = 'holder';
