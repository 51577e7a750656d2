/** An experiment on a controller, as data: what its file says, with manifests read and paths made absolute. */
import type { KubeObject } from '#src/api/object.ts';

export const FAULT_KINDS = [
  'crash',
  'lost-answer',
  'stale-state',
  'missed-state',
  'leader-change',
  'second-instance',
] as const;
export type FaultKind = (typeof FAULT_KINDS)[number];

export interface ControllerExperiment {
  name: string;
  question: string;
  /** A file without `variants` has one. */
  variants: Variant[];
  /** Applied before the controller starts: definitions, roles, its own Deployment. */
  setup: KubeObject[];
  story: Step[];
  pods: 'pretended' | 'real';
  /** The number of pretended nodes. */
  nodes: number;
  /** The number of runs without faults. */
  references: number;
  /** A step is over when no object has changed for this long. */
  quietMs?: number;
  /** A difference counts when no object has changed for this long. */
  patienceMs?: number;
  ignore: Ignored[];
  /** The path of a module whose exported functions are invariants. */
  invariants?: string;
  /** An experiment with more places for faults is refused. */
  runsMax: number;
  /** An experiment may pass with this many places that were not reached or whose difference was not confirmed. */
  unjudgedMax: number;
}

export interface Variant {
  name: string;
  controller: ControllerSpec;
  faults: FaultKind[];
  /** The kinds of fault that must find something. Empty: none may. */
  expect: FaultKind[];
}

export type ControllerSpec =
  /** A built-in controller's name, or 'all'. */
  | { type: 'builtIn'; name: string }
  | { type: 'module'; path: string; env: Record<string, string> }
  /** `directory` is that of the experiment's file. */
  | { type: 'run'; command: string[]; directory: string; env: Record<string, string> }
  /** The Deployment is among the manifests of `setup`. */
  | { type: 'deployment'; namespace: string; name: string; env: Record<string, string> };

/** `kind` is anything that kubectl takes: a kind, a plural or a short name. Without `name`, all that `selector` matches. */
export interface Selection {
  kind: string;
  namespace: string;
  name?: string;
  selector?: Record<string, string>;
}

export type Step =
  | { type: 'apply'; objects: KubeObject[] }
  | { type: 'patch'; target: Selection; patch: object; subresource?: string }
  | { type: 'scale'; target: Selection; replicas: number }
  | { type: 'delete'; target: Selection; cascade: 'background' | 'foreground' | 'orphan' }
  /** Until an object exists and has the fields of `until`, or until all are gone. */
  | { type: 'wait'; target: Selection; until: object | 'deleted'; timeoutMs: number }
  | { type: 'sleep'; ms: number }
  /** Puts pretended Pods into a state (pretended-nodes.ts). */
  | { type: 'pods'; target: Selection; state: string };

/** Left out of the verdict. `*` matches any text. */
export interface Ignored {
  /** `Kind/name`. */
  object: string;
  /** A path such as `status.kopf`, with all below it; or `count`, `created`, `deleted`. */
  field: string;
  /** Only under these faults; absent: under all. */
  faults?: FaultKind[];
}
