/**
 * The ports: every effect a node can have on the world, as interfaces. `drivers/` has the
 * real ones, `sim/` the simulated ones; one contract suite under test/base/ports runs on both.
 * Owns: interfaces, and for each the list of its failures (`DISK_FAILURES` and so on). Imports: std.
 * Read next: clock.ts, disk.ts, transport.ts, http.ts, transport.ts, runtime.ts, volumes.ts,
 * dataplane.ts.
 */
import type { Acme } from './acme.ts';
import type { Datagrams } from './datagrams.ts';
import type { Policies } from './policies.ts';
import type { Prober } from './prober.ts';
import type { Clock } from './clock.ts';
import type { Log } from './log.ts';
import type { Random } from './random.ts';
import type { Companions } from './companions.ts';
import type { LastingRelay, Relay } from './relay.ts';
import type { ContainerLogs, Runtime } from './runtime.ts';
import type { Crypto } from './crypto.ts';
import type { Transport } from './transport.ts';
import type { Dataplane } from './dataplane.ts';
import type { Disk } from './disk.ts';
import type { Http } from './http.ts';
import type { Plugins } from './plugins.ts';
import type { VolumeProcess } from './volume-process.ts';
import type { Volumes } from './volumes.ts';
import type { WebKeys } from './web-keys.ts';

/** Everything a node is given; the composition root takes nothing else but its config. */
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
  /** Absent: no plug-ins can register at this node. */
  plugins?: Plugins;
  /** Absent: the logs of containers are found only through the API. */
  containerLogs?: ContainerLogs;
  /** Absent if the node cannot run companion processes; Ingresses are then not served. */
  companions?: Companions;
  /** Absent if this node carries no replicated volumes. */
  volumeProcess?: VolumeProcess;
  /** Absent: no certificates are asked for from here. */
  acme?: Acme;
  /** Absent: an agent does not take requests to the API here. */
  relay?: Relay;
  /** Absent: an agent does not take Ingress traffic here. */
  lastingRelay?: LastingRelay;
  /** Absent: no tokens of OpenID issuers can be verified here. */
  webKeys?: WebKeys;
  /** Absent: policies of users cannot be run here. */
  policies?: Policies;
}
