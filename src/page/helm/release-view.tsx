/** One Helm release: its objects, values and history. */
import { writeYamlDocument } from '#src/base/kubernetes-yaml.ts';
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ChartRepository } from '#src/dashboard/answers.ts';
import { fetchClusterJson, fetchFromCluster, requestErrorMessage } from '../cluster/request.ts';
import { ApplyChangesDialog } from '../edit/change-dialog.tsx';
import { DiffView } from '../edit/difference.tsx';
import { changedLines } from '../edit/lines.ts';
import { UndoNotice } from '../object/undo-notice.tsx';
import { CopyableCommand } from '../parts/command.tsx';
import { Dialog } from '../parts/dialog.tsx';
import { FileButton } from '../parts/file-button.tsx';
import { LazyComponent } from '../parts/lazy.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import { ObjectLink } from '../parts/dialog.tsx';
import { DataTable, type DataTableColumn } from '../parts/table.tsx';
import { StatusBadge } from '../parts/state.tsx';
import { Tabs } from '../parts/dialog.tsx';
import { LiveAge } from '../parts/time.tsx';
import { viewHref } from '../route.ts';
import { effectiveHelmValues, type HelmRelease } from './release.ts';
import {
  planHelmReleaseChange,
  hasHelmHooks,
  helmReleaseObjects,
  asRollbackRelease,
  type HelmReleaseChange,
} from './steps.ts';
import { statusToneOfHelmRelease, useHelmReleaseRecords, type HelmRevision } from './revisions.ts';

const TABS = [
  { id: '', title: 'Summary' },
  { id: 'values', title: 'Values' },
  { id: 'history', title: 'History' },
];

const deployedIn = (records: ReadonlyMap<string, HelmRelease>): HelmRelease[] =>
  [...records.values()].filter(({ info }) => info.status === 'deployed');

/** Shows one release. `revisions` are sorted newest first. */
export function HelmReleaseView({ revisions, tab }: { revisions: readonly HelmRevision[]; tab: string }): JSX.Element {
  const [newest] = revisions as [HelmRevision, ...HelmRevision[]];
  const { namespace, release: name } = newest;
  const running = revisions.filter(({ status }) => status === 'deployed');
  const records = useHelmReleaseRecords(
    tab === 'history' ? revisions : [newest, ...running.filter((one) => one !== newest)],
  );
  const now = records.get(newest.key);
  return (
    <div class="object">
      <header class="title">
        <div class="crumbs">
          <a href={viewHref('helm', { ns: namespace })}>Helm releases</a>
          <span class="soft"> in {namespace}</span>
        </div>
        <h1>{name}</h1>
        <StatusBadge state={newest.status} tone={statusToneOfHelmRelease(newest.status)} />
      </header>
      <UndoNotice release={`${namespace}/${name}`} revision={newest.version} />
      <Tabs
        label="Views of this release"
        tabs={TABS.map(({ id, title }) => ({
          id,
          title,
          href: viewHref(`helm/${namespace}/${name}${id && `/${id}`}`),
        }))}
        current={TABS.some(({ id }) => id === tab) ? tab : ''}
      />
      {now === undefined && <p class="opening">Loading the release …</p>}
      {now !== undefined && tab === 'values' && <Values release={now} />}
      {now !== undefined && tab === 'history' && <History {...{ revisions, records, now }} />}
      {now !== undefined && !['values', 'history'].includes(tab) && (
        <Now release={now} deployed={deployedIn(records)} />
      )}
    </div>
  );
}

