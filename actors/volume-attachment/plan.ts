/** Plans the attaching and detaching of a volume, for drivers that Kontiki calls itself. Pure. */
import type { VolumeAttachment } from '#src/api/objects/storage.ts';
import { formatTime } from '#src/api/object.ts';
import type { ReconcilePlan, ReconcilePlanContext } from '../plan.ts';
import type { LifecycleStateTable } from '../life.ts';

/** The finalizer that keeps a VolumeAttachment until the driver has detached the volume. */
export const VOLUME_ATTACHMENT_FINALIZER = 'csi.kontiki/attachment';

export interface VolumeAttachmentInput {
  readonly attachment: VolumeAttachment;
  /**
   * The party that attaches the volume. `cluster`: a sidecar in the cluster. `driver`: the driver on the given node.
   * `nobody`: such volumes need no attaching.
   */
  readonly by: { readonly is: 'cluster' | 'nobody' } | { readonly is: 'driver'; readonly node: string };
  /** True if the driver is registered on the attachment's target node. */
  readonly isRegistered: boolean;
}

export type VolumeAttachmentIntent =
  | { readonly kind: 'protect' }
  | { readonly kind: 'attach'; readonly node: string }
  | { readonly kind: 'detach'; readonly node: string };

export type VolumeAttachmentPlan = ReconcilePlan<VolumeAttachmentIntent, AttachmentState>;

export function planVolumeAttachment(
  { attachment, by, isRegistered }: VolumeAttachmentInput,
  { nowMs, failure }: ReconcilePlanContext,
): VolumeAttachmentPlan {
  const { metadata, status } = attachment;
  const isOurs = metadata.finalizers?.includes(VOLUME_ATTACHMENT_FINALIZER) === true;
  if (metadata.deletionTimestamp !== undefined) {
    if (!isOurs) return { state: 'detached', intents: [] };
    return { state: 'detaching', intents: by.is === 'driver' ? [{ kind: 'detach', node: by.node }] : [] };
  }
  if (status?.attached === true || by.is === 'cluster') return { state: 'settled', intents: [] };
  if (!isRegistered) return { state: 'waiting', intents: [] };
  if (by.is !== 'driver') return { state: 'attaching', intents: [], status: { attached: true } };
  const { message } = failure ?? {};
  const isNew = message !== undefined && status?.attachError?.message !== message;
  const errorStatus = isNew ? { status: { attached: false, attachError: { time: formatTime(nowMs), message } } } : {};
  return {
    state: 'attaching',
    intents: [isOurs ? { kind: 'attach', node: by.node } : { kind: 'protect' }],
    ...errorStatus,
  };
}

const registered = 'its driver to be registered on a node';

/** The states of a VolumeAttachment: the volume is attached to a node, and detached once the object is deleted. */
export const VOLUME_ATTACHMENT_STATES = {
  waiting: { waitsFor: registered, next: ['attaching', 'detaching'] },
  attaching: { waitsFor: 'its driver to attach the volume', next: ['settled', 'waiting', 'detaching'] },
  settled: { isSettled: true, next: ['attaching', 'detaching'] },
  detaching: {
    waitsFor: ({ intents }) => (intents.length === 0 ? registered : 'its driver to detach the volume'),
    next: ['detached'],
  },
  detached: { isSettled: true, next: [] },
} satisfies LifecycleStateTable<{ intents: readonly unknown[] }>;

type AttachmentState = keyof typeof VOLUME_ATTACHMENT_STATES;
