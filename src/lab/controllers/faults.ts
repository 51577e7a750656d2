/** One fault at one place, as data, and the places where a fault could matter. */
import type { FaultKind } from './experiment.ts';
import type { Names } from './names.ts';
import type { WriteRequest } from './stage.ts';
import type { Named, SeenEvent, SeenWrite, Trace } from './trace.ts';

/**
 * A write or a watch event, in words that are the same in every run: `create pods web-*`. It is not addressed by its position
 * among all writes, since a real process may order independent writes differently each time.
 */
export interface Place {
  what: string;
  /** 1 for the first time that this happens. */
  nth: number;
  /** The index of the first run without faults that has this place; absent: 0. */
  reference?: number;
}

export type PlannedFault = Place &
  (
    | { kind: Exclude<FaultKind, 'stale-state' | 'missed-state'> }
    /** The restart comes after this step, and shows the state before the write. */
    | { kind: 'stale-state'; afterStep: number }
    /** `throughNextStep`: the watches are paused until the next step has changed the object again. */
    | { kind: 'missed-state'; throughNextStep: boolean }
  );

/** The runs without faults, from which places are taken. */
export interface Places {
  traces: readonly Trace[];
  names: Names;
}

function objectText(named: Named, names: Names): string {
  const { namespace = '' } = named;
  return `${namespace === '' || namespace === 'default' ? '' : `${names.inText(namespace)}/`}${names.of(named)}`;
}

export function writeText(write: WriteRequest, names: Names): string {
  const { verb, resource, subresource, by } = write;
  const what = subresource ? `${resource}/${subresource}` : resource;
  return `${verb} ${what} ${objectText(write, names)}${by === undefined ? '' : ` by ${by}`}`;
}

export const eventText = (event: Omit<SeenEvent, 'step'>, names: Names): string =>
  `${event.type} ${event.resource} ${objectText(event, names)}`;

/** Each of these kinds of fault at each place that any of the runs has. */
export function planFaults({ traces, names }: Places, kinds: readonly FaultKind[]): PlannedFault[] {
  return kinds.flatMap((kind) => {
    const planned = new Map<string, PlannedFault>();
    for (const [reference, trace] of traces.entries())
      for (const fault of faultsIn(trace, kind, names)) {
        const key = `${fault.what} ${fault.nth} ${fault.kind === 'missed-state' && fault.throughNextStep}`;
        planned.getOrInsert(key, reference === 0 ? fault : { ...fault, reference });
      }
    return [...planned.values()];
  });
}

function faultsIn(trace: Trace, kind: FaultKind, names: Names): PlannedFault[] {
  if (kind === 'missed-state') return missedStates(trace, names);
  const writes = numbered(trace.writes.map((write) => writeText(write, names)));
  if (kind !== 'stale-state') return writes.map((place) => ({ kind, ...place }));
  return writes.map((place, at) => ({ kind, ...place, afterStep: restartStepOf(trace.writes[at]!, trace) }));
}

/** Where the place is in its run without faults; undefined if it is not there, as in the replay of an old finding. */
export function locate(
  fault: PlannedFault,
  { traces, names }: Places,
): { step: number; isLastOfStep: boolean } | undefined {
  const { writes = [], events = [] } = traces[fault.reference ?? 0] ?? {};
  const all =
    fault.kind === 'missed-state'
      ? events.map((event) => ({ step: event.step, what: eventText(event, names) }))
      : writes.map((write) => ({ step: write.step, what: writeText(write, names) }));
  const found = all.filter(({ what }) => what === fault.what)[fault.nth - 1];
  return found && { step: found.step, isLastOfStep: all.findLast(({ step }) => step === found.step) === found };
}

function numbered(texts: readonly string[]): Place[] {
  const counts = new Map<string, number>();
  return texts.map((what) => {
    counts.set(what, (counts.get(what) ?? 0) + 1);
    return { what, nth: counts.get(what)! };
  });
}

/**
 * An old state leads the controller to repeat its write. That does the most harm when another object has taken the name
 * meanwhile. Otherwise the restart comes when the story has moved on the furthest.
 */
function restartStepOf(write: SeenWrite, { steps }: Trace): number {
  const createdBy = (step: number): number =>
    steps[step]!.snapshot.created.filter(
      ({ metadata }) => metadata.name === write.name && (metadata.namespace ?? '') === (write.namespace ?? ''),
    ).length;
  const again = steps.findIndex((_, step) => step > write.step && createdBy(step) > createdBy(write.step));
  return again < 0 ? steps.length - 1 : again;
}

/** A state is brief if the same step overwrites it, or if the next step begins with the same object. A deletion is always brief. */
function missedStates({ events }: Trace, names: Names): PlannedFault[] {
  const places = numbered(events.map((event) => eventText(event, names)));
  const isSame = (a: SeenEvent, b: SeenEvent | undefined): boolean =>
    a.resource === b?.resource && a.namespace === b.namespace && a.name === b.name;
  const byStep = Map.groupBy(events, ({ step }) => step);
  return events.flatMap((event, at) => {
    const ofStep = byStep.get(event.step)!;
    const isBrief = event.type === 'DELETED' || ofStep.findLast((other) => isSame(event, other)) !== event;
    const next = byStep.get(event.step + 1)?.[0];
    // The next step could not create the object again while it waits for a finalizer of the controller.
    const needsController = event.type !== 'DELETED' && next?.type === 'ADDED';
    const isOverwritten = ofStep[0] === event && isSame(event, next) && !needsController;
    const forms = [...(isBrief ? [false] : []), ...(isOverwritten ? [true] : [])];
    return forms.map((throughNextStep) => ({ kind: 'missed-state' as const, ...places[at]!, throughNextStep }));
  });
}