function Now({ release, deployed }: { release: HelmRelease; deployed: readonly HelmRelease[] }): JSX.Element {
  const [opened, setOpened] = useState<Opened>();
  const { chart, info, version } = release;
  const { name = '', version: chartVersion = '', appVersion, description } = chart?.metadata ?? {};
  const { objects, unknown } = helmReleaseObjects(release);
  const facts: [string, JSX.Element | string | undefined][] = [
    ['Chart', `${name} ${chartVersion}`],
    ['App version', appVersion],
    ['Description', description],
    ['Revision', String(version)],
    ['Deployed', info.last_deployed && <LiveAge since={info.last_deployed} />],
    ['Message', info.description],
  ];
  return (
    <div class="columns">
      <div>
        <section class="card">
          <h2>
            Objects <span class="soft">{objects.length}</span>
          </h2>
          <ul class="along">
            {objects.map((object) => (
              <li key={`${object.kind}/${object.metadata.namespace}/${object.metadata.name}`}>
                <ObjectLink
                  kind={object.kind ?? ''}
                  apiVersion={object.apiVersion}
                  namespace={object.metadata.namespace}
                  name={object.metadata.name}
                  withKind
                />
              </li>
            ))}
          </ul>
          {unknown.length > 0 && <p class="soft">Kinds unknown to this cluster: {unknown.join(', ')}</p>}
        </section>
        {info.notes !== undefined && info.notes.trim() !== '' && (
          <section class="card entry">
            <h2>Notes</h2>
            <pre tabIndex={0}>{info.notes.trim()}</pre>
          </section>
        )}
      </div>
      <div>
        <section class="card">
          <h2>Details</h2>
          <dl class="facts">
            {facts.map(
              ([title, value]) =>
                value && (
                  <div key={title}>
                    <dt>{title}</dt>
                    <dd>{value}</dd>
                  </div>
                ),
            )}
          </dl>
        </section>
        <section class="card upgrade">
          <h2>Upgrade</h2>
          <p class="soft">
            Use a chart archive from <code>helm pull</code> or <code>helm package</code>, or a configured repository.
          </p>
          <p>
            <FileButton accept=".tgz,.gz" open={([archive]) => setOpened(archive && { archive })}>
              Upgrade from an archive
            </FileButton>
          </p>
          <FromRepositories chart={name} open={setOpened} />
          <p class="soft">For any other repository, use Helm:</p>
          <CopyableCommand
            text={`helm upgrade -n ${release.namespace} ${release.name} REPOSITORY/${name} --reuse-values`}
          />
          {opened !== undefined && (
            <LazyComponent
              load={async () => (await import('./upgrade.tsx')).HelmUpgradeDialog}
              props={{ now: release, deployed, ...opened, close: () => setOpened(undefined) }}
            />
          )}
        </section>
      </div>
    </div>
  );
}

/** A chart archive that the user has chosen. */
interface Opened {
  archive: File;
  named?: string;
}

/**
 * Offers chart versions from the repositories. These are outside the cluster, so they are queried only on the user's
 * request.
 */
function FromRepositories({ chart, open }: { chart: string; open: (opened: Opened) => void }): JSX.Element {
  const [found, setFound] = useState<readonly ChartRepository[]>();
  const [chosen, setChosen] = useState(0);
  const [problem, setProblem] = useState('');
  const [isBusy, setBusy] = useState(false);
  const choices = (found ?? []).flatMap(({ versions, ...from }) => versions.map((one) => ({ ...one, from })));
  const attempt = async (work: () => Promise<void>): Promise<void> => {
    setBusy(true);
    setProblem('');
    await work().catch((error: unknown) => setProblem(requestErrorMessage(error)));
    setBusy(false);
  };
  const searchRepositories = async (): Promise<void> =>
    setFound(await fetchClusterJson<ChartRepository[]>(`/ui/api/charts?${new URLSearchParams({ chart })}`));
  const take = async (): Promise<void> => {
    const choice = choices[chosen];
    if (choice === undefined) return;
    const { version, from } = choice;
    const answer = await fetchFromCluster(
      `/ui/api/chart?${new URLSearchParams({ repository: from.name, chart, version })}`,
    );
    open({
      archive: new File([await answer.arrayBuffer()], `${chart}-${version}.tgz`),
      named: `${chart} --repo ${from.url} --version ${version}`,
    });
  };
  return (
    <>
      {found === undefined && (
        <p>
          <button type="button" disabled={isBusy} onClick={() => void attempt(searchRepositories)}>
            Search repositories
          </button>
        </p>
      )}
      {found?.length === 0 && (
        <p class="soft">
          No repository is configured. An administrator can add one:{' '}
          <CopyableCommand
            text={`kubectl patch settings cluster --type=merge -p '{"spec":{"helmRepositories":{"NAME":"URL"}}}'`}
          />
        </p>
      )}
      {choices.length > 0 && (
        <p class="tools">
          <select
            aria-label="Version in a repository"
            value={chosen}
            onChange={({ currentTarget }) => setChosen(Number(currentTarget.value))}
          >
            {choices.map(({ version, appVersion, from }, at) => (
              <option key={`${from.name} ${version}`} value={at}>
                {`${version}${appVersion === undefined ? '' : ` (app ${appVersion})`}, ${from.name}`}
              </option>
            ))}
          </select>
          <button type="button" disabled={isBusy} onClick={() => void attempt(take)}>
            Upgrade from the repository
          </button>
        </p>
      )}
      {found?.map(
        ({ name, versions, problem: why }) =>
          (why !== undefined || versions.length === 0) && (
            <p key={name} class="soft">
              {name}: {why ?? `no chart named ${chart}`}
            </p>
          ),
      )}
      {problem !== '' && <NoticeBox>{problem}</NoticeBox>}
    </>
  );
}

const yamlOf = (values: object | null | undefined): string =>
  Object.keys(values ?? {}).length === 0 ? '' : writeYamlDocument(values);

