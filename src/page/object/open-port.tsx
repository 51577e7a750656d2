/** The button that opens an HTTP port of a Pod or a Service in a new tab. */
import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import type { PortForwardTicket } from '#src/dashboard/answers.ts';
import { discoveredKindOf } from '../cluster/kinds.ts';
import { fetchClusterJson, requestErrorMessage } from '../cluster/request.ts';
import { isActionAllowed } from '../cluster/permissions.ts';

type Props = { namespace: string; port: number } & ({ pod: string } | { service: string; portName: string });

export function OpenPortButton(props: Props): JSX.Element {
  const { namespace, port } = props;
  const [said, setSaid] = useState('');
  const kind = discoveredKindOf('', 'pods');
  const isAllowed =
    kind === undefined ||
    isActionAllowed({
      verb: 'create',
      kind,
      subresource: 'portforward',
      namespace,
      name: 'pod' in props ? props.pod : '',
    });
  const begin = async (): Promise<void> => {
    setSaid('Connecting …');
    try {
      const target = 'pod' in props ? { pod: props.pod, port } : await endpointOf(props);
      const query = new URLSearchParams({ namespace, pod: target.pod, port: String(target.port) });
      const door = await fetchClusterJson<PortForwardTicket>(`/ui/api/open?${query.toString()}`, { method: 'POST' });
      const address = `https://${location.hostname}:${door.port}${door.path}`;
      // `noopener` keeps the opened page from accessing this one.
      open(address, '_blank', 'noopener');
      setSaid('');
    } catch (error) {
      setSaid(requestErrorMessage(error));
    }
  };
  return (
    <>
      <button
        type="button"
        disabled={!isAllowed}
        aria-label={`Open port ${port} in the browser`}
        title={isAllowed ? undefined : 'You may not forward ports here.'}
        onClick={() => void begin()}
      >
        Open
      </button>
      {said !== '' && (
        <span class="soft" role="status">
          {' '}
          {said}
        </span>
      )}
    </>
  );
}

interface EndpointSlice {
  ports?: { name?: string; port?: number }[] | null;
  endpoints?: { conditions?: { ready?: boolean }; targetRef?: { kind?: string; name?: string } }[] | null;
}

/** Picks one ready Pod of a Service, as `kubectl port-forward` does. */
async function endpointOf(of: {
  namespace: string;
  service: string;
  portName: string;
}): Promise<{ pod: string; port: number }> {
  const query = new URLSearchParams({ labelSelector: `kubernetes.io/service-name=${of.service}` });
  const { items } = await fetchClusterJson<{ items: EndpointSlice[] }>(
    `/apis/discovery.k8s.io/v1/namespaces/${of.namespace}/endpointslices?${query.toString()}`,
  );
  for (const { ports, endpoints } of items) {
    const port = ports?.find(({ name = '' }) => name === of.portName)?.port;
    const pod = endpoints?.find(({ conditions, targetRef }) => conditions?.ready !== false && targetRef?.kind === 'Pod')
      ?.targetRef?.name;
    if (port !== undefined && pod !== undefined) return { pod, port };
  }
  throw new Error(`Service ${of.service} has no ready Pod for this port.`);
}
