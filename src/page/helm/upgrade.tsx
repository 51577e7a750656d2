/**
 * Upgrades a release from a chart archive, supplied by the user or by a repository. The browser renders the objects, as
 * `helm upgrade` does; the cluster sees only those objects, and the user's permissions apply to each.
 */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import {
  HelmChartError,
  readHelmChartArchive,
  parseChartYaml,
  applyChartValues,
  type HelmChart,
} from '#src/dashboard/helm/chart.ts';
import { writeYamlDocument } from '#src/base/kubernetes-yaml.ts';
import { checkReleaseReproducible } from '#src/dashboard/helm/installed.ts';
import { renderChart, type HelmTargetCluster } from '#src/dashboard/helm/render.ts';
import { apiPathForKind, discoveredKindNamed, discoveredKinds } from '../cluster/kinds.ts';
import { ApiRejectionError, fetchClusterJson, requestErrorMessage } from '../cluster/request.ts';
import { ApplyChangesDialog } from '../edit/change-dialog.tsx';
import { CopyableCommand } from '../parts/command.tsx';
import { Dialog } from '../parts/dialog.tsx';
import { NoticeBox } from '../parts/notice.tsx';
import type { HelmRelease } from './release.ts';
import { hasHelmHooks, type HelmReleaseChange, helmReleaseObjects, planHelmReleaseChange } from './steps.ts';

const NOT_FOUND = 404;

export function HelmUpgradeDialog(props: {
  now: HelmRelease;
  deployed: readonly HelmRelease[];
  archive: File;
  /** The chart's name as used on Helm's command line, if the archive came from a repository. */
  named?: string | undefined;
  close: () => void;
}): JSX.Element {
  const { now, deployed, archive, named = archive.name, close } = props;
  const [chart, setChart] = useState<HelmChart>();
  const [text, setText] = useState(() =>
    Object.keys(now.config ?? {}).length === 0 ? '' : writeYamlDocument(now.config),
  );
  const [problem, setProblem] = useState('');
  const [isBusy, setBusy] = useState(false);
  const [made, setMade] = useState<{ next: HelmRelease; change: HelmReleaseChange }>();
  useEffect(() => {
    const read = async (): Promise<void> =>
      setChart(await readHelmChartArchive(new Uint8Array(await archive.arrayBuffer())));
    read().catch((error: unknown) => setProblem(reasonOf(error)));
  }, []);
  const { name = '', version = '' } = chart?.metadata ?? {};
  const before = now.chart?.metadata;
  const title = `Upgrade ${now.name}`;
  const command = `helm upgrade -n ${now.namespace} ${now.name} ${named} --reset-then-reuse-values`;
  const show = async (): Promise<void> => {
    if (chart === undefined) return;
    setBusy(true);
    setProblem('');
    try {
      if (now.info.status.startsWith('pending'))
        throw new HelmChartError(`another operation on this release is in progress (${now.info.status})`);
      const cluster = await clusterNow();
      const next = await nextOf(now, { chart, text, cluster });
      await checkReleaseReproducible(deployed[0] ?? now, chart, cluster);
      const { unknown } = helmReleaseObjects(next);
      if (unknown.length > 0) throw new HelmChartError(`kinds unknown to this cluster: ${unknown.join(', ')}`);
      setMade({ next, change: await planHelmReleaseChange({ now, next, deployed }, Date.now()) });
    } catch (error) {
      setProblem(reasonOf(error));
    }
    setBusy(false);
  };
  if (made !== undefined && hasHelmHooks(made.next, 'upgrade'))
    return (
      <Dialog title={title} close={close}>
        <p>This chart has upgrade hooks, which the dashboard cannot run. Use Helm:</p>
        <CopyableCommand text={command} />
      </Dialog>
    );
  if (made !== undefined)
    return (
      <ApplyChangesDialog
        title={`${title} to ${name} ${version}`}
        act="Upgrade"
        done={`Upgraded ${now.name} to ${name} ${version}`}
        {...made.change}
        isWhole
        close={close}
      >
        <p>The upgrade is recorded as revision {now.version + 1}. Fields that others have added are kept.</p>
      </ApplyChangesDialog>
    );
  return (
    <Dialog title={title} size="large" close={close}>
      {chart === undefined && problem === '' && <p class="soft">Reading the chart …</p>}
      {chart !== undefined && (
        <p>
          {before?.name} {before?.version} → <b>{`${name} ${version}`}</b>
          {before?.name !== undefined && before.name !== name && ' (a different chart)'}
        </p>
      )}
      {problem !== '' && (
        <NoticeBox>
          {problem}. You can upgrade with Helm instead:
          <CopyableCommand text={command} />
        </NoticeBox>
      )}
      {chart !== undefined && (
        <label>
          Overrides
          <textarea
            rows={12}
            spellcheck={false}
            value={text}
            onInput={({ currentTarget }) => setText(currentTarget.value)}
          />
        </label>
      )}
      <footer class="buttons">
        <button type="button" onClick={close}>
          Cancel
        </button>
        <button type="button" class="main" disabled={chart === undefined || isBusy} onClick={() => void show()}>
          Preview changes
        </button>
      </footer>
    </Dialog>
  );
}

const reasonOf = (error: unknown): string =>
  error instanceof HelmChartError
    ? error.message.replace(/^./, (letter) => letter.toUpperCase())
    : requestErrorMessage(error);

/** Renders the next revision with its objects. @throws `HelmChartError` */
async function nextOf(
  now: HelmRelease,
  { chart, text, cluster }: { chart: HelmChart; text: string; cluster: HelmTargetCluster },
): Promise<HelmRelease> {
  const config = parseChartYaml(text, 'the overrides');
  const { name, namespace, version } = now;
  const { manifest, hooks, notes } = await renderChart({
    ...applyChartValues(chart, config),
    release: { name, namespace, revision: version + 1 },
    cluster,
    nowMs: Date.now(),
    random: (count) => crypto.getRandomValues(new Uint32Array(count)),
  });
  const packed = (files: HelmChart['files']) => files.map((one) => ({ name: one.name, data: one.data.toBase64() }));
  const { metadata, values, templates, files, schema, lock } = chart;
  return {
    name,
    namespace,
    version: version + 1,
    config,
    manifest,
    hooks,
    ...(now.apply_method !== undefined && { apply_method: now.apply_method }),
    info: { ...now.info, status: 'deployed', description: 'Upgrade complete', notes },
    chart: {
      metadata,
      values,
      templates: packed(templates),
      files: packed(files),
      ...(schema && { schema: schema.data.toBase64() }),
      ...(lock && { lock }),
    },
  };
}

async function clusterNow(): Promise<HelmTargetCluster> {
  const { gitVersion } = await fetchClusterJson<{ gitVersion: string }>('/version');
  const versions = discoveredKinds.value.map(({ group, version, kind }) => ({
    version: group === '' ? version : `${group}/${version}`,
    kind,
  }));
  return {
    version: gitVersion,
    apis: [...new Set(versions.flatMap((one) => [one.version, `${one.version}/${one.kind}`]))],
    async lookup(apiVersion, kind, namespace, name) {
      const found = discoveredKindNamed(kind, apiVersion);
      if (found === undefined) return {};
      try {
        return await fetchClusterJson(
          apiPathForKind(found, found.isNamespaced ? namespace : undefined, name || undefined),
        );
      } catch (error) {
        if (error instanceof ApiRejectionError && error.status === NOT_FOUND) return {};
        throw error;
      }
    },
  };
}
