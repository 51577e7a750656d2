/** The answers of GET /ui/api/network and /ui/api/reach, for both the node and the page. Imports nothing. */

export interface Place {
  kind: string;
  namespace: string;
  name: string;
}

export interface ServiceNow {
  namespace: string;
  name: string;
  type: string;
  /** The address inside of the cluster, or the name for which the Service stands. */
  address: string;
  ports: { port: number; name?: string; protocol: string; target: string; nodePort?: number }[];
  /** Addresses outside of the cluster. */
  outside: string[];
  /** At most ENDPOINTS_MAX; `count` has all of them. */
  endpoints: { address: string; pod?: string; node?: string; isReady: boolean }[];
  count: { ready: number; all: number };
  /** Each node answers by itself, as for names. */
  isAtNodes?: true;
  /** Why nobody answers. */
  trouble?: string;
}

/** An entry point of the cluster: one host and path of an Ingress, or of a Gateway's route. */
export interface Way {
  by: Place;
  /** The Gateway through which a route is reached. */
  gateway?: Place;
  host: string;
  path: string;
  /** Absent if a browser cannot open it, as for a host with a wildcard. */
  url?: string;
  /** Where requests arrive; the name of the host must lead there. */
  addresses: string[];
  services: { namespace: string; name: string; port: string }[];
  trouble?: string;
}

/** One side of a connection. */
export interface Party {
  /** The rule in words: 'everybody', 'Pods app=web in namespaces team=shop', '10.0.0.0/8'. */
  text: string;
  /** The workloads that have such Pods now; at most WORKLOADS_MAX. */
  workloads: (Place & { pods: number })[];
  more: number;
}

/** Who may talk to whom, by one rule. */
export interface Talk {
  direction: 'ingress' | 'egress';
  from: Party;
  to: Party;
  /** Empty: every port. */
  ports: string[];
  /** Absent where no policy limits this direction. */
  policy?: { namespace: string; name: string };
}

export interface NetworkNow {
  services: ServiceNow[];
  ways: Way[];
  /** Empty unless they were asked for (`talks=true`). */
  talks: Talk[];
  /** The resources that this user may not list here. */
  hidden: string[];
  /** Lists that were cut, with the number of all. */
  cut: Record<string, number>;
}

export interface Reach {
  passes: boolean;
  /** From the sender to the receiver, a sentence each. */
  steps: string[];
  decides: string;
  /** The Pod that was taken for the sender. */
  from: string;
}
