/**
 * Finds the scrape targets of Pods that opt in with the annotation `prometheus.io/scrape: "true"`, optionally with
 * `port`, `path` and `scheme`. Pure.
 */
import type { Pod } from '#src/api/objects/pod.ts';
import { SCRAPE_LIMITS, type ScrapeTarget } from '#src/telemetry/scrape/target.ts';
import { isPort, joinHostAndPort, type ScrapeTargetLabels } from './found-targets.ts';
import { listContainerPorts } from './meta-labels.ts';
import { SCRAPE_INTERVAL_MS_DEFAULT } from './monitors.ts';

const ANNOTATION = 'prometheus.io/';

/** Returns the targets of one Pod. Without a port annotation, every declared port is scraped. */
export function annotatedPodScrapeTargets(pod: Pod): ScrapeTarget[] {
  const { metadata, status, spec } = pod;
  const asked = (name: string): string | undefined => metadata.annotations?.[ANNOTATION + name];
  if (asked('scrape') !== 'true' || status?.phase !== 'Running') return [];
  // An init container that is not a sidecar has exited before the Pod runs.
  const declared = listContainerPorts(pod).flatMap(({ container, isInit, port: own }) =>
    own === undefined || (isInit && container.restartPolicy !== 'Always')
      ? []
      : { container: container.name, port: own.containerPort },
  );
  const own = asked('port');
  const port = Number(own);
  const ports = own === undefined ? declared : [declared.find((one) => one.port === port) ?? { container: '', port }];
  const path = asked('path') ?? '/metrics';
  const scheme = asked('scheme') === 'https' ? 'https' : 'http';
  return ports.flatMap((one) => {
    if (!isPort(one.port)) return [];
    const address = joinHostAndPort(status.podIP ?? '', one.port);
    return {
      pool: 'kubernetes-pods',
      url: `${scheme}://${address}${path.startsWith('/') ? '' : '/'}${path}`,
      labels: withoutEmpty({
        ...podContainerLabels(pod, one.container),
        node: spec?.nodeName ?? '',
        job: `${metadata.namespace}/${workloadOf(pod)}`,
        instance: address,
        metrics_path: path,
      }),
      intervalMs: SCRAPE_INTERVAL_MS_DEFAULT,
      timeoutMs: 10_000,
      honorLabels: false,
      honorTimestamps: true,
      relabelings: [],
      limits: SCRAPE_LIMITS,
    };
  });
}

const withoutEmpty = (labels: ScrapeTargetLabels): ScrapeTargetLabels =>
  Object.fromEntries(Object.entries(labels).filter(([, value]) => value !== ''));

export const podContainerLabels = ({ metadata }: Pod, container: string): ScrapeTargetLabels => ({
  namespace: metadata.namespace ?? '',
  pod: metadata.name ?? '',
  container,
});

/** The name of a Pod's workload. A Deployment's name is that of its ReplicaSet without the hash. */
function workloadOf({ metadata }: Pod): string {
  const owner = metadata.ownerReferences?.find(({ controller }) => controller);
  const hash = metadata.labels?.['pod-template-hash'];
  if (owner === undefined) return metadata.name ?? '';
  return hash !== undefined && owner.name.endsWith(`-${hash}`) ? owner.name.slice(0, -hash.length - 1) : owner.name;
}
