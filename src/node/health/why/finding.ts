/** What `kontiki why` finds out about one object in the chain of causes, and the sources of that information. */
import type { PersistentVolume } from '#src/api/objects/storage.ts';
import type { Client } from '#src/client/client.ts';
import type { VolumeCopiesSummary } from '#src/dashboard/storage/answer.ts';
import type {
  ActorTransitionStep,
  CauseChainExplanation,
  ExplainedObject,
  ExplainerObjectReader,
  SchedulingExplanation,
} from './read-objects.ts';

/** The state of an object's actor, as reported by its controller on the leader or by its kubelet. */
export interface ActorReport {
  state: string;
  /** The state's name in the state machine, for cases where `state` has the name used by an earlier release. */
  lifecycleState?: string;
  /** The guards that were true in the state machine's last decision, and the actions that followed. */
  guards?: string[];
  actions?: string[];
  waitsFor: string;
  transitions: readonly ActorTransitionStep[];
  /** How long the leader has received nothing from this Node; absent while the Node responds. */
  silentMs?: number;
}

/**
 * Sources of information that only the running nodes have. Each returns undefined if no node has it, or if the node
 * runs an older release.
 */
export interface ExplanationSources {
  client: Client;
  controller(of: { kind: string; namespace: string; name: string }): Promise<ActorReport | undefined>;
  kubelet(node: string, uid: string): Promise<ActorReport | undefined>;
  placement(pod: { namespace: string; name: string }): Promise<SchedulingExplanation | undefined>;
  /** Returns the state of a replicated volume's copies; undefined if the volume is not replicated. */
  copies?(volume: PersistentVolume): VolumeCopiesSummary | undefined;
  /** Returns why browsers reject this certificate regardless of the host name; undefined if they do not. */
  refusal?(certificatePem: string): string | undefined;
  /**
   * Returns another federation cluster's explanation of an object; undefined if `cluster` is this cluster or does not
   * respond.
   */
  elsewhere?(
    cluster: string,
    of: { type: string; namespace: string; name: string },
  ): Promise<CauseChainExplanation | undefined>;
}

/** What `kontiki why` reports about one object. */
export interface ObjectDiagnosis {
  /** The state, in one or two words. */
  state: string;
  /** Text that completes "waits for …"; absent if the object is not waiting. */
  waitsFor?: string | undefined;
  /** The remedy, in one sentence. */
  remedy?: string | undefined;
  /** The next object in the chain of causes, which this object waits for. */
  next?: ExplainedObject | undefined;
  placement?: SchedulingExplanation | undefined;
}

/**
 * Explains one object. `object` is of the kind under which the explainer is registered, and `said` is its controller's
 * report.
 */
export type ObjectExplainer = (
  object: never,
  look: ExplainerObjectReader,
  said: ActorReport | undefined,
  sources: ExplanationSources,
) => Promise<ObjectDiagnosis>;
