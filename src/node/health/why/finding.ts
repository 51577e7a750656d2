/** The findings about one object in the chain of causes, and their sources. */
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import type { Client } from '#src/client/client.ts';
import type { CopiesNow } from '#src/dashboard/storage/answer.ts';
import type { Explanation, Look, Named, Placement, Step } from './read-objects.ts';

/** The report of an object's actor: a controller's on the leader, or a kubelet's. */
export interface ActorSaid {
  state: string;
  /** The machine's name of the state, where `state` is that of an earlier release. */
  lifecycleState?: string;
  /** The guards that held in its machine's last decision, and the actions that followed. */
  guards?: string[];
  actions?: string[];
  waitsFor: string;
  transitions: readonly Step[];
  /** The time for which the leader has heard nothing from this Node; absent while it answers. */
  silentMs?: number;
}

/** Facts that only the running nodes know; undefined if none does, or if one runs an older release. */
export interface Sources {
  client: Client;
  controller(of: { kind: string; namespace: string; name: string }): Promise<ActorSaid | undefined>;
  kubelet(node: string, uid: string): Promise<ActorSaid | undefined>;
  placement(pod: { namespace: string; name: string }): Promise<Placement | undefined>;
  /** Undefined if it is no replicated volume. */
  copies?(volume: PersistentVolume): CopiesNow | undefined;
  /** Why browsers refuse this certificate, whatever name they ask for; undefined if they do not. */
  refusal?(certificatePem: string): string | undefined;
  /** The explanation of another cluster of the federation; undefined if it is this one, or does not answer. */
  elsewhere?(cluster: string, of: { type: string; namespace: string; name: string }): Promise<Explanation | undefined>;
}

/** The findings about one object. */
export interface Finding {
  /** The state, in one or two words. */
  state: string;
  /** Completes "waits for …"; absent if it is not waiting. */
  waitsFor?: string | undefined;
  /** The remedy, in one sentence. */
  remedy?: string | undefined;
  /** The objects that it waits for. */
  next?: Named | undefined;
  placement?: Placement | undefined;
}

/** `object` is of the kind that the explainer is listed under; `said` by its controller. */
export type Explainer = (object: never, look: Look, said: ActorSaid | undefined, sources: Sources) => Promise<Finding>;
