/**
 * Replaces guards, actions and delays of the controllers' machines with those of an experiment's module, through
 * xstate's `provide`. The module is user code, so its names are validated when it is loaded, and its return values on
 * each call.
 * Read next: machine.ts (the arguments of guards, actions and delays), docs/own-protocol.md.
 */
import type { AnyStateMachine } from 'xstate';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { isRecord } from '#src/base/is-record.ts';
import { deploymentMachine } from './deployment/life.ts';
import { jobMachine } from './job/life.ts';
import { nodeMachine } from './node/life.ts';
import { replicaSetMachine } from './replicaset/life.ts';
import { REPLICA_SET_BURST_PODS_MAX } from './replicaset/plan.ts';
import { serviceMachine } from './service/life.ts';

/** The state machines of the controllers that have one, keyed by kind. */
export const CONTROLLER_STATE_MACHINES: Readonly<Record<string, AnyStateMachine>> = {
  Deployment: deploymentMachine,
  Job: jobMachine,
  Node: nodeMachine,
  ReplicaSet: replicaSetMachine,
  ReplicationController: replicaSetMachine,
  Service: serviceMachine,
};

const SECTIONS = ['guards', 'actions', 'delays'] as const;
type Section = (typeof SECTIONS)[number];

/**
 * Returns a description of the value that a function of an experiment's module must return, and a validator for that
 * value.
 */
function answerOf(
  section: Section,
  { root }: AnyStateMachine,
): { wanted: string; isValid: (answer: unknown, name: string) => boolean } {
  if (section === 'guards') return { wanted: 'true or false', isValid: (answer) => typeof answer === 'boolean' };
  if (section === 'delays')
    return {
      wanted: 'a number of milliseconds from 0 on',
      // The `retry` delay must be defined, or a back-off would never end.
      isValid: (answer, name) =>
        answer === undefined ? name !== 'retry' : Number.isFinite(answer) && (answer as number) >= 0,
    };
  const { intents } = root.meta as { intents: unknown[] };
  const isCount = (count: unknown): boolean =>
    Number.isInteger(count) && (count as number) > 0 && (count as number) <= REPLICA_SET_BURST_PODS_MAX;
  const isIntent = (one: unknown): boolean =>
    isRecord(one) && intents.includes(one['kind']) && (one['kind'] !== 'createPods' || isCount(one['count']));
  const counts = intents.includes('createPods')
    ? `; the count of createPods is from 1 to ${REPLICA_SET_BURST_PODS_MAX}`
    : '';
  return {
    wanted: `undefined, or an intent whose kind is one of ${intents.join(', ')}${counts}`,
    isValid: (answer) => answer === undefined || [answer].flat().every(isIntent),
  };
}

export interface LifecycleModuleHost {
  /** Calls a function of the experiment's module. */
  run?: <T>(call: () => T) => T;
  /**
   * Called when a function of the experiment's module throws or returns an invalid value. The state machine step that
   * called the function fails.
   */
  onFault?: (why: string) => void;
  /** Gets the number of calls of each replaced part, such as `Job.guards.isComplete`; 0 if it is never called. */
  calls?: Record<string, number>;
}

/**
 * Builds the machines for `ControllersSetup.machines` from a module's export, which has the form `{ ReplicaSet: {
 * guards, actions, delays }, … }`.
 * @throws LAB_LIFECYCLE.
 */
export function loadStateMachineOverrides(
  exported: unknown,
  host: LifecycleModuleHost = {},
): Record<string, AnyStateMachine> {
  if (!isRecord(exported) || Object.keys(exported).length === 0)
    refuse("a module with lifecycles must have 'export default { ReplicaSet: { guards, actions, delays } }'");
  const machines = Object.entries(exported).map(([kind, sections]) => {
    const machine = Object.hasOwn(CONTROLLER_STATE_MACHINES, kind) ? CONTROLLER_STATE_MACHINES[kind] : undefined;
    if (machine === undefined)
      refuse(
        `'${kind}' has no machine that can be replaced; these have: ${Object.keys(CONTROLLER_STATE_MACHINES).join(', ')}`,
      );
    if (!isRecord(sections)) refuse(`${kind} must be an object with ${SECTIONS.join(', ')}`);
    const implementations = Object.entries(sections).map(([section, given]) => {
      if (!isSection(section)) refuse(`${kind} has '${section}'; it can have ${SECTIONS.join(', ')}`);
      if (!isRecord(given)) refuse(`${kind}.${section} must be an object with functions by name`);
      return [section, checked(given, { kind, section, machine, host })];
    });
    return [kind, machine.provide(Object.fromEntries(implementations) as never)];
  });
  return Object.fromEntries(machines) as Record<string, AnyStateMachine>;
}

/**
 * Returns the names that a module can override. Actions that change the context are xstate objects and cannot be
 * replaced.
 */
export function overridableImplementationNames({ implementations }: AnyStateMachine, section: Section): string[] {
  const all = Object.entries(implementations[section] as Record<string, object>);
  return all.filter(([, one]) => !('resolve' in one)).map(([name]) => name);
}

function checked(
  given: Record<string, unknown>,
  {
    kind,
    section,
    machine,
    host,
  }: { kind: string; section: Section; machine: AnyStateMachine; host: LifecycleModuleHost },
): Record<string, (situation: object) => unknown> {
  const { run = (call) => call(), onFault, calls = {} } = host;
  const { wanted, isValid } = answerOf(section, machine);
  const names = overridableImplementationNames(machine, section);
  const functions = Object.entries(given).map(([name, own]) => {
    const path = `${kind}.${section}.${name}`;
    if (!names.includes(name)) refuse(`${path} does not exist; the ${section} of ${kind} are ${names.join(', ')}`);
    if (typeof own !== 'function' && !(section === 'delays' && isValid(own, name)))
      refuse(`${path} is ${textOf(own)}; it must be a function${section === 'delays' ? `, or ${wanted}` : ''}`);
    const fail = (why: string): never => {
      onFault?.(why);
      refuse(why);
    };
    calls[path] ??= 0;
    const call = (situation: object): unknown => {
      calls[path]! += 1;
      let answer: unknown;
      try {
        answer = typeof own === 'function' ? run(() => own(situation) as unknown) : own;
      } catch (error) {
        fail(`${path} threw: ${errorMessageOf(error)}`);
      }
      return isValid(answer, name) ? answer : fail(`${path} returned ${textOf(answer)}; it must return ${wanted}`);
    };
    return [name, call] as const;
  });
  return Object.fromEntries(functions);
}

const isSection = (name: string): name is Section => (SECTIONS as readonly string[]).includes(name);

function textOf(value: unknown): string {
  if (value instanceof Promise) return 'a promise';
  if (typeof value === 'string') return `'${value}'`;
  if (!isRecord(value)) return Array.isArray(value) ? `[${value.map(textOf).join(', ')}]` : String(value);
  const fields = Object.entries(value).map(([name, one]) => `${name}: ${one instanceof Object ? '…' : textOf(one)}`);
  return `{ ${fields.join(', ')} }`;
}

function refuse(why: string): never {
  throw new KontikiError('LAB_LIFECYCLE', why, 'never');
}
