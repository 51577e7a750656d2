/** The view of one object: its state and the reason for it, its logs, state machine and text, and the actions for it. */
import { Fragment, type JSX } from 'preact';
import { useEffect, useReducer, useState } from 'preact/hooks';
import { discoveredKindOf, discoveredKinds, type DiscoveredKind } from '../cluster/kinds.ts';
import { type DashboardKubeObject, WatchedObject } from '../cluster/live-object.ts';
import { canSearchLogs, podLogsHref } from '../logs/log-query.ts';
import { useKeyboardShortcuts } from '../parts/keys.ts';
import { LazyComponent } from '../parts/lazy.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { useObservableValue } from '../parts/store.ts';
import { Tabs } from '../parts/dialog.tsx';
import { LiveAge, pageClock } from '../parts/time.tsx';
import { listHref, navigateTo, objectHref, viewHref } from '../route.ts';
import { ForbiddenNotice } from '../views/forbidden.tsx';
import { pluralizeKind } from '../parts/words.ts';
import { LifecycleTab, hasLifecycleChart } from './lifecycle.tsx';
import { CurrentStateTab } from './current-state.tsx';
import { podSelectorOf } from './pods-of.ts';
import { UndoNotice } from './undo-notice.tsx';
import { isActionAllowed, permissionsStore, type UserAction } from '../cluster/permissions.ts';
import { valueAtPath } from './facts.tsx';
import { quickPatchActionsFor, type QuickPatchAction } from './patches.ts';

export interface NamespacedObjectName {
  namespace: string;
  name: string;
}

interface Tab {
  id: string;
  title: string;
  show: (object: DashboardKubeObject) => JSX.Element;
}

function tabsOf(kind: DiscoveredKind, object: DashboardKubeObject): Tab[] {
  const isPod = kind.kind === 'Pod' && kind.group === '';
  const common = { kind };
  return [
    { id: '', title: 'Summary', show: (now) => <CurrentStateTab {...common} object={now} /> },
    ...(isPod || podSelectorOf(object) !== undefined
      ? [
          {
            id: 'logs',
            title: 'Logs',
            show: (now: DashboardKubeObject) => (
              <LazyComponent
                load={async () => (await import('./logs.tsx')).LogsTab}
                props={{ ...common, object: now }}
              />
            ),
          },
        ]
      : []),
    ...(isPod
      ? [
          {
            id: 'terminal',
            title: 'Terminal',
            show: (now: DashboardKubeObject) => (
              <LazyComponent load={async () => (await import('./terminal.tsx')).TerminalTab} props={{ object: now }} />
            ),
          },
          {
            id: 'files',
            title: 'Files',
            show: (now: DashboardKubeObject) => (
              <LazyComponent load={async () => (await import('./files.tsx')).FilesTab} props={{ object: now }} />
            ),
          },
        ]
      : []),
    ...(kind.kind === 'Node' && kind.group === ''
      ? [
          {
            id: 'shell',
            title: 'Shell',
            show: (now: DashboardKubeObject) => (
              <LazyComponent load={async () => (await import('./node-shell.tsx')).NodeShellTab} props={{ node: now }} />
            ),
          },
        ]
      : []),
    ...(hasLifecycleChart(kind)
      ? [
          {
            id: 'life',
            title: 'Lifecycle',
            show: (now: DashboardKubeObject) => <LifecycleTab {...common} object={now} />,
          },
        ]
      : []),
    {
      id: 'yaml',
      title: 'YAML',
      show: (now) => (
        <LazyComponent load={async () => (await import('../edit/edit.tsx')).EditTab} props={{ kind, live: now }} />
      ),
    },
  ];
}

