/** A container at a glance: its command, variables and files, and its resource usage against its limits. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { apiPathForKind, discoveredKindOf } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { fetchClusterJson } from '../cluster/request.ts';
import { formatByteSize } from '../parts/amounts.ts';
import { ObjectLink } from '../parts/dialog.tsx';
import { DataTable, type DataTableColumn } from '../parts/table.tsx';
import { valueAtPath } from './facts.tsx';
import {
  formatContainerCommand,
  describeMounts,
  describeProbes,
  resolveEnvVariable,
  type DashboardContainerSpec,
  type ValueSourceRef,
} from './container-facts.ts';
import { parseUsageQuantity, type ResourceMetricsResponse } from './usage.ts';

/** Shows a container's details. `pod` is the Pod, or a workload's Pod template. */
export function ContainerDetails(props: {
  container: DashboardContainerSpec;
  pod: DashboardKubeObject;
  namespace: string;
  top: ResourceMetricsResponse | undefined;
}): JSX.Element {
  const { container, pod, namespace, top } = props;
  const used = usedBy(top, container.name);
  const { resources, workingDir } = container;
  const command = formatContainerCommand(container);
  const mounts = describeMounts(
    container,
    (valueAtPath(pod, 'spec', 'volumes') ?? []) as Parameters<typeof describeMounts>[1],
  );
  const probes = describeProbes(container);
  return (
    <dl class="facts container">
      <div>
        <dt>Command</dt>
        <dd>{command === undefined ? <span class="soft">image default</span> : <code>{command}</code>}</dd>
      </div>
      {workingDir !== undefined && (
        <div>
          <dt>Working directory</dt>
          <dd>
            <code>{workingDir}</code>
          </dd>
        </div>
      )}
      <Amount title="CPU" of="cpu" {...{ resources, used: used?.cores, text: coresText }} />
      <Amount title="Memory" of="memory" {...{ resources, used: used?.bytes, text: formatByteSize }} />
      {probes.length > 0 && (
        <div>
          <dt>Probes</dt>
          <dd>
            {probes.map((probe) => (
              <p key={probe}>{probe}</p>
            ))}
          </dd>
        </div>
      )}
      {mounts.length > 0 && (
        <div>
          <dt>Mounts</dt>
          <dd>
            {mounts.map(({ path, from, notes }) => (
              <p key={path}>
                <code>{path}</code> ← <Origin from={from} namespace={namespace} />
                {notes !== '' && <span class="soft"> ({notes})</span>}
              </p>
            ))}
          </dd>
        </div>
      )}
      <Variables {...{ container, pod, namespace }} />
    </dl>
  );
}

const usedBy = (
  top: ResourceMetricsResponse | undefined,
  container: string,
): { cores: number; bytes: number } | undefined => {
  const usage = top?.containers?.find(({ name }) => name === container)?.usage;
  return usage && { cores: parseUsageQuantity(usage.cpu), bytes: parseUsageQuantity(usage.memory) };
};

const coresText = (cores: number): string => (cores < 1 ? `${Math.round(cores * 1000)}m` : cores.toFixed(2));
/** Usage above this fraction of the limit is highlighted. */
const TIGHT = 0.85;

function Amount(props: {
  title: string;
  of: 'cpu' | 'memory';
  resources: DashboardContainerSpec['resources'];
  used: number | undefined;
  text: (amount: number) => string;
}): JSX.Element | null {
  const { title, of, resources: { requests = {}, limits = {} } = {}, used, text } = props;
  const asked = requests[of];
  const most = limits[of];
  if (used === undefined && asked === undefined && most === undefined) return null;
  const whole = parseUsageQuantity(most ?? asked ?? '0');
  const part = used === undefined || whole === 0 ? undefined : Math.min(1, used / whole);
  const words = [
    used !== undefined && `uses ${text(used)}`,
    asked !== undefined && `request ${asked}`,
    most === undefined ? 'no limit' : `limit ${most}`,
  ];
  return (
    <div>
      <dt>{title}</dt>
      <dd>
        {words.filter(Boolean).join(', ')}
        {part !== undefined && (
          <span class={most !== undefined && part > TIGHT ? 'bar tight' : 'bar'}>
            <span class="track">
              <span class="fill" style={{ width: `${Math.round(part * 100)}%` }} />
            </span>
          </span>
        )}
      </dd>
    </div>
  );
}

