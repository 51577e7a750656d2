/** The table and messages for the relay of a node: the process that carries connections to Services of other clusters. */
import type { ClusterName } from '#src/federation/shared-records.ts';
import type { ServiceKey } from './exports.ts';

export interface RelayPeer {
  /** The authority of this cluster's certificates. */
  authorityPem: string;
  /** HOST:PORT of its relays. */
  addresses: string[];
}

/** A port of this node at which its Pods reach a port of an imported Service. */
export interface Outlet {
  port: number;
  /** Absent: TCP. */
  protocol?: 'UDP';
  /** Or `NAMESPACE/NAME/HOST`: one endpoint of a headless Service. */
  service: ServiceKey;
  servicePort: number;
  /** The clusters that have ready endpoints behind it. */
  clusters: ClusterName[];
}

export interface ExportedAddress {
  ip: string;
  /** Of TCP. */
  ports: number[];
  udpPorts?: number[];
}

export interface RelayTable {
  peers: Record<ClusterName, RelayPeer>;
  outlets: Outlet[];
  /** The addresses of the Services that other clusters may reach, and of the endpoints of headless ones, with their ports. */
  exported: Record<ServiceKey, ExportedAddress>;
}

export type ToRelay =
  | {
      type: 'listen';
      host: string;
      port: number;
      /** The address of the outlets. */
      podSide: string;
      /** The single address at which Pods reach this node: UDP replies must come from it. */
      datagramSide: string;
      certificatePem: string;
      privateKeyPem: string;
    }
  | { type: 'table'; table: RelayTable }
  /** The cluster no longer needs a relay. Without this message, a relay keeps running when its node exits. */
  | { type: 'end' };

export type FromRelay =
  /** The port at which it accepts connections from other clusters. */
  { type: 'listening'; port: number } | { type: 'log'; message: string };