function Values({ release }: { release: HelmRelease }): JSX.Element {
  const [isWhole, setWhole] = useState(false);
  const text = yamlOf(isWhole ? effectiveHelmValues(release) : release.config);
  return (
    <section>
      <div class="tools">
        <label>
          <input type="checkbox" checked={isWhole} onChange={() => setWhole(!isWhole)} /> Include the chart’s defaults
        </label>
      </div>
      {text === '' ? (
        <p class="soft">No user-supplied values.</p>
      ) : (
        <pre class="log" tabIndex={0} aria-label="Values">
          {text}
        </pre>
      )}
    </section>
  );
}

function History(props: {
  revisions: readonly HelmRevision[];
  records: ReadonlyMap<string, HelmRelease>;
  now: HelmRelease;
}): JSX.Element {
  const { revisions, records, now } = props;
  const [target, setTarget] = useState<HelmRelease>();
  const [compared, setCompared] = useState<HelmRelease>();
  const releaseOf = ({ key }: HelmRevision): HelmRelease | undefined => records.get(key);
  const chartOf = (one: HelmRevision): string => {
    const { name, version } = releaseOf(one)?.chart?.metadata ?? {};
    return [name, version].filter(Boolean).join(' ');
  };
  const columns: DataTableColumn<HelmRevision>[] = [
    { title: 'Revision', value: ({ version }) => version },
    {
      title: 'Status',
      value: ({ status }) => status,
      cell: ({ status }) => <StatusBadge state={status} tone={statusToneOfHelmRelease(status)} />,
    },
    { title: 'Chart', value: chartOf },
    { title: 'App version', value: (one) => releaseOf(one)?.chart?.metadata?.appVersion },
    { title: 'Age', value: ({ atMs }) => -atMs, cell: ({ atMs }) => <LiveAge since={atMs} /> },
    { title: 'Message', isText: true, value: (one) => releaseOf(one)?.info.description },
    {
      title: '',
      cell(one) {
        const release = releaseOf(one);
        if (release === undefined || one.version === now.version) return null;
        return (
          <span class="row">
            <button type="button" aria-label={`Values of revision ${one.version}`} onClick={() => setCompared(release)}>
              Values
            </button>
            <button
              type="button"
              aria-label={`Roll back to revision ${one.version}`}
              onClick={() => setTarget(release)}
            >
              Roll back
            </button>
          </span>
        );
      },
    },
  ];
  return (
    <section class="card wide">
      <DataTable isTight label="History" columns={columns} rows={revisions} keyOf={({ record }) => record} />
      {target !== undefined && (
        <Rollback now={now} target={target} deployed={deployedIn(records)} close={() => setTarget(undefined)} />
      )}
      {compared !== undefined && (
        <Dialog title={`Values since revision ${compared.version}`} size="large" close={() => setCompared(undefined)}>
          <Compared before={yamlOf(compared.config)} after={yamlOf(now.config)} />
        </Dialog>
      )}
    </section>
  );
}

function Compared({ before, after }: { before: string; after: string }): JSX.Element {
  const lines = changedLines(before, after);
  return lines.length === 0 ? (
    <p>The values are the same.</p>
  ) : (
    <DiffView label="What has changed since" lines={lines} />
  );
}

function Rollback(props: {
  now: HelmRelease;
  target: HelmRelease;
  deployed: readonly HelmRelease[];
  close: () => void;
}): JSX.Element {
  const { now, target, deployed, close } = props;
  const [change, setChange] = useState<HelmReleaseChange>();
  const [problem, setProblem] = useState('');
  const title = `Roll back ${now.name} to revision ${target.version}`;
  useEffect(() => {
    planHelmReleaseChange({ now, next: asRollbackRelease(target), deployed }, Date.now()).then(
      setChange,
      (error: unknown) => setProblem(requestErrorMessage(error)),
    );
  }, []);
  if (hasHelmHooks(target, 'rollback'))
    return (
      <Dialog title={title} close={close}>
        <p>This chart has rollback hooks, which the dashboard cannot run. Use Helm:</p>
        <CopyableCommand text={`helm rollback -n ${now.namespace} ${now.name} ${target.version}`} />
      </Dialog>
    );
  if (change === undefined) {
    return (
      <Dialog title={title} close={close}>
        {problem === '' ? <p class="soft">Comparing the revisions …</p> : <NoticeBox>{problem}</NoticeBox>}
      </Dialog>
    );
  }
  return (
    <ApplyChangesDialog
      title={title}
      act="Roll back"
      done={`Rolled ${now.name} back to revision ${target.version}`}
      {...change}
      isWhole
      close={close}
    >
      <p>
        Restores the objects of revision {target.version} and records the result as revision {now.version + 1}.
      </p>
    </ApplyChangesDialog>
  );
}