export function ObjectView({
  kind,
  place,
  tab,
}: {
  kind: DiscoveredKind;
  place: NamespacedObjectName;
  tab: string;
}): JSX.Element {
  const live = useLive(kind, place);
  const { object, state, problem, failureStatus = 0 } = live ?? {};
  const tabs = object === undefined ? [] : tabsOf(kind, object);
  const hasHistory = useObservableValue(canSearchLogs) && kind.kind === 'Pod' && kind.group === '';
  // A deleted Pod has no log, so the link leads to the node's log history instead.
  const hrefOf = (id = ''): string =>
    id === 'logs' && state === 'deleted' && hasHistory ? podLogsHref(place) : objectHref(kind, place, id);
  const open = (id = ''): void => navigateTo(hrefOf(id));
  useKeyboardShortcuts(
    {
      ...Object.fromEntries(tabs.map(({ id }, at) => [String(at + 1), () => open(id)])),
      e: () => open('yaml'),
    },
    [tabs.length, state, hasHistory],
  );
  if (state === 'refused') {
    const verb = 'get';
    return failureStatus === 404 ? (
      <NotFound
        kind={kind}
        place={place}
        logs={hasHistory ? podLogsHref(place) : undefined}
        isForLogs={tab === 'logs'}
      />
    ) : (
      <ForbiddenNotice
        verb={verb}
        kind={kind}
        namespace={place.namespace || undefined}
        status={failureStatus}
        why={problem ?? ''}
      />
    );
  }
  if (object === undefined)
    return state === 'lost' ? <NoticeBox>{problem}</NoticeBox> : <p class="opening">Loading {place.name} …</p>;
  const current = tabs.find(({ id }) => id === tab) ?? tabs[0];
  return (
    <div class="object">
      <header class="title">
        <div class="crumbs">
          <a href={listHref(kind, { ns: place.namespace || undefined })}>{pluralizeKind(kind.kind)}</a>
          {place.namespace !== '' && <span class="soft"> in {place.namespace}</span>}
          <span class="soft">
            , <LiveAge since={object.metadata.creationTimestamp} /> old{' · '}
          </span>
          <a
            href={viewHref('access', {
              group: kind.group,
              resource: kind.resource,
              ns: place.namespace,
              name: place.name,
            })}
          >
            Who can read it?
          </a>
          {kind.kind === 'ServiceAccount' && (
            <>
              {' · '}
              <a href={viewHref('access/of', { kind: kind.kind, name: `${place.namespace}/${place.name}` })}>
                What can it do?
              </a>
            </>
          )}
        </div>
        <h1>{place.name}</h1>
        <Actions kind={kind} object={object} />
      </header>
      {state === 'deleted' && <NoticeBox tone="wait">This object was deleted. This is its last known state.</NoticeBox>}
      {state !== 'deleted' && object.metadata.deletionTimestamp !== undefined && (
        <NoticeBox tone="wait">
          This object is terminating (<LiveAge since={object.metadata.deletionTimestamp} />
          ).
        </NoticeBox>
      )}
      {state !== 'deleted' && <UndoNotice kind={kind} uid={object.metadata.uid ?? ''} />}
      <Tabs
        label="Views of this object"
        tabs={tabs.map(({ id, title }) => ({ id, title, href: hrefOf(id) }))}
        current={current?.id ?? ''}
      />
      <Fragment key={current?.id}>{current?.show(object)}</Fragment>
    </div>
  );
}

function useLive(kind: DiscoveredKind, { namespace, name }: NamespacedObjectName): WatchedObject | undefined {
  const [, redraw] = useReducer<number, void>((count) => count + 1, 0);
  const [live, setLive] = useState<WatchedObject>();
  useEffect(() => {
    const opened = new WatchedObject(kind, { namespace, name }, () => redraw());
    setLive(opened);
    return () => opened.close();
  }, [kind.group, kind.resource, namespace, name]);
  return live;
}

function NotFound(props: {
  kind: DiscoveredKind;
  place: NamespacedObjectName;
  logs: string | undefined;
  isForLogs: boolean;
}): JSX.Element {
  const { kind, place, logs, isForLogs } = props;
  useObservableValue(discoveredKinds);
  useEffect(() => {
    if (isForLogs && logs !== undefined) navigateTo(logs, { isSame: true });
  }, [isForLogs, logs]);
  return (
    <NoticeBox tone="wait">
      There is no {kind.kind} {place.name}
      {place.namespace === '' ? '' : ` in ${place.namespace}`}.{' '}
      <a href={listHref(kind, { ns: place.namespace || undefined })}>Back to the list</a>
      {logs !== undefined && ' · '}
      {logs !== undefined && <a href={logs}>Search its logs</a>}
    </NoticeBox>
  );
}

