/**
 * The cluster as it was at a past time, and what has changed since. Each kind of history reaches back a different
 * length of time, which the page shows.
 * Read next: differs.tsx (what has changed), exact.tsx (objects), measured.tsx (from metrics).
 */
import type { JSX } from 'preact';
import type { ReadableRevisionsResponse } from '#src/dashboard/answers.ts';
import { formatCountWithNoun } from '../parts/amounts.ts';
import { NamespaceSwitcher } from '../parts/namespace-select.tsx';
import { usePolledApiPath } from '../parts/polled.ts';
import { useObservableValue } from '../parts/store.ts';
import { pageClock } from '../parts/time.tsx';
import { currentPageRoute, viewHref } from '../route.ts';
import { ClusterChangesPanel } from './differs.tsx';
import { PastObjectsPanel } from './exact.tsx';
import { PastMetricsPanel } from './measured.tsx';
import {
  updateHistoryViewUrl,
  formatClockTime,
  formatHourMinute,
  selectedTimeMs,
  storeRevisionAtTime,
  selectedTimeSpan,
  HISTORY_TIME_SPANS,
  comparisonTimeMs,
  useDebouncedValue,
  type HistoryViewQuery,
  type HistoryTimeSpan,
} from './moment.ts';
import { useClusterTimeline, TIMELINE_POINT_COUNT, type ClusterTimeline, type TimelinePoint } from './timeline.ts';
import { useEffect, useState } from 'preact/hooks';
import { ApiRejectionError, fetchClusterJson, requestErrorMessage } from '../cluster/request.ts';
import { ObjectLink } from '../parts/dialog.tsx';
import { StatusBadge } from '../parts/state.tsx';
import { shortenStatusMessage } from '../parts/words.ts';

const EVERY_MS = 5_000;
/** How long the slider must rest before the cluster is queried. */
const REST_MS = 300;

export function ClusterHistoryView(): JSX.Element {
  const { query } = useObservableValue(currentPageRoute);
  const nowMs = useObservableValue(pageClock);
  const span = selectedTimeSpan(query);
  const atMs = selectedTimeMs(query);
  const settledMs = useDebouncedValue(atMs, REST_MS);
  const { value: known } = usePolledApiPath<ReadableRevisionsResponse>('/ui/api/moments', EVERY_MS);
  const { ns = '' } = query;
  const course = useClusterTimeline(span, ns);
  // Revision times come from the node's clock, so its offset from the browser's clock is needed.
  const aheadMs = known === undefined ? 0 : known.nowMs - Date.now();
  const revision =
    known === undefined || settledMs === undefined || Math.abs(aheadMs) > span.ms
      ? undefined
      : storeRevisionAtTime(known, settledMs);
  const oldestMs = known?.moments[0]?.atMs;
  return (
    <div class="time">
      <header class="title">
        <h1>{atMs === undefined ? 'Now' : formatClockTime(atMs)}</h1>
        <p class="soft">
          {atMs === undefined ? 'Select a time to see what has changed since.' : 'the cluster as it was'}
        </p>
        <NamespaceSwitcher chosen={ns} hrefOf={(namespace) => viewHref('time', { ...query, ns: namespace })} />
      </header>
      <Slider query={query} span={span} nowMs={nowMs} atMs={atMs} course={course} />
      {settledMs !== undefined && (
        <>
          <ClusterChangesPanel atMs={settledMs} untilMs={comparisonTimeMs(query, settledMs)} namespace={ns} />
          <Happened atMs={settledMs} namespace={ns} />
          <PastObjectsPanel
            key={revision ?? settledMs}
            {...{ query, atMs: settledMs, revision }}
            instead={<PastMetricsPanel atMs={settledMs} namespace={ns} />}
          />
        </>
      )}
      <Reaches oldestMs={oldestMs} courseMs={course.oldestMs} state={course.state} />
    </div>
  );
}

