/** Follows the log of a Pod, or the merged logs of all Pods of a workload. Log text is never interpreted as markup. */
import type { JSX } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { discoveredKindOf, apiPathForKind, type DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { sharedLiveTable } from '../cluster/live-table.ts';
import { requestErrorMessage } from '../cluster/request.ts';
import { canSearchLogs } from '../logs/log-query.ts';
import { formatCountWithNoun } from '../parts/amounts.ts';
import { useStickToBottom } from '../parts/at-end.ts';
import { saveBlobAsFile } from '../parts/save.ts';
import { NoticeBox } from '../parts/notice.tsx';
import { useRerenderOnChange, useObservableValue } from '../parts/store.ts';
import { viewHref } from '../route.ts';
import { valueAtPath } from './facts.tsx';
import {
  downloadLogsAsBlob,
  openLogFeed,
  type LogFeedState,
  type LogFeedHandle,
  type LogFeedSource,
  type LogFeedLine,
} from './log-feed.ts';
import { type DetectedLogLevel, parseJsonLogFields } from './log-text.ts';
import { allPodContainers } from './pod-panel.tsx';
import { podSelectorOf } from './pods-of.ts';
import { Dialog } from '../parts/dialog.tsx';

/** The maximum number of containers to follow, since a browser opens only about a hundred streams to a node. */
const SOURCES_MAX = 40;
const DEFAULT_CONTAINER = 'kubectl.kubernetes.io/default-container';
const ALL = '*';

export function LogsTab({ kind, object }: { kind: DiscoveredKind; object: DashboardKubeObject }): JSX.Element {
  if (kind.kind === 'Pod') return <Logs pods={[object.metadata.name]} of={object} template={object} />;
  return <WorkloadLogs object={object} />;
}

function WorkloadLogs({ object }: { object: DashboardKubeObject }): JSX.Element {
  const pods = discoveredKindOf('', 'pods');
  const selector = encodeURIComponent(podSelectorOf(object) ?? '');
  const table = sharedLiveTable(
    pods === undefined ? '' : apiPathForKind(pods, object.metadata.namespace),
    `&labelSelector=${selector}`,
  );
  useRerenderOnChange((redraw) => table.onChange(redraw), [table]);
  // The newest Pods come first, so that they are the ones read if there are too many.
  const names = table.rows.toSorted((a, b) => b.createdMs - a.createdMs).map(({ name }) => name);
  const template = valueAtPath(object, 'spec', 'template') as DashboardKubeObject | undefined;
  if (names.length === 0) return <p class="soft">{table.state === 'loading' ? 'Loading …' : 'No Pods.'}</p>;
  return <Logs pods={names} of={object} template={template} />;
}

const LEVELS: readonly { title: string; has: readonly (DetectedLogLevel | undefined)[] | undefined }[] = [
  { title: 'all levels', has: undefined },
  { title: 'without debug', has: ['error', 'warning', 'info', undefined] },
  { title: 'warnings and errors', has: ['error', 'warning'] },
  { title: 'errors', has: ['error'] },
];

/** Shows the logs of the given Pods. `template` is the Pod or a workload's Pod template; a Service has none. */
function Logs(props: {
  pods: readonly string[];
  of: DashboardKubeObject;
  template: DashboardKubeObject | undefined;
}): JSX.Element {
  const { pods, of, template } = props;
  const { namespace = '', name, annotations } = of.metadata;
  const containers = template === undefined ? [] : allPodContainers(template).map((one) => one.name);
  const usual = template?.metadata?.annotations?.[DEFAULT_CONTAINER] ?? annotations?.[DEFAULT_CONTAINER];
  const [pod, setPod] = useState(ALL);
  const [container, setContainer] = useState(usual ?? containers[0] ?? '');
  const [isPrevious, setPrevious] = useState(false);
  const [text, setText] = useState('');
  const [level, setLevel] = useState(0);
  const [hasTimes, setTimes] = useState(false);
  const [isWrapped, setWrapped] = useState(true);
  const [said, setSaid] = useState('');
  const sources = useMemo(() => {
    const own = pod !== ALL && pods.includes(pod) ? [pod] : pods;
    return own
      .flatMap((one) =>
        (container === ALL ? containers : [container]).map((its) => ({ namespace, pod: one, container: its })),
      )
      .slice(0, SOURCES_MAX);
  }, [pods.join(), pod, container, containers.join(), namespace]);
  const { lines, problems, isEnd } = useFeed(sources, `${pod}/${container}`, isPrevious);
  const shown = useMemo(() => {
    const word = text.toLowerCase();
    const has = LEVELS[level]?.has;
    if (word === '' && has === undefined) return lines;
    return lines.filter((one) => (has?.includes(one.level) ?? true) && one.text.toLowerCase().includes(word));
  }, [lines, text, level]);
  const take = async (): Promise<void> => {
    setSaid('Loading …');
    try {
      saveBlobAsFile(await downloadLogsAsBlob(sources, { isPrevious, hasTimes }), `${name}.log`);
      setSaid('');
    } catch (error) {
      setSaid(requestErrorMessage(error));
    }
  };
  const isCut = pods.length > 1 && pod === ALL && sources.length === SOURCES_MAX;
  return (
    <section class="logs">
      <div class="tools">
        {pods.length > 1 && (
          <Choice title="Pod" chosen={pod} choose={setPod} all={`all ${pods.length} Pods`} names={pods.toSorted()} />
        )}
        {containers.length > 1 && (
          <Choice title="Container" chosen={container} choose={setContainer} all="all containers" names={containers} />
        )}
        <input
          type="search"
          aria-label="Filter the lines"
          placeholder="filter"
          value={text}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
        <select
          aria-label="Levels"
          value={level}
          onChange={({ currentTarget }) => setLevel(Number(currentTarget.value))}
        >
          {LEVELS.map(({ title }, value) => (
            <option key={title} value={value}>
              {title}
            </option>
          ))}
        </select>
        <Check is={hasTimes} change={setTimes} text="times" />
        <Check is={isWrapped} change={setWrapped} text="wrap" />
        <Check is={isPrevious} change={setPrevious} text="previous container" />
        <button type="button" onClick={() => void take()}>
          Download
        </button>
        <Older namespace={namespace} pod={of.kind === 'Pod' ? name : undefined} labels={podSelectorOf(of)} />
        <span class="soft" role="status">
          {formatCountWithNoun(shown.length, 'line')}
          {isEnd && ', ended'}
          {isCut ? `, of the ${SOURCES_MAX} newest` : ''} {said}
        </span>
      </div>
      {problems.slice(0, 3).map((problem) => (
        <NoticeBox key={problem} tone="wait">
          {problem}
        </NoticeBox>
      ))}
      <LogLines lines={shown} isNamed={sources.length > 1} hasTimes={hasTimes} isWrapped={isWrapped} />
    </section>
  );
}

function Check({ is, change, text }: { is: boolean; change: (is: boolean) => void; text: string }): JSX.Element {
  return (
    <label>
      <input type="checkbox" checked={is} onChange={() => change(!is)} /> {text}
    </label>
  );
}

function Choice(props: {
  title: string;
  chosen: string;
  choose: (name: string) => void;
  all: string;
  names: readonly string[];
}): JSX.Element {
  const { title, chosen, choose, all, names } = props;
  return (
    <select aria-label={title} value={chosen} onChange={({ currentTarget }) => choose(currentTarget.value)}>
      <option value={ALL}>{all}</option>
      {names.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
}

/** A link to the log search, which has the lines of deleted Pods if the cluster keeps logs. */
function Older(props: { namespace: string; pod: string | undefined; labels: string | undefined }): JSX.Element | null {
  const { namespace: ns, pod, labels: labelSelector } = props;
  if (!useObservableValue(canSearchLogs)) return null;
  return <a href={viewHref('logs', pod === undefined ? { ns, labelSelector } : { ns, pod })}>Older lines</a>;
}

const NOTHING: LogFeedState = { lines: [], problems: [], isEnd: false };

/**
 * A hook for the merged log feed. When `choice`, the user's selection, changes, everything is read again. Pods that
 * appear later are added to the feed.
 */
function useFeed(sources: readonly LogFeedSource[], choice: string, isPrevious: boolean): LogFeedState {
  const [feed, setFeed] = useState(NOTHING);
  const open = useRef<LogFeedHandle>(undefined);
  useEffect(() => {
    setFeed(NOTHING);
    const opened = openLogFeed({ isPrevious, share: sources.length }, setFeed);
    open.current = opened;
    opened.want(sources);
    return () => opened.close();
  }, [choice, isPrevious]);
  useEffect(() => open.current?.want(sources), [sources]);
  return feed;
}

/** The number of lines rendered as one block, so that new lines do not re-render existing ones. */
const PART_LINES = 200;
const COLOURS = 8;

interface Part {
  lines: readonly LogFeedLine[];
  element: JSX.Element;
}

/** Renders the lines of a log. An expanded line is shown in full, with JSON as fields. */
function LogLines(props: {
  lines: readonly LogFeedLine[];
  /** Whether each line starts with the name of its Pod, in that Pod's color. */
  isNamed: boolean;
  hasTimes: boolean;
  isWrapped: boolean;
}): JSX.Element {
  const { lines, isNamed, hasTimes, isWrapped } = props;
  const ref = useRef<HTMLPreElement>(null);
  const before = useRef<readonly Part[]>([]);
  const [opened, setOpened] = useState<LogFeedLine>();
  const scrolled = useStickToBottom(ref, lines);
  const parts = useMemo(() => partsOf(lines, before.current), [lines]);
  before.current = parts;
  const lineOf = (element: EventTarget | null): LogFeedLine | undefined => {
    const id = (element as HTMLElement | null)?.closest<HTMLElement>('[data-id]')?.dataset['id'];
    return id === undefined ? undefined : lines.find((line) => line.id === Number(id));
  };
  const click = (event: MouseEvent): void => {
    // Nothing happens while the user is selecting text to copy.
    if (getSelection()?.isCollapsed === false) return;
    // The focus moves to the log itself, because it only keeps scrolling while no line has the focus.
    ref.current?.focus({ preventScroll: true });
    setOpened(lineOf(event.target));
  };
  const press = (event: KeyboardEvent): void => {
    if (event.key === 'Enter') {
      // The default action is prevented, because the key would otherwise press the button that gets the focus in the
      // dialog.
      event.preventDefault();
      setOpened(lineOf(event.target));
    }
    if (event.key === 'Escape') ref.current?.focus({ preventScroll: true });
    if ((event.key !== 'ArrowUp' && event.key !== 'ArrowDown') || ref.current === null) return;
    const next = neighbourOf(ref.current, event.target as HTMLElement, event.key === 'ArrowUp');
    if (next === null) return;
    event.preventDefault();
    next.focus();
  };
  const looks = ['log', isNamed && 'named', hasTimes && 'timed', !isWrapped && 'long'].filter(Boolean).join(' ');
  return (
    <>
      <pre
        ref={ref}
        class={looks}
        tabIndex={0}
        role="log"
        aria-live="off"
        aria-label="Log"
        title="Click a line, or use the arrow keys and Enter, to see it in full"
        onScroll={scrolled}
        onClick={click}
        onKeyDown={press}
      >
        {parts.map(({ element }) => element)}
      </pre>
      {opened !== undefined && <WholeLine line={opened} close={() => setOpened(undefined)} />}
    </>
  );
}

/** Returns the line above or below. Starting from the log itself, it returns the last visible line. */
function neighbourOf(log: HTMLElement, from: HTMLElement, isUp: boolean): HTMLElement | null {
  if (from === log) {
    const { left, bottom } = log.getBoundingClientRect();
    const seen = document.elementFromPoint(left + 30, Math.min(bottom, innerHeight) - 30);
    return seen?.closest<HTMLElement>('[data-id]') ?? (log.lastElementChild?.lastElementChild as HTMLElement | null);
  }
  const next = isUp ? from.previousElementSibling : from.nextElementSibling;
  const beside = isUp ? from.parentElement?.previousElementSibling : from.parentElement?.nextElementSibling;
  return (next ?? (isUp ? beside?.lastElementChild : beside?.firstElementChild) ?? null) as HTMLElement | null;
}

/** Splits the lines into blocks, reusing the blocks that have not changed. */
function partsOf(lines: readonly LogFeedLine[], before: readonly Part[]): Part[] {
  const known = new Map(before.map((part) => [part.lines[0], part]));
  const parts: Part[] = [];
  for (let from = 0; from < lines.length;) {
    const old = known.get(lines[from]);
    if (old?.lines.every((line, at) => line === lines[from + at]) && isFull(old, lines, from, known)) {
      parts.push(old);
      from += old.lines.length;
      continue;
    }
    let to = from + 1;
    while (to < lines.length && to - from < PART_LINES && !known.has(lines[to])) to += 1;
    const own = lines.slice(from, to);
    parts.push({ lines: own, element: <div key={own[0]?.id}>{own.map(drawn)}</div> });
    from = to;
  }
  return parts;
}

/** Whether a block is complete. The last block grows until it is full. */
const isFull = (
  part: Part,
  lines: readonly LogFeedLine[],
  from: number,
  known: ReadonlyMap<LogFeedLine | undefined, Part>,
): boolean => {
  const next = from + part.lines.length;
  return part.lines.length >= PART_LINES || next >= lines.length || known.has(lines[next]);
};

const drawn = ({ id, time, source, number, text, level }: LogFeedLine): JSX.Element => (
  <span key={id} data-id={id} tabIndex={-1} class={`line of-${number % COLOURS} ${level ?? ''}`}>
    <time>{time.slice(0, 23).replace('T', ' ')} </time>
    <b title={nameOf(source)}>{source.pod} </b>
    {text}
    {'\n'}
  </span>
);

const nameOf = ({ pod, container }: LogFeedSource): string => (container === '' ? pod : `${pod}/${container}`);

function WholeLine({ line, close }: { line: LogFeedLine; close: () => void }): JSX.Element {
  const { time, text, source } = line;
  const found = parseJsonLogFields(text);
  return (
    <Dialog title={nameOf(source)} close={close} size="large">
      <p class="soft">
        {time.replace('T', ' ').replace('Z', ' UTC')} {found?.before}
      </p>
      {found === undefined ? (
        <div class="entry">
          <pre tabIndex={0}>{text}</pre>
        </div>
      ) : (
        <dl class="facts line-fields">
          {found.fields.map(([name, value]) => (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ))}
        </dl>
      )}
      <footer class="buttons">
        {isSecureContext && (
          <button type="button" onClick={() => void navigator.clipboard.writeText(text)}>
            Copy
          </button>
        )}
        <button type="button" class="main" onClick={close}>
          Close
        </button>
      </footer>
    </Dialog>
  );
}
