/** Keeps the links through which log collectors find the logs of this node's containers. */
import type { Clock } from '#src/base/ports/clock.ts';
import type { ContainerLog, ContainerLogs, RuntimeContainerState } from '#src/base/ports/runtime.ts';
import type { ContainerRuntimeListing } from './runtime-view.ts';

export interface ContainerLogLinks {
  /** Links a container's log as soon as it has started, since its first lines often matter most. */
  started(container: RuntimeContainerState): void;
  looked(seen: Pick<ContainerRuntimeListing, 'takenAtMs' | 'containers'>): void;
  /** Removes all log links. Called when the containers of this node are permanently removed. */
  clear(): void;
}

export function createContainerLogLinks({
  logs,
  clock,
}: {
  logs: ContainerLogs | undefined;
  clock: Clock;
}): ContainerLogLinks {
  const known = new Map<string, { log: ContainerLog; sinceMs: number }>();
  const note = (state: RuntimeContainerState): void => {
    const log = logOf(state);
    if (log !== undefined) known.set(state.id, { log, sinceMs: known.get(state.id)?.sinceMs ?? clock.monotonicMs() });
  };
  const show = (): void => logs?.show([...known.values()].map(({ log }) => log));
  return {
    started(container) {
      note(container);
      show();
    },
    looked({ takenAtMs, containers }) {
      const ids = new Set(containers.map(({ id }) => id));
      // A container that started after the runtime was listed is missing from the list, so its log link is kept.
      for (const [id, { sinceMs }] of known) if (!ids.has(id) && sinceMs < takenAtMs) known.delete(id);
      containers.forEach(note);
      show();
    },
    clear() {
      known.clear();
      show();
    },
  };
}

/** The log of a container; undefined if its Pod is not known. */
function logOf({ id, podUid, name, attempt, labels, logPath }: RuntimeContainerState): ContainerLog | undefined {
  const podNamespace = labels['io.kubernetes.pod.namespace'];
  const podName = labels['io.kubernetes.pod.name'];
  if (podNamespace === undefined || podName === undefined) return undefined;
  const log = { id, podNamespace, podName, podUid, container: name, attempt };
  return logPath ? { ...log, path: logPath } : log;
}
