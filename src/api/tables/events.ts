/** The table of Events, in both API groups. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import { ageOf } from '../human-duration.ts';
import type { Event, EventsV1Event } from '../objects/event.ts';
import { column, wide, nameOf, printer } from './printer.ts';
import type { Cell, Column } from '../kind.ts';

const COLUMNS: readonly Column[] = [
  column('Last Seen', 'Time since it happened last.'),
  column('Type', 'Normal or Warning.'),
  column('Reason', 'Short word for what happened, for programs.'),
  column('Object', 'What it happened to.'),
  wide('Subobject', 'Which part of the object.'),
  wide('Source', 'Who reports it.'),
  column('Message', 'What happened, for people.'),
  wide('First Seen', 'Time since it happened first.'),
  wide('Count', 'How often it happened.'),
  { ...wide('Name', 'Unique within the namespace; cannot be changed.'), format: 'name' },
];

export const event = printer<Event>(COLUMNS, eventCells);
export const eventsV1 = printer<EventsV1Event>(COLUMNS, eventsV1Cells);

function eventCells(event: Event, nowMs: number): Cell[] {
  const about = event.involvedObject;
  const first = event.firstTimestamp ?? event.eventTime;
  const last = event.series?.lastObservedTime ?? event.lastTimestamp ?? first;
  const target = about?.name ? `${(about.kind ?? '').toLowerCase()}/${about.name}` : (about?.kind ?? '').toLowerCase();
  const component = event.source?.component || event.reportingComponent || '';
  const host = event.source?.host || event.reportingInstance || '';
  return [
    ageOf(last, nowMs),
    event.type ?? '',
    event.reason ?? '',
    target,
    about?.fieldPath ?? '',
    host === '' ? component : `${component}, ${host}`,
    (event.message ?? '').trim(),
    ageOf(first, nowMs),
    event.series?.count ?? event.count ?? 1,
    nameOf(event),
  ];
}

function eventsV1Cells(event: EventsV1Event, nowMs: number): Cell[] {
  const core: Event = {
    metadata: event.metadata,
    involvedObject: event.regarding ?? {},
    type: event.type,
    reason: event.reason,
    message: event.note,
    source: event.deprecatedSource,
    firstTimestamp: event.deprecatedFirstTimestamp,
    lastTimestamp: event.deprecatedLastTimestamp,
    count: event.deprecatedCount,
    eventTime: event.eventTime,
    series: event.series,
    reportingComponent: event.reportingController,
    reportingInstance: event.reportingInstance,
  };
  return eventCells(core, nowMs);
}
