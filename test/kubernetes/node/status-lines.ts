/**
 * Formats a Pod's status as lines. A line that begins with "words:" is human-readable text, and a difference in it
 * counts only as wording. Pure.
 */
import type { ContainerStatus, PodStatus } from '#src/api/objects/pod.ts';

const POD_FIELDS = ['qosClass', 'podIP', 'podIPs', 'hostIP', 'hostIPs', 'startTime', 'observedGeneration'] as const;
const CONTAINER_FIELDS = ['resources', 'allocatedResources', 'volumeMounts', 'user'] as const;
/** The termination reasons whose message comes from the container's program itself. */
const OWN_MESSAGE = ['Completed', 'Error', 'OOMKilled'];

export function statusLines(status: PodStatus, isWhole: boolean): string[] {
  const lines = [`phase ${status.phase}`];
  if (status.reason) lines.push(`reason ${status.reason}`);
  if (status.message) lines.push(`words: message ${status.message}`);
  for (const one of (status.conditions ?? []).toSorted((a, b) => a.type.localeCompare(b.type))) {
    if (one.type === 'PodScheduled') continue;
    lines.push(`condition ${one.type} ${one.status} ${one.reason ?? ''}`.trim());
    if (one.message) lines.push(`words: condition ${one.type} ${one.message}`);
  }
  for (const list of [status.initContainerStatuses, status.containerStatuses, status.ephemeralContainerStatuses])
    for (const one of (list ?? []).toSorted((a, b) => a.name.localeCompare(b.name)))
      lines.push(...containerLines(one), ...(isWhole ? detailLines(one) : []));
  if (isWhole) lines.push(...POD_FIELDS.map((field) => `${field} ${sortedJson(status[field])}`));
  return lines;
}

function containerLines(status: ContainerStatus): string[] {
  const { name } = status;
  const lines = [
    `${name} ready=${status.ready} started=${status.started ?? false}`,
    `${name} restarts ${status.restartCount}`,
  ];
  for (const field of ['state', 'lastState'] as const) {
    const states = (status[field] ?? {}) as Record<string, { reason?: string; exitCode?: number; message?: string }>;
    for (const [state, { reason, exitCode, message }] of Object.entries(states)) {
      lines.push([name, field, state, reason, exitCode].filter((word) => word !== undefined).join(' '));
      if (!message) continue;
      const short = message.length > 90 ? `${message.slice(0, 40)}…${message.slice(-40)}` : message;
      lines.push(
        OWN_MESSAGE.includes(reason ?? '')
          ? `${name} ${field} message (${Buffer.byteLength(message)} bytes) ${JSON.stringify(short)}`
          : `words: ${name} ${message}`,
      );
    }
  }
  return lines;
}

const detailLines = (status: ContainerStatus): string[] => [
  `${status.name} image ${status.image}`,
  `${status.name} has ${(['imageID', 'containerID'] as const).filter((field) => status[field]).join()}`,
  ...CONTAINER_FIELDS.filter((field) => status[field]).map(
    (field) => `${status.name} ${field} ${sortedJson(status[field])}`,
  ),
];

const sortedJson = (value: unknown): string =>
  JSON.stringify(value, (_, part: unknown) =>
    part?.constructor === Object
      ? Object.fromEntries(Object.entries(part).toSorted(([a], [b]) => (a < b ? -1 : 1)))
      : part,
  );
