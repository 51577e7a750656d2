/** The containers of a Pod or of a workload's Pod template: their state and configuration. */
import type { JSX } from 'preact';
import type { KubeObject } from '../cluster/live-object.ts';
import { Command } from '../parts/command.tsx';
import { Later } from '../parts/lazy.tsx';
import { usePolled } from '../parts/polled.ts';
import { State } from '../parts/state.tsx';
import { Age } from '../parts/time.tsx';
import { plainWords } from '../parts/words.ts';
import type { Container } from './container-facts.ts';
import { at } from './facts.tsx';
import { TOP, type Top } from './usage.ts';
import { OpenPort } from './open-port.tsx';

interface ContainerStatus {
  name: string;
  ready?: boolean;
  restartCount?: number;
  imageID?: string;
  state?: Record<string, { reason?: string; message?: string; exitCode?: number; startedAt?: string }>;
}

const USED_EVERY_MS = 15_000;
const FIELDS = ['containers', 'initContainers', 'ephemeralContainers'] as const;
/** The label shown for each special type of container. */
const ROLES: Readonly<Record<(typeof FIELDS)[number], string>> = {
  containers: '',
  initContainers: 'init container',
  ephemeralContainers: 'ephemeral container',
};

export const containersOf = (pod: KubeObject): Container[] =>
  FIELDS.flatMap((field) => (at(pod, 'spec', field) ?? []) as Container[]);

export function PodPanel({ pod }: { pod: KubeObject }): JSX.Element {
  const statuses = ['containerStatuses', 'initContainerStatuses', 'ephemeralContainerStatuses'].flatMap(
    (field) => (at(pod, 'status', field) ?? []) as ContainerStatus[],
  );
  const { name: podName, namespace = '' } = pod.metadata;
  const isRunning = at(pod, 'status', 'phase') === 'Running';
  const top = usePolled<Top>(isRunning ? `${TOP}/namespaces/${namespace}/pods/${podName}` : undefined, USED_EVERY_MS);
  return (
    <Containers template={pod} namespace={namespace} top={top.value}>
      {({ name, ports = [] }) => {
        const status = statuses.find((one) => one.name === name);
        const [[word, about] = ['waiting', {}]] = Object.entries(status?.state ?? {});
        const { reason, message, exitCode, startedAt } = about;
        const state = reason ?? (word === 'running' && status?.ready === false ? 'Not ready' : word);
        const tone = word === 'running' ? (status?.ready === false ? 'wait' : 'good') : undefined;
        return {
          state: (
            <>
              <State state={state} {...(tone === undefined ? {} : { tone })} />
              {exitCode !== undefined && <span class="soft">exit code {exitCode}</span>}
              {startedAt !== undefined && word === 'running' && <Age since={startedAt} />}
              {(status?.restartCount ?? 0) > 0 && <span class="soft">{status?.restartCount} restarts</span>}
            </>
          ),
          more: (
            <>
              {message !== undefined && <p>{plainWords(message)}</p>}
              {ports.map(({ name: portName, containerPort, protocol = 'TCP' }) => (
                <div key={`${protocol}${containerPort}`} class="port">
                  <b>{containerPort}</b> {portName} {protocol === 'TCP' ? '' : protocol}{' '}
                  {protocol === 'TCP' && isRunning && (
                    <OpenPort namespace={namespace} port={containerPort} pod={podName} />
                  )}
                  <Command text={`kubectl port-forward -n ${namespace} ${podName} ${containerPort}`} />
                </div>
              ))}
            </>
          ),
        };
      }}
    </Containers>
  );
}

/** Shows a workload's Pod template. */
export function TemplatePanel({ object }: { object: KubeObject }): JSX.Element | null {
  const template = (at(object, 'spec', 'jobTemplate', 'spec', 'template') ?? at(object, 'spec', 'template')) as
    | KubeObject
    | undefined;
  if (template === undefined || containersOf(template).length === 0) return null;
  const ports = ({ ports: own = [] }: Container): string => own.map((one) => one.containerPort).join(', ');
  return (
    <Containers template={template} namespace={object.metadata.namespace ?? ''} top={undefined}>
      {(container) => ({ more: ports(container) !== '' && <p class="soft">Ports: {ports(container)}</p> })}
    </Containers>
  );
}

function Containers(props: {
  template: KubeObject;
  namespace: string;
  top: Top | undefined;
  children: (container: Container) => { state?: JSX.Element; more?: JSX.Element | false };
}): JSX.Element {
  const { template, namespace, top, children } = props;
  return (
    <section class="card">
      <h2>Containers</h2>
      <ul class="containers">
        {FIELDS.flatMap((field) =>
          ((at(template, 'spec', field) ?? []) as Container[]).map((container) => {
            const { state, more } = children(container);
            const role = container.restartPolicy === 'Always' ? 'sidecar' : ROLES[field];
            return (
              <li key={container.name}>
                <div class="row">
                  <b>{container.name}</b> {state} {role !== '' && <span class="soft">{role}</span>}
                </div>
                <code>{container.image}</code>
                {more}
                <Later
                  load={async () => (await import('./container-panel.tsx')).ContainerFacts}
                  props={{ container, pod: template, namespace, top }}
                  isQuiet
                />
              </li>
            );
          }),
        )}
      </ul>
    </section>
  );
}
