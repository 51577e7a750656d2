/**
 * The ports: every effect that a node can have on the world, as interfaces. `drivers/` has the real implementations and
 * `sim/` the simulated ones; one contract suite under test/base/ports runs on both.
 * Owns: the interfaces. test/base/ports/failures/ lists how each can fail.
 * Imports: base.
 * Read next: clock.ts, disk.ts, transport.ts, http.ts, runtime.ts, volumes.ts, dataplane.ts.
 */
import type { Acme } from './acme.ts';
import type { Datagrams } from './datagrams.ts';
import type { UserPolicyRunner } from './policies.ts';
import type { Prober } from './prober.ts';
import type { Clock } from './clock.ts';
import type { Log } from './log.ts';
import type { Random } from './random.ts';
import type { HelperProcesses } from './companions.ts';
import type { NodeMachineFiles } from './machine-files.ts';
import type { RestartSafeRelay, TcpRelay } from './relay.ts';
import type { ContainerLogs, Runtime } from './runtime.ts';
import type { Crypto } from './crypto.ts';
import type { Transport } from './transport.ts';
import type { Dataplane } from './dataplane.ts';
import type { Disk } from './disk.ts';
import type { Http } from './http.ts';
import type { Plugins } from './plugins.ts';
import type { NodeFaultTools } from './node-fault-tools.ts';
import type { PodFaultTools } from './pod-fault-tools.ts';
import type { VolumeProcess } from './volume-process.ts';
import type { Volumes } from './volumes.ts';
import type { JwtSignatureVerifier } from './web-keys.ts';

/** All ports that a node is given. The composition root takes nothing else except its config. */
export interface Ports {
  clock: Clock;
  random: Random;
  crypto: Crypto;
  disk: Disk;
  transport: Transport;
  http: Http;
  datagrams: Datagrams;
  runtime: Runtime;
  volumes: Volumes;
  prober: Prober;
  dataplane: Dataplane;
  log: Log;
  /** The plug-in port. If absent, no plug-ins can register at this node. */
  plugins?: Plugins;
  /** Direct access to container logs. If absent, they are available only through the API. */
  containerLogs?: ContainerLogs;
  /** The helper process port. If absent, the node cannot run helper processes, and does not serve Ingresses. */
  companions?: HelperProcesses;
  /** Root's files, for a confined telemetry process. If absent, that process reads them itself. */
  machineFiles?: NodeMachineFiles | undefined;
  /** The volume process. If absent, this node stores no replicated volumes. */
  volumeProcess?: VolumeProcess;
  /** The ACME client. If absent, this node requests no certificates. */
  acme?: Acme;
  /** The TCP relay. If absent, an agent does not accept API requests on this node. */
  relay?: TcpRelay;
  /**
   * The TCP relay whose ports stay open while the node restarts. If absent, an agent does not accept Ingress traffic on
   * this node.
   */
  lastingRelay?: RestartSafeRelay;
  /** The port for OpenID signing keys. If absent, this node cannot verify tokens of OpenID issuers. */
  jwtVerifier?: JwtSignatureVerifier;
  /** The runner for user policies. If absent, this node cannot run them. */
  policies?: UserPolicyRunner;
  /** If absent, no faults can be injected into this node's Pods. */
  podFaults?: PodFaultTools | undefined;
  /** If absent, no faults can be injected into this node. */
  nodeFaults?: NodeFaultTools | undefined;
}