function Reaches(props: {
  oldestMs: number | undefined;
  courseMs: number | undefined;
  state: 'asking' | 'known' | 'refused';
}): JSX.Element {
  const { oldestMs, courseMs, state } = props;
  return (
    <section class="card">
      <h2>Retention</h2>
      <dl class="facts">
        <div>
          <dt>Every object</dt>
          <dd>
            24 hours
            <span class="soft">, accurate to a few seconds. For Secrets, only the names of changed keys are kept</span>
          </dd>
        </div>
        <div>
          <dt>Every object, to the second</dt>
          <dd>
            {oldestMs === undefined ? 'this node has just started' : `since ${formatClockTime(oldestMs)}`}
            <span class="soft">: the store keeps 5 minutes of changes, or 32 MB if that is less</span>
          </dd>
        </div>
        <div>
          <dt>Events</dt>
          <dd>
            an hour<span class="soft">, each at its latest occurrence</span>
          </dd>
        </div>
        <div>
          <dt>Pods, nodes and alerts</dt>
          <dd>
            {state === 'refused'
              ? 'no metrics are available to you'
              : courseMs === undefined
                ? '24 hours'
                : `24 hours; in this range since ${formatClockTime(courseMs)}`}
            <span class="soft">: measured every 30 seconds</span>
          </dd>
        </div>
      </dl>
    </section>
  );
}

const AROUND_MS = 60_000;
/** The cluster removes Events after this time. */
const KEPT_MS = 3_600_000;
const EVENTS_MAX = 5_000;
/** The number of Events shown at first, those nearest in time. A busy cluster has hundreds. */
const NEAREST = 10;
const SHOWN_MAX = 500;

interface Event {
  metadata: { name: string; namespace: string; creationTimestamp?: string };
  involvedObject?: { kind?: string; apiVersion?: string; namespace?: string; name?: string };
  type?: string;
  reason?: string;
  message?: string;
  lastTimestamp?: string | null;
  eventTime?: string | null;
  series?: { lastObservedTime?: string };
}

const timeOf = ({ series, lastTimestamp, eventTime, metadata }: Event): number =>
  Date.parse(series?.lastObservedTime ?? lastTimestamp ?? eventTime ?? metadata.creationTimestamp ?? '');

const noneText = (atMs: number): string =>
  Date.now() - atMs > KEPT_MS ? 'Events are kept for an hour, so these have expired.' : 'No Events.';

/** Shows the Events around a point in time. */
function Happened({ atMs, namespace }: { atMs: number; namespace: string }): JSX.Element {
  const [read, setRead] = useState<{ events: readonly Event[]; problem: string } | undefined>();
  const [isWhole, setWhole] = useState(false);
  useEffect(() => {
    const work = new AbortController();
    const place = namespace === '' ? '' : `namespaces/${encodeURIComponent(namespace)}/`;
    fetchClusterJson<{ items: Event[] }>(`/api/v1/${place}events?limit=${EVENTS_MAX}`, { signal: work.signal }).then(
      ({ items }) => setRead({ events: items, problem: '' }),
      (error: unknown) => {
        if (work.signal.aborted) return;
        const isRefused = error instanceof ApiRejectionError && error.status === 403;
        setRead({
          events: [],
          problem: isRefused
            ? `You may not list the Events ${namespace === '' ? 'of all namespaces' : `in ${namespace}`}.`
            : requestErrorMessage(error),
        });
      },
    );
    return () => work.abort();
  }, [atMs, namespace]);
  const near = (read?.events ?? [])
    .map((event) => ({ event, ms: timeOf(event) }))
    .filter(({ ms }) => Math.abs(ms - atMs) <= AROUND_MS)
    .toSorted((a, b) => Math.abs(a.ms - atMs) - Math.abs(b.ms - atMs));
  const shown = near.slice(0, isWhole ? SHOWN_MAX : NEAREST).toSorted((a, b) => a.ms - b.ms);
  const iso = (ms: number): string => new Date(ms).toISOString();
  return (
    <section class="card">
      <h2>
        Events <span class="soft">within a minute of that time</span>
      </h2>
      {read === undefined && <p class="soft">Loading …</p>}
      {read !== undefined && near.length === 0 && <p class="soft">{read.problem || noneText(atMs)}</p>}
      <ol class="changes at-clock">
        {shown.map(({ event: { metadata, involvedObject = {}, type, reason, message }, ms }) => (
          <li key={`${metadata.namespace}/${metadata.name}`}>
            <span class="soft">{formatClockTime(ms)}</span>
            <span>
              {type === 'Warning' && <StatusBadge state={reason ?? type} tone="bad" />}{' '}
              <ObjectLink
                kind={involvedObject.kind ?? ''}
                apiVersion={involvedObject.apiVersion}
                namespace={involvedObject.namespace}
                name={involvedObject.name ?? ''}
                withKind
              />{' '}
              <span class="soft">{shortenStatusMessage(message ?? '')}</span>
            </span>
          </li>
        ))}
      </ol>
      {near.length > shown.length && !isWhole && (
        <p>
          <button type="button" class="link" onClick={() => setWhole(true)}>
            {near.length - shown.length} more
          </button>
        </p>
      )}
      <a href={viewHref('logs', { ns: namespace, since: iso(atMs - AROUND_MS), until: iso(atMs + AROUND_MS) })}>
        Container logs from that time
      </a>
    </section>
  );
}

