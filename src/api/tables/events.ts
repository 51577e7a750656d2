/** The table of Events, in both API groups. Source: Kubernetes 1.36 pkg/printers/internalversion/printers.go. */
import { formatObjectAge } from '../human-duration.ts';
import type { Event, EventsV1Event } from '../objects/event.ts';
import { defineColumn, defineWideColumn, nameCell, defineTablePrinter } from './printer.ts';
import type { TableCell, TableColumn } from '../kind.ts';

const COLUMNS: readonly TableColumn[] = [
  defineColumn('Last Seen', 'Time since it happened last.'),
  defineColumn('Type', 'Normal or Warning.'),
  defineColumn('Reason', 'Short word for what happened, for programs.'),
  defineColumn('Object', 'What it happened to.'),
  defineWideColumn('Subobject', 'Which part of the object.'),
  defineWideColumn('Source', 'Who reports it.'),
  defineColumn('Message', 'What happened, for people.'),
  defineWideColumn('First Seen', 'Time since it happened first.'),
  defineWideColumn('Count', 'How often it happened.'),
  { ...defineWideColumn('Name', 'Unique within the namespace; cannot be changed.'), format: 'name' },
];

export const coreEventPrinter = defineTablePrinter<Event>(COLUMNS, eventCells);
export const eventsV1Printer = defineTablePrinter<EventsV1Event>(COLUMNS, eventsV1Cells);

function eventCells(event: Event, nowMs: number): TableCell[] {
  const about = event.involvedObject;
  const first = event.firstTimestamp ?? event.eventTime;
  const last = event.series?.lastObservedTime ?? event.lastTimestamp ?? first;
  const target = about?.name ? `${(about.kind ?? '').toLowerCase()}/${about.name}` : (about?.kind ?? '').toLowerCase();
  const component = event.source?.component || event.reportingComponent || '';
  const host = event.source?.host || event.reportingInstance || '';
  return [
    formatObjectAge(last, nowMs),
    event.type ?? '',
    event.reason ?? '',
    target,
    about?.fieldPath ?? '',
    host === '' ? component : `${component}, ${host}`,
    (event.message ?? '').trim(),
    formatObjectAge(first, nowMs),
    event.series?.count ?? event.count ?? 1,
    nameCell(event),
  ];
}

function eventsV1Cells(event: EventsV1Event, nowMs: number): TableCell[] {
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
