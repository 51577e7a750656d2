/** The hosts and paths of an Ingress, and the Services that they lead to. */
import type { JSX } from 'preact';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { ObjectLink } from '../parts/dialog.tsx';
import { DataTable, type DataTableColumn } from '../parts/table.tsx';

interface Backend {
  service?: { name: string; port?: { name?: string; number?: number } };
  resource?: { kind: string; name: string };
}

interface Spec {
  defaultBackend?: Backend;
  tls?: { hosts?: string[]; secretName?: string }[];
  rules?: { host?: string; http?: { paths: { path?: string; backend: Backend }[] } }[];
}

interface Rule {
  host: string;
  path: string;
  backend: Backend;
}

export function IngressRules({ ingress }: { ingress: DashboardKubeObject }): JSX.Element {
  const { namespace } = ingress.metadata;
  const { rules = [], tls = [], defaultBackend } = (ingress.spec ?? {}) as Spec;
  const rows: Rule[] = rules.flatMap(({ host = '*', http }) =>
    (http?.paths ?? []).map(({ path = '/', backend }) => ({ host, path, backend })),
  );
  if (defaultBackend !== undefined) rows.push({ host: '*', path: '(default)', backend: defaultBackend });
  const columns: DataTableColumn<Rule>[] = [
    { title: 'Host', isText: true, value: ({ host }) => host },
    { title: 'Path', value: ({ path }) => path },
    {
      title: 'Service',
      cell: ({ backend: { service, resource } }) =>
        service === undefined ? (
          <>
            {resource?.kind} {resource?.name}
          </>
        ) : (
          <>
            <ObjectLink kind="Service" namespace={namespace} name={service.name} />:
            {service.port?.number ?? service.port?.name}
          </>
        ),
    },
    {
      title: 'TLS Secret',
      cell({ host }) {
        const name = tls.find(
          ({ hosts = [] }) => hosts.includes(host) || hosts.includes(host.replace(/^[^.]+/, '*')),
        )?.secretName;
        return name === undefined ? (
          <span class="soft">none</span>
        ) : (
          <ObjectLink kind="Secret" namespace={namespace} name={name} />
        );
      },
    },
  ];
  return (
    <section class="card">
      <h2>Rules</h2>
      <DataTable isTight label="Rules" columns={columns} rows={rows} keyOf={(rule) => String(rows.indexOf(rule))} />
    </section>
  );
}
