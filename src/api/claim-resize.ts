/**
 * The steps of a volume's expansion, as a claim's status shows them (KEP-1790). The built-in controller and csi-resizer
 * write the same states, so the kubelet follows one protocol. csi-resizer starts no further expansion while a claim
 * waits for its node, so each state that one party sets must be cleared by the next. Pure.
 */
import { grpcStatusIn } from '#src/base/fixed-texts.ts';
import { isConditionTrue, withCondition } from './object.ts';
import type { PersistentVolumeClaim } from './objects/storage.ts';
import { compareQuantity, parseQuantity } from './quantity.ts';

type ClaimStatus = NonNullable<PersistentVolumeClaim['status']>;

/** The condition of a claim whose volume has been expanded, while its file system has not. */
const RESIZE_PENDING_CONDITION = 'FileSystemResizePending';
const RESIZE_CONDITIONS = ['Resizing', RESIZE_PENDING_CONDITION, 'ControllerResizeError', 'NodeResizeError'];

/** Returns true if a driver says by its gRPC status that a retry with this size cannot succeed. */
const isInfeasible = (message: string): boolean =>
  ['INVALID_ARGUMENT', 'OUT_OF_RANGE', 'NOT_FOUND'].includes(grpcStatusIn(message) ?? '');

export type ClaimResizeStep =
  | { step: 'controllerStarted'; size: string }
  | { step: 'controllerFailed'; message: string }
  | { step: 'nodePending' }
  | { step: 'nodeStarted' }
  | { step: 'nodeFailed'; message: string }
  | { step: 'finished'; size: string };

/** Returns the claim's status after this step. `now` is an RFC 3339 time. */
export function claimStatusAfter(status: ClaimStatus, change: ClaimResizeStep, now: string): ClaimStatus {
  const { storage: _state, ...otherStates } = status.allocatedResourceStatuses ?? {};
  const inState = (storage: string): ClaimStatus => ({
    ...status,
    allocatedResourceStatuses: { ...otherStates, storage },
  });
  const without = (...types: string[]) => (status.conditions ?? []).filter(({ type }) => !types.includes(type));
  const plus = (type: string, message?: string, others = status.conditions) =>
    withCondition(others, { type, status: 'True', ...(message !== undefined && { message }) }, now);
  switch (change.step) {
    case 'controllerStarted':
      return {
        ...inState('ControllerResizeInProgress'),
        allocatedResources: { ...status.allocatedResources, storage: change.size },
        conditions: plus('Resizing'),
      };
    case 'controllerFailed':
      return {
        ...(isInfeasible(change.message) ? inState('ControllerResizeInfeasible') : status),
        conditions: plus('ControllerResizeError', change.message),
      };
    case 'nodePending':
      return {
        ...inState('NodeResizePending'),
        conditions: plus(
          RESIZE_PENDING_CONDITION,
          'Waiting for a Pod that uses the volume, whose node finishes the resize.',
          without('ControllerResizeError'),
        ),
      };
    case 'nodeStarted':
      return inState('NodeResizeInProgress');
    case 'nodeFailed':
      return {
        ...(isInfeasible(change.message) ? inState('NodeResizeInfeasible') : status),
        conditions: plus('NodeResizeError', change.message),
      };
    case 'finished': {
      const { allocatedResourceStatuses: _states, ...rest } = status;
      return {
        ...rest,
        ...(Object.keys(otherStates).length > 0 && { allocatedResourceStatuses: otherStates }),
        capacity: { ...status.capacity, storage: change.size },
        conditions: without(...RESIZE_CONDITIONS),
      };
    }
  }
}

/** Returns true if the node has to expand the claim's file system to `volumeSize`, the capacity of its volume. */
export function isWaitingForNodeResize({ status = {} }: PersistentVolumeClaim, volumeSize: string): boolean {
  const state = status.allocatedResourceStatuses?.['storage'];
  // Resizers from before KEP-1790 set only the condition.
  if (state?.startsWith('NodeResize') !== true) return isConditionTrue(status.conditions, RESIZE_PENDING_CONDITION);
  // The node may see the claim's change before the volume's, and would then finish at the old size.
  return compareQuantity(parseQuantity(volumeSize), parseQuantity(status.allocatedResources?.['storage'] ?? '0')) >= 0;
}
