/** Describes one fault at one injection point, and finds the injection points at which a fault could matter. */
import type { ControllerFaultKind } from './experiment.ts';
import type { RandomNamePatterns } from './names.ts';
import type { InterceptedWrite } from './stage.ts';
import type { ControllerRunTrace, ObjectNameFields, RecordedWatchEvent, RecordedWrite } from './trace.ts';

/**
 * An injection point: a write or a watch event, described by text that is the same in every run, such as `create pods
 * web-*`. It is not identified by its position among all writes, because a real process may order independent writes
 * differently each time.
 */
export interface InjectionPoint {
  what: string;
  /** The occurrence of this write or event, counted from 1. */
  nth: number;
  /** The index of the first fault-free run that contains this injection point; absent means 0. */
  reference?: number;
}

export type PlannedControllerFault = InjectionPoint &
  (
    | { kind: Exclude<ControllerFaultKind, 'stale-state' | 'missed-state'> }
    /** The controller restarts after step `afterStep` and then sees the state from before the write. */
    | { kind: 'stale-state'; afterStep: number }
    /** `throughNextStep`: the watches are paused until the next step has changed the object again. */
    | { kind: 'missed-state'; throughNextStep: boolean }
  );

/** The fault-free runs from which injection points are taken. */
export interface InjectionPointSource {
  traces: readonly ControllerRunTrace[];
  names: RandomNamePatterns;
}

function objectText(named: ObjectNameFields, names: RandomNamePatterns): string {
  const { namespace = '' } = named;
  return `${namespace === '' || namespace === 'default' ? '' : `${names.inText(namespace)}/`}${names.of(named)}`;
}

export function describeInterceptedWrite(write: InterceptedWrite, names: RandomNamePatterns): string {
  const { verb, resource, subresource, by } = write;
  const what = subresource ? `${resource}/${subresource}` : resource;
  return `${verb} ${what} ${objectText(write, names)}${by === undefined ? '' : ` by ${by}`}`;
}

export const describeWatchEvent = (event: Omit<RecordedWatchEvent, 'step'>, names: RandomNamePatterns): string =>
  `${event.type} ${event.resource} ${objectText(event, names)}`;

/** Plans each of the given kinds of fault at each injection point that occurs in any of the runs. */
export function planControllerFaults(
  { traces, names }: InjectionPointSource,
  kinds: readonly ControllerFaultKind[],
): PlannedControllerFault[] {
  return kinds.flatMap((kind) => {
    const planned = new Map<string, PlannedControllerFault>();
    for (const [reference, trace] of traces.entries())
      for (const fault of faultsIn(trace, kind, names)) {
        const key = `${fault.what} ${fault.nth} ${fault.kind === 'missed-state' && fault.throughNextStep}`;
        planned.getOrInsert(key, reference === 0 ? fault : { ...fault, reference });
      }
    return [...planned.values()];
  });
}

function faultsIn(
  trace: ControllerRunTrace,
  kind: ControllerFaultKind,
  names: RandomNamePatterns,
): PlannedControllerFault[] {
  if (kind === 'missed-state') return missedStates(trace, names);
  const writes = numbered(trace.writes.map((write) => describeInterceptedWrite(write, names)));
  if (kind !== 'stale-state') return writes.map((place) => ({ kind, ...place }));
  return writes.map((place, at) => ({ kind, ...place, afterStep: restartStepOf(trace.writes[at]!, trace) }));
}

/**
 * Finds the step of a fault's injection point in its fault-free run. Returns undefined if the point is missing, as can
 * happen when a failure saved earlier is replayed.
 */
export function locateInjectionPoint(
  fault: PlannedControllerFault,
  { traces, names }: InjectionPointSource,
): { step: number; isLastOfStep: boolean } | undefined {
  const { writes = [], events = [] } = traces[fault.reference ?? 0] ?? {};
  const all =
    fault.kind === 'missed-state'
      ? events.map((event) => ({ step: event.step, what: describeWatchEvent(event, names) }))
      : writes.map((write) => ({ step: write.step, what: describeInterceptedWrite(write, names) }));
  const found = all.filter(({ what }) => what === fault.what)[fault.nth - 1];
  return found && { step: found.step, isLastOfStep: all.findLast(({ step }) => step === found.step) === found };
}

function numbered(texts: readonly string[]): InjectionPoint[] {
  const counts = new Map<string, number>();
  return texts.map((what) => {
    counts.set(what, (counts.get(what) ?? 0) + 1);
    return { what, nth: counts.get(what)! };
  });
}

/**
 * Chooses the step after which the controller restarts with stale state. Stale state makes the controller repeat its
 * write, which does the most harm after another object has reused the name. If no object reuses it, the restart follows
 * the last step.
 */
function restartStepOf(write: RecordedWrite, { steps }: ControllerRunTrace): number {
  const createdBy = (step: number): number =>
    steps[step]!.snapshot.created.filter(
      ({ metadata }) => metadata.name === write.name && (metadata.namespace ?? '') === (write.namespace ?? ''),
    ).length;
  const again = steps.findIndex((_, step) => step > write.step && createdBy(step) > createdBy(write.step));
  return again < 0 ? steps.length - 1 : again;
}

/**
 * Plans faults that hide short-lived states. A state is short-lived if the same step overwrites it, or if the next step
 * begins with the same object. A deletion always counts as short-lived.
 */
function missedStates({ events }: ControllerRunTrace, names: RandomNamePatterns): PlannedControllerFault[] {
  const places = numbered(events.map((event) => describeWatchEvent(event, names)));
  const isSame = (a: RecordedWatchEvent, b: RecordedWatchEvent | undefined): boolean =>
    a.resource === b?.resource && a.namespace === b.namespace && a.name === b.name;
  const byStep = Map.groupBy(events, ({ step }) => step);
  return events.flatMap((event, at) => {
    const ofStep = byStep.get(event.step)!;
    const isBrief = event.type === 'DELETED' || ofStep.findLast((other) => isSame(event, other)) !== event;
    const next = byStep.get(event.step + 1)?.[0];
    // The next step cannot recreate the object while its deletion waits for the controller to remove a finalizer.
    const needsController = event.type !== 'DELETED' && next?.type === 'ADDED';
    const isOverwritten = ofStep[0] === event && isSame(event, next) && !needsController;
    const forms = [...(isBrief ? [false] : []), ...(isOverwritten ? [true] : [])];
    return forms.map((throughNextStep) => ({ kind: 'missed-state' as const, ...places[at]!, throughNextStep }));
  });
}
