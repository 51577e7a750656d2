/** Finds the workloads of ingress controllers in an export, with their flags and the ports at which visitors reached them. Pure. */
import type { KubeObject, ObjectMeta } from '#src/api/object.ts';
import type { Container } from '#src/api/objects/container.ts';
import type { PodSpec } from '#src/api/objects/pod.ts';
import type { Service } from '#src/api/objects/service.ts';
import { type ControllerAddress, findControllerAddresses } from './controller-addresses.ts';
import { type ClusterExport, exportedTitleOf } from './export.ts';

/** A setting below `ingress` that the new nodes need. */
export interface NodeSettingNeed {
  key: 'proxyProtocolFrom' | 'forwardedFrom' | 'defaultCertificate';
  /** The flag or key of the old controller that calls for it. */
  source: string;
  /** Absent if the old controller trusted everybody, so that only its administrator knows the addresses. */
  value?: string | string[];
}

/** What a controller's own settings mean for all its sites. */
export interface ControllerFindings {
  changes: string[];
  unknowns: string[];
  nodeSettings: NodeSettingNeed[];
}

export interface ControllerWorkload {
  kind: 'traefik' | 'nginx';
  object: KubeObject;
  title: string;
  podLabels: Readonly<Record<string, string>>;
  container: Container;
  /** By name without dashes. A flag without a value has `true`. */
  flags: ReadonlyMap<string, string>;
  /** The Services that lead strangers to it. */
  services: Service[];
  /** Empty if the export does not show how visitors reached it. */
  addresses: ControllerAddress[];
  isOnHostNetwork: boolean;
  isScaledToZero: boolean;
}

export type WorkloadObject = KubeObject & {
  spec?: { replicas?: number; template?: { metadata?: ObjectMeta; spec?: PodSpec } };
};

export function findControllerWorkloads(cluster: ClusterExport): ControllerWorkload[] {
  return cluster.ofKind<WorkloadObject>('Deployment', 'DaemonSet', 'StatefulSet').flatMap((object) => {
    const { metadata, spec } = object.spec?.template ?? {};
    return (spec?.containers ?? []).flatMap((container): ControllerWorkload[] => {
      const words = [...(container.command ?? []), ...(container.args ?? [])];
      const kind = controllerKindOf(container.image ?? '', words);
      if (kind === undefined) return [];
      const podLabels = metadata?.labels ?? {};
      const services = cluster
        .ofKind<Service>('Service')
        .filter(({ metadata: { namespace }, spec: { selector = {} } = {} }) => {
          const pairs = Object.entries(selector);
          return (
            namespace === object.metadata?.namespace &&
            pairs.length > 0 &&
            pairs.every(([key, value]) => podLabels[key] === value)
          );
        });
      const isOnHostNetwork = spec?.hostNetwork === true;
      return [
        {
          kind,
          object,
          title: exportedTitleOf(object),
          podLabels,
          container,
          flags: flagsOf(words),
          services,
          addresses: findControllerAddresses(container, services, isOnHostNetwork),
          isOnHostNetwork,
          isScaledToZero: object.spec?.replicas === 0,
        },
      ];
    });
  });
}

function controllerKindOf(image: string, words: readonly string[]): ControllerWorkload['kind'] | undefined {
  if (/traefik(?:[:@]|$)/.test(image) || words.some((word) => /^--providers\.kubernetes/i.test(word))) return 'traefik';
  return /ingress-nginx\/controller/.test(image) || words.includes('/nginx-ingress-controller') ? 'nginx' : undefined;
}

function flagsOf(words: readonly string[]): Map<string, string> {
  return new Map(
    words.flatMap((word, i) => {
      const [, name, value] = /^--?([^=]+)(?:=(.*))?$/s.exec(word) ?? [];
      const next = words[i + 1];
      return name === undefined
        ? []
        : [[name, value ?? (next === undefined || next.startsWith('-') ? 'true' : next)] as const];
    }),
  );
}