const MINUTE_MS = 60_000;
const HOUR_MS = 60 * MINUTE_MS;
const HEIGHT = 48;
const WIDTH = 1_000;
/** The time between two data points above which the chart shows a gap. Metrics are scraped every 30 seconds. */
const GAP_MS_MIN = 45_000;

/** The time slider, with a chart of the cluster's history above it that shows where something happened. */
function Slider(props: {
  query: HistoryViewQuery;
  span: HistoryTimeSpan;
  nowMs: number;
  atMs: number | undefined;
  course: ClusterTimeline;
}): JSX.Element {
  const { query, span, nowMs, atMs, course } = props;
  const { ms, stepMs } = span;
  const steps = Math.round(ms / stepMs);
  // The slider's last position is reserved for the present, so that the user can return to it from any time.
  const back = atMs === undefined ? 0 : Math.min(steps, Math.max(1, Math.round((nowMs - atMs) / stepMs)));
  const move = (value: number): void =>
    updateHistoryViewUrl(query, { atMs: value >= steps ? undefined : nowMs - (steps - value) * stepMs });
  const near = course.points.findLast((point) => atMs === undefined || point.atMs <= atMs);
  return (
    <section class="card slider">
      <div class="tools">
        <span>Range</span>
        <div class="row" role="group" aria-label="Span">
          {HISTORY_TIME_SPANS.map(({ id, title }) => (
            <button
              key={id}
              type="button"
              aria-pressed={id === span.id}
              onClick={() => updateHistoryViewUrl(query, { span: id })}
            >
              {title}
            </button>
          ))}
        </div>
        <label>
          or at{' '}
          <input
            type="datetime-local"
            step="1"
            value={localText(atMs ?? nowMs)}
            onChange={({ currentTarget }) => {
              const typed = Date.parse(currentTarget.value);
              if (Number.isFinite(typed)) updateHistoryViewUrl(query, { atMs: typed, span: spanFor(nowMs - typed) });
            }}
          />
        </label>
        <button
          type="button"
          disabled={atMs === undefined}
          onClick={() => updateHistoryViewUrl(query, { atMs: undefined })}
        >
          Now
        </button>
      </div>
      <div class="tools">
        <span>Changes since</span>
        {momentsToAsk(nowMs).map(({ title, ms: at }) => (
          <button
            key={title}
            type="button"
            onClick={() => updateHistoryViewUrl(query, { atMs: at, span: spanFor(nowMs - at), until: '' })}
          >
            {title}
          </button>
        ))}
        {atMs !== undefined && (
          <label>
            compared with{' '}
            <input
              type="datetime-local"
              step="1"
              value={localText(comparisonTimeMs(query, atMs) ?? nowMs)}
              onChange={({ currentTarget }) => {
                const typed = Date.parse(currentTarget.value);
                if (Number.isFinite(typed)) updateHistoryViewUrl(query, { until: new Date(typed).toISOString() });
              }}
            />
          </label>
        )}
      </div>
      {course.points.length > 0 && <CourseChart points={course.points} fromMs={nowMs - ms} toMs={nowMs} />}
      <input
        type="range"
        min={0}
        max={steps}
        value={steps - back}
        aria-label="Moment"
        aria-valuetext={atMs === undefined ? 'now' : formatClockTime(atMs)}
        onInput={({ currentTarget }) => move(Number(currentTarget.value))}
      />
      <div class="ends soft">
        <span>{formatClockTime(nowMs - ms)}</span>
        <span>{near !== undefined && pointText(near)}</span>
        <span>now</span>
      </div>
    </section>
  );
}

