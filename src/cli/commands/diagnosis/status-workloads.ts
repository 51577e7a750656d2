/** The lines of `kontiki status` about workloads that lack a Pod because a node is away. */
import type { IssueObjectName, ObjectIssue } from '#src/health/answers/answers.ts';
import { readRequestCredentials, sendRequestToNode } from '#src/local/admin.ts';
import type { ClusterFileLayout, ClusterTopology } from '#src/local/layout.ts';
import { isBeyondClusterLines } from './status-diagnoses.ts';

const ANSWER_MS_MAX = 3000;
const READ_MAX = 50;
/** A DaemonSet's Pod is not missed without its node. */
const RESOURCES: Readonly<Record<string, string>> = { Deployment: 'deployments', StatefulSet: 'statefulsets' };

interface Workload {
  spec?: { replicas?: number };
  status?: { readyReplicas?: number };
}

/** `node` is the node to query. */
export function fetchWaitingWorkloadLines(
  layout: ClusterFileLayout,
  shape: ClusterTopology,
  node: string | undefined,
  diagnoses: readonly ObjectIssue[] = [],
): Promise<Map<string, string>> {
  const asked = shape.nodes.find(({ name }) => name === node) ?? shape.nodes[0]!;
  return describeWaitingWorkloads(diagnoses, async ({ kind, namespace, name }) => {
    const path = `/apis/apps/v1/namespaces/${namespace}/${RESOURCES[kind]}/${name}`;
    const request = { method: 'GET', path, timeoutMs: ANSWER_MS_MAX };
    return (await sendRequestToNode(readRequestCredentials(layout), asked, request)) as Workload | undefined;
  });
}

/** Returns a line for each node. Its diagnosis also names the workloads whose Pods were replaced, so each is read. */
export async function describeWaitingWorkloads(
  diagnoses: readonly ObjectIssue[],
  read: (workload: IssueObjectName) => Promise<Workload | undefined>,
): Promise<Map<string, string>> {
  const lines = new Map<string, string>();
  for (const { name: node, affects } of diagnoses.filter((one) => one.kind === 'Node' && !isBeyondClusterLines(one))) {
    const workloads = affects.filter(({ kind }) => Object.hasOwn(RESOURCES, kind));
    const found = await Promise.all(workloads.slice(0, READ_MAX).map(read));
    const parts = found.flatMap((workload, at) => {
      const { kind, namespace, name } = workloads[at]!;
      const { replicas = 1 } = workload?.spec ?? {};
      const { readyReplicas = 0 } = workload?.status ?? {};
      const count = workload === undefined ? 'unknown' : `${readyReplicas} of ${replicas} ready`;
      return readyReplicas >= replicas ? [] : `${kind} ${namespace}/${name} (${count})`;
    });
    if (workloads.length > READ_MAX) parts.push(`${workloads.length - READ_MAX} more were not examined`);
    if (parts.length > 0) lines.set(node, `  lacking Pods without ${node}: ${parts.join(', ')}`);
  }
  return lines;
}
