/**
 * The addresses at which a host port without an address is open. Nodes that share a machine each have it at addresses of their own,
 * so that a DaemonSet with a hostPort runs on all; the addresses that they have in common go to the first node that asks.
 */
import { networkInterfaces } from 'node:os';
import type { NodeNetwork } from '#src/base/ports/dataplane.ts';
import type { HostPort } from '#src/base/ports/runtime.ts';

export interface HostPortPlaces {
  own: string;
  /** The present IPv4 addresses that all nodes of the machine share. */
  shared: () => string[];
}

/** A host port, or the part of it that is open at some of its addresses. */
export interface PortPart {
  port: HostPort;
  /** The addresses of the port; absent: that of `port.hostIp`. */
  hosts?: () => string[];
  /** The port may fail to open, since another node may have it. */
  isOptional: boolean;
}

/** Returns true if a client at `from` that asked `to`, an address of this machine, may be carried to the Pod. */
export type MayEnter = (from: string, to: string) => boolean;

export interface Opened {
  close(): void;
  /** Addresses of the machine come and go. */
  refresh?(): Promise<void>;
}

/** The host addresses that stand for all addresses. */
export const EVERY: readonly string[] = ['', '0.0.0.0', '::'];
/** The names of Pod links and bridges of all clusters: their addresses are those of single nodes, and of Services. */
const CLUSTER_DEVICE = /^kt[0-9a-f]{4}/;

export const isLoopback = (ip = ''): boolean => ip.startsWith('127.');

/** Undefined: the node has the address of its machine, and no other node of the cluster is there. */
export function placesOf({ hostIp, nodeIp }: NodeNetwork): HostPortPlaces | undefined {
  return isLoopback(hostIp) ? { own: nodeIp, shared: machineAddresses } : undefined;
}

function machineAddresses(): string[] {
  const found = Object.entries(networkInterfaces()).flatMap(([device, addresses]) =>
    CLUSTER_DEVICE.test(device)
      ? []
      : (addresses ?? []).flatMap(({ family, address }) => (family === 'IPv4' ? [address] : [])),
  );
  return [...new Set(found)];
}

export function partsOf(port: HostPort, places: HostPortPlaces | undefined): PortPart[] {
  if (!places || !EVERY.includes(port.hostIp)) return [{ port, isOptional: false }];
  return [
    { port: { ...port, hostIp: places.own }, isOptional: false },
    { port, hosts: places.shared, isOptional: true },
  ];
}