/** Returns the shortcuts to past times. They include full hours, which users tend to remember. */
function momentsToAsk(nowMs: number): { title: string; ms: number }[] {
  const hour = new Date(nowMs).setMinutes(0, 0, 0);
  return [
    { title: 'a minute ago', ms: nowMs - MINUTE_MS },
    { title: '10 minutes ago', ms: nowMs - 10 * MINUTE_MS },
    ...[0, 1, 2].map((back) => hour - back * HOUR_MS).map((ms) => ({ title: `at ${formatHourMinute(ms)}`, ms })),
    { title: 'this time yesterday', ms: nowMs - 24 * HOUR_MS + MINUTE_MS },
  ];
}

const pointText = ({ running, others, alerts }: TimelinePoint): string =>
  [
    `${formatCountWithNoun(running, 'Pod')} running`,
    others > 0 && `${others} not running`,
    alerts > 0 && `${formatCountWithNoun(alerts, 'alert')} firing`,
  ]
    .filter(Boolean)
    .join(', ');

/** Returns the shortest time span that includes the given time. */
const spanFor = (backMs: number): string =>
  (HISTORY_TIME_SPANS.find(({ ms }) => backMs <= ms) ?? HISTORY_TIME_SPANS.at(-1) ?? HISTORY_TIME_SPANS[0]).id;

/** Formats a time for a datetime-local input: 2026-01-31T15:00:00. */
function localText(ms: number): string {
  const offsetMs = new Date(ms).getTimezoneOffset() * 60_000;
  return new Date(ms - offsetMs).toISOString().slice(0, 19);
}

/** Splits the points into runs without gaps. Nothing was measured while the cluster was not running. */
function stretchesOf(points: readonly TimelinePoint[], gapMs: number): TimelinePoint[][] {
  const stretches: TimelinePoint[][] = [];
  for (const point of points) {
    const current = stretches.at(-1);
    if (current === undefined || point.atMs - (current.at(-1)?.atMs ?? 0) > gapMs) stretches.push([point]);
    else current.push(point);
  }
  return stretches;
}

function CourseChart({
  points,
  fromMs,
  toMs,
}: {
  points: readonly TimelinePoint[];
  fromMs: number;
  toMs: number;
}): JSX.Element {
  const most = Math.max(1, ...points.map(({ running, others }) => running + others));
  const x = ({ atMs }: TimelinePoint): number => ((atMs - fromMs) / (toMs - fromMs)) * WIDTH;
  const y = (count: number): number => HEIGHT - (count / most) * (HEIGHT - 4);
  const all = ({ running, others }: TimelinePoint): number => running + others;
  const area = (
    stretch: readonly TimelinePoint[],
    top: (point: TimelinePoint) => number,
    bottom: (point: TimelinePoint) => number,
  ): string =>
    [
      ...stretch.map((point) => `${x(point).toFixed(1)},${y(top(point)).toFixed(1)}`),
      ...stretch.toReversed().map((point) => `${x(point).toFixed(1)},${y(bottom(point)).toFixed(1)}`),
    ].join(' ');
  const stretches = stretchesOf(points, Math.max(GAP_MS_MIN, (2.5 * (toMs - fromMs)) / TIMELINE_POINT_COUNT));
  return (
    <svg class="course" viewBox={`0 0 ${WIDTH} ${HEIGHT}`} preserveAspectRatio="none" aria-hidden="true">
      {stretches.map((stretch) => (
        <g key={stretch[0]?.atMs}>
          <polygon class="running" points={area(stretch, runningOf, () => 0)} />
          <polygon class="others" points={area(stretch, all, runningOf)} />
        </g>
      ))}
      {points
        .filter(({ alerts }) => alerts > 0)
        .map((point) => (
          <rect key={point.atMs} class="alert" x={x(point)} y={0} width={WIDTH / TIMELINE_POINT_COUNT} height={3} />
        ))}
    </svg>
  );
}

const runningOf = ({ running }: TimelinePoint): number => running;