function Origin({ from, namespace }: { from: ValueSourceRef | string; namespace: string }): JSX.Element {
  if (typeof from === 'string') return <span class="soft">{from}</span>;
  return (
    <>
      <ObjectLink kind={from.kind} apiVersion="v1" namespace={namespace} name={from.name} withKind />
      {from.key !== undefined && <span class="soft">, {from.key}</span>}
    </>
  );
}

type Variable = ReturnType<typeof resolveEnvVariable>;

/** The number of variable names shown while the list is collapsed. */
const NAMED = 4;

/** Values from ConfigMaps are read when the user opens the list; those of Secrets are not read. */
function Variables(props: {
  container: DashboardContainerSpec;
  pod: DashboardKubeObject;
  namespace: string;
}): JSX.Element | null {
  const {
    container: { env = [], envFrom = [] },
    pod,
    namespace,
  } = props;
  const [isOpen, setOpen] = useState(false);
  const own = env.map((one) => resolveEnvVariable(one, pod));
  const names = [
    ...own.flatMap(({ from }) => (typeof from === 'object' && from.kind === 'ConfigMap' ? [from.name] : [])),
    ...envFrom.flatMap(({ configMapRef }) => (configMapRef ? [configMapRef.name] : [])),
  ];
  const maps = useConfigMaps(namespace, isOpen ? names : []);
  if (env.length + envFrom.length === 0) return null;
  // As in the container, an `env` variable takes precedence over one of the same name from `envFrom`.
  const others = envFrom.flatMap(({ prefix = '', configMapRef, secretRef }): Variable[] => {
    const from: ValueSourceRef = configMapRef
      ? { kind: 'ConfigMap', name: configMapRef.name }
      : { kind: 'Secret', name: secretRef?.name ?? '' };
    const values = configMapRef && maps.get(configMapRef.name);
    if (values === undefined) return [{ name: `${prefix}…`, from }];
    return Object.entries(values)
      .map(([key, value]) => ({ name: prefix + key, from, value }))
      .filter(({ name }) => !own.some((one) => one.name === name));
  });
  const valueOf = ({ value, from }: Variable): string | undefined =>
    value ??
    (typeof from === 'object' && from.kind === 'ConfigMap' ? maps.get(from.name)?.[from.key ?? ''] : undefined);
  const columns: readonly DataTableColumn<Variable>[] = [
    { title: 'Name', value: ({ name }) => name, cell: ({ name }) => <code>{name}</code> },
    { title: 'Value', value: valueOf, cell: (one) => <code>{valueOf(one)}</code> },
    {
      title: 'From',
      cell: ({ from }) => from !== undefined && <Origin from={from} namespace={namespace} />,
    },
  ];
  return (
    <div class="variables">
      <dt>Environment</dt>
      <dd>
        <details onToggle={({ currentTarget }) => setOpen(currentTarget.open)}>
          <summary>
            {own
              .slice(0, NAMED)
              .map(({ name }) => name)
              .join(', ')}
            {(own.length > NAMED || envFrom.length > 0) && ' …'}
          </summary>
          <DataTable label="Variables" rows={[...own, ...others]} columns={columns} keyOf={({ name }) => name} />
        </details>
      </dd>
    </div>
  );
}

type Values = Record<string, string>;

function useConfigMaps(namespace: string, names: readonly string[]): ReadonlyMap<string, Values> {
  const [read, setRead] = useState<ReadonlyMap<string, Values>>(new Map());
  useEffect(() => {
    const kind = discoveredKindOf('', 'configmaps');
    for (const name of new Set(names))
      if (kind !== undefined && !read.has(name))
        fetchClusterJson<{ data?: Values }>(apiPathForKind(kind, namespace, name)).then(
          ({ data = {} }) => setRead((before) => new Map([...before, [name, data]])),
          // If a ConfigMap is missing or the user may not read it, its values are left out.
          () => undefined,
        );
  }, [names.join()]);
  return read;
}