type Open =
  | { what: 'scale' | 'delete' | 'drain' | 'undo' | 'run' }
  | { what: 'patch'; patch: QuickPatchAction }
  | undefined;

interface Button {
  title: string;
  open: NonNullable<Open>;
  needs: Pick<UserAction, 'verb' | 'subresource'> & Partial<Pick<UserAction, 'kind' | 'name'>>;
}

/** The actions for an object. Those that the user may not take are shown, but disabled. */
function Actions({ kind, object }: { kind: DiscoveredKind; object: DashboardKubeObject }): JSX.Element {
  useObservableValue(permissionsStore);
  // Permissions are refreshed periodically, even if the object does not change.
  useObservableValue(pageClock);
  const [open, setOpen] = useState<Open>();
  const { namespace = '', name } = object.metadata;
  const close = (): void => setOpen(undefined);
  const buttons = buttonsOf(kind, object);
  const jobs = discoveredKindOf('batch', 'jobs');
  return (
    <div class="actions">
      {buttons.map(({ title, open: its, needs }) => {
        const isAllowed = isActionAllowed({ kind, namespace, name, ...needs });
        return (
          <button
            key={title}
            type="button"
            class={its.what === 'delete' ? 'danger' : ''}
            disabled={!isAllowed}
            title={
              isAllowed
                ? undefined
                : `You may not ${needs.verb} ${[(needs.kind ?? kind).resource, needs.subresource].filter(Boolean).join('/')} here.`
            }
            onClick={() => setOpen(its)}
          >
            {title}
          </button>
        );
      })}
      {open?.what === 'scale' && (
        <LazyComponent load={async () => (await import('./scale.tsx')).ScaleDialog} props={{ kind, object, close }} />
      )}
      {open?.what === 'delete' && (
        <LazyComponent
          load={async () => (await import('./delete.tsx')).DeleteDialog}
          props={{
            kind,
            objects: [object.metadata],
            close(outcomes) {
              close();
              if (outcomes !== undefined) navigateTo(listHref(kind, { ns: namespace }));
            },
          }}
        />
      )}
      {open?.what === 'drain' && (
        <LazyComponent load={async () => (await import('./drain.tsx')).DrainDialog} props={{ node: object, close }} />
      )}
      {open?.what === 'run' && jobs !== undefined && (
        <LazyComponent
          load={async () => (await import('./run-now.tsx')).RunCronJobNowDialog}
          props={{ jobs, cronJob: object, close }}
        />
      )}
      {open?.what === 'undo' && (
        <LazyComponent
          load={async () => (await import('./undo.tsx')).RolloutUndoDialog}
          props={{ kind, object, close }}
        />
      )}
      {open?.what === 'patch' && (
        <LazyComponent
          key={open.patch.title}
          load={async () => (await import('./patch-dialog.tsx')).PatchDialog}
          props={{ kind, object, patch: open.patch, close }}
        />
      )}
    </div>
  );
}

function buttonsOf(kind: DiscoveredKind, object: DashboardKubeObject): Button[] {
  const buttons: Button[] = [];
  if (kind.subresources.includes('scale') && valueAtPath(object, 'spec', 'replicas') !== undefined)
    buttons.push({ title: 'Scale', open: { what: 'scale' }, needs: { verb: 'patch', subresource: 'scale' } });
  const jobs = discoveredKindOf('batch', 'jobs');
  if (kind.group === 'batch' && kind.kind === 'CronJob' && jobs !== undefined)
    buttons.push({ title: 'Run now', open: { what: 'run' }, needs: { verb: 'create', kind: jobs, name: '' } });
  for (const patch of quickPatchActionsFor(kind, object))
    buttons.push({ title: patch.title, open: { what: 'patch', patch }, needs: { verb: 'patch' } });
  if (kind.group === 'apps' && kind.kind === 'Deployment')
    buttons.push({ title: 'Roll back', open: { what: 'undo' }, needs: { verb: 'patch' } });
  if (kind.group === '' && kind.kind === 'Node')
    buttons.push({ title: 'Drain', open: { what: 'drain' }, needs: { verb: 'patch' } });
  if (kind.verbs.includes('delete'))
    buttons.push({ title: 'Delete', open: { what: 'delete' }, needs: { verb: 'delete' } });
  return buttons;
}
