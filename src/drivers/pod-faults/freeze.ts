/** Stops all processes of containers until the fault ends. */
import { KontikiError } from '#src/base/errors.ts';
import type { PodFaultTools } from '#src/base/ports/pod-fault-tools.ts';
import { isContainerProcess } from '../engines/container-processes.ts';
import { inThawOrder, stopProcesses, thawProcesses } from '../engines/freezer.ts';
import { listProcessTrees } from '../engines/process-trees.ts';
import { applyUntilUndone } from './undo-shell.ts';

/** It blocks the node, so it is well below an election timeout. */
const PARENTS_WAIT_MS_MAX = 500;

export const freezeContainers: PodFaultTools['freeze'] = async (containers, then) => {
  if (containers.some(({ id, pid, isIsolated }) => isIsolated && !isContainerProcess(pid, id)))
    throw new KontikiError(
      'POD_FAULT_REFUSED',
      'a container has just exited, or the engine runs it on another machine',
      'never',
    );
  const stopped = new Set<number>();
  try {
    const leaders = containers.map(({ pid }) => pid);
    const containerIds = containers.flatMap(({ id, isIsolated }) => (isIsolated ? [id] : []));
    stopProcesses(() => listProcessTrees({ leaders, containerIds, networkHolders: [] }), stopped, PARENTS_WAIT_MS_MAX);
    const undo = await applyUntilUndone({ apply: ':', undo: signalAll(then) }, inThawOrder(stopped).map(String));
    return { end: () => undo().then(() => ({ count: stopped.size })) };
  } catch (error) {
    thawProcesses(stopped);
    throw error;
  }
};

/** A process that is gone needs no signal: another fault has killed it, or it has died with its container's first. */
const signalAll = (signal: string): string =>
  `for pid; do kill -${signal} $pid || [ ! -e /proc/$pid ] || failed=1; done; exit \${failed:-0}`;
