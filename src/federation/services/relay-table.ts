/**
 * The routing table and the messages for a node's relay, the process that carries connections to Services of other
 * clusters.
 */
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { ServiceKey } from './exports.ts';

export interface RelayPeer {
  /** The CA of that cluster's certificates. */
  authorityPem: string;
  /** The HOST:PORT of each of that cluster's relays. */
  addresses: string[];
}

/** A port of this node at which its Pods reach a port of an imported Service. */
export interface ImportedServiceRelayPort {
  port: number;
  /** The protocol; absent means TCP. */
  protocol?: 'UDP';
  /** The Service as `NAMESPACE/NAME`, or one endpoint of a headless Service as `NAMESPACE/NAME/HOST`. */
  service: ServiceKey;
  servicePort: number;
  /** The clusters that have ready endpoints for this port. */
  clusters: ClusterName[];
}

export interface ExportedAddress {
  ip: string;
  /** The TCP ports. */
  ports: number[];
  udpPorts?: number[];
}

export interface RelayRoutingTable {
  peers: Record<ClusterName, RelayPeer>;
  outlets: ImportedServiceRelayPort[];
  /** The addresses of the Services that other clusters may reach, and of the endpoints of headless ones, with their ports. */
  exported: Record<ServiceKey, ExportedAddress>;
}

export type MessageToRelay =
  | {
      type: 'listen';
      host: string;
      port: number;
      /** The address on which the relay listens for connections from Pods. */
      podSide: string;
      /** The single address at which Pods reach this node over UDP; replies must come from it. */
      datagramSide: string;
      certificatePem: string;
      privateKeyPem: string;
    }
  | { type: 'table'; table: RelayRoutingTable }
  /**
   * The message that stops a relay because the cluster no longer needs it. Without this message, a relay keeps running
   * when its node exits.
   */
  | { type: 'end' };

export type MessageFromRelay =
  /** Reports the port on which the relay accepts connections from other clusters. */
  { type: 'listening'; port: number } | { type: 'log'; message: string };
