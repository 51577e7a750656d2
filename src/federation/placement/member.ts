/** A cluster of the federation as placement sees it: its labels, taints and free resources. */

/** A cluster of the federation, as the planner sees it. */
export interface Taint {
  key: string;
  value?: string;
  effect: 'NoSchedule' | 'NoExecute';
  /** RFC 3339; a toleration with seconds counts from here. */
  timeAdded?: string;
}

/** A node's free resources: plain numbers by resource, including `pods` (`cpu` in millicores, the others in units). */
export type Amounts = Record<string, number>;

export interface Member {
  name: string;
  labels: Record<string, string>;
  provider?: string;
  region?: string;
  zones: string[];
  taints: Taint[];
  /** It is leaving the federation, so nothing more is placed there. */
  isLeaving: boolean;
  /** `apiVersion/kind` of all that it serves; undefined while it has not reported. */
  serves?: ReadonlySet<string>;
  /** What is free on each of its nodes. */
  free: Amounts[];
}

/** How many more replicas with this request fit on a member's nodes. */
export function roomOf(member: Member, request: Amounts): number {
  return member.free.reduce((sum, node) => sum + roomOfNode(node, { ...request, pods: 1 }), 0);
}

function roomOfNode(free: Amounts, request: Amounts): number {
  const counts = Object.entries(request)
    .filter(([, wanted]) => wanted > 0)
    .map(([resource, wanted]) => Math.floor((free[resource] ?? 0) / wanted));
  return Math.max(0, Math.min(...counts));
}
