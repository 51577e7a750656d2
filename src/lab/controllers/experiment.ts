/** The data of a controller experiment: the content of its file, with manifests loaded and paths made absolute. */
import type { KubeObject } from '#src/api/object.ts';

export const CONTROLLER_FAULT_KINDS = [
  'crash',
  'lost-answer',
  'stale-state',
  'missed-state',
  'leader-change',
  'second-instance',
] as const;
export type ControllerFaultKind = (typeof CONTROLLER_FAULT_KINDS)[number];

export interface ControllerExperiment {
  name: string;
  question: string;
  /** The variants to run. A file without `variants` has a single variant. */
  variants: ControllerVariant[];
  /**
   * The objects applied before the controller starts: CustomResourceDefinitions, roles and the controller's own
   * Deployment.
   */
  setup: KubeObject[];
  story: ControllerScenarioStep[];
  pods: 'pretended' | 'real';
  /** The number of fake nodes. */
  nodes: number;
  /** The number of fault-free reference runs. */
  references: number;
  /** A step is over when no object has changed for this long. */
  quietMs?: number;
  /** A difference from the fault-free runs is reported once no object has changed for this long. */
  patienceMs?: number;
  ignore: IgnoredDifference[];
  /** The path of a module whose exported functions are invariants. */
  invariants?: string;
  /** The maximum number of injection points. An experiment with more is rejected. */
  runsMax: number;
  /**
   * The number of injection points that may remain unreached or unconfirmed without making the experiment inconclusive.
   */
  unjudgedMax: number;
}

export interface ControllerVariant {
  name: string;
  controller: ControllerSpec;
  faults: ControllerFaultKind[];
  /**
   * The kinds of fault that are expected to reveal a bug in the controller. If the list is empty, no fault may reveal
   * one.
   */
  expect: ControllerFaultKind[];
}

export type ControllerSpec =
  /** A built-in controller's name, or 'all'. */
  | { type: 'builtIn'; name: string }
  | { type: 'module'; path: string; env: Record<string, string> }
  /** A command to run. `directory` is the directory of the experiment's file. */
  | { type: 'run'; command: string[]; directory: string; env: Record<string, string> }
  /** The Deployment is among the manifests of `setup`. */
  | { type: 'deployment'; namespace: string; name: string; env: Record<string, string> };

/**
 * Selects objects. `kind` is anything that kubectl accepts: a kind, a plural or a short name. Without `name`, every
 * object that matches `selector` is selected.
 */
export interface ScenarioObjectSelector {
  kind: string;
  namespace: string;
  name?: string;
  selector?: Record<string, string>;
}

export type ControllerScenarioStep =
  | { type: 'apply'; objects: KubeObject[] }
  | { type: 'patch'; target: ScenarioObjectSelector; patch: object; subresource?: string }
  | { type: 'scale'; target: ScenarioObjectSelector; replicas: number }
  | { type: 'delete'; target: ScenarioObjectSelector; cascade: 'background' | 'foreground' | 'orphan' }
  /** Waits until an object exists and has the fields of `until`, or until all selected objects are deleted. */
  | { type: 'wait'; target: ScenarioObjectSelector; until: object | 'deleted'; timeoutMs: number }
  | { type: 'sleep'; ms: number }
  /** Sets the state of Pods on fake nodes (pretended-nodes.ts). */
  | { type: 'pods'; target: ScenarioObjectSelector; state: string };

/** A rule for differences that are left out of the verdict. `*` matches any text. */
export interface IgnoredDifference {
  /** The object, as `Kind/name`. */
  object: string;
  /** A field path such as `status.kopf`, including everything below it; or `count`, `created` or `deleted`. */
  field: string;
  /** The kinds of fault to which the rule applies; absent means all kinds. */
  faults?: ControllerFaultKind[];
}
